//! The checker of tables. Rows are accounts; each write names itself and counts the row's version up.
//!
//! - `stale-row`: a read gives less than was acknowledged, or read, before it began.
//! - `row-forked`: two writes have made the same version of a row.
//! - `refused-write`: a write is read of which its client was told that it did not happen.
//! - `atomic`: all accounts, read in one transaction, do not add up to 0.
//! - `backup` (`backups.rs`): a backup lacks a write from before it began, or has half of a transfer.
//! - `scrub` (`corruption.rs`): replicas are found to differ although nothing has corrupted one.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_base::{Wire, wire};

use super::damage::Damage;
use super::files::FileHistory;
use super::queue::TaskHistory;
use super::redis::{Observations, Registers};
use super::topics::Topics;
use crate::history::Violation;

/// A table, and an account in it.
pub(super) type Place = (&'static str, u64);

/// A row's value; one that is not there is the default.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub(super) struct Account {
    pub version: u64,
    pub writer: u64,
    /// Wraps around.
    pub balance: u64,
}

wire!(struct Account { version, writer, balance });

impl Account {
    pub fn of(value: Option<&Bytes>) -> Self {
        let read = |value: &Bytes| Account::from_bytes(value.clone()).expect("it is an account");
        value.map(read).unwrap_or_default()
    }
}

/// What all clients of a run have seen.
#[derive(Clone, Debug, Default)]
pub(super) struct TableChecker {
    pub is_healed: bool,
    /// Operators may change a table's consensus protocol.
    pub changes_protocols: bool,
    /// A replica has been made to differ.
    pub is_corrupted: bool,
    pub damage: Damage,
    /// Clients are to stop.
    pub is_closed: bool,
    /// What the last convergence check found.
    pub problems: Option<Vec<String>>,
    pub counts: BTreeMap<&'static str, u64>,
    /// The highest version that any client has observed.
    pub newest: BTreeMap<Place, u64>,
    pub refused: BTreeSet<u64>,
    /// What Redis's clients have beside accounts.
    pub registers: Registers,
    pub observations: Observations,
    pub topics: Topics,
    pub deletions: super::deletions::History,
    pub orders: Vec<super::shop::Order>,
    pub files: FileHistory,
    pub tasks: TaskHistory,
    pub runs: super::workflows::RunHistory,
    writers: BTreeMap<(Place, u64), u64>,
    numbers: u64,
    violations: Vec<Violation>,
}

#[derive(Clone, Debug, Default)]
pub(super) struct Shared(Arc<Mutex<TableChecker>>);

impl Shared {
    pub fn open(&self) -> MutexGuard<'_, TableChecker> {
        // Connections sign off here while a panic unwinds.
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

impl TableChecker {
    /// The number of replicas that an operator may ask for in place of this one.
    pub fn allowed_replicas(&self, wanted: u32) -> u32 {
        if self.damage == Damage::Never { wanted } else { 3 }
    }

    /// Makes a copy from the moment of a cut the checker of the restored cluster, whose clients are gone.
    /// `original` is the checker at the end of the first run.
    pub fn after_restore(mut self, original: &TableChecker) -> Self {
        self.refused.extend(self.numbers + 1..=original.numbers);
        self.observations.forget_clients();
        self.topics.forget_clients();
        self.tasks.forget_workers();
        self.runs.is_drained = false;
        TableChecker {
            is_corrupted: false,
            damage: Damage::Never,
            problems: None,
            numbers: original.numbers,
            violations: Vec::new(),
            ..self
        }
    }

    pub fn number(&mut self) -> u64 {
        self.numbers += 1;
        self.numbers
    }

    pub fn count(&mut self, what: &'static str) {
        *self.counts.entry(what).or_default() += 1;
    }

    pub fn require(&mut self, holds: bool, promise: &'static str, what: impl FnOnce() -> String) {
        if !holds {
            self.violations.push(Violation::new(promise, what()));
        }
    }

    /// Records a read of the row that began when `before` was the newest version.
    pub fn see(&mut self, before: &BTreeMap<Place, u64>, place: Place, seen: Account) {
        let least = before.get(&place).copied().unwrap_or(0);
        self.require(seen.version >= least, "stale-row", || {
            format!("{place:?}: {seen:?} < {least}")
        });
        let first = *self.writers.entry((place, seen.version)).or_insert(seen.writer);
        self.require(first == seen.writer, "row-forked", || {
            format!("{place:?}: {seen:?}, {first}")
        });
        let newest = self.newest.entry(place).or_default();
        *newest = seen.version.max(*newest);
    }

    pub fn audit(&mut self, all: &[Account]) {
        let sum = all.iter().fold(0, |sum: u64, account| sum.wrapping_add(account.balance));
        self.require(sum == 0, "atomic", || format!("{all:?}"));
        self.count("audits");
    }

    pub fn close(&mut self) -> Vec<Violation> {
        for ((place, _), writer) in std::mem::take(&mut self.writers) {
            let was_refused = self.refused.contains(&writer);
            self.require(!was_refused, "refused-write", || format!("{writer} is in {place:?}"));
        }
        self.check_topic_history();
        self.violations.extend(self.registers.check());
        std::mem::take(&mut self.violations)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn each_bad_history_breaks_its_promise() {
        let (mut checker, place) = (TableChecker::default(), ("t", 1));
        let written = Account { version: 1, writer: 7, balance: 5 };
        checker.see(&BTreeMap::new(), place, written);
        checker.see(&checker.newest.clone(), place, Account::default());
        checker.see(&BTreeMap::new(), place, Account { writer: 8, ..written });
        checker.audit(&[written, Account::default()]);
        checker.refused.insert(7);
        let broken: Vec<_> = checker.close().iter().map(|violation| violation.promise).collect();
        assert_eq!(broken, ["stale-row", "row-forked", "atomic", "refused-write"]);
    }
}
