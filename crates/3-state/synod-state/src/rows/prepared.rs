//! A partition's parts of transactions over several: two-phase commit with presumed abort.
//!
//! A prepared part locks every key and span that it names. The primary remembers a commit until all other
//! parts have ended, and an abort not at all. Other parts are prepared only after the primary's, so a
//! transaction that the primary does not know can be aborted wherever it is found. `commit.rs` has the
//! opposite order.

use std::collections::{BTreeMap, VecDeque};
use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, GroupId, Wire};
use synod_request::rows::{Answer, Key, Message, Span, Txn, TxnId};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::{Rows, decode};

/// All that are open in one partition.
#[derive(Debug, Default)]
pub(super) struct Prepared {
    records: BTreeMap<TxnId, Record>,
    locks: BTreeMap<Key, TxnId>,
    /// These may overlap, because a span is only read.
    span_locks: BTreeMap<TxnId, Vec<Span>>,
    /// The records in the order in which this replica got them.
    arrivals: VecDeque<TxnId>,
}

#[derive(Debug)]
pub(super) struct Record {
    pub id: TxnId,
    /// Non-empty only in the primary.
    pub others: Vec<GroupId>,
    /// `None` once it is committed.
    pub part: Option<Txn>,
    /// They enter the outbox with the commit.
    pub messages: Vec<Message>,
}

/// Without messages, it has the encoding of released versions.
impl Wire for Record {
    fn put(&self, out: &mut Encoder) {
        self.id.put(out);
        self.others.put(out);
        self.part.put(out);
        if !self.messages.is_empty() {
            self.messages.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let (id, others, part) = (Wire::take(input)?, Wire::take(input)?, Wire::take(input)?);
        let messages = if input.remaining() > 0 { Wire::take(input)? } else { Vec::new() };
        Ok(Record { id, others, part, messages })
    }
}

impl Prepared {
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let mut stored = Vec::new();
        engine.scan(Space::Meta, &[PREFIX], Some(&[PREFIX + 1]), &mut |_, value| {
            stored.push(Bytes::copy_from_slice(value));
            ControlFlow::Continue(())
        })?;
        let mut prepared = Prepared::default();
        for bytes in stored {
            prepared.hold(decode(bytes)?);
        }
        Ok(prepared)
    }

    pub fn ids(&self) -> impl Iterator<Item = TxnId> {
        self.records.keys().copied()
    }

    /// Abandoned transactions come first, however many others come and go.
    pub fn oldest(&self) -> impl Iterator<Item = TxnId> {
        self.arrivals.iter().copied()
    }

    pub fn holder_of(&self, key: &Key) -> Option<TxnId> {
        self.locks.get(key).copied().or_else(|| self.holder_of_span(|span| span.contains(key)))
    }

    pub fn holder_of_span(&self, is_wanted: impl Fn(&Span) -> bool) -> Option<TxnId> {
        self.span_locks.iter().find(|(_, spans)| spans.iter().any(&is_wanted)).map(|(id, _)| *id)
    }

    pub fn first_lock_in(&self, span: &Span) -> Option<(Key, TxnId)> {
        let (key, holder) = self.locks.range(&span.from..).next()?;
        span.contains(key).then(|| (key.clone(), *holder))
    }

    pub fn last_lock_in(&self, span: &Span) -> Option<(Key, TxnId)> {
        let (key, holder) = self.locks.range(&span.from..).rfind(|(key, _)| span.contains(key))?;
        Some((key.clone(), *holder))
    }

    /// The rows that would be written if their transactions committed, with their new values.
    pub fn puts(&self) -> impl Iterator<Item = (TxnId, &Key, &Bytes)> {
        self.records.values().flat_map(|record| {
            let writes = record.part.iter().flat_map(|part| &part.writes);
            let rows = writes.filter(|(key, _)| !key.is_deadline());
            rows.filter_map(|(key, value)| Some((record.id, key, value.as_ref()?)))
        })
    }

    fn hold(&mut self, record: Record) {
        let keys = record.part.iter().flat_map(Txn::keys);
        self.locks.extend(keys.map(|key| (key.clone(), record.id)));
        let id = record.id;
        for condition in record.part.iter().flat_map(Txn::span_conditions) {
            self.span_locks.entry(id).or_default().push(condition.span);
        }
        if self.records.insert(id, record).is_none() {
            self.arrivals.push_back(id);
        }
    }

    pub fn insert(&mut self, record: Record, batch: &mut WriteBatch) {
        batch.put(Space::Meta, stored_key(record.id), record.to_bytes());
        self.hold(record);
    }

    fn remove(&mut self, id: TxnId, batch: &mut WriteBatch) -> Option<Record> {
        let record = self.records.remove(&id)?;
        if let Some(index) = self.arrivals.iter().position(|own| *own == id) {
            self.arrivals.remove(index);
        }
        for key in record.part.iter().flat_map(Txn::keys) {
            self.locks.remove(key);
        }
        self.span_locks.remove(&id);
        batch.delete(Space::Meta, stored_key(id));
        Some(record)
    }

    pub fn committed(&self, id: TxnId) -> Option<&Record> {
        self.records.get(&id).filter(|record| record.part.is_none())
    }
}

impl Rows {
    pub(super) fn prepare(
        &mut self,
        id: TxnId,
        others: &[GroupId],
        part: &Txn,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        if let Some(refusal) = self.refuse_new_record(part) {
            return Ok(refusal);
        }
        Ok(match self.evaluate(part)? {
            Answer::Txn(result) => {
                if let Some(refusal) = self.check_room(&part.writes, &[])? {
                    return Ok(refusal);
                }
                let (others, part) = (others.to_vec(), Some(part.clone()));
                let record = Record { id, others, part, messages: Vec::new() };
                self.prepared.insert(record, batch);
                Answer::Prepared { id, result }
            }
            refusal => refusal,
        })
    }

    pub(super) fn refuse_new_record(&self, part: &Txn) -> Option<Answer> {
        if let Some(closing) = self.header.role.closing_span()
            && (part.keys().any(|key| closing.contains(key))
                || part.span_conditions().any(|condition| closing.overlaps(&condition.span)))
        {
            return Some(Answer::Moved);
        }
        (self.prepared.records.len() >= MAX_OPEN).then_some(Answer::Retry)
    }

    pub(super) fn decide(
        &mut self,
        id: TxnId,
        commit: bool,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        if let Some(record) = self.prepared.committed(id) {
            return Ok(Answer::Committed(record.others.clone()));
        }
        let Some(mut record) = self.prepared.remove(id, batch) else { return Ok(Answer::Nothing) };
        if commit && let Some(part) = record.part.take() {
            self.commit_writes(&part.writes, &record.messages, batch)?;
            if !record.others.is_empty() {
                self.prepared.insert(record, batch);
            }
        }
        Ok(Answer::Done)
    }

    pub(super) fn forget(&mut self, id: TxnId, batch: &mut WriteBatch) -> Answer {
        if self.prepared.committed(id).is_some() {
            self.prepared.remove(id, batch);
        }
        Answer::Done
    }
}

pub(super) fn stored_key(id: TxnId) -> Vec<u8> {
    [&[PREFIX][..], &id.to_bytes()].concat()
}

/// In `Space::Meta`.
pub(super) const PREFIX: u8 = b't';

/// Transactions that may be open in one partition.
const MAX_OPEN: usize = 1024;
