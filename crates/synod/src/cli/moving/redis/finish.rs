//! `synod move finish`: verifies the copy, and then moves the right to write from one side to the other.
//!
//! The old side is paused until the copy has caught up, so giving up costs its clients only a delay. Then it
//! is fenced, and the copy catches up once more, because the pause may have expired. At no time do both
//! sides accept writes. After a crash, possibly neither does until the command is run again.

use std::time::{Duration, Instant};

use super::changes::Changes;
use super::copier::{Copier, NOT_RUNNING};
use super::fence::{Fence, Mode, SETTING, disconnect_waiting_clients};
use super::heartbeat::keep_alive;
use super::position::{Position, wait_for};
use super::repair::{Repair, mark_as_changed};
use super::synod_port::{LINKED, Status, Synod};
use super::topology::{Master, Topology, write_count};
use super::verify::{catch_up, report_differences, require_equal, without_offset};
use super::witness::Witnesses;
use super::{checked, failed, message, report, warn};
use crate::cli::import::{Connection, users};
use crate::cli::moving::Finish;
use crate::cli::{Failure, Outcome};

pub(in crate::cli::moving) fn finish(command: &Finish) -> Outcome {
    let mut topology = Topology::new(&command.source, command.target.cluster.timeout)?;
    let mut synod = Synod::connect(&command.target)?;
    let status = synod.status()?;
    if command.force && !status.is_copy() {
        return failed(format!(
            "Synod is not following, so there is nothing to force; to use Redis as it is, stop \
             `synod move back` and reset its {SETTING}"
        ));
    } else if command.force {
        synod.checked(&["SYNOD.MOVE", "FINISH", &status.copy])?;
        report("finished without verifying: Synod accepts writes");
        return Ok(());
    } else if !command.stop_writes && !command.keep_writable {
        return failed(
            "a forgotten client would keep writing to the old server; use --stop-writes to make it \
             reject writes, or stop all writers and use --keep-writable",
        );
    }
    let (masters, max_pause) = (topology.masters()?, command.max_pause);
    if command.copy_users && status.is_copy() {
        let source = &mut Connection::open(&masters[0].address)?;
        users::check(source, &mut Connection::open(synod.address())?)?;
    }
    let copy = status.copy.clone();
    let mut switch = Switch { topology, masters, synod, max_pause, copy, repair: None };
    let mut is_back = status.is_frozen;
    if status.is_copy() && command.stop_writes {
        switch.forward()?;
    } else if status.is_copy() {
        switch.forward_without_fence()?;
    } else {
        let mut fence = Fence::open(&switch.masters)?;
        // A copier fences Redis only when it has Synod's snapshot.
        if fence.had_mode(Mode::Receiving)
            || (!is_back
                && command.stop_writes
                && Copier::find(&switch.synod, &switch.masters)?.is_some())
        {
            if !command.stop_writes {
                return failed("the way back needs --stop-writes");
            }
            switch.back(fence, status.is_frozen)?;
            is_back = true;
        } else if !is_back && status.state != "finished" {
            return failed(
                "nothing is being moved; start `synod move follow` or `synod move back`",
            );
        } else if !is_back && command.stop_writes && fence.had_mode(Mode::Writable) {
            return failed("the move was finished earlier, but this Redis accepts writes; stop it");
        } else {
            if is_back {
                require_moved_back(&mut switch.synod, &switch.masters, &fence)?;
            }
            // An interrupted run may have left out the last steps.
            if is_back && command.stop_writes {
                switch.disconnect_synod_clients();
                fence.save(Mode::Writable)?;
            } else if command.stop_writes {
                fence.disconnect_waiting_clients()?;
            }
            report("the move is already finished");
        }
    }
    if command.copy_users { switch.copy_users(is_back) } else { Ok(()) }
}

/// Fails unless Redis has taken over from a Synod that is frozen. It may have restarted in between.
pub fn require_moved_back(synod: &mut Synod, masters: &[Master], fence: &Fence) -> Outcome {
    let advice = "to copy again, run `synod move abandon` and then `synod move back`";
    if fence.had_mode(Mode::Stopped) {
        return failed(format!("both sides reject writes; reset {SETTING} in Redis, or {advice}"));
    } else if masters.iter().all(|master| master.keys() == 0) && synod.keys()? > 0 {
        return failed(format!("Synod has been moved back, but Redis is empty; {advice}"));
    }
    Ok(())
}

struct Switch {
    topology: Topology,
    masters: Vec<Master>,
    synod: Synod,
    max_pause: Duration,
    /// Identifies the copy that is verified. Synod refuses to finish with another.
    copy: String,
    /// It exists if the copy in Synod may differ from the source.
    repair: Option<Repair>,
}

impl Switch {
    fn forward(&mut self) -> Outcome {
        self.repair = Repair::if_needed(&mut self.synod, &self.masters)?;
        self.require_same_masters()?;
        let mut fence = Fence::open(&self.masters)?;
        keep_alive(fence.connections(), || {
            until_quick(self.max_pause, &mut || {
                catch_up(&mut self.synod, &self.masters)?;
                self.repair.as_mut().map_or(Ok(()), Repair::narrow)
            })
        })?;
        let began = Instant::now();
        let switched = self.switch_forward(&mut fence, began);
        let resumed = on_masters(&mut fence, &["CLIENT", "UNPAUSE"]);
        switched?;
        let paused = began.elapsed().as_millis();
        report(format!("finished: Synod accepts writes; writes paused for {paused} ms"));
        resumed.and(fence.disconnect_waiting_clients())
    }

    fn switch_forward(&mut self, fence: &mut Fence, began: Instant) -> Outcome {
        on_masters(fence, &["CLIENT", "PAUSE", &self.max_pause.as_millis().to_string(), "WRITE"])?;
        self.drain(fence, began)?;
        self.require_same_masters()?;
        let drained = fence.set(Some(Mode::Stopped)).and_then(|()| self.drain(fence, began));
        let deadline = began + self.max_pause;
        if let Err(failure) = drained.and_then(|status| self.make_exact(&status, Some(deadline))) {
            fence.set(None).unwrap_or_else(|failure| warn(message(failure)));
            return Err(failure);
        }
        // Both sides would accept writes if Redis restarted without the fence after the next step.
        fence.save(Mode::Stopped).map_err(interrupted)?;
        self.synod.checked(&["SYNOD.MOVE", "FINISH", &self.copy]).map(drop).map_err(interrupted)
    }

    fn drain(&mut self, fence: &mut Fence, began: Instant) -> Result<Status, Failure> {
        let ends = fence.masters().iter_mut().map(|own| Position::of_master(&mut own.connection));
        let ends = ends.collect::<Result<Vec<_>, _>>()?;
        let status = wait_for(&mut self.synod, &self.masters, &ends, Some(began + self.max_pause))?;
        if status.copy == self.copy {
            Ok(status)
        } else {
            failed("the copy has started over; try again")
        }
    }

    /// Copies the keys that differ. The status must be from after the follower has caught up.
    fn make_exact(&mut self, status: &Status, deadline: Option<Instant>) -> Outcome {
        match &mut self.repair {
            Some(repair) => repair.complete(deadline),
            None if status.is_inexact => {
                failed("a key has differed since the comparison; try again")
            }
            None => Ok(()),
        }
    }

    fn forward_without_fence(&mut self) -> Outcome {
        let (began, writes) = (Instant::now(), write_count(&self.masters)?);
        self.repair = Repair::if_needed(&mut self.synod, &self.masters)?;
        std::thread::sleep(MIN_QUIET_TIME.saturating_sub(began.elapsed()));
        catch_up(&mut self.synod, &self.masters)?;
        self.require_same_masters()?;
        if write_count(&self.masters)? != writes {
            return failed("clients are still writing to Redis; stop them, or use --stop-writes");
        }
        let status = self.synod.status()?;
        self.make_exact(&status, None)?;
        self.synod.checked(&["SYNOD.MOVE", "FINISH", &self.copy])?;
        report("finished: Synod accepts writes; stop Redis, whose writes are no longer copied");
        if write_count(&self.masters)? == writes {
            Ok(())
        } else {
            failed("a client has just written to Redis")
        }
    }

    fn back(&mut self, mut fence: Fence, is_frozen: bool) -> Outcome {
        let mut copier = Copier::find(&self.synod, &self.masters)?;
        if copier.is_none() && !is_frozen {
            return failed(NOT_RUNNING);
        } else if copier.is_none() && !self.has_witness()? {
            return failed(format!(
                "Synod rejects writes, but has no record that it was copied to {}; check that the \
                 URL and --to are those of `synod move back`; if they are, all nodes may have \
                 restarted, so run `synod move abandon` and `synod move back`",
                self.topology.label
            ));
        } else if self.synod.is_linked()? {
            return failed(LINKED);
        } else if is_frozen {
            // An interrupted run may have frozen only some partitions.
            self.synod.checked(&["SYNOD.MOVE", "FREEZE"])?;
        }
        keep_alive(fence.connections(), || self.verify_back(copier.as_mut(), is_frozen))?;
        let began = Instant::now();
        if let Some(copier) = &mut copier {
            let frozen = self.freeze(copier);
            let resumed = self.synod.checked(&["CLIENT", "UNPAUSE"]);
            frozen?;
            resumed.and_then(|_| copier.disconnect()).map_err(interrupted)?;
        }
        fence.set(Some(Mode::Writable)).map_err(interrupted)?;
        let paused = began.elapsed().as_millis();
        report(format!("finished: Redis accepts writes; writes paused for {paused} ms"));
        let saved = fence.save(Mode::Writable);
        self.disconnect_synod_clients();
        saved
    }

    /// Whether a copier has read this Synod for this Redis. Being frozen with equal keys is no proof.
    fn has_witness(&self) -> Result<bool, Failure> {
        let epoch = Changes::new(&self.synod)?.epoch();
        Ok(Witnesses::new(&self.synod, &epoch, &self.topology.label).exist())
    }

    /// Returns when both sides are equal, and the copier is close behind.
    fn verify_back(&mut self, copier: Option<&mut Copier>, is_frozen: bool) -> Outcome {
        let Switch { synod, masters, max_pause, .. } = self;
        let Some(copier) = copier else {
            // Nothing is copied again, because clients may already have written to Redis.
            return require_equal(&without_offset(synod, masters, None)?).or_else(|failure| {
                let advice = "to overwrite Redis, run `synod move abandon` and `synod move back`";
                failed(format!("{}; {advice}", message(failure)))
            });
        };
        let mut result = without_offset(synod, masters, Some(&mut *copier))?;
        if !result.equal && result.is_listed() && !is_frozen {
            report_differences(&result);
            keep_alive(copier.connections(), || mark_as_changed(synod, &result.names))?;
            result = without_offset(synod, masters, Some(&mut *copier))?;
        }
        require_equal(&result)?;
        until_quick(*max_pause, &mut || copier.catch_up(synod.address().timeout))
    }

    /// A node that is down has no clients, so a failure does not fail the move.
    fn disconnect_synod_clients(&self) {
        for node in self.synod.connect_to_all() {
            if let Err(failure) = node.and_then(|mut node| disconnect_waiting_clients(&mut node)) {
                warn(format!("{}; blocked clients may still wait there", message(failure)));
            }
        }
    }

    fn freeze(&mut self, copier: &mut Copier) -> Outcome {
        let (began, pause) = (Instant::now(), self.max_pause.as_millis().to_string());
        self.synod.checked(&["CLIENT", "PAUSE", &pause, "WRITE"])?;
        copier.catch_up(self.max_pause.saturating_sub(began.elapsed()))?;
        self.require_same_masters()?;
        self.synod.checked(&["SYNOD.MOVE", "FREEZE"]).map_err(interrupted)?;
        copier.catch_up(self.max_pause.saturating_sub(began.elapsed())).or_else(|failure| {
            self.synod.checked(&["SYNOD.MOVE", "UNFREEZE"]).map_err(interrupted)?;
            Err(failure)
        })
    }

    fn require_same_masters(&mut self) -> Outcome {
        let (old, new) = (&self.masters, self.topology.masters()?);
        if old.len() != new.len() || !old.iter().zip(&new).all(|(old, new)| old.is_same(new)) {
            return failed("the masters or their slots have changed; try again");
        }
        self.masters = new;
        Ok(())
    }

    /// It comes last, because it may change the passwords that the move uses.
    fn copy_users(&self, is_back: bool) -> Outcome {
        let synod = &mut Connection::open(self.synod.address())?;
        let mut count = 0;
        if is_back {
            for server in &mut Fence::open(&self.masters)?.servers {
                count = users::copy(synod, &mut server.connection)?;
            }
        } else {
            count = users::copy(&mut Connection::open(&self.masters[0].address)?, synod)?;
        }
        report(format!("users copied: {count}"));
        Ok(())
    }
}

/// Repeats `catch_up` until it takes half of the pause, or in the end fits into it at all.
fn until_quick(max_pause: Duration, catch_up: &mut dyn FnMut() -> Outcome) -> Outcome {
    for attempt in 1..=MAX_CATCH_UPS {
        let began = Instant::now();
        catch_up()?;
        let limit = if attempt < MAX_CATCH_UPS { max_pause / 2 } else { max_pause };
        if began.elapsed() < limit {
            return Ok(());
        }
    }
    failed(
        "the copy stays too far behind; reduce writes, first to large keys, or raise --max-pause",
    )
}

/// One master's failure does not stop the others.
fn on_masters(fence: &mut Fence, words: &[&str]) -> Outcome {
    let all = fence.masters().iter_mut().map(|own| checked(&mut own.connection, words).map(drop));
    Vec::from_iter(all).into_iter().collect()
}

fn interrupted(failure: Failure) -> Failure {
    let advice = "both sides may reject writes until you run the command again";
    Failure::Failed(format!("{}; {advice}", message(failure)))
}

const MAX_CATCH_UPS: usize = 6;

/// For how long a Redis must get no writes to count as unused.
pub const MIN_QUIET_TIME: Duration = Duration::from_secs(2);
