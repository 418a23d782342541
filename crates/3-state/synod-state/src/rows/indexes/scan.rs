//! One page of a scan of an index, in either direction.
//!
//! A prepared transaction may have committed elsewhere. So a page ends before each position that one of its
//! rows has now, or would have after the commit.

use std::ops::ControlFlow;

use synod_request::rows::{
    Answer, INDEX_NUMBER_BYTES, IndexQuery, Key, MAX_PAGE_ROWS, PAGE_BYTES, Page, TxnId,
};
use synod_storage::engine::EngineError;

use crate::rows::Rows;

impl Rows {
    pub(in crate::rows) fn scan_index(&self, query: &IndexQuery) -> Result<Answer, EngineError> {
        let served = self.header.span.as_ref().filter(|_| !self.is_deleted());
        if served.is_none_or(|served| served.intersect(&query.rows) != query.rows) {
            return Ok(Answer::Moved);
        }
        let mut built = self.indexes.record.indexes.iter().filter(|one| one.unbuilt_from.is_none());
        let Some(index) = built.find(|one| one.definition == query.index) else {
            return Ok(Answer::NotIndexed);
        };
        let (mut positions, mut holder) = (query.positions.clone(), None);
        if let Some((position, id)) = self.first_prepared_position(query) {
            match query.is_reverse {
                true => positions.from = successor(&position),
                false => positions.to = Some(position),
            }
            holder = Some(id);
        }
        let limit = (query.limit as usize).clamp(1, MAX_PAGE_ROWS);
        let (mut found, mut passed, mut passed_count, mut is_full) = (Vec::new(), None, 0, false);
        let span = index.stored_span(&positions);
        self.indexes.visit(&*self.engine, &span, query.is_reverse, &mut |entry| {
            is_full = found.len() == limit || passed_count == MAX_PASSED_ENTRIES;
            if is_full {
                return ControlFlow::Break(());
            }
            let position = Key::from_stored(&entry.stored()[INDEX_NUMBER_BYTES..]);
            let row = query.index.row_at(&position);
            if query.rows.contains(&row) {
                if let Some(id) = self.prepared.holder_of(&row) {
                    holder = Some(id);
                    return ControlFlow::Break(());
                }
                found.push((position.clone(), row));
            }
            (passed, passed_count) = (Some(position), passed_count + 1);
            ControlFlow::Continue(())
        })?;
        if let (None, Some(holder)) = (&passed, holder) {
            return Ok(Answer::Locked(holder));
        }
        let mut page = self.read_found(found)?;
        let last = page.next.take().or(passed.filter(|_| is_full || holder.is_some()));
        page.next = last.map(|last| if query.is_reverse { last } else { successor(&last) });
        Ok(Answer::Page(page))
    }

    /// The first position in the order of the scan that a prepared write would add.
    fn first_prepared_position(&self, query: &IndexQuery) -> Option<(Key, TxnId)> {
        let puts = self.prepared.puts().filter(|(_, row, _)| query.rows.contains(row));
        let positions = puts
            .filter_map(|(id, row, value)| Some((query.index.position(row, value)?, id)))
            .filter(|(position, _)| query.positions.contains(position));
        if query.is_reverse { positions.max() } else { positions.min() }
    }

    /// Takes positions with their rows. If not all values fit, `next` is the last position in the page.
    fn read_found(&self, found: Vec<(Key, Key)>) -> Result<Page, EngineError> {
        let (mut page, mut bytes) = (Page::default(), 0);
        for (position, row) in found {
            if bytes >= PAGE_BYTES {
                page.next = page.rows.last().map(|(last, _)| last.clone());
                break;
            }
            let missing = || EngineError::Damaged("an index has an entry without a row".into());
            let value = self.get(&row)?.ok_or_else(missing)?;
            bytes += position.stored().len() + value.len();
            page.rows.push((position, value));
        }
        Ok(page)
    }
}

fn successor(position: &Key) -> Key {
    Key::from_stored(&[&position.stored()[..], &[0]].concat())
}

/// Bounds the work for one page when most entries are of rows that the query does not want.
const MAX_PASSED_ENTRIES: usize = 10_000;
