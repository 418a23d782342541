//! [`TrackingTable`]: which connections are told when a key changes. As in Redis, it ignores databases.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Weak};

use bytes::Bytes;

use crate::client::Client;

#[derive(Default)]
pub(crate) struct TrackingTable {
    /// A connection gets a new ID whenever it turns tracking on, so `keys` may have obsolete IDs.
    trackers: BTreeMap<u64, Tracker>,
    keys: BTreeMap<Bytes, Readers>,
    prefixes: BTreeMap<Bytes, BTreeSet<u64>>,
    /// The lengths of `keys`, and the number of their IDs.
    key_bytes: usize,
    items: usize,
    /// The key that was last dropped for space.
    last_dropped: Bytes,
}

#[derive(Default)]
struct Readers {
    ids: BTreeSet<u64>,
    /// The key was read since everything was last invalidated.
    may_be_cached: bool,
}

/// A connection that has tracking on.
#[derive(Clone)]
pub(crate) struct Tracker {
    pub client: Arc<Client>,
    pub lane: u32,
    /// The ID and the connection that gets its invalidations.
    pub redirect: Option<(u64, Weak<Client>)>,
    pub ignores_own_writes: bool,
    /// Empty unless it is in broadcast mode.
    pub prefixes: Vec<Bytes>,
}

/// What a connection is told.
pub(crate) enum Notice {
    Keys(Vec<Bytes>),
    AllKeys,
    /// The connection with this ID has closed.
    BrokenRedirect(u64),
}

impl TrackingTable {
    /// Adds or updates a tracker. Its prefixes can only grow.
    pub fn insert(&mut self, id: u64, tracker: Tracker) {
        for prefix in &tracker.prefixes {
            self.prefixes.entry(prefix.clone()).or_default().insert(id);
        }
        self.trackers.insert(id, tracker);
    }

    pub fn remove(&mut self, id: u64) {
        self.trackers.remove(&id);
        self.prefixes.retain(|_, ids| !(ids.remove(&id) && ids.is_empty()));
        if self.trackers.is_empty() {
            *self = TrackingTable::default();
        }
    }

    pub fn is_empty(&self) -> bool {
        self.trackers.is_empty()
    }

    pub fn track(&mut self, id: u64, key: &[u8]) {
        let Readers { ids, may_be_cached } =
            self.keys.entry(Bytes::copy_from_slice(key)).or_default();
        *may_be_cached = true;
        let before = ids.len();
        if before > 2 * self.trackers.len() {
            ids.retain(|id| self.trackers.contains_key(id));
        }
        ids.insert(id);
        self.key_bytes += if before == 0 { key.len() } else { 0 };
        self.items = self.items + ids.len() - before;
    }

    /// Whether a change of this key would be reported.
    pub fn is_tracked(&self, key: &Bytes) -> bool {
        self.keys.contains_key(key) || self.prefixes.keys().any(|prefix| key.starts_with(prefix))
    }

    /// Invalidates keys in turn until the table is small enough. 0 means no limit on their number.
    pub fn shrink(&mut self, max_keys: usize) {
        while (max_keys > 0 && self.keys.len() > max_keys)
            || self.key_bytes + self.items * ITEM_BYTES > MAX_BYTES
        {
            let mut from_last = self.keys.range(self.last_dropped.clone()..).chain(&self.keys);
            let Some(key) = from_last.next().map(|(key, _)| key.clone()) else { break };
            self.invalidate_readers(&key, None);
            self.last_dropped = key;
        }
    }

    /// `lane` is that of the writer, if it is a client of this node.
    pub fn invalidate(&mut self, keys: &[Bytes], lane: Option<u32>) {
        keys.iter().for_each(|key| self.invalidate_readers(key, lane));
        for (prefix, ids) in &self.prefixes {
            let matching =
                Vec::from_iter(keys.iter().filter(|key| key.starts_with(prefix)).cloned());
            if !matching.is_empty() {
                let all = ids.iter().map(|id| &self.trackers[id]).filter(|own| !own.ignores(lane));
                all.for_each(|tracker| tracker.send(Notice::Keys(matching.clone())));
            }
        }
    }

    pub fn on_flush(&mut self) {
        (self.keys, self.key_bytes, self.items) = Default::default();
        self.trackers.values().for_each(|tracker| tracker.send(Notice::AllKeys));
    }

    /// Changes may have been missed. It names the keys where it can, because not every client handles the
    /// message for all keys. They stay tracked: a read that waits for a new leader gets its invalidation
    /// right after its reply, and Lettuce then caches the value regardless.
    pub fn invalidate_all(&mut self) {
        let mut by_id = BTreeMap::<u64, Vec<Bytes>>::new();
        for (key, readers) in &mut self.keys {
            if std::mem::take(&mut readers.may_be_cached) {
                readers.ids.iter().for_each(|id| by_id.entry(*id).or_default().push(key.clone()));
            }
        }
        for (id, tracker) in &self.trackers {
            match by_id.remove(id) {
                Some(keys) => tracker.send(Notice::Keys(keys)),
                None if tracker.prefixes.is_empty() => {}
                None => tracker.send(Notice::AllKeys),
            }
        }
    }

    /// The numbers of clients, keys, items and prefixes, for `INFO`.
    pub fn counts(&self) -> [usize; 4] {
        [self.trackers.len(), self.keys.len(), self.items, self.prefixes.len()]
    }

    fn invalidate_readers(&mut self, key: &Bytes, lane: Option<u32>) {
        let Some(Readers { ids, .. }) = self.keys.remove(key) else { return };
        (self.key_bytes, self.items) = (self.key_bytes - key.len(), self.items - ids.len());
        for id in ids {
            match self.trackers.get(&id) {
                // It may have read the key again since its write.
                Some(tracker) if tracker.ignores(lane) => self.track(id, key),
                Some(tracker) => tracker.send(Notice::Keys(vec![key.clone()])),
                None => {}
            }
        }
    }
}

impl Tracker {
    /// The connection that gets its invalidations, or the ID of the one that has closed.
    pub fn target(&self) -> Result<Arc<Client>, u64> {
        match &self.redirect {
            Some((id, target)) => target.upgrade().ok_or(*id),
            None => Ok(self.client.clone()),
        }
    }

    fn ignores(&self, lane: Option<u32>) -> bool {
        self.ignores_own_writes && lane == Some(self.lane)
    }

    pub fn send(&self, notice: Notice) {
        match self.target() {
            Ok(target) => target.notify_tracking(notice),
            Err(id) => self.client.notify_tracking(Notice::BrokenRedirect(id)),
        }
    }
}

const ITEM_BYTES: usize = 32;
const MAX_BYTES: usize = 256 * 1024 * 1024;
