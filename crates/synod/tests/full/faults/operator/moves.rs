//! `synod move` between a real Redis and Synod, under a writing client and one fault.
//!
//! The operator repeats commands until the move is finished. No acknowledged write may be missing afterwards,
//! or whenever a command exits with 0. If the source loses its data, the target must keep what it had.

mod etcd;
mod finish_flags;
mod import;
mod sides;
mod writer;

use std::thread::sleep;
use std::time::Duration;

use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, wait_for};

use crate::faults::trial::Trial;
use sides::{Side, Sides};
use writer::{Writer, missing};

#[derive(Clone, Copy, Debug, PartialEq)]
enum Fault {
    None,
    /// All running commands are killed.
    Kill,
    /// A second copier starts beside the first.
    Repeat,
    Abandon,
    Restart(Role),
    Empty(Role),
    Full(Role),
    /// One node fails, and returns.
    LoseLeader,
    /// The source returns with its data of before the move, and the client goes on.
    RestoreSource,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Role {
    Source,
    Target,
}

#[derive(Clone, Copy, Debug, PartialEq)]
enum Moment {
    InSync,
    Finishing,
    Copying,
}

const FAULTS: [Fault; 11] = [
    Fault::Empty(Role::Source),
    Fault::LoseLeader,
    Fault::Kill,
    Fault::Full(Role::Target),
    Fault::Restart(Role::Source),
    Fault::Empty(Role::Target),
    Fault::Abandon,
    Fault::Restart(Role::Target),
    Fault::Repeat,
    Fault::Full(Role::Source),
    Fault::None,
];

#[test]
fn follow() {
    run(Side::Redis, &FAULTS);
}

#[test]
fn back() {
    run(Side::Synod, &[&FAULTS[..], &[Fault::RestoreSource]].concat());
}

fn run(source: Side, faults: &[Fault]) {
    let mut trial = Trial::new();
    let fault = trial.choose(faults);
    let loses_source = matches!(fault, Fault::Empty(Role::Source) | Fault::RestoreSource);
    let moments = [Moment::InSync, Moment::Finishing, Moment::Copying];
    // Before the first copy is complete, the target has nothing to keep.
    let moment = trial.choose(&moments[..3 - usize::from(loses_source)]);
    let node_count = if fault == Fault::LoseLeader { 3 } else { trial.choose(&[1, 3]) };
    let mut moving = Move::start(source, node_count, fault);
    let mut copied = Vec::new();
    if moment != Moment::Copying {
        moving.wait_for_copier();
        copied = moving.wait_until_copied();
    }
    let finish = (moment == Moment::Finishing).then(|| moving.sides.spawn(FINISH));
    sleep(Duration::from_millis(trial.random.u64(..MAX_DELAY_MS)));
    trial
        .announce(&format!("{fault:?} in a move from {source:?}, {moment:?}, nodes: {node_count}"));
    moving.inject(fault, finish);
    if loses_source {
        moving.keep(&copied, fault)
    } else {
        moving.complete(fault)
    }
    moving.sides.cluster.kill();
}

struct Move {
    source: Side,
    target: Side,
    writer: Writer,
    /// `synod move follow` or `synod move back`.
    copier: Process,
    sides: Sides,
}

impl Move {
    fn start(source: Side, node_count: usize, fault: Fault) -> Move {
        let (mut sides, target) = (Sides::start(node_count), source.other());
        sides.fill(source, "old");
        sides.fill(target, "stale");
        if source == Side::Synod {
            sides.redis_stops_writes();
        }
        if fault == Fault::RestoreSource {
            sides.cluster.stop();
            sides.cluster.save(IMAGE);
            sides.cluster.start();
        }
        let writer = Writer::start(sides.connector(source));
        writer.wait_for_writes();
        let copier = sides.spawn(&format!("{} --replace", source.copier()));
        Move { source, target, writer, copier, sides }
    }

    fn inject(&mut self, fault: Fault, mut finish: Option<Process>) {
        let (source, target) = (self.source, self.target);
        let side = |role| if role == Role::Source { source } else { target };
        // A finish that succeeds first would turn these into an order to discard the data.
        if matches!(fault, Fault::Kill | Fault::Abandon | Fault::Empty(Role::Target)) {
            finish.take().iter_mut().for_each(Process::kill);
        }
        let before = self.writer.acknowledged();
        match fault {
            Fault::None => {}
            Fault::Kill => self.copier.kill(),
            Fault::Repeat => {
                let second = self.sides.spawn(&format!("{} --replace", source.copier()));
                let _first = std::mem::replace(&mut self.copier, second);
                self.wait_for_copier();
            }
            Fault::Abandon => assert!(self.sides.run("abandon")),
            Fault::Restart(role) => self.sides.restart(side(role)),
            Fault::Empty(role) => self.sides.empty(side(role)),
            Fault::Full(role) => self.sides.set_limit(side(role), "1"),
            Fault::LoseLeader => self.sides.restart_leader(),
            Fault::RestoreSource => {
                self.sides.cluster.load(IMAGE);
                self.sides.cluster.start();
            }
        }
        if finish.is_some_and(|mut finish| sides::succeeds(&mut finish)) {
            self.require_in_target(&before);
        }
        if let Fault::Full(role) = fault {
            // A full target may stop the copier, or refuse only the next write.
            if self.sides.run(&format!("{FINISH} --timeout 2s")) {
                self.require_in_target(&self.writer.acknowledged());
            }
            self.sides.set_limit(side(role), "0");
        }
    }

    /// Repeats the commands until the move is finished.
    fn complete(&mut self, fault: Fault) {
        let discards = matches!(fault, Fault::Abandon | Fault::Empty(Role::Target));
        wait_for("the end of the move", 3 * TIMEOUT, || {
            if !self.copier.is_running() {
                if sides::succeeds(&mut self.copier) && !discards {
                    self.require_in_target(&self.writer.acknowledged());
                }
                self.restart_copier(fault);
            }
            self.wait_for_copier();
            let mut finish = self.sides.spawn(&format!("{FINISH} --timeout 5s"));
            let is_finished = sides::succeeds(&mut finish);
            // A frozen Synod whose nodes have all restarted cannot show that it is the source.
            let is_unproven = fault == Fault::Restart(Role::Source)
                && finish.stderr().contains("no record that it was copied");
            // An emptied Redis cannot take over from a Synod that an earlier `finish` has frozen.
            if !is_finished && (discards || is_unproven) && self.source == Side::Synod {
                self.sides.run("abandon");
            }
            is_finished.then_some(())
        });
        assert!(self.sides.accepts_writes(self.target), "the target rejects writes");
        assert!(!self.sides.accepts_writes(self.source), "both sides accept writes");
        self.require_in_target(&self.writer.acknowledged());
        assert_eq!(self.sides.count(self.target, "old"), sides::FILLED_KEYS);
        assert_eq!(self.sides.count(self.target, "stale"), 0);
        sides::succeeds(&mut self.copier);
    }

    /// A source that has restarted may have lost writes, so only the operator can discard the copy.
    fn restart_copier(&mut self, fault: Fault) {
        let mut command = format!("{} --replace", self.source.copier());
        if self.copier.stderr().contains("a new copy would change or delete") {
            assert_eq!(fault, Fault::Restart(Role::Source), "the copier asks without a reason");
            match self.source {
                Side::Redis => assert!(self.sides.run("abandon")),
                Side::Synod => command += " --discard-copy",
            }
        }
        self.copier = self.sides.spawn(&command);
    }

    /// The target has the only copy, which neither the running copier nor a new one may destroy.
    fn keep(&mut self, copied: &[u64], fault: Fault) {
        // The application has been quick to refill an empty source.
        if fault != Fault::RestoreSource {
            self.sides.fill(self.source, "new");
        }
        // `--replace` does allow overwriting a Redis that has taken over.
        let is_allowed = self.target == Side::Redis && self.sides.accepts_writes(self.target);
        let flags = if is_allowed { &[""][..] } else { &["", " --replace"] };
        self.require_copier_to_stop(copied);
        for flag in flags {
            self.copier = self.sides.spawn(&format!("{}{flag}", self.source.copier()));
            self.require_copier_to_stop(copied);
        }
        if self.source == Side::Redis {
            self.sides.run("finish --force");
            assert!(self.sides.accepts_writes(self.target), "the copy stays read-only");
            self.require_kept(copied);
        }
    }

    fn require_copier_to_stop(&mut self, copied: &[u64]) {
        wait_for("the copier to stop", TIMEOUT, || {
            let has_stopped = !self.copier.is_running();
            self.require_kept(copied);
            has_stopped.then_some(())
        });
        sides::succeeds(&mut self.copier);
    }

    fn require_kept(&self, copied: &[u64]) {
        self.require_in_target(copied);
        assert_eq!(self.sides.count(self.target, "old"), sides::FILLED_KEYS);
    }

    fn require_in_target(&self, acknowledged: &[u64]) {
        let lost = missing(&self.sides, self.target, acknowledged);
        assert!(lost.is_empty(), "{:?} lacks {} writes, from {}", self.target, lost.len(), lost[0]);
    }

    /// Waits until it has completed a copy, or has exited.
    fn wait_for_copier(&mut self) {
        wait_for("the copier", TIMEOUT, || {
            (!self.copier.is_running() || self.copier.stdout().contains("in sync")).then_some(())
        });
    }

    /// Returns writes that the target has. Some are newer than the first copy.
    fn wait_until_copied(&self) -> Vec<u64> {
        self.writer.wait_for_writes();
        let acknowledged = self.writer.acknowledged();
        wait_for("the writes to be copied", TIMEOUT, || {
            missing(&self.sides, self.target, &acknowledged).is_empty().then_some(())
        });
        acknowledged
    }
}

const FINISH: &str = "finish --stop-writes --max-pause 3s";
const IMAGE: &str = "before-the-move";

/// About as long as a first copy or a finish takes.
const MAX_DELAY_MS: u64 = 500;
