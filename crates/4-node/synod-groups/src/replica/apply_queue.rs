//! [`ApplyQueue`]: committed entries and confirmed reads that wait for the partition's next task.

use std::collections::VecDeque;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Instant, LogIndex, NodeId, ProposalId};
use synod_request::groups::CallError;

use crate::caller::ids_of;
use crate::outbox::Outbox;
use crate::task::{CommittedEntry, TaskInput};

/// A read is queued after all entries that it must see.
#[derive(Default)]
pub(super) struct ApplyQueue {
    items: VecDeque<Item>,
    size_bytes: usize,
    /// Since it was last empty, it had an item that must not wait, or one that has waited long enough.
    is_due: bool,
    /// No task is needed before then.
    pub deferred_until: Option<Instant>,
}

pub(super) enum Item {
    Entry(CommittedEntry),
    Query(ProposalId, Bytes),
}

impl ApplyQueue {
    pub fn push(&mut self, item: Item) {
        self.size_bytes += item.size_bytes();
        let is_awaited = match &item {
            Item::Entry(entry) => !entry.callers.is_empty() || entry.membership.is_some(),
            Item::Query(..) => true,
        };
        self.is_due |= is_awaited || self.size_bytes > MAX_DEFERRED_BYTES;
        self.items.push_back(item);
    }

    /// Lets entries that nobody awaits collect, because a task costs as much as several commands. All groups
    /// choose the same times, so that their tasks share a write to the engine.
    pub fn defer(&mut self, now: Instant, may_wait: bool) {
        if !self.items.is_empty() {
            let next = (now.as_nanos() + 1).next_multiple_of(DEFER_INTERVAL.as_nanos() as u64);
            let until = self.deferred_until.unwrap_or(Instant::from_nanos(next));
            self.is_due |= !may_wait || until <= now;
            self.deferred_until = (!self.is_due).then_some(until);
        }
    }

    /// Whether `fill` would move anything.
    pub fn has_work_up_to(&self, limit: LogIndex) -> bool {
        self.items.front().is_some_and(|item| match item {
            Item::Entry(entry) => entry.position.index <= limit,
            Item::Query(..) => true,
        })
    }

    /// Moves the work for one task into its input, but no entry after `limit`.
    pub fn fill(&mut self, input: &mut TaskInput, limit: LogIndex) {
        let rest_bytes = self.size_bytes.saturating_sub(TASK_BYTES);
        while self.size_bytes > rest_bytes
            && self.has_work_up_to(limit)
            && let Some(item) = self.items.pop_front()
        {
            self.size_bytes -= item.size_bytes();
            match item {
                Item::Entry(entry) => input.entries.push(entry),
                Item::Query(id, query) => input.queries.push((id, query)),
            }
        }
        if self.items.is_empty() {
            (self.is_due, self.deferred_until) = (false, None);
        }
    }

    /// Nothing more will be applied here.
    pub fn abandon(self, out: &mut Outbox) {
        for item in self.items {
            match item {
                Item::Entry(entry) => out.reject(ids_of(entry.callers), CallError::Unknown),
                Item::Query(id, _) => out.reject([id], CallError::NotLeader(NodeId::NONE)),
            }
        }
    }

    pub fn is_empty(&self) -> bool {
        self.items.is_empty()
    }

    /// Whether the replica must stop accepting entries and reads until the partition has caught up.
    pub fn is_full(&self) -> bool {
        self.size_bytes > MAX_BYTES
    }

    pub fn check(&self) {
        assert_eq!(self.size_bytes, self.items.iter().map(Item::size_bytes).sum());
    }
}

impl Item {
    fn size_bytes(&self) -> usize {
        let (Item::Entry(CommittedEntry { payload, .. }) | Item::Query(_, payload)) = self;
        size_of::<Item>() + payload.len()
    }
}

/// Limits a task's engine batch, during which the engine's other writers wait.
const TASK_BYTES: usize = 1024 * 1024;

const MAX_BYTES: usize = 32 * 1024 * 1024;

/// What collects in this time, or up to this size, is applied without delaying other work noticeably.
const DEFER_INTERVAL: Duration = Duration::from_millis(40);
const MAX_DEFERRED_BYTES: usize = 8 * 1024;
