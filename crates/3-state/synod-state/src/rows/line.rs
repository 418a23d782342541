//! [`Line`]: the commands that wait for locked rows, oldest request first.
//!
//! A waiting command runs as part of the command that frees its rows, so passing a lock on costs no round of
//! consensus. The line is therefore replicated state. A command that takes locks also waits for the earlier
//! ones that want any of its rows, so none starves. Every wait thus leads to a lock in this partition, and
//! the order in which routers prepare partitions prevents deadlock.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::Wire;
use synod_request::rows::{Answer, Command, Key, Query, Txn, TxnId, Waiting};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::{Rows, decode};

#[derive(Default)]
pub(super) struct Line {
    /// Ordered by `since_ms` and ticket.
    waiters: Vec<Waiter>,
    next_ticket: u64,
    /// Of the commands that have left the line, by ticket. They are not stored.
    answers: Vec<(u64, Answer)>,
}

struct Waiter {
    ticket: u64,
    since_ms: u64,
    until_ms: u64,
    size_bytes: usize,
    command: Command,
    /// Empty for a scan, which is tried whenever a lock ends.
    keys: BTreeSet<Key>,
    takes_locks: bool,
}

impl Line {
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let Some(next) = engine.get(Space::Meta, &[PREFIX])? else { return Ok(Line::default()) };
        let mut stored = Vec::new();
        engine.scan(Space::Meta, &stored_key(0), Some(&[PREFIX + 1]), &mut |_, value| {
            stored.push(Bytes::copy_from_slice(value));
            ControlFlow::Continue(())
        })?;
        let mut line = Line { next_ticket: decode(next)?, ..Line::default() };
        for bytes in stored {
            let (ticket, waiting): (u64, Waiting) = decode(bytes)?;
            let damaged = || EngineError::Damaged("cannot decode a waiting command".into());
            let waiter = Waiter::new(ticket, &waiting).ok_or_else(damaged)?;
            let place = line.place_of(&waiter);
            line.waiters.insert(place, waiter);
        }
        Ok(line)
    }

    fn place_of(&self, new: &Waiter) -> usize {
        self.waiters.partition_point(|old| old.since_ms <= new.since_ms)
    }

    fn is_full(&self) -> bool {
        self.waiters.len() >= MAX_WAITERS
            || self.waiters.iter().map(|own| own.size_bytes).sum::<usize>() >= MAX_WAITING_BYTES
    }
}

impl Waiter {
    /// `None` unless it is a command that can meet a lock.
    fn new(ticket: u64, waiting: &Waiting) -> Option<Self> {
        let command = Command::from_bytes(waiting.command.clone()).ok()?;
        let txn = match &command {
            Command::Read(query) => match &**query {
                Query::Txn(txn) => Some(txn),
                _ => None,
            },
            other => Some(other.txn()?),
        };
        let takes_locks = matches!(
            command,
            Command::Begin { .. } | Command::Prepare { .. } | Command::PreparePart { .. }
        );
        let keys = txn.into_iter().flat_map(Txn::keys).cloned().collect();
        let Waiting { since_ms, until_ms, .. } = *waiting;
        let size_bytes = waiting.command.len();
        Some(Waiter { ticket, since_ms, until_ms, size_bytes, command, keys, takes_locks })
    }

    /// A router that does not know what became of a part aborts it. It must not take its locks afterwards.
    fn is_aborted_by(&self, cause: &Command) -> bool {
        match self.command {
            Command::Prepare { id, .. } | Command::PreparePart { id, .. } => {
                *cause == Command::Decide { id, commit: false }
            }
            _ => false,
        }
    }

    /// Its router would have dismissed it long ago. The client may have made later writes since.
    fn is_abandoned(&self, now_ms: u64) -> bool {
        now_ms.saturating_sub(self.until_ms) > ABANDONED_AFTER_MS
    }

    fn is_dismissed_by(&self, cause: &Command) -> bool {
        matches!(cause, Command::Dismiss { until_ms } if self.until_ms <= *until_ms)
    }
}

impl Rows {
    /// The answers to the commands that got `Deferred`, by ticket. Call it after each log entry.
    pub fn take_deferred_answers(&mut self) -> Vec<(u64, Answer)> {
        std::mem::take(&mut self.line.answers)
    }

    /// A part that does not wait in line must not lock a row that a waiting command wants.
    pub(super) fn refuse_overtaking(&self, command: &Command) -> Option<Answer> {
        let Command::PreparePart { part, .. } = command else { return None };
        let is_wanted = |key: &Key| self.line.waiters.iter().any(|own| own.keys.contains(key));
        let wanted = part.txn.keys().find(|key| is_wanted(key))?;
        self.prepared
            .holder_of(wanted)
            .or_else(|| self.prepared.oldest().next())
            .map(Answer::Locked)
    }

    pub(super) fn join_line(
        &mut self,
        waiting: &Waiting,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        let ticket = self.line.next_ticket;
        let Some(new) = Waiter::new(ticket, waiting) else { return Ok(Answer::Nothing) };
        let place = self.line.place_of(&new);
        let may_run = !new.takes_locks
            || self.line.waiters[..place].iter().all(|old| old.keys.is_disjoint(&new.keys));
        if may_run {
            match self.apply(&new.command, batch)? {
                Answer::Locked(_) => {}
                answer => return Ok(answer),
            }
        }
        if self.line.is_full() {
            return Ok(Answer::Retry);
        }
        self.line.waiters.insert(place, new);
        self.line.next_ticket += 1;
        batch.put(Space::Meta, vec![PREFIX], self.line.next_ticket.to_bytes());
        batch.put(Space::Meta, stored_key(ticket), (ticket, waiting.clone()).to_bytes());
        Ok(Answer::Deferred(ticket))
    }

    /// Runs the commands whose turn has come with `cause`, which has been applied.
    pub(super) fn advance_line(
        &mut self,
        cause: &Command,
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        match cause {
            Command::Decide { .. } | Command::CommitAll(_) | Command::Dismiss { .. } => {}
            // It may have had a lock on its own rows, and is then never in line.
            Command::CommitPart(last) if last.others.is_some() => {}
            _ => return Ok(()),
        }
        // Those that take no locks delay nobody, so they need not wait for more than one holder.
        self.run_waiters(cause, false, batch)?;
        self.run_waiters(cause, true, batch)
    }

    fn run_waiters(
        &mut self,
        cause: &Command,
        may_lock: bool,
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        // The keys of those that stay, with the transaction that they wait for.
        let mut wanted: BTreeMap<Key, TxnId> = BTreeMap::new();
        for waiter in std::mem::take(&mut self.line.waiters) {
            if waiter.takes_locks && !may_lock {
                self.line.waiters.push(waiter);
                continue;
            }
            let holder = waiter.keys.iter().find_map(|key| {
                let earlier = wanted.get(key).copied().filter(|_| waiter.takes_locks);
                self.prepared.holder_of(key).or(earlier)
            });
            // The cause may have no time, or have been sent before the waiting command.
            let now_ms = self.deadlines.now_ms.max(waiter.since_ms);
            self.set_time(now_ms);
            let answer = match holder {
                _ if waiter.is_aborted_by(cause) || waiter.is_abandoned(now_ms) => Answer::Retry,
                Some(holder) => Answer::Locked(holder),
                None => self.apply(&waiter.command, batch)?,
            };
            match answer {
                Answer::Locked(holder) if !waiter.is_dismissed_by(cause) => {
                    wanted.extend(waiter.keys.iter().map(|key| (key.clone(), holder)));
                    self.line.waiters.push(waiter);
                }
                answer => {
                    batch.delete(Space::Meta, stored_key(waiter.ticket));
                    self.line.answers.push((waiter.ticket, answer));
                }
            }
        }
        Ok(())
    }
}

fn stored_key(ticket: u64) -> Vec<u8> {
    [&[PREFIX][..], &ticket.to_be_bytes()].concat()
}

/// In `Space::Meta`: alone for the next ticket, and followed by a ticket for a waiting command.
const PREFIX: u8 = b'w';

const ABANDONED_AFTER_MS: u64 = 2000;

/// Further commands are told to try again.
const MAX_WAITERS: usize = 1024;
const MAX_WAITING_BYTES: usize = 8 * 1024 * 1024;
