//! Rows that expire. Their deadlines are stored by row, and in an index by time.
//!
//! A row counts as absent only once a command has deleted it, so no clock can make it return. A transaction
//! first deletes the expired rows that it names, and a query answers `Expired` instead of showing one. The
//! leader's node finds the others in the index. A locked row expires after its transaction has ended.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::Wire;
use synod_request::rows::{
    Answer, ExpiringValue, Key, MAX_PAGE_ROWS, MAX_TXN_BYTES, Part, Query, Txn,
};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use super::{Rows, decode};

#[derive(Default)]
pub(super) struct Deadlines {
    /// By row: changed, and not in the engine yet.
    pub unwritten: BTreeMap<Key, Option<u64>>,
    /// No deadline is earlier. It differs between replicas, and only saves reads.
    earliest_ms: Option<u64>,
    /// Of the current request.
    pub now_ms: u64,
}

impl Deadlines {
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let earliest_ms = scan_index(engine, 0, &mut |_, _| ControlFlow::Break(()))?;
        Ok(Deadlines { earliest_ms, ..Deadlines::default() })
    }

    pub fn is_empty(&self) -> bool {
        self.earliest_ms.is_none()
    }

    pub fn may_have_passed(&self) -> bool {
        self.earliest_ms.is_some_and(|at_ms| at_ms <= self.now_ms)
    }
}

impl Rows {
    /// Call it before each command and query, with the time that it carries.
    pub fn set_time(&mut self, time_ms: u64) {
        self.deadlines.now_ms = time_ms;
    }

    /// No row needs to be deleted before this time.
    #[must_use]
    pub fn next_expiry_ms(&self) -> Option<u64> {
        self.deadlines.earliest_ms.filter(|_| !self.is_deleted())
    }

    pub(super) fn deadline(&self, row: &Key) -> Result<Option<u64>, EngineError> {
        match self.deadlines.unwritten.get(row) {
            Some(deadline) => Ok(*deadline),
            None if self.deadlines.earliest_ms.is_none() => Ok(None),
            None => {
                self.engine.get(Space::Meta, row.deadline_key().stored())?.map(decode).transpose()
            }
        }
    }

    pub(super) fn set_deadline(
        &mut self,
        row: &Key,
        new: Option<u64>,
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        let old = self.deadline(row)?;
        if old == new {
            return Ok(());
        }
        if let Some(at_ms) = old {
            batch.delete(Space::Meta, index_key(at_ms, row));
        }
        let key = row.deadline_key().stored().clone();
        if let Some(at_ms) = new {
            batch.put(Space::Meta, key, at_ms.to_bytes());
            batch.put(Space::Meta, index_key(at_ms, row), Bytes::new());
        } else {
            batch.delete(Space::Meta, key);
        }
        self.deadlines.earliest_ms = self.deadlines.earliest_ms.into_iter().chain(new).min();
        self.deadlines.unwritten.insert(row.clone(), new);
        Ok(())
    }

    /// Every write clears its row's deadline. These further writes restore it after the part's additions,
    /// and after the puts that keep it.
    pub(super) fn kept_deadlines(
        &self,
        part: &Part,
    ) -> Result<Vec<(Key, Option<Bytes>)>, EngineError> {
        let (writes, mut kept) = (&part.txn.writes, BTreeMap::new());
        if self.deadlines.earliest_ms.is_none() && !writes.iter().any(|(key, _)| key.is_deadline())
        {
            return Ok(Vec::new());
        }
        let mut keeping =
            BTreeSet::from_iter(part.additions.iter().map(|addition| addition.write as usize));
        keeping
            .extend((1..writes.len()).filter(|at| keeps_deadline(&writes[*at])).map(|at| at - 1));
        for (row, _) in keeping.iter().filter_map(|index| writes.get(*index)) {
            kept.insert(row.clone(), self.deadline(row)?.map(|at_ms| at_ms.to_bytes()));
        }
        for (index, (key, value)) in
            writes.iter().enumerate().filter(|(_, write)| !keeps_deadline(write))
        {
            let row = key.row_of_deadline().unwrap_or_else(|| key.clone());
            if let Some(deadline) = kept.get_mut(&row).filter(|_| !keeping.contains(&index)) {
                *deadline = value.clone().filter(|_| key.is_deadline());
            }
        }
        kept.retain(|_, deadline| deadline.is_some());
        Ok(kept.into_iter().map(|(row, deadline)| (row.deadline_key(), deadline)).collect())
    }

    /// Adds its deadline to each value of a page.
    pub(super) fn with_deadlines(&self, mut answer: Answer) -> Result<Answer, EngineError> {
        if let Answer::Page(page) = &mut answer {
            for (row, value) in &mut page.rows {
                *value = ExpiringValue::new(value.clone(), self.deadline(row)?).to_bytes();
            }
        }
        Ok(answer)
    }

    /// Returns false if some are left, because the feeds get a copy of each deleted value.
    pub(super) fn delete_expired(
        &mut self,
        rows: &mut dyn Iterator<Item = &Key>,
        batch: &mut WriteBatch,
    ) -> Result<bool, EngineError> {
        let bytes_before = self.header.bytes;
        for row in self.expired_among(rows)? {
            if bytes_before - self.header.bytes > MAX_TXN_BYTES as u64 {
                return Ok(false);
            }
            self.commit_writes(&[(row, None)], &[], batch)?;
        }
        Ok(true)
    }

    /// Replaces an answer that depends on expired rows.
    pub(super) fn unless_expired(
        &self,
        query: &Query,
        answer: Answer,
    ) -> Result<Answer, EngineError> {
        let expired = match (query, &answer) {
            (Query::Txn(txn), _) => self.expired_among(&mut txn.keys())?,
            (Query::ScanIndex(query), Answer::Page(page)) if self.deadlines.may_have_passed() => {
                let rows = page.rows.iter().map(|(position, _)| query.index.row_at(position));
                self.expired_among(&mut Vec::from_iter(rows).iter())?
            }
            (_, Answer::Page(page)) => {
                self.expired_among(&mut page.rows.iter().map(|row| &row.0))?
            }
            _ => Vec::new(),
        };
        Ok(if expired.is_empty() { answer } else { Answer::Expired(expired) })
    }

    /// Finds none while a feed's backlog is full.
    pub(super) fn find_expired(&mut self) -> Result<Answer, EngineError> {
        let mut rows = Vec::new();
        if let Some(from_ms) = self.next_expiry_ms()
            && self.check_room(&Txn::default().delete(0).writes, &[])?.is_none()
        {
            let first = scan_index(&*self.engine, from_ms, &mut |at_ms, row| {
                if at_ms > self.deadlines.now_ms || rows.len() == MAX_PAGE_ROWS {
                    return ControlFlow::Break(());
                }
                rows.extend(self.may_expire(&row).then_some(row));
                ControlFlow::Continue(())
            })?;
            let unwritten = self.deadlines.unwritten.values().flatten().copied();
            self.deadlines.earliest_ms = unwritten.chain(first).min();
        }
        Ok(Answer::Expired(rows))
    }

    pub(super) fn expired_among(
        &self,
        rows: &mut dyn Iterator<Item = &Key>,
    ) -> Result<Vec<Key>, EngineError> {
        let mut expired = Vec::new();
        if self.deadlines.may_have_passed() {
            for row in rows.filter(|row| self.may_expire(row)) {
                if self.deadline(row)?.is_some_and(|at_ms| at_ms <= self.deadlines.now_ms) {
                    expired.push(row.clone());
                }
            }
        }
        Ok(expired)
    }

    fn may_expire(&self, row: &Key) -> bool {
        self.serves(row) && self.prepared.holder_of(row).is_none()
    }
}

/// Whether this write only asks that the one before it keep its row's deadline.
pub(super) fn keeps_deadline((key, value): &(Key, Option<Bytes>)) -> bool {
    key.is_deadline() && value.as_ref().is_some_and(Bytes::is_empty)
}

/// Visits the stored deadlines from this time on, and returns the first.
fn scan_index(
    engine: &dyn Engine,
    from_ms: u64,
    visit: &mut dyn FnMut(u64, Key) -> ControlFlow<()>,
) -> Result<Option<u64>, EngineError> {
    let (from, mut first) = (index_key(from_ms, &Key::default()), Ok(None::<u64>));
    engine.scan_keys(Space::Meta, &from, Some(&[INDEX + 1]), &mut |key| {
        let Some((time, row)) = key[1..].split_first_chunk::<8>() else {
            first =
                Err(EngineError::Damaged("a key in the index of deadlines is too short".into()));
            return ControlFlow::Break(());
        };
        let at_ms = u64::from_be_bytes(*time);
        if matches!(first, Ok(None)) {
            first = Ok(Some(at_ms));
        }
        visit(at_ms, Key::from_stored(row))
    })?;
    first
}

fn index_key(deadline_ms: u64, row: &Key) -> Vec<u8> {
    [&[INDEX][..], &deadline_ms.to_be_bytes(), &row.stored()[..]].concat()
}

/// In `Space::Meta`, followed by a deadline and a row's key.
const INDEX: u8 = b'y';

#[cfg(test)]
mod tests;
