//! The programs workload: users of counters, locks, semaphores, channels, IDs, tasks, services and rate
//! limits, during node, network, disk and clock faults. Some programs crash.
//!
//! They run the real SDK on a tokio runtime whose paused clock follows simulated time. Requests go through
//! the simulated client port (`wire.rs`), and `checker.rs` checks what the programs observed. The SQL
//! workload (`sql/`) is another set of programs.

mod checker;
mod rate_limits;
mod services;
mod sql;
mod tasks;
mod wire;
mod work;

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_client::{Embedded, NodeHandle};
use synod_node::{RequestToken, StreamId};
use tokio::runtime::{Builder, Runtime};
use tokio::task::JoinHandle;

use super::{Alarm, Kind, Run};
use crate::faults::MILLIS;
use crate::history::TrueTime;

use wire::{Connection, NoUsers};
use work::{Observations, Work};

/// Everything about programs in one run.
#[derive(Debug)]
pub(super) struct Programs {
    runtime: Runtime,
    /// Up to when the runtime's clock has come.
    advanced_to: TrueTime,
    running: Vec<Program>,
    observations: Arc<Mutex<Observations>>,
    deaths: u64,
}

#[derive(Debug)]
struct Program {
    work: Work,
    connection: Connection,
    task: JoinHandle<()>,
}

/// The timers of this workload.
#[derive(Clone, Copy, Debug)]
pub(super) enum ProgramAlarm {
    /// Their clocks move on.
    Tick,
    /// One of them dies, and another takes its place.
    InjectFault,
    /// A call without an answer is given up.
    Timeout(usize, RequestToken),
    /// A program has taken what lay in its stream.
    Drained(usize, StreamId, usize),
}

impl Default for Programs {
    fn default() -> Self {
        let runtime = Builder::new_current_thread().enable_time().start_paused(true).build();
        Programs {
            runtime: runtime.expect("a runtime without sockets needs nothing"),
            advanced_to: 0,
            running: Vec::new(),
            observations: Arc::default(),
            deaths: 0,
        }
    }
}

impl Run {
    pub(super) fn add_programs(&mut self) {
        let all: &[Work] = if self.kind == Kind::Sql { &sql::PROGRAMS } else { &Work::ALL };
        for &work in all {
            self.start_program(work);
        }
        self.alarm_at(TICK, Alarm::Programs(ProgramAlarm::Tick));
        self.alarm_in(4_000, Alarm::Programs(ProgramAlarm::InjectFault));
    }

    fn start_program(&mut self, work: Work) {
        let (node, inbox) = NodeHandle::new(INBOX);
        let node = node.with_authorizer(Arc::new(NoUsers));
        let connection = Connection::new(inbox, self.random_host());
        let programs = &mut self.programs;
        let number = programs.running.len() as u64;
        let working =
            work.run(Embedded::new(node), programs.observations.clone(), self.rng.fork(), number);
        let task = programs.runtime.spawn(working);
        programs.running.push(Program { work, connection, task });
    }

    pub(super) fn on_program_alarm(&mut self, alarm: ProgramAlarm) {
        match alarm {
            ProgramAlarm::Tick => {
                self.programs.observations().is_healed = self.world.now >= self.heal_at;
                self.programs.observations().stop =
                    self.world.now + COMPLETION_TIMEOUT >= self.stop_at;
                if self.world.now >= self.stop_at {
                    self.programs.observations().is_over = true;
                    let running = &mut self.programs.running;
                    running.iter_mut().for_each(|program| program.connection.is_alive = false);
                }
                self.reopen_program_watches();
                self.alarm_at(self.world.now + TICK, Alarm::Programs(ProgramAlarm::Tick));
            }
            ProgramAlarm::InjectFault if self.world.now < self.heal_at => {
                let victim = self.rng.usize(..self.programs.running.len());
                let program = &mut self.programs.running[victim];
                if program.connection.is_alive && program.work.may_die() {
                    program.connection.is_alive = false;
                    program.task.abort();
                    self.programs.deaths += 1;
                    let work = program.work;
                    self.start_program(work);
                }
                self.alarm_in(5_000, Alarm::Programs(ProgramAlarm::InjectFault));
            }
            ProgramAlarm::InjectFault => {}
            ProgramAlarm::Timeout(number, token) => self.on_program_timeout(number, token),
            ProgramAlarm::Drained(number, stream, bytes) => {
                self.drain_program_watch(number, stream, bytes);
            }
        }
        self.step_programs();
    }

    /// Lets all programs do what they can do now.
    pub(super) fn step_programs(&mut self) {
        loop {
            self.programs.advance_clock(self.world.now);
            let mut asked = false;
            for number in 0..self.programs.running.len() {
                while let Some(inbound) = self.programs.running[number].connection.next() {
                    asked = true;
                    self.on_program_request(number, inbound);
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
    fn advance_clock(&mut self, now: TrueTime) {
        let passed = Duration::from_nanos(now.saturating_sub(self.advanced_to));
        self.advanced_to = now;
        self.observations().now = now;
        self.runtime.block_on(async {
            if !passed.is_zero() {
                tokio::time::advance(passed).await;
            }
            for _ in 0..TURNS {
                tokio::task::yield_now().await;
            }
        });
    }

    fn observations(&self) -> std::sync::MutexGuard<'_, Observations> {
        self.observations.lock().expect("who notes something does not panic")
    }
}

/// Programs look at their clocks so often.
const TICK: u64 = 10 * MILLIS;
/// Scheduler rounds per step, so that chains of wakeups within a program complete.
const TURNS: u32 = 12;
/// They have so long to end what they have begun: every message is received, every task done.
pub(super) const COMPLETION_TIMEOUT: u64 = 15_000 * MILLIS;
const INBOX: usize = 1_000;
