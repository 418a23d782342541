//! Receipts: the results of the transactions that had a request ID and were decided here.
//!
//! They are on disk, with a queue by age from which later commands delete the expired ones. A handover copies
//! those of its rows, under keys that no row can have. The source's copies just expire.

use std::collections::BTreeMap;
use std::ops::ControlFlow;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_request::rows::{
    Answer, Cursor, Key, PAGE_BYTES, PartResult, REQUEST_ID_TTL_MS, RequestId, Span,
};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::handover::Role;
use super::{Rows, decode};

pub(super) struct Receipts {
    engine: Arc<dyn Engine>,
    unwritten: BTreeMap<Bytes, Option<Bytes>>,
    /// The queue has the positions `head..tail`.
    head: u64,
    tail: u64,
    /// The entry at `head`, once it has been read: a time, and the key of a receipt.
    oldest: Option<(u64, Bytes)>,
}

/// A request ID has a list of these, because two partitions may have seen it before they were merged.
struct Receipt {
    fingerprint: u64,
    row: Key,
    time_ms: u64,
    result: PartResult,
}

wire!(struct Receipt { fingerprint, row, time_ms, result });

impl Receipts {
    pub fn load(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let ends = engine.get(Space::Meta, &[QUEUE])?.map(decode).transpose()?;
        let (head, tail) = ends.unwrap_or_default();
        Ok(Receipts { engine, unwritten: BTreeMap::new(), head, tail, oldest: None })
    }

    pub fn before_write(&self, batch: &mut WriteBatch) {
        if !self.unwritten.is_empty() {
            batch.put(Space::Meta, vec![QUEUE], (self.head, self.tail).to_bytes());
        }
    }

    pub fn on_written(&mut self) {
        self.unwritten.clear();
    }

    pub fn expire(&mut self, now_ms: u64, batch: &mut WriteBatch) -> Result<(), EngineError> {
        for _ in 0..EXPIRED_PER_COMMAND.min(self.tail - self.head) {
            if self.oldest.is_none() {
                self.oldest = self.get(&queue_key(self.head))?.map(decode).transpose()?;
            }
            let Some((_, key)) = self.oldest.take_if(|(at, _)| is_expired(*at, now_ms)) else {
                break;
            };
            let mut list = self.list(&key)?;
            list.retain(|receipt| !is_expired(receipt.time_ms, now_ms));
            self.set(key, (!list.is_empty()).then(|| list.to_bytes()), batch);
            self.set(queue_key(self.head), None, batch);
            self.head += 1;
        }
        Ok(())
    }

    /// Whether this key of a handover's chunk or journal is that of a receipt.
    pub fn owns(key: &Key) -> bool {
        key.stored().first() == Some(&PREFIX)
    }

    /// Where a handover goes on after the rows. Released nodes have no receipts, and never see their cursor.
    pub fn first_cursor(&self) -> Cursor {
        match self.head == self.tail {
            true => Cursor::Journal(0),
            false => Cursor::Receipts(Bytes::from_static(&[PREFIX])),
        }
    }

    /// Adds the next receipts of a span's rows to a chunk.
    pub fn export(
        &self,
        span: &Span,
        from: &[u8],
        chunk: &mut Vec<(Key, Option<Bytes>)>,
    ) -> Result<Cursor, EngineError> {
        let (mut found, mut bytes, mut next) = (Vec::new(), 0, Cursor::Journal(0));
        self.engine.scan(Space::Meta, from, Some(&[PREFIX + 1]), &mut |key, value| {
            if bytes >= PAGE_BYTES / 4 {
                next = Cursor::Receipts(Bytes::copy_from_slice(key));
                return ControlFlow::Break(());
            }
            bytes += key.len() + value.len();
            found.push((Key::from_stored(key), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        })?;
        for (key, list) in found {
            if decode::<Vec<Receipt>>(list.clone())?.iter().any(|one| span.contains(&one.row)) {
                chunk.push((key, Some(list)));
            }
        }
        Ok(next)
    }

    pub fn import(
        &mut self,
        key: &Key,
        list: Option<Bytes>,
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        let list: Vec<Receipt> = list.map(decode).transpose()?.unwrap_or_default();
        list.into_iter().try_for_each(|receipt| self.add(key.stored().clone(), receipt, batch))
    }

    pub fn get(&self, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        match self.unwritten.get(key) {
            Some(value) => Ok(value.clone()),
            None => self.engine.get(Space::Meta, key),
        }
    }

    fn add(&mut self, key: Bytes, new: Receipt, batch: &mut WriteBatch) -> Result<(), EngineError> {
        let mut list = self.list(&key)?;
        if !list.iter().any(|old| (old.fingerprint, old.time_ms) == (new.fingerprint, new.time_ms))
        {
            self.set(queue_key(self.tail), Some((new.time_ms, key.clone()).to_bytes()), batch);
            self.tail += 1;
            list.push(new);
            self.set(key, Some(list.to_bytes()), batch);
        }
        Ok(())
    }

    fn list(&self, key: &[u8]) -> Result<Vec<Receipt>, EngineError> {
        Ok(self.get(key)?.map(decode).transpose()?.unwrap_or_default())
    }

    fn set(&mut self, key: Bytes, value: Option<Bytes>, batch: &mut WriteBatch) {
        match &value {
            Some(value) => batch.put(Space::Meta, key.clone(), value.clone()),
            None => batch.delete(Space::Meta, key.clone()),
        }
        self.unwritten.insert(key, value);
    }
}

impl Rows {
    /// Answers `Nothing` if the request ID is new.
    pub(super) fn find_receipt(
        &self,
        request: &RequestId,
        now_ms: u64,
    ) -> Result<Answer, EngineError> {
        if !self.serves(&request.row) {
            return Ok(Answer::Moved);
        }
        let mut list = self.receipts.list(&receipt_key(request))?;
        list.retain(|receipt| !is_expired(receipt.time_ms, now_ms));
        let otherwise = if list.is_empty() { Answer::Nothing } else { Answer::RequestIdReused };
        let same = list.into_iter().find(|receipt| receipt.fingerprint == request.fingerprint);
        Ok(same.map_or(otherwise, |receipt| Answer::Repeated(receipt.result)))
    }

    /// The value must outlive the receipt that the transaction is about to get in another partition.
    pub(super) fn remember(
        &mut self,
        request: &RequestId,
        value: &Bytes,
        time_ms: u64,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        if !self.serves(&request.row) {
            return Ok(Answer::Moved);
        }
        self.load_sample.record(&request.row);
        self.receipts.expire(time_ms, batch)?;
        let list = self.receipts.list(&receipt_key(request))?;
        let result = match list.into_iter().max_by_key(|receipt| receipt.time_ms) {
            Some(last) if last.time_ms >= time_ms.saturating_add(MARGIN_MS) => {
                return Ok(Answer::Repeated(last.result));
            }
            Some(last) if !is_expired(last.time_ms, time_ms) => last.result,
            _ => PartResult { values: vec![(0, Some(value.clone()))], ..PartResult::default() },
        };
        self.add_receipt(request, time_ms.saturating_add(2 * MARGIN_MS), result.clone(), batch)?;
        Ok(Answer::Repeated(result))
    }

    pub(super) fn add_receipt(
        &mut self,
        request: &RequestId,
        time_ms: u64,
        result: PartResult,
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        let (key, row) = (receipt_key(request), request.row.clone());
        if let Role::Migrating { span, journal, .. } = &mut self.header.role
            && span.contains(&row)
        {
            batch.put(Space::History, journal.to_be_bytes().to_vec(), key.clone());
            *journal += 1;
        }
        let receipt = Receipt { fingerprint: request.fingerprint, row, time_ms, result };
        self.receipts.add(key, receipt, batch)
    }
}

/// A clock that goes back only keeps receipts for longer.
fn is_expired(time_ms: u64, now_ms: u64) -> bool {
    now_ms.saturating_sub(time_ms) > REQUEST_ID_TTL_MS
}

fn receipt_key(request: &RequestId) -> Bytes {
    [&[PREFIX][..], &request.name].concat().into()
}

fn queue_key(position: u64) -> Bytes {
    [&[QUEUE][..], &position.to_be_bytes()].concat().into()
}

/// In `Space::Meta`, followed by a request ID.
const PREFIX: u8 = b'r';
/// In `Space::Meta`: alone for the ends of the queue, and followed by a position for its entries.
const QUEUE: u8 = b'e';

/// More than a command adds, so that the queue shrinks after a peak.
const EXPIRED_PER_COMMAND: u64 = 16;
/// Much longer than a router tries to commit.
const MARGIN_MS: u64 = 60_000;
