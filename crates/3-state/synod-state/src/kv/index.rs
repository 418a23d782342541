//! The key index: every key that the readable history knows, in order, with the places of its events.
//!
//! It answers "which keys, at which revision" and gives a put all it needs (create revision, version,
//! lease) from memory; values are fetched by [`EventId`]. A key stays as long as one of its events
//! does, so a deleted key goes when its tombstone is scrubbed away. Keys are own copies: a slice of a
//! log entry would hold the whole entry in memory for as long as the key lives.

use std::collections::BTreeMap;
use std::ops::Bound;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};

use super::index_key::IndexKey;
use super::parts::{listed_bytes, numbers_bytes};
use super::record::EventId;
use super::team_bytes::TeamBytes;
use super::{EventKind, KeyRange, KeyValue};

/// All keys, in bytewise order.
#[derive(Default, Debug)]
pub(crate) struct KeyIndex {
    live: Keys,
    /// Apart from the live keys, so that reading a lock or a queue does not step over all its past keys.
    deleted: Keys,
    last_delete: Revision,
    events: usize,
    bytes: u64,
    pub(super) team_bytes: TeamBytes,
}

type Keys = BTreeMap<IndexKey, KeyHistory>;

/// One event of a key.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct EventRef {
    pub id: EventId,
    pub kind: EventKind,
    /// The encoded size of create revision, version and lease. With `value_bytes`, it gives a response's
    /// size without reading values.
    pub numbers_bytes: u8,
    /// Length of the value.
    pub value_bytes: u32,
}

impl EventRef {
    /// Of an event that leaves its key like this.
    pub fn new(id: EventId, kind: EventKind, kv: &KeyValue) -> Self {
        let numbers_bytes = numbers_bytes(kv.create_revision, kv.version, kv.lease);
        // Requests are far smaller than 4 GiB.
        EventRef { id, kind, numbers_bytes, value_bytes: kv.value.len() as u32 }
    }

    /// What the event adds to the history, in bytes.
    pub fn history_bytes(&self, key: &[u8]) -> u64 {
        EVENT_BYTES + key.len() as u64 + u64::from(self.value_bytes)
    }

    /// The key's encoded size in a range response.
    pub fn listed_bytes(&self, key: &[u8], keys_only: bool) -> u64 {
        let value_bytes = if keys_only { 0 } else { self.value_bytes as usize };
        listed_bytes(key.len(), self.numbers_bytes, self.id.revision, value_bytes)
    }
}

/// What a put needs to know of the key as it is.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct LiveKey {
    pub create_revision: Revision,
    /// Puts since then.
    pub version: i64,
    /// Its lease, or none.
    pub lease: LeaseId,
}

/// The events of one key, oldest first. Most keys have one: it needs no allocation.
#[derive(Debug)]
pub(crate) struct KeyHistory {
    newest: EventRef,
    older: Vec<EventRef>,
    /// As the newest event left the key; meaningless if that deleted it.
    state: LiveKey,
}

impl KeyHistory {
    /// The key as it is, if it is there.
    pub fn live(&self) -> Option<&LiveKey> {
        (self.newest.kind == EventKind::Put).then_some(&self.state)
    }

    pub fn newest(&self) -> EventRef {
        self.newest
    }

    /// The last event at or before a revision.
    pub fn at(&self, revision: Revision) -> Option<EventRef> {
        if self.newest.id.revision <= revision {
            return Some(self.newest);
        }
        let after = self.older.partition_point(|event_ref| event_ref.id.revision <= revision);
        after.checked_sub(1).map(|last| self.older[last])
    }

    /// The put that made the key what it was at a revision, if it was there.
    pub fn put_at(&self, revision: Revision) -> Option<EventRef> {
        self.at(revision).filter(|event_ref| event_ref.kind == EventKind::Put)
    }

    /// The put that one of its events has replaced. Nested transactions can put and then delete a key in
    /// one revision.
    pub fn put_before(&self, id: EventId) -> Option<EventRef> {
        let count = self.older.partition_point(|event_ref| event_ref.id < id);
        self.older[..count].last().copied().filter(|event_ref| event_ref.kind == EventKind::Put)
    }

    pub fn newest_first(&self) -> impl Iterator<Item = EventRef> {
        std::iter::once(self.newest).chain(self.older.iter().rev().copied())
    }

    fn len(&self) -> usize {
        self.older.len() + 1
    }

    fn event_ref(&self, position: usize) -> EventRef {
        self.older.get(position).copied().unwrap_or(self.newest)
    }

    /// Takes out, and hands to `dropped`, the events that no reader at or above `compacted` can see:
    /// those below it, but for a put that still holds at it. Events *at* `compacted` all stay,
    /// deletions too, since a watch may start there. Returns whether any event is left.
    fn compact(&mut self, compacted: Revision, mut dropped: impl FnMut(EventRef)) -> bool {
        let mut below = self.older.partition_point(|event_ref| event_ref.id.revision < compacted);
        if below == self.older.len() && self.newest.id.revision < compacted {
            below += 1;
        }
        if below == 0 {
            return true;
        }
        let superseded = below < self.len() && self.event_ref(below).id.revision == compacted;
        let holds = self.event_ref(below - 1).kind == EventKind::Put && !superseded;
        let drop_count = below - usize::from(holds);
        (0..drop_count).for_each(|position| dropped(self.event_ref(position)));
        if drop_count == self.len() {
            return false;
        }
        if drop_count > 0 {
            self.older.drain(..drop_count);
            self.older.shrink_to_fit();
        }
        true
    }
}

impl KeyIndex {
    pub fn get(&self, key: &[u8]) -> Option<&KeyHistory> {
        self.entry(key).map(|(_, history)| history)
    }

    /// The key as it is, if it is there.
    pub fn live(&self, key: &[u8]) -> Option<&LiveKey> {
        find(&self.live, key)?.1.live()
    }

    /// The keys of a range that have existed at or after a revision, in order, and possibly deleted others.
    pub fn range(
        &self,
        range: &KeyRange,
        since: Revision,
    ) -> impl Iterator<Item = (&IndexKey, &KeyHistory)> {
        let (one, many) = if range.is_single() {
            (self.entry(&range.key), None)
        } else {
            (None, bounds(range).map(|bounds| self.merged(bounds, since < self.last_delete)))
        };
        one.into_iter().chain(many.into_iter().flatten())
    }

    /// The keys of a range that are there, in order.
    pub fn live_range(&self, range: &KeyRange) -> impl Iterator<Item = &IndexKey> {
        self.range(range, self.last_delete).filter_map(|(key, history)| history.live().map(|_| key))
    }

    fn entry(&self, key: &[u8]) -> Option<(&IndexKey, &KeyHistory)> {
        find(&self.live, key).or_else(|| find(&self.deleted, key))
    }

    fn merged<'a>(
        &'a self,
        bounds: Bounds<'_>,
        with_deleted: bool,
    ) -> impl Iterator<Item = (&'a IndexKey, &'a KeyHistory)> + use<'a> {
        let mut live = self.live.range::<[u8], _>(bounds).peekable();
        let mut deleted = with_deleted.then(|| self.deleted.range::<[u8], _>(bounds).peekable());
        std::iter::from_fn(move || {
            #[cfg(test)]
            tests::STEPS.set(tests::STEPS.get() + 1);
            let Some(deleted) = &mut deleted else { return live.next() };
            let first = deleted.next_if(|own| live.peek().is_none_or(|other| own.0 < other.0));
            first.or_else(|| live.next())
        })
    }

    /// Records an event, newer than all others of its key. `state` is how it leaves the key.
    pub fn record(&mut self, key: &[u8], event_ref: EventRef, state: LiveKey) {
        self.events += 1;
        self.bytes += event_ref.history_bytes(key);
        self.team_bytes.on_recorded(key, event_ref);
        let is_live = event_ref.kind == EventKind::Put;
        let (from, to) = if is_live {
            (&mut self.deleted, &mut self.live)
        } else {
            self.last_delete = self.last_delete.max(event_ref.id.revision);
            (&mut self.live, &mut self.deleted)
        };
        let history = if let Some(history) = find_mut(to, key) {
            history
        } else if let Some((key, history)) = from.remove_entry(key) {
            to.entry(key).or_insert(history)
        } else {
            to.insert(
                IndexKey::new(key),
                KeyHistory { newest: event_ref, older: Vec::new(), state },
            );
            return;
        };
        assert!(history.newest.id < event_ref.id, "events of a key are recorded in order");
        history.older.push(std::mem::replace(&mut history.newest, event_ref));
        history.state = state;
    }

    /// The keys that are there, in order.
    pub fn live_entries(&self) -> impl Iterator<Item = (&IndexKey, &LiveKey)> {
        self.live.iter().map(|(key, history)| (key, &history.state))
    }

    /// A copy of a key that holds no log entry, for those who keep keys longer than a request.
    pub fn own_key(&self, key: &[u8]) -> Option<Bytes> {
        self.entry(key).map(|(key, _)| key.to_bytes())
    }

    /// Compacts the next `max_keys` keys after `cursor`, hands the events that went to `dropped`, and
    /// returns the last key visited; `None` when the end is reached.
    pub fn compact(
        &mut self,
        cursor: Option<&Bytes>,
        max_keys: usize,
        compacted: &dyn Fn(&[u8]) -> Revision,
        mut dropped: impl FnMut(EventId),
    ) -> Option<Bytes> {
        let from = cursor.map_or(Bound::Unbounded, |key| Bound::Excluded(&key[..]));
        let last = self.merged((from, Bound::Unbounded), true).nth(max_keys - 1);
        let last = last.map(|(key, _)| key.to_bytes());
        let bounds = (from, last.as_deref().map_or(Bound::Unbounded, Bound::Included));
        let mut emptied = Vec::new();
        let mut freed = 0;
        let live = self.live.range_mut::<[u8], _>(bounds);
        for (key, history) in live.chain(self.deleted.range_mut::<[u8], _>(bounds)) {
            let before = history.len();
            let dropped = |event_ref: EventRef| {
                freed += event_ref.history_bytes(key);
                self.team_bytes.on_compacted(key, event_ref);
                dropped(event_ref.id);
            };
            if history.compact(compacted(&key[..]), dropped) {
                self.events -= before - history.len();
            } else {
                self.events -= before;
                emptied.push(key.clone());
            }
        }
        self.bytes -= freed;
        for key in emptied {
            self.deleted.remove(&key);
        }
        last
    }

    /// Keys that are there now.
    pub fn live_keys(&self) -> usize {
        self.live.len()
    }

    /// Keys in the index, deleted ones of the readable history included.
    pub fn known_keys(&self) -> usize {
        self.live.len() + self.deleted.len()
    }

    /// Events in the history.
    pub fn events(&self) -> usize {
        self.events
    }

    /// The size of the history: keys, values and a fixed overhead per event.
    pub fn bytes(&self) -> u64 {
        self.bytes
    }
}

fn find<'a>(keys: &'a Keys, key: &[u8]) -> Option<(&'a IndexKey, &'a KeyHistory)> {
    match IndexKey::short(key) {
        Some(short) => keys.get_key_value(&short),
        None => keys.get_key_value(key),
    }
}

fn find_mut<'a>(keys: &'a mut Keys, key: &[u8]) -> Option<&'a mut KeyHistory> {
    match IndexKey::short(key) {
        Some(short) => keys.get_mut(&short),
        None => keys.get_mut(key),
    }
}

/// The overhead counted per event.
const EVENT_BYTES: u64 = 32;

type Bounds<'a> = (Bound<&'a [u8]>, Bound<&'a [u8]>);

/// The range as bounds of an ordered map; `None` if it is empty (the map refuses those).
fn bounds(range: &KeyRange) -> Option<Bounds<'_>> {
    let from = Bound::Included(&range.key[..]);
    match &range.range_end[..] {
        [0] => Some((from, Bound::Unbounded)),
        end if end > &range.key[..] => Some((from, Bound::Excluded(end))),
        _ => None,
    }
}

#[cfg(test)]
mod tests {
    use std::cell::Cell;
    use std::sync::Arc;

    use synod_storage::engine::MemoryEngine;

    use super::*;
    use crate::kv::{Command, DeleteRangeRequest, Kv, PutRequest, TxnOp, TxnRequest};
    use crate::tests::{apply, everything};

    thread_local! {
        /// Counts the steps of this thread's iterations over keys.
        pub(super) static STEPS: Cell<usize> = const { Cell::new(0) };
    }

    fn event_ref(revision: i64, kind: EventKind) -> EventRef {
        EventRef::new(EventId { revision: Revision(revision), sub: 0 }, kind, &KeyValue::default())
    }

    fn history(events: &[(i64, EventKind)]) -> KeyHistory {
        let mut event_refs: Vec<EventRef> = events.iter().map(|(r, k)| event_ref(*r, *k)).collect();
        let newest = event_refs.pop().unwrap();
        let state = LiveKey { create_revision: Revision(0), version: 0, lease: LeaseId::NONE };
        KeyHistory { newest, older: event_refs, state }
    }

    fn left_after(events: &[(i64, EventKind)], compacted: i64) -> Vec<i64> {
        let mut history = history(events);
        if !history.compact(Revision(compacted), |_| ()) {
            return Vec::new();
        }
        (0..history.len()).map(|i| history.event_ref(i).id.revision.0).collect()
    }

    #[test]
    fn compaction_keeps_what_a_reader_at_the_compacted_revision_sees() {
        use EventKind::{Delete, Put};
        let events = [(2, Put), (3, Put), (5, Delete), (7, Put), (9, Put)];
        assert_eq!(left_after(&events, 2), [2, 3, 5, 7, 9]);
        assert_eq!(left_after(&events, 3), [3, 5, 7, 9]);
        assert_eq!(left_after(&events, 4), [3, 5, 7, 9]);
        assert_eq!(left_after(&events, 5), [5, 7, 9], "a watch from 5 sees the deletion");
        assert_eq!(left_after(&events, 6), [7, 9]);
        assert_eq!(left_after(&events, 8), [7, 9]);
        assert_eq!(left_after(&events, 9), [9]);
        assert_eq!(left_after(&events, 20), [9]);
        assert_eq!(left_after(&events[..3], 5), [5]);
        assert_eq!(left_after(&events[..3], 6), [0; 0]);
    }

    #[test]
    fn only_a_range_at_an_older_revision_visits_deleted_keys() {
        let engine = Arc::new(MemoryEngine::new());
        let mut kv = Kv::open(engine.clone()).unwrap();
        let mut steps_of = |command: Command| {
            STEPS.set(0);
            apply(&mut kv, &*engine, &command).unwrap();
            STEPS.get()
        };
        let put = |key: String| Command::Put(PutRequest { key: key.into(), ..Default::default() });
        let range = KeyRange::prefix("queue/");
        let delete = Command::DeleteRange(DeleteRangeRequest { range, ..Default::default() });
        let read_at = |revision| {
            let success = vec![TxnOp::Range(everything(Revision(revision)))];
            Command::Txn(TxnRequest { success, ..Default::default() })
        };
        for number in 0..1000 {
            steps_of(put(format!("queue/{number}")));
        }
        steps_of(delete.clone());
        steps_of(put("queue/last".into()));

        // One step finds the live key, and one the end.
        assert_eq!(steps_of(read_at(0)), 2);
        assert_eq!(steps_of(read_at(500)), 1002);
        assert_eq!(steps_of(delete), 2);
    }

    #[test]
    fn a_key_is_found_as_it_was_at_each_revision() {
        use EventKind::{Delete, Put};
        let h = history(&[(2, Put), (5, Delete), (7, Put)]);
        let seen: Vec<Option<i64>> =
            (1..9).map(|r| h.put_at(Revision(r)).map(|put| put.id.revision.0)).collect();
        let two = Some(2);
        let seven = Some(7);
        assert_eq!(seen, [None, two, two, two, None, None, seven, seven]);
    }
}
