//! The in-memory copy of Consul's KV and sessions, with the indexes and tombstones for blocking queries.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_client::mirror::Records;
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue};

use super::entry::{Entries, Entry, LockState};
use super::keys::{self, ALIVE, DELAYS, LOCKS, SESSIONS, VALUES};
use super::session::Session;
use crate::consul::{ApiError, Query, WatchTarget};

/// All entries, locks and sessions at one revision.
#[derive(Debug, Default)]
pub struct KvState {
    pub(super) index: Revision,
    pub(super) values: BTreeMap<Bytes, Entry>,
    /// Each with the revision of its record.
    pub(super) locks: BTreeMap<Bytes, (LockState, Revision)>,
    /// The held locks, as pairs of session ID and key.
    pub(super) held: BTreeSet<(String, Bytes)>,
    pub(super) delayed: BTreeSet<Bytes>,
    /// Tombstones: the revision at which each key was deleted.
    deleted: BTreeMap<Bytes, Revision>,
    /// There are no tombstones from before this revision.
    known_since: Revision,
    /// The last changes of keys, oldest first.
    recent: VecDeque<(Revision, Bytes)>,
    pub(super) sessions: BTreeMap<String, Arc<Session>>,
    alive: BTreeMap<String, LeaseId>,
    /// Sessions that were invalidated, or that depend on a check or node.
    monitored: BTreeSet<String>,
    sessions_index: Revision,
}

/// The part of the state that a query reads.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum KvScope {
    Key(Bytes),
    /// All keys with this prefix.
    Prefix(Bytes),
    Sessions,
}

type KeyFilter<'a> = &'a dyn Fn(&[u8]) -> bool;

impl KvState {
    /// The entries that a GET of this key returns. A list has only those whose stored key `is_readable`.
    pub fn find(
        &self,
        key: &Bytes,
        query: &Query,
        is_readable: Option<KeyFilter<'_>>,
    ) -> Result<Entries, ApiError> {
        let is_listed =
            |name: &Bytes| is_readable.is_none_or(|check| check(&keys::key(VALUES, name)));
        let mut found = Entries::default();
        if query.has("keys") {
            let separator = query.text("separator").as_bytes();
            for (name, _) in with_prefix(&self.values, key).filter(|(name, _)| is_listed(name)) {
                let mut places = name[key.len()..].windows(separator.len().max(1));
                let cut = places.position(|place| place == separator);
                let end = cut.map_or(name.len(), |at| key.len() + at + separator.len());
                if found.entries.last().is_none_or(|last| last.key != name[..end]) {
                    found.push(Entry { key: name.slice(..end), ..Entry::default() })?;
                }
            }
        } else if query.has("recurse") {
            self.tree(key)
                .filter(|entry| is_listed(&entry.key))
                .try_for_each(|entry| found.push(entry))?;
        } else if let Some(entry) = self.entry(key) {
            found.push(entry)?;
        }
        Ok(found)
    }

    /// Whether this key, or any key under this prefix, exists.
    #[must_use]
    pub fn contains(&self, scope: &KvScope) -> bool {
        match scope {
            KvScope::Key(key) => self.values.contains_key(key),
            KvScope::Prefix(prefix) => with_prefix(&self.values, prefix).next().is_some(),
            KvScope::Sessions => !self.alive.is_empty(),
        }
    }

    /// The valid sessions.
    pub fn sessions(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.alive.keys().filter_map(|id| self.sessions.get(id))
    }

    /// Looks up a valid session and its lease.
    #[must_use]
    pub fn session(&self, id: &str) -> Option<(Arc<Session>, LeaseId)> {
        Some((self.sessions.get(id)?.clone(), *self.alive.get(id)?))
    }

    /// The sessions that need health monitoring or cleanup, each with whether it is already invalid.
    #[must_use]
    pub fn monitored_sessions(&self) -> Vec<(Arc<Session>, bool)> {
        let one = |id| (self.sessions[id].clone(), !self.alive.contains_key(id));
        self.monitored.iter().map(one).collect()
    }

    pub(super) fn entry(&self, key: &[u8]) -> Option<Entry> {
        self.values.get(key).map(|entry| Entry { lock: self.lock(key), ..entry.clone() })
    }

    pub(super) fn tree<'a>(&'a self, prefix: &'a Bytes) -> impl Iterator<Item = Entry> {
        with_prefix(&self.values, prefix)
            .map(|(key, one)| Entry { lock: self.lock(key), ..one.clone() })
    }

    pub(super) fn lock(&self, key: &[u8]) -> LockState {
        self.locks.get(key).map(|(lock, _)| lock.clone()).unwrap_or_default()
    }

    fn change_value(&mut self, key: Bytes, stored: Option<&KeyValue>) {
        if self.recent.len() == MAX_RECENT {
            self.recent.pop_front();
        }
        self.recent.push_back((self.index, key.clone()));
        if let Some(stored) = stored {
            self.deleted.remove(&key);
            self.values.insert(key.clone(), Entry::read(key, stored));
            return;
        }
        self.values.remove(&key);
        self.deleted.insert(key, self.index);
        if self.deleted.len() > MAX_DELETED {
            self.deleted.clear();
            self.known_since = self.index;
        }
    }

    fn change_lock(&mut self, key: Bytes, stored: Option<&KeyValue>) {
        if let Some((before, _)) = self.locks.remove(&key) {
            self.held.remove(&(before.session, key.clone()));
        }
        let Some(stored) = stored else { return };
        let lock: LockState = serde_json::from_slice(&stored.value).unwrap_or_default();
        if !lock.session.is_empty() {
            self.held.insert((lock.session.clone(), key.clone()));
        }
        self.locks.insert(key, (lock, stored.mod_revision));
    }

    fn on_session_change(&mut self, id: &str) {
        self.sessions_index = self.index;
        let has_ended = !self.alive.contains_key(id);
        match self.sessions.get(id).is_some_and(|session| has_ended || session.is_bound()) {
            true => self.monitored.insert(id.to_owned()),
            false => self.monitored.remove(id),
        };
    }
}

impl Records for KvState {
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self {
        let mut state = KvState::default();
        keys.into_iter().for_each(|kv| state.apply(Event { kind: EventKind::Put, kv }));
        let (index, known_since, sessions_index) = (revision, revision, revision);
        KvState { index, known_since, sessions_index, recent: VecDeque::new(), ..state }
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        self.index = kv.mod_revision;
        let stored = (kind == EventKind::Put).then_some(&kv);
        let key_in = |space| kv.key.strip_prefix(space).map(Bytes::copy_from_slice);
        let id_in = |space| std::str::from_utf8(kv.key.strip_prefix(space)?).ok();
        if let Some(key) = key_in(VALUES) {
            self.change_value(key, stored);
        } else if let Some(key) = key_in(LOCKS) {
            self.change_lock(key, stored);
        } else if let Some(key) = key_in(DELAYS) {
            match stored {
                Some(_) => self.delayed.insert(key),
                None => self.delayed.remove(&key),
            };
        } else if let Some(id) = id_in(SESSIONS) {
            match stored.and_then(|stored| Session::read(id, stored)) {
                Some(session) => self.sessions.insert(id.to_owned(), Arc::new(session)),
                None => self.sessions.remove(id),
            };
            self.on_session_change(id);
        } else if let Some(id) = id_in(ALIVE) {
            match stored {
                Some(stored) => self.alive.insert(id.to_owned(), stored.lease),
                None => self.alive.remove(id),
            };
            self.on_session_change(id);
        }
    }
}

impl KvScope {
    /// The scope of a GET of this key.
    pub fn of(key: &Bytes, query: &Query) -> Result<KvScope, ApiError> {
        match query.has("recurse") || query.has("keys") {
            true => Ok(KvScope::Prefix(key.clone())),
            false if key.is_empty() => Err(ApiError::bad_request("Missing key name")),
            false => Ok(KvScope::Key(key.clone())),
        }
    }

    /// The key range on which the client needs read permission.
    #[must_use]
    pub fn keys(&self) -> KeyRange {
        match self {
            KvScope::Key(key) => KeyRange::one(keys::key(VALUES, key)),
            KvScope::Prefix(prefix) => KeyRange::prefix(keys::key(VALUES, prefix)),
            KvScope::Sessions => keys::sessions(),
        }
    }
}

impl WatchTarget for KvScope {
    type Records = KvState;

    fn latest(state: &KvState) -> Revision {
        state.index
    }

    fn index(&self, state: &KvState) -> Revision {
        match self {
            KvScope::Key(key) => {
                let modified = state.values.get(key).map(|entry| &entry.modified);
                *modified.or_else(|| state.deleted.get(key)).unwrap_or(&state.known_since)
            }
            KvScope::Prefix(prefix) => {
                if let Some((at, _)) = state.recent.iter().rfind(|one| one.1.starts_with(prefix)) {
                    return state.known_since.max(*at);
                }
                let modified = with_prefix(&state.values, prefix).map(|(_, entry)| entry.modified);
                let deleted = with_prefix(&state.deleted, prefix).map(|(_, at)| *at);
                modified.chain(deleted).fold(state.known_since, Revision::max)
            }
            KvScope::Sessions => state.sessions_index,
        }
    }

    /// Uses the recent changes, so that a write does not cause a scan of every watched prefix.
    fn has_changed(&self, state: &KvState, since: Revision) -> bool {
        match self {
            KvScope::Prefix(prefix) if state.recent.front().is_some_and(|one| one.0 <= since) => {
                let mut newer = state.recent.iter().rev().take_while(|one| one.0 > since);
                newer.any(|one| one.1.starts_with(prefix))
            }
            _ => self.index(state) > since,
        }
    }
}

pub(super) fn with_prefix<'a, T>(
    map: &'a BTreeMap<Bytes, T>,
    prefix: &'a Bytes,
) -> impl Iterator<Item = (&'a Bytes, &'a T)> {
    map.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(prefix))
}

/// Beyond this, all tombstones are dropped, which may wake queries for a prefix or a missing key once.
const MAX_DELETED: usize = 50_000;
const MAX_RECENT: usize = 1024;
