//! The watch hub: matches events to watchers, and tracks the progress of each.
//!
//! Every watcher has a cursor: the revision of its next undelivered event. As in etcd, a *synced* watcher
//! gets new revisions as they are applied. One that starts in the past, or whose stream was full, is
//! *unsynced*, and reads history in bounded steps until it has caught up. A slow client therefore costs a
//! cursor, never a queue. It is canceled only if its cursor is compacted, with the revision to resume at.
//!
//! Invariants: a watcher is in exactly one of the synced indexes or in `unsynced`; synced watchers have
//! received everything up to `seen`; a stream with at least `MAX_STREAM_OUTSTANDING_BYTES` in flight gets
//! no further events.
//!
//! While memory is short, a watcher with large events stays unsynced.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_base::limits::MAX_REQUEST_BYTES;
use synod_base::memory::LARGE_BYTES;
use synod_base::{Instant, MemoryBudget, MemoryUse, Revision};
use synod_state::auth::AuthRefusal;
use synod_state::kv::{Event, EventKind, KeyRange, Kv, Refusal};
use synod_storage::engine::EngineError;

use super::range_index::RangeIndex;
use super::{StreamId, WatchDelivery, WatchEvent, WatchKind, WatchRequest, WatchSpec};
use crate::request::Header;

/// Bytes on their way to one stream after which it gets no further events until some are taken.
pub const MAX_STREAM_OUTSTANDING_BYTES: usize = 4 * 1024 * 1024;

/// What a delivery counts at least, so that the number of deliveries is bounded, too.
pub const WATCH_DELIVERY_MIN_BYTES: usize = 512;

/// History read per catching-up watcher and turn.
const CATCH_UP_BYTES: usize = 1024 * 1024;

/// Replaces both the step and the window while memory is short.
const SHORT_MEMORY_BYTES: usize = LARGE_BYTES / 2;

/// Watchers that catch up in one turn.
const CATCH_UP_WATCHERS: usize = 16;

/// How often quiet watches are looked for, at most.
const PROGRESS_CHECK_INTERVAL: Duration = Duration::from_secs(10);

const BURST_TIME: Duration = Duration::from_millis(100);

type WatcherKey = (StreamId, i64);

#[derive(Debug)]
struct Watcher {
    spec: WatchSpec,
    /// The cursor. Earlier events were delivered or not requested.
    next: Revision,
    next_progress: Instant,
    /// Its next events are large, so it waits while those are delayed.
    has_large_events: bool,
}

#[derive(Debug, Default)]
struct Stream {
    outstanding_bytes: usize,
    next_watch_id: i64,
    watch_ids: BTreeSet<i64>,
}

/// All watches of one node.
#[derive(Debug, Default)]
pub struct WatchHub {
    streams: BTreeMap<StreamId, Stream>,
    watchers: BTreeMap<WatcherKey, Watcher>,
    /// Synced watchers of one key.
    by_key: BTreeMap<Bytes, BTreeSet<WatcherKey>>,
    /// Synced watchers of a range.
    by_range: RangeIndex<WatcherKey>,
    unsynced: BTreeSet<WatcherKey>,
    /// Where the round-robin over `unsynced` resumes.
    unsynced_cursor: Option<WatcherKey>,
    /// Synced watchers have everything up to here.
    seen: Revision,
    /// Streams with a pending progress request.
    progress_asked: BTreeSet<StreamId>,
    /// When quiet watches are looked for next.
    next_progress: Instant,
    /// How often an idle watch with `progress_notify` is notified.
    progress_interval: Duration,
    memory: MemoryBudget,
    /// The sum over all streams.
    outstanding_bytes: usize,
    /// Large deliveries that connections have yet to take. They count their copies only from then on. It
    /// is reset at `burst_ends`, so that a stream that is never read does not block the others.
    burst_bytes: usize,
    burst_ends: Instant,
}

impl WatchHub {
    /// Creates a hub for a store at `revision`.
    #[must_use]
    pub fn new(revision: Revision, progress_interval: Duration) -> Self {
        WatchHub { seen: revision, progress_interval, ..WatchHub::default() }
    }

    /// Replaces the default budget. Call it before the first request.
    pub fn set_memory(&mut self, memory: MemoryBudget) {
        self.memory = memory;
    }

    /// Marks all watchers as unsynced after a snapshot has replaced the store.
    pub fn on_store_replaced(&mut self, revision: Revision) {
        for (key, watcher) in &mut self.watchers {
            if self.unsynced.insert(*key) {
                watcher.next = watcher.next.max(self.seen.next());
            }
        }
        self.by_key.clear();
        self.by_range = RangeIndex::default();
        self.seen = revision;
    }

    /// Handles an authorized request of a stream.
    pub fn on_request(
        &mut self,
        now: Instant,
        header: Header,
        request: WatchRequest,
        out: &mut Vec<WatchDelivery>,
    ) {
        match request {
            WatchRequest::Identify { .. } => {}
            WatchRequest::Create { stream, spec } => self.create(now, header, stream, spec, out),
            WatchRequest::Cancel { stream, watch_id } => {
                if self.remove((stream, watch_id)) {
                    let kind = canceled(Revision(0), String::new());
                    self.deliver(header, (stream, watch_id), kind, out);
                }
            }
            WatchRequest::Progress { stream } => {
                self.streams.entry(stream).or_default();
                self.progress_asked.insert(stream);
            }
            WatchRequest::Close { stream } => {
                if let Some(closed) = self.streams.get(&stream) {
                    for watch_id in closed.watch_ids.clone() {
                        self.remove((stream, watch_id));
                    }
                }
                self.on_drained(stream, usize::MAX);
                self.streams.remove(&stream);
                self.progress_asked.remove(&stream);
            }
            WatchRequest::Drained { stream, bytes } => self.on_drained(stream, bytes),
        }
    }

    /// Rejects the creation of a watch that is not permitted.
    pub fn refuse(
        &mut self,
        header: Header,
        request: &WatchRequest,
        refusal: AuthRefusal,
        out: &mut Vec<WatchDelivery>,
    ) {
        if let WatchRequest::Create { stream, .. } = request {
            self.streams.entry(*stream).or_default();
            self.deliver(header, (*stream, -1), WatchKind::Forbidden(refusal), out);
        }
    }

    /// Cancels a watch that is no longer permitted.
    pub fn end(
        &mut self,
        header: Header,
        watch: (StreamId, i64),
        refusal: AuthRefusal,
        out: &mut Vec<WatchDelivery>,
    ) {
        if self.remove(watch) {
            self.deliver(header, watch, WatchKind::Forbidden(refusal), out);
        }
    }

    /// All watches: their streams, ids and ranges.
    pub fn watches(&self) -> impl Iterator<Item = (StreamId, i64, &KeyRange)> {
        self.watchers.iter().map(|(key, watcher)| (key.0, key.1, &watcher.spec.range))
    }

    /// Delivers new events, catch-up history and progress notifications.
    pub fn turn(
        &mut self,
        now: Instant,
        header: Header,
        kv: &Kv,
        out: &mut Vec<WatchDelivery>,
    ) -> Result<(), EngineError> {
        if now >= self.burst_ends {
            (self.burst_bytes, self.burst_ends) = (0, now + BURST_TIME);
        }
        self.notify_synced(header, kv, out)?;
        self.catch_up(header, kv, out)?;
        self.report_progress(now, header, out);
        Ok(())
    }

    /// Delivers pending events to synced watchers before their history is compacted.
    pub fn before_compaction(
        &mut self,
        header: Header,
        kv: &Kv,
        out: &mut Vec<WatchDelivery>,
    ) -> Result<(), EngineError> {
        self.notify_synced(header, kv, out)
    }

    /// Whether another turn has work to do at once.
    #[must_use]
    pub fn is_busy(&self) -> bool {
        self.unsynced.iter().any(|key| self.can_catch_up(*key))
    }

    /// How many watches there are.
    #[must_use]
    pub fn len(&self) -> usize {
        self.watchers.len()
    }

    /// Whether there is no watch.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.watchers.is_empty()
    }

    fn create(
        &mut self,
        now: Instant,
        header: Header,
        stream: StreamId,
        mut spec: WatchSpec,
        out: &mut Vec<WatchDelivery>,
    ) {
        let state = self.streams.entry(stream).or_default();
        if spec.watch_id == 0 {
            while state.watch_ids.contains(&state.next_watch_id) {
                state.next_watch_id += 1;
            }
            spec.watch_id = state.next_watch_id;
            state.next_watch_id += 1;
        } else if state.watch_ids.contains(&spec.watch_id) {
            let reason = "mvcc: duplicate watch ID provided on the WatchStream".to_owned();
            self.deliver(header, (stream, -1), canceled(Revision(0), reason), out);
            return;
        }
        state.watch_ids.insert(spec.watch_id);
        let key = (stream, spec.watch_id);
        let next = if spec.start_revision.0 > 0 { spec.start_revision } else { self.seen.next() };
        let watcher = Watcher {
            spec,
            next,
            next_progress: now + self.progress_interval,
            has_large_events: false,
        };
        self.watchers.insert(key, watcher);
        if next > self.seen {
            self.index_synced(key);
        } else {
            self.unsynced.insert(key);
        }
        self.deliver(header, key, WatchKind::Created, out);
    }

    fn index_synced(&mut self, key: WatcherKey) {
        let range = &self.watchers[&key].spec.range;
        if range.is_single() {
            self.by_key.entry(range.key.clone()).or_default().insert(key);
        } else {
            self.by_range.insert(range, key);
        }
    }

    fn unindex_synced(&mut self, key: WatcherKey) {
        let range = &self.watchers[&key].spec.range;
        if range.is_single() {
            if let Some(watchers) = self.by_key.get_mut(&range.key) {
                watchers.remove(&key);
                if watchers.is_empty() {
                    self.by_key.remove(&range.key);
                }
            }
        } else {
            self.by_range.remove(range, key);
        }
    }

    fn remove(&mut self, key: WatcherKey) -> bool {
        if !self.watchers.contains_key(&key) {
            return false;
        }
        if !self.unsynced.remove(&key) {
            self.unindex_synced(key);
        }
        self.watchers.remove(&key);
        if let Some(stream) = self.streams.get_mut(&key.0) {
            stream.watch_ids.remove(&key.1);
        }
        true
    }

    fn on_drained(&mut self, stream: StreamId, bytes: usize) {
        let Some(stream) = self.streams.get_mut(&stream) else { return };
        let bytes = bytes.min(stream.outstanding_bytes);
        stream.outstanding_bytes -= bytes;
        self.outstanding_bytes -= bytes;
        self.burst_bytes = self.burst_bytes.saturating_sub(bytes);
        self.memory.gauge(MemoryUse::Connections).sub(bytes as u64);
    }

    fn is_memory_short(&self) -> bool {
        self.outstanding_bytes as u64 > self.memory.limit_bytes(MemoryUse::Connections) / 4
            || self.memory.is_overdrawn()
    }

    fn delays_large_events(&self) -> bool {
        self.burst_bytes as u64 > self.memory.limit_bytes(MemoryUse::Connections) / 8
            || self.memory.is_overdrawn()
    }

    fn has_room(&self, stream: StreamId) -> bool {
        self.streams.get(&stream).is_some_and(|stream| match stream.outstanding_bytes {
            ..SHORT_MEMORY_BYTES => true,
            bytes => bytes < MAX_STREAM_OUTSTANDING_BYTES && !self.is_memory_short(),
        })
    }

    fn can_catch_up(&self, key: WatcherKey) -> bool {
        self.has_room(key.0)
            && !(self.delays_large_events() && self.watchers[&key].has_large_events)
    }

    fn notify_synced(
        &mut self,
        header: Header,
        kv: &Kv,
        out: &mut Vec<WatchDelivery>,
    ) -> Result<(), EngineError> {
        if self.by_key.is_empty() && self.by_range.is_empty() {
            self.seen = kv.revision();
            return Ok(());
        }
        while self.seen < kv.revision() {
            let history = match kv.history(self.seen.next(), CATCH_UP_BYTES)? {
                Ok(history) => history,
                Err(_) => {
                    // Compacted before it was given out: let each watcher find out for itself.
                    self.on_store_replaced(kv.revision());
                    return Ok(());
                }
            };
            self.by_range.refresh();
            let mut wanted: BTreeMap<WatcherKey, Vec<WatchEvent>> = BTreeMap::new();
            for event in &history.events {
                for key in self.synced_watchers_of(event) {
                    let watcher = &self.watchers[&key];
                    if wants(watcher, event) {
                        let with_prev = with_prev_kv(watcher, event, kv)?;
                        wanted.entry(key).or_default().push(with_prev);
                    }
                }
            }
            let first = self.seen.next();
            self.seen = Revision(history.next.0 - 1);
            for (key, events) in wanted {
                if self.has_room(key.0) && !(are_large(&events) && self.is_memory_short()) {
                    self.deliver_events(header, key, events, out);
                } else {
                    self.unindex_synced(key);
                    self.unsynced.insert(key);
                    if let Some(watcher) = self.watchers.get_mut(&key) {
                        watcher.next = watcher.next.max(first);
                    }
                }
            }
        }
        Ok(())
    }

    fn synced_watchers_of(&self, event: &Event) -> impl Iterator<Item = WatcherKey> {
        let of_key = self.by_key.get(&event.kv.key).into_iter().flatten().copied();
        of_key.chain(self.by_range.containing(&event.kv.key))
    }

    /// Advances some unsynced watchers, round-robin, by a bounded step of history.
    fn catch_up(
        &mut self,
        header: Header,
        kv: &Kv,
        out: &mut Vec<WatchDelivery>,
    ) -> Result<(), EngineError> {
        let start = self.unsynced_cursor;
        let after = self.unsynced.iter().filter(|key| start.is_none_or(|start| **key > start));
        let before = self.unsynced.iter().filter(|key| start.is_some_and(|start| **key <= start));
        let chosen: Vec<WatcherKey> = after
            .chain(before)
            .filter(|key| self.can_catch_up(**key))
            .take(CATCH_UP_WATCHERS)
            .copied()
            .collect();
        for key in chosen {
            if self.can_catch_up(key) {
                self.unsynced_cursor = Some(key);
                self.catch_up_one(header, key, kv, out)?;
            }
        }
        Ok(())
    }

    fn catch_up_one(
        &mut self,
        header: Header,
        key: WatcherKey,
        kv: &Kv,
        out: &mut Vec<WatchDelivery>,
    ) -> Result<(), EngineError> {
        let Some(watcher) = self.watchers.get(&key) else { return Ok(()) };
        let mut events = Vec::new();
        let next = if watcher.next > self.seen {
            watcher.next
        } else {
            let step_bytes =
                if self.is_memory_short() { SHORT_MEMORY_BYTES } else { CATCH_UP_BYTES };
            match kv.history(watcher.next, step_bytes)? {
                Ok(history) => {
                    for event in &history.events {
                        if watcher.spec.range.contains(&event.kv.key) && wants(watcher, event) {
                            events.push(with_prev_kv(watcher, event, kv)?);
                        }
                    }
                    history.next
                }
                Err(refusal) => {
                    self.remove(key);
                    let compacted = match refusal {
                        Refusal::Compacted { compacted } => compacted,
                        _ => Revision(0),
                    };
                    let reason = format!("mvcc: {refusal}");
                    self.deliver(header, key, canceled(compacted, reason), out);
                    return Ok(());
                }
            }
        };
        let must_wait = self.delays_large_events() && are_large(&events);
        if let Some(watcher) = self.watchers.get_mut(&key) {
            watcher.has_large_events = must_wait;
            if watcher.has_large_events {
                return Ok(());
            }
            watcher.next = next;
        }
        if !events.is_empty() {
            self.deliver_events(header, key, events, out);
        }
        if next > self.seen {
            self.unsynced.remove(&key);
            self.index_synced(key);
        }
        Ok(())
    }

    fn report_progress(&mut self, now: Instant, header: Header, out: &mut Vec<WatchDelivery>) {
        let is_unsynced = |stream: StreamId| {
            self.unsynced.range((stream, i64::MIN)..=(stream, i64::MAX)).next().is_some()
        };
        let asked: Vec<StreamId> =
            self.progress_asked.iter().copied().filter(|id| !is_unsynced(*id)).collect();
        for id in asked {
            // One notification answers all pending progress requests of a stream.
            self.progress_asked.remove(&id);
            self.deliver(header, (id, -1), WatchKind::Progress, out);
        }
        if now < self.next_progress {
            return;
        }
        self.next_progress = now + PROGRESS_CHECK_INTERVAL.min(self.progress_interval / 10);
        let quiet: Vec<WatcherKey> = self
            .watchers
            .iter()
            .filter(|(key, w)| {
                w.spec.progress_notify && w.next_progress <= now && !self.unsynced.contains(*key)
            })
            .map(|(key, _)| *key)
            .collect();
        for key in quiet {
            if let Some(watcher) = self.watchers.get_mut(&key) {
                watcher.next_progress = now + self.progress_interval;
            }
            self.deliver(header, key, WatchKind::Progress, out);
        }
    }

    fn deliver_events(
        &mut self,
        header: Header,
        key: WatcherKey,
        events: Vec<WatchEvent>,
        out: &mut Vec<WatchDelivery>,
    ) {
        if !self.watchers[&key].spec.fragment {
            self.deliver(header, key, WatchKind::Events { events, more: false }, out);
            return;
        }
        let mut part = Vec::new();
        let mut part_bytes = 0;
        for event in events {
            let bytes = event_bytes(&event);
            if !part.is_empty() && part_bytes + bytes > MAX_REQUEST_BYTES {
                let events = std::mem::take(&mut part);
                self.deliver(header, key, WatchKind::Events { events, more: true }, out);
                part_bytes = 0;
            }
            part_bytes += bytes;
            part.push(event);
        }
        self.deliver(header, key, WatchKind::Events { events: part, more: false }, out);
    }

    fn deliver(
        &mut self,
        header: Header,
        (stream, watch_id): WatcherKey,
        kind: WatchKind,
        out: &mut Vec<WatchDelivery>,
    ) {
        let bytes = match &kind {
            WatchKind::Events { events, .. } => events.iter().map(event_bytes).sum(),
            _ => 0,
        };
        let bytes = WATCH_DELIVERY_MIN_BYTES.max(bytes);
        if let Some(state) = self.streams.get_mut(&stream) {
            state.outstanding_bytes += bytes;
            self.outstanding_bytes += bytes;
            self.burst_bytes += if bytes > LARGE_BYTES { bytes } else { 0 };
            self.memory.gauge(MemoryUse::Connections).add(bytes as u64);
        }
        out.push(WatchDelivery { stream, watch_id, header, kind, bytes });
    }
}

fn canceled(compact_revision: Revision, reason: String) -> WatchKind {
    WatchKind::Canceled { compact_revision, reason }
}

fn wants(watcher: &Watcher, event: &Event) -> bool {
    let filtered = match event.kind {
        EventKind::Put => watcher.spec.no_put,
        EventKind::Delete => watcher.spec.no_delete,
    };
    !filtered && event.kv.mod_revision >= watcher.next
}

fn with_prev_kv(watcher: &Watcher, event: &Event, kv: &Kv) -> Result<WatchEvent, EngineError> {
    let prev_kv = if watcher.spec.prev_kv { kv.prev_kv(event)? } else { None };
    Ok(WatchEvent { event: event.clone(), prev_kv })
}

fn are_large(events: &[WatchEvent]) -> bool {
    events.iter().map(event_bytes).sum::<usize>() > LARGE_BYTES
}

fn event_bytes(event: &WatchEvent) -> usize {
    let prev = event.prev_kv.as_ref().map_or(0, |kv| kv.key.len() + kv.value.len() + 32);
    event.event.kv.key.len() + event.event.kv.value.len() + 64 + prev
}

#[cfg(test)]
#[path = "hub_tests.rs"]
mod tests;
