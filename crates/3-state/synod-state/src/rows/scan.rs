//! One page of a client's scan, in either direction. It ends at the partition's border or before a lock.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_request::rows::{Answer, Key, MAX_PAGE_ROWS, PAGE_BYTES, Page, Span};
use synod_storage::engine::{EngineError, Space};

use super::Rows;

impl Rows {
    pub(super) fn scan(&self, wanted: &Span, limit: usize) -> Result<Answer, EngineError> {
        let Some(own) = self.header.span.as_ref().filter(|_| self.serves(&wanted.from)) else {
            return Ok(Answer::Moved);
        };
        let border = own.to.clone().filter(|end| wanted.contains(end));
        let mut span = Span { from: wanted.from.clone(), to: border.clone().or(wanted.to.clone()) };
        // A locked row may be committed elsewhere already, so the page ends before it.
        let lock = self.prepared.first_lock_in(&span);
        match &lock {
            Some((key, holder)) if *key == span.from => return Ok(Answer::Locked(*holder)),
            Some((key, _)) => span.to = Some(key.clone()),
            None => {}
        }
        let mut page = self.page(&span, limit)?;
        page.next = page.next.or(lock.map(|(key, _)| key)).or(border);
        Ok(Answer::Page(page))
    }

    pub(super) fn scan_reverse(&self, wanted: &Span, limit: usize) -> Result<Answer, EngineError> {
        let own = self.header.span.as_ref().map(|own| own.intersect(wanted));
        let has_end = |span: &Span| span.to == wanted.to && self.serves(&span.from);
        let Some(span) = own.filter(|span| !span.is_empty() && has_end(span)) else {
            return Ok(Answer::Moved);
        };
        let lock = self.prepared.last_lock_in(&span);
        let from = match &lock {
            Some((key, _)) => [&key.stored()[..], &[0]].concat(),
            None => span.from.stored().to_vec(),
        };
        let to = span.to.as_ref().map(|to| &to.stored()[..]);
        let (mut page, mut bytes, mut is_full) = (Page::default(), 0, false);
        let mut add = |key: &Key, value: &[u8]| {
            is_full = page.rows.len() >= limit.clamp(1, MAX_PAGE_ROWS) || bytes >= PAGE_BYTES;
            if is_full {
                return ControlFlow::Break(());
            }
            bytes += key.stored().len() + value.len();
            page.rows.push((key.clone(), Bytes::copy_from_slice(value)));
            ControlFlow::Continue(())
        };
        let fresh = self
            .unwritten
            .range(Key::from_stored(&from)..)
            .rev()
            .filter(|(key, _)| span.contains(key));
        let mut fresh = fresh.filter_map(|(key, value)| Some((key, value.as_ref()?))).peekable();
        self.engine.scan_reverse(Space::Data, &from, to, &mut |key, value| {
            let key = Key::from_stored(key);
            while let Some((key, value)) = fresh.next_if(|(fresh, _)| **fresh >= key) {
                add(key, value)?;
            }
            match self.unwritten.contains_key(&key) {
                true => ControlFlow::Continue(()),
                false => add(&key, value),
            }
        })?;
        let _full_or_not = fresh.try_for_each(|(key, value)| add(key, value));
        page.next = match (page.rows.last(), lock) {
            (None, Some((_, holder))) => return Ok(Answer::Locked(holder)),
            (Some((last, _)), lock) if is_full || lock.is_some() => Some(last.clone()),
            _ => Some(span.from).filter(|border| *border != wanted.from),
        };
        Ok(Answer::Page(page))
    }
}
