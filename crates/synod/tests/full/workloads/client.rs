//! One client of a workload: it remembers every reply, and compares them with what a node returns.

use std::ops::Range;
use std::time::Duration;
use std::{panic, thread};

use synod_client::system_time;

use super::{Address, Kind, Result, Target, Workload, eventually};

pub struct Client {
    pub kind: Kind,
    pub target: Target,
    /// If set, [`Client::step`] keeps between this many writes and twice as many.
    pub window: Option<usize>,
    workload: Box<dyn Workload>,
    /// Indexed by the number of the write.
    outcomes: Vec<Outcome>,
    /// When each write began and ended, since 1970.
    times: Vec<Range<Duration>>,
    /// The deletion of the writes below this number was acknowledged.
    deleted: usize,
    /// The deletion of the writes below this number was attempted.
    maybe_deleted: usize,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
enum Outcome {
    Acknowledged,
    Rejected,
    Unknown,
}

impl Client {
    pub fn new(kind: Kind, index: usize, address: Address) -> Client {
        let target =
            Target { name: address.own(&format!("{}-{index}", kind.name)), address, padding: 0 };
        let (workload, outcomes, times) = ((kind.create)(), Vec::new(), Vec::new());
        Client {
            kind,
            target,
            window: None,
            workload,
            outcomes,
            times,
            deleted: 0,
            maybe_deleted: 0,
        }
    }

    pub fn writes(&self) -> usize {
        self.outcomes.len()
    }

    pub fn acknowledged(&self) -> usize {
        self.outcomes.iter().filter(|own| **own == Outcome::Acknowledged).count()
    }

    pub fn write(&mut self) -> Result<()> {
        let began = system_time();
        let result = self.workload.write(&self.target, self.outcomes.len());
        self.times.push(began..system_time());
        self.outcomes.push(match &result {
            Ok(()) => Outcome::Acknowledged,
            Err(failure) if failure.is_rejected => Outcome::Rejected,
            Err(_) => Outcome::Unknown,
        });
        result
    }

    /// Writes until this many more writes are acknowledged.
    pub fn require_writes(&mut self, count: usize) {
        let what = format!("a write of {}", self.target.name);
        (0..count).for_each(|_| eventually(&what, || self.write()));
    }

    /// Deletes all but the newest writes.
    pub fn delete_all_but(&mut self, kept: usize) -> Result<()> {
        self.maybe_deleted = self.maybe_deleted.max(self.writes().saturating_sub(kept));
        self.workload.delete(&self.target, self.deleted..self.maybe_deleted)?;
        self.deleted = self.maybe_deleted;
        Ok(())
    }

    /// Writes once. Writes that leave the window are verified, and then deleted.
    pub fn step(&mut self) -> Result<()> {
        if let Some(window) = self.window.filter(|size| self.writes() >= self.deleted + 2 * size) {
            self.verify(&self.target.address)?;
            self.delete_all_but(window)?;
        }
        self.write()
    }

    /// For a restore from a backup that began after this many writes.
    pub fn forget_from(&mut self, position: usize) {
        self.outcomes[position..].fill(Outcome::Unknown);
    }

    /// Reads the data through one node, and panics unless it agrees with every reply.
    pub fn verify(&self, address: &Address) -> Result<()> {
        self.read_and_check(address, false).map(drop)
    }

    /// Reads a cluster that was restored as of a moment after this client's deletions. Returns the times
    /// that can be that moment: from the start of the last write that is there, to the acknowledgment of the
    /// first that is not.
    pub fn possible_moments(&self, address: &Address) -> Result<Range<Duration>> {
        let mut possible = Duration::ZERO..Duration::MAX;
        for (number, times) in self.read_and_check(address, true)?.into_iter().enumerate() {
            if times > 0 {
                possible.start = self.times[number].start;
            } else if self.outcomes[number] == Outcome::Acknowledged && number >= self.maybe_deleted
            {
                possible.end = possible.end.min(self.times[number].end);
            }
        }
        Ok(possible)
    }

    /// Returns how many times each write was applied.
    fn read_and_check(&self, address: &Address, may_lack_writes: bool) -> Result<Vec<usize>> {
        let target =
            Target { address: address.with_team_of(&self.target.address), ..self.target.clone() };
        let asked = self.deleted.saturating_sub(DELETIONS_TO_CHECK)..self.writes();
        let mut applied = vec![0; self.writes()];
        for number in self.workload.read(&target, asked)? {
            applied[number] += 1;
        }
        for (number, (outcome, times)) in self.outcomes.iter().zip(&applied).enumerate() {
            let (allowed, history) = match outcome {
                Outcome::Rejected => (0..=0, "was rejected"),
                Outcome::Unknown => (0..=1, "had an unknown outcome"),
                _ if number < self.deleted => (0..=0, "was deleted"),
                _ if number < self.maybe_deleted => (0..=1, "may have been deleted"),
                _ => (usize::from(!may_lack_writes)..=1, "was acknowledged"),
            };
            assert!(
                allowed.contains(times),
                "wrong answer: {} {history}, but {} has it {times} times",
                target.key(number),
                address.client
            );
        }
        Ok(applied)
    }

    /// Like `verify`, but the node must serve the read.
    pub fn require_data(&self, address: &Address) {
        eventually(&format!("a read of {}", self.target.name), || self.verify(address));
    }
}

/// Runs `work` for each client on a thread of its own.
pub fn in_parallel<T: Send>(
    clients: &mut [Client],
    work: impl Fn(&mut Client) -> T + Sync,
) -> Vec<T> {
    thread::scope(|scope| {
        let threads = Vec::from_iter(clients.iter_mut().map(|one| scope.spawn(|| work(one))));
        let results = threads.into_iter().map(|thread| thread.join());
        results.map(|result| result.unwrap_or_else(|cause| panic::resume_unwind(cause))).collect()
    })
}

/// For workloads that read each key separately.
const DELETIONS_TO_CHECK: usize = 8;
