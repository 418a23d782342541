//! Programs that coordinate: counters, locks, semaphores, channels, ids, tasks and services, as users write
//! them, while the nodes, the network, disks and clocks do what the faults have them do. Some programs die.
//!
//! Their code is the real one. It runs on a tokio runtime whose clock stands still unless true time moves on;
//! what it asks of its node goes through the simulated client port (`wire.rs`). What the programs have seen
//! is judged in `judge.rs`.

mod judge;
mod services;
mod tasks;
mod wire;
mod work;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_client::{Embedded, NodeHandle};
use synod_node::{RequestToken, StreamId};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::{Alarm, Run};
use crate::faults::MILLIS;
use crate::history::TrueTime;

use wire::Connection;
use work::{Notes, Work};

/// Everything about programs in one run.
#[derive(Debug)]
pub(super) struct Programs {
    runtime: Runtime,
    /// Up to when the runtime's clock has come.
    shown: TrueTime,
    running: Vec<Program>,
    notes: Arc<Mutex<Notes>>,
    deaths: u64,
}

#[derive(Debug)]
struct Program {
    work: Work,
    connection: Connection,
    task: JoinHandle<()>,
}

/// What programs are reminded of.
#[derive(Clone, Copy, Debug)]
pub(super) enum ProgramAlarm {
    /// Their clocks move on.
    Tick,
    /// One of them dies, and another takes its place.
    Strike,
    /// A call without an answer is given up.
    GiveUp(usize, RequestToken),
    /// A program has taken what lay in its stream.
    Drained(usize, StreamId, usize),
}

impl Default for Programs {
    fn default() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        Programs {
            runtime: runtime.expect("a runtime without sockets needs nothing"),
            shown: 0,
            running: Vec::new(),
            notes: Arc::default(),
            deaths: 0,
        }
    }
}

impl Run {
    pub(super) fn add_programs(&mut self) {
        for work in Work::ALL {
            self.start_program(work);
        }
        self.alarm_at(TICK, Alarm::Programs(ProgramAlarm::Tick));
        self.alarm_in(4_000, Alarm::Programs(ProgramAlarm::Strike));
    }

    fn start_program(&mut self, work: Work) {
        let (node, inbox) = NodeHandle::new(INBOX);
        let connection = Connection::new(inbox, self.some_host());
        let programs = &mut self.programs;
        let number = programs.running.len() as u64;
        let working =
            work.run(Embedded::new(node), programs.notes.clone(), self.rng.fork(), number);
        let task = programs.runtime.spawn(working);
        programs.running.push(Program { work, connection, task });
    }

    pub(super) fn on_program_alarm(&mut self, alarm: ProgramAlarm) {
        match alarm {
            ProgramAlarm::Tick => {
                self.programs.notes().stop = self.world.now + CLEARING >= self.stop_at;
                if self.world.now >= self.stop_at {
                    self.programs.notes().is_over = true;
                    let running = &mut self.programs.running;
                    running.iter_mut().for_each(|program| program.connection.is_alive = false);
                }
                self.programs_follow_again();
                self.alarm_at(self.world.now + TICK, Alarm::Programs(ProgramAlarm::Tick));
            }
            ProgramAlarm::Strike if self.world.now < self.heal_at => {
                let victim = self.rng.usize(..self.programs.running.len());
                let program = &mut self.programs.running[victim];
                if program.connection.is_alive && program.work.may_die() {
                    program.connection.is_alive = false;
                    program.task.abort();
                    self.programs.deaths += 1;
                    let work = program.work;
                    self.start_program(work);
                }
                self.alarm_in(5_000, Alarm::Programs(ProgramAlarm::Strike));
            }
            ProgramAlarm::Strike => {}
            ProgramAlarm::GiveUp(number, token) => self.program_gives_up(number, token),
            ProgramAlarm::Drained(number, stream, bytes) => {
                self.program_takes(number, stream, bytes);
            }
        }
        self.programs_go_on();
    }

    /// Lets all programs do what they can do now.
    pub(super) fn programs_go_on(&mut self) {
        loop {
            self.programs.show(self.world.now);
            let mut asked = false;
            for number in 0..self.programs.running.len() {
                while let Some(inbound) = self.programs.running[number].connection.next() {
                    asked = true;
                    self.program_asks(number, inbound);
                }
            }
            if !asked {
                return;
            }
        }
    }
}

impl Programs {
    /// Moves the clock on and runs whoever has something to do.
    fn show(&mut self, now: TrueTime) {
        let passed = Duration::from_nanos(now.saturating_sub(self.shown));
        self.shown = now;
        self.notes().now = now;
        self.runtime.block_on(async {
            if !passed.is_zero() {
                tokio::time::advance(passed).await;
            }
            for _ in 0..TURNS {
                tokio::task::yield_now().await;
            }
        });
    }

    fn notes(&self) -> std::sync::MutexGuard<'_, Notes> {
        self.notes.lock().expect("who notes something does not panic")
    }
}

/// Programs look at their clocks so often.
const TICK: u64 = 10 * MILLIS;
/// One thing leads to another, within a program, so many times at once.
const TURNS: u32 = 12;
/// They have so long to end what they have begun: every message is received, every task done.
pub(super) const CLEARING: u64 = 15_000 * MILLIS;
const INBOX: usize = 1_000;
