//! Consul's KV and sessions in memory, with what blocking queries need: when each key changed or went.

use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_client::mirror::Records;
use synod_request::kv::{Event, EventKind, KeyRange, KeyValue};

use super::entry::{Entry, Found, Hold};
use super::keys::{self, ALIVE, DELAYS, LOCKS, SESSIONS, VALUES};
use super::session::Session;
use crate::consul::{Failure, Query, Topic};

/// All of it, at one revision.
#[derive(Debug, Default)]
pub struct Ledger {
    pub(super) index: Revision,
    pub(super) values: BTreeMap<Bytes, Entry>,
    /// Each with the revision of its record.
    pub(super) holds: BTreeMap<Bytes, (Hold, Revision)>,
    /// Session and key.
    pub(super) held: BTreeSet<(String, Bytes)>,
    pub(super) delayed: BTreeSet<Bytes>,
    /// When keys went.
    deleted: BTreeMap<Bytes, Revision>,
    /// What went before this is not known.
    known_since: Revision,
    /// The last changes of keys, oldest first.
    recent: VecDeque<(Revision, Bytes)>,
    pub(super) sessions: BTreeMap<String, Arc<Session>>,
    alive: BTreeMap<String, LeaseId>,
    /// Sessions that have ended, or that a check or a node can end.
    mortal: BTreeSet<String>,
    sessions_index: Revision,
}

/// What a question is about.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Subject {
    /// One key.
    Key(Bytes),
    /// All that begin so.
    Prefix(Bytes),
    /// All sessions.
    Sessions,
}

impl Ledger {
    /// What a GET of this key finds.
    pub fn find(&self, key: &Bytes, query: &Query) -> Result<Found, Failure> {
        let mut found = Found::default();
        if query.has("keys") {
            let separator = query.text("separator").as_bytes();
            for (name, _) in below(&self.values, key) {
                let mut places = name[key.len()..].windows(separator.len().max(1));
                let cut = places.position(|place| place == separator);
                let end = cut.map_or(name.len(), |at| key.len() + at + separator.len());
                if found.entries.last().is_none_or(|last| last.key != name[..end]) {
                    found.push(Entry { key: name.slice(..end), ..Entry::default() })?;
                }
            }
        } else if query.has("recurse") {
            self.tree(key).try_for_each(|entry| found.push(entry))?;
        } else if let Some(entry) = self.entry(key) {
            found.push(entry)?;
        }
        Ok(found)
    }

    /// Whether this key, or any key under this prefix, exists.
    #[must_use]
    pub fn contains(&self, subject: &Subject) -> bool {
        match subject {
            Subject::Key(key) => self.values.contains_key(key),
            Subject::Prefix(prefix) => below(&self.values, prefix).next().is_some(),
            Subject::Sessions => !self.alive.is_empty(),
        }
    }

    /// The sessions that hold.
    pub fn sessions(&self) -> impl Iterator<Item = &Arc<Session>> {
        self.alive.keys().filter_map(|id| self.sessions.get(id))
    }

    /// One of them, and its lease.
    #[must_use]
    pub fn session(&self, id: &str) -> Option<(Arc<Session>, LeaseId)> {
        Some((self.sessions.get(id)?.clone(), *self.alive.get(id)?))
    }

    /// Those that somebody must look after, each with whether it has ended already.
    #[must_use]
    pub fn mortal_sessions(&self) -> Vec<(Arc<Session>, bool)> {
        let one = |id| (self.sessions[id].clone(), !self.alive.contains_key(id));
        self.mortal.iter().map(one).collect()
    }

    pub(super) fn entry(&self, key: &[u8]) -> Option<Entry> {
        self.values.get(key).map(|entry| Entry { hold: self.hold(key), ..entry.clone() })
    }

    pub(super) fn tree<'a>(&'a self, prefix: &'a Bytes) -> impl Iterator<Item = Entry> {
        below(&self.values, prefix).map(|(key, one)| Entry { hold: self.hold(key), ..one.clone() })
    }

    pub(super) fn hold(&self, key: &[u8]) -> Hold {
        self.holds.get(key).map(|(hold, _)| hold.clone()).unwrap_or_default()
    }

    fn change_value(&mut self, key: Bytes, stored: Option<&KeyValue>) {
        if self.recent.len() == MOST_RECENT {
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
        if self.deleted.len() > MOST_DELETED {
            self.deleted.clear();
            self.known_since = self.index;
        }
    }

    fn change_hold(&mut self, key: Bytes, stored: Option<&KeyValue>) {
        if let Some((before, _)) = self.holds.remove(&key) {
            self.held.remove(&(before.session, key.clone()));
        }
        let Some(stored) = stored else { return };
        let hold: Hold = serde_json::from_slice(&stored.value).unwrap_or_default();
        if !hold.session.is_empty() {
            self.held.insert((hold.session.clone(), key.clone()));
        }
        self.holds.insert(key, (hold, stored.mod_revision));
    }

    fn note_session(&mut self, id: &str) {
        self.sessions_index = self.index;
        let has_ended = !self.alive.contains_key(id);
        match self.sessions.get(id).is_some_and(|session| has_ended || session.is_bound()) {
            true => self.mortal.insert(id.to_owned()),
            false => self.mortal.remove(id),
        };
    }
}

impl Records for Ledger {
    fn load(revision: Revision, keys: Vec<KeyValue>) -> Self {
        let mut ledger = Ledger::default();
        keys.into_iter().for_each(|kv| ledger.apply(Event { kind: EventKind::Put, kv }));
        let (index, known_since, sessions_index) = (revision, revision, revision);
        Ledger { index, known_since, sessions_index, recent: VecDeque::new(), ..ledger }
    }

    fn apply(&mut self, Event { kind, kv }: Event) {
        self.index = kv.mod_revision;
        let stored = (kind == EventKind::Put).then_some(&kv);
        let key_in = |space| kv.key.strip_prefix(space).map(Bytes::copy_from_slice);
        let id_in = |space| std::str::from_utf8(kv.key.strip_prefix(space)?).ok();
        if let Some(key) = key_in(VALUES) {
            self.change_value(key, stored);
        } else if let Some(key) = key_in(LOCKS) {
            self.change_hold(key, stored);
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
            self.note_session(id);
        } else if let Some(id) = id_in(ALIVE) {
            match stored {
                Some(stored) => self.alive.insert(id.to_owned(), stored.lease),
                None => self.alive.remove(id),
            };
            self.note_session(id);
        }
    }
}

impl Subject {
    /// Of a GET of this key.
    pub fn of(key: &Bytes, query: &Query) -> Result<Subject, Failure> {
        match query.has("recurse") || query.has("keys") {
            true => Ok(Subject::Prefix(key.clone())),
            false if key.is_empty() => Err(Failure::bad("Missing key name")),
            false => Ok(Subject::Key(key.clone())),
        }
    }

    /// Who may read these may know it.
    #[must_use]
    pub fn keys(&self) -> KeyRange {
        match self {
            Subject::Key(key) => KeyRange::one(keys::key(VALUES, key)),
            Subject::Prefix(prefix) => KeyRange::prefix(keys::key(VALUES, prefix)),
            Subject::Sessions => keys::sessions(),
        }
    }
}

impl Topic for Subject {
    type Records = Ledger;

    fn latest(ledger: &Ledger) -> Revision {
        ledger.index
    }

    fn index(&self, ledger: &Ledger) -> Revision {
        match self {
            Subject::Key(key) => {
                let modified = ledger.values.get(key).map(|entry| &entry.modified);
                *modified.or_else(|| ledger.deleted.get(key)).unwrap_or(&ledger.known_since)
            }
            Subject::Prefix(prefix) => {
                if let Some((at, _)) = ledger.recent.iter().rfind(|one| one.1.starts_with(prefix)) {
                    return ledger.known_since.max(*at);
                }
                let modified = below(&ledger.values, prefix).map(|(_, entry)| entry.modified);
                let deleted = below(&ledger.deleted, prefix).map(|(_, at)| *at);
                modified.chain(deleted).fold(ledger.known_since, Revision::max)
            }
            Subject::Sessions => ledger.sessions_index,
        }
    }

    /// A write must not cost a walk through every tree that somebody waits for.
    fn has_moved(&self, ledger: &Ledger, since: Revision) -> bool {
        match self {
            Subject::Prefix(prefix) if ledger.recent.front().is_some_and(|one| one.0 <= since) => {
                let mut newer = ledger.recent.iter().rev().take_while(|one| one.0 > since);
                newer.any(|one| one.1.starts_with(prefix))
            }
            _ => self.index(ledger) > since,
        }
    }
}

pub(super) fn below<'a, T>(
    map: &'a BTreeMap<Bytes, T>,
    prefix: &'a Bytes,
) -> impl Iterator<Item = (&'a Bytes, &'a T)> {
    map.range(prefix.clone()..).take_while(move |(key, _)| key.starts_with(prefix))
}

/// Beyond that all are forgotten, and who waits for a prefix or a missing key may be woken once.
const MOST_DELETED: usize = 50_000;
const MOST_RECENT: usize = 1024;
