//! The semantics of Consul's KV operations. They are applied in order to an overlay on the unchanged state.

use std::collections::{BTreeMap, BTreeSet};

use bytes::Bytes;
use synod_base::Revision;

use super::entry::{Entry, LockState};
use super::operation::{Operation, Verb};
use super::state::{KvState, with_prefix};

/// Stands for the revision that the transaction will have.
pub(super) const PENDING: Revision = Revision(i64::MAX);

pub(super) struct Overlay<'a> {
    pub state: &'a KvState,
    /// `None`: deleted.
    pub written: BTreeMap<Bytes, Option<Entry>>,
    /// Deleted prefixes, under which only the keys in `written` exist.
    pub cleared: BTreeSet<Bytes>,
}

/// An operation failed, which fails the whole transaction.
#[derive(Debug)]
pub(super) enum OperationError {
    /// The key's existence, index or lock is not as required.
    PreconditionFailed(String),
    /// The session does not exist or was invalidated.
    InvalidSession(String),
}

impl<'a> Overlay<'a> {
    pub(super) fn on(state: &'a KvState) -> Self {
        Overlay { state, written: BTreeMap::new(), cleared: BTreeSet::new() }
    }

    /// Applies one operation and returns its result entries.
    pub(super) fn apply(&mut self, operation: &Operation) -> Result<Vec<Entry>, OperationError> {
        let Operation { verb, key, session, .. } = operation;
        let before = self.entry(key);
        self.check_precondition(operation, before.as_ref())?;
        let blank = Entry { key: key.clone(), ..Entry::default() };
        let LockState { index, session: holder } = before.as_ref().unwrap_or(&blank).lock.clone();
        let lock = match verb {
            Verb::Set | Verb::Cas => LockState { index, session: holder },
            Verb::Lock => {
                let index = index.saturating_add(holder.is_empty().into());
                LockState { index, session: session.clone() }
            }
            Verb::Unlock => LockState { index, session: String::new() },
            Verb::Get | Verb::GetOrEmpty => return Ok(vec![before.unwrap_or(blank)]),
            Verb::GetTree => return Ok(self.tree(key)),
            Verb::CheckIndex | Verb::CheckSession | Verb::CheckNotExists => {
                return Ok(Vec::from_iter(before.map(Entry::without_value)));
            }
            Verb::Delete | Verb::DeleteCas => {
                if before.is_some() {
                    self.written.insert(key.clone(), None);
                }
                return Ok(Vec::new());
            }
            Verb::DeleteTree => {
                self.written.retain(|written, _| !written.starts_with(key));
                if !self.is_cleared(key) {
                    self.cleared.insert(key.clone());
                }
                return Ok(Vec::new());
            }
        };
        let mut now = Entry {
            value: operation.value.clone(),
            flags: operation.flags,
            lock,
            created: self.state.values.get(key).map_or(PENDING, |stored| stored.created),
            modified: before.as_ref().map_or(PENDING, |before| before.modified),
            ..blank
        };
        // As in Consul, writing an identical entry wakes no blocking query.
        if before.as_ref() != Some(&now) {
            now.modified = PENDING;
            self.written.insert(key.clone(), Some(now.clone()));
        }
        Ok(vec![now.without_value()])
    }

    fn check_precondition(
        &self,
        operation: &Operation,
        entry: Option<&Entry>,
    ) -> Result<(), OperationError> {
        let Operation { verb, key, session, .. } = operation;
        let is_stale = entry.map_or(0, |entry| entry.modified.0.unsigned_abs()) != operation.index;
        let holder = entry.map(|entry| &entry.lock.session).filter(|holder| !holder.is_empty());
        let is_holder = holder == Some(session);
        let name = String::from_utf8_lossy(key);
        let (doing, why) = match verb {
            Verb::Get | Verb::CheckIndex | Verb::CheckSession if entry.is_none() => {
                return Err(OperationError::PreconditionFailed(format!(
                    "key {name:?} doesn't exist"
                )));
            }
            Verb::CheckNotExists if entry.is_some() => {
                return Err(OperationError::PreconditionFailed(format!("key {name:?} exists")));
            }
            Verb::Lock if self.state.session(session).is_none() => {
                return Err(OperationError::InvalidSession(format!("invalid session {session:?}")));
            }
            Verb::Cas if is_stale => ("to set", "index is stale"),
            Verb::DeleteCas if is_stale && entry.is_some() => ("to delete", "index is stale"),
            Verb::CheckIndex if is_stale => ("index check for", "index is stale"),
            Verb::Lock if holder.is_some() && !is_holder => ("to lock", "lock is already held"),
            Verb::Lock if self.state.delayed.contains(key) => ("to lock", "due to lock delay"),
            Verb::Unlock if !is_holder => ("to unlock", "lock isn't held by this session"),
            Verb::CheckSession if !is_holder || self.state.session(session).is_none() => {
                ("session check for", "lock isn't held by this session")
            }
            _ => return Ok(()),
        };
        Err(OperationError::PreconditionFailed(format!("failed {doing} key {name:?}, {why}")))
    }

    pub(super) fn is_cleared(&self, key: &[u8]) -> bool {
        self.cleared.iter().any(|prefix| key.starts_with(prefix))
    }

    fn entry(&self, key: &Bytes) -> Option<Entry> {
        match self.written.get(key) {
            Some(written) => written.clone(),
            None => self.state.entry(key).filter(|_| !self.is_cleared(key)),
        }
    }

    fn tree(&self, prefix: &Bytes) -> Vec<Entry> {
        let stays =
            |old: &Entry| !self.is_cleared(&old.key) && !self.written.contains_key(&old.key);
        let mut entries = Vec::new();
        if !self.is_cleared(prefix) {
            entries.extend(self.state.tree(prefix).filter(stays));
        }
        entries.extend(with_prefix(&self.written, prefix).filter_map(|(_, entry)| entry.clone()));
        entries.sort_by(|a, b| a.key.cmp(&b.key));
        entries
    }
}
