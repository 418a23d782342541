//! Reads a partition's stored state for a snapshot of its table. The router combines the partitions by the
//! rules that `export.rs` applies to a backup.

use std::collections::{BTreeMap, BTreeSet};
use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::Wire;
use synod_request::rows::{ExpiringValue, Key, Page, Span, Txn, TxnId, ViewQuery, ViewStatus};
use synod_storage::engine::{Engine, EngineError, Space};

use super::expiry::Deadlines;
use super::handover::Role;
use super::prepared::{Prepared, Record, stored_key};
use super::{HEADER, Header, decode};

/// Returns the encoded answer.
pub fn query_view(view: &dyn Engine, query: ViewQuery) -> Result<Bytes, EngineError> {
    Ok(match query {
        ViewQuery::Status => status(view)?.to_bytes(),
        ViewQuery::Scan { span, committed, target_bytes } => {
            scan(view, span, committed, target_bytes as usize)?.to_bytes()
        }
        ViewQuery::ScanWithDeadlines { span, committed, target_bytes } => {
            let page = scan(view, span, committed.clone(), target_bytes as usize)?;
            with_deadlines(view, page, &committed)?.to_bytes()
        }
    })
}

fn status(view: &dyn Engine) -> Result<ViewStatus, EngineError> {
    let header: Header =
        view.get(Space::Meta, HEADER)?.map(decode).transpose()?.unwrap_or_default();
    let sealed = match header.role {
        Role::Sealed { span, .. } => Some(span),
        _ => None,
    };
    let open = Prepared::load(view)?;
    let (committed, prepared) = open.ids().partition(|id| open.committed(*id).is_some());
    Ok(ViewStatus { served: header.span, sealed, prepared, committed })
}

fn scan(
    view: &dyn Engine,
    mut span: Span,
    committed: Vec<TxnId>,
    target_bytes: usize,
) -> Result<Page, EngineError> {
    let (mut page, mut size_bytes) = (Page::default(), 0);
    if span.is_empty() {
        return Ok(page);
    }
    let to = span.to.as_ref().map(|to| &to.stored()[..]);
    view.scan(Space::Data, span.from.stored(), to, &mut |key, value| {
        if size_bytes > target_bytes {
            page.next = Some(Key::from_stored(key));
            return ControlFlow::Break(());
        }
        size_bytes += row_bytes(key, value);
        page.rows.push((Key::from_stored(key), Bytes::copy_from_slice(value)));
        ControlFlow::Continue(())
    })?;
    if committed.is_empty() {
        return Ok(page);
    }
    span.to = page.next.clone().or(span.to);
    let mut rows = BTreeMap::from_iter(std::mem::take(&mut page.rows));
    for id in BTreeSet::from_iter(committed) {
        let writes = prepared_part(view, id)?.writes;
        for (key, value) in
            writes.into_iter().filter(|(key, _)| span.contains(key) && !key.is_deadline())
        {
            match value {
                Some(value) => rows.insert(key, value),
                None => rows.remove(&key),
            };
        }
    }
    size_bytes = 0;
    for (key, value) in rows {
        if size_bytes > target_bytes {
            page.next = Some(key);
            break;
        }
        size_bytes += row_bytes(key.stored(), &value);
        page.rows.push((key, value));
    }
    Ok(page)
}

fn with_deadlines(
    view: &dyn Engine,
    mut page: Page,
    committed: &[TxnId],
) -> Result<Page, EngineError> {
    let (has_stored, mut prepared) = (!Deadlines::load(view)?.is_empty(), BTreeMap::new());
    for id in BTreeSet::from_iter(committed) {
        for (key, value) in prepared_part(view, *id)?.writes {
            match key.row_of_deadline() {
                Some(row) => prepared.insert(row, value),
                None => prepared.insert(key, None),
            };
        }
    }
    for (row, value) in &mut page.rows {
        let deadline = match prepared.remove(row) {
            Some(deadline) => deadline,
            None if has_stored => view.get(Space::Meta, row.deadline_key().stored())?,
            None => None,
        };
        *value = ExpiringValue::new(value.clone(), deadline.map(decode).transpose()?).to_bytes();
    }
    Ok(page)
}

fn prepared_part(view: &dyn Engine, id: TxnId) -> Result<Txn, EngineError> {
    let record: Option<Record> = view.get(Space::Meta, &stored_key(id))?.map(decode).transpose()?;
    Ok(record.and_then(|record| record.part).unwrap_or_default())
}

fn row_bytes(key: &[u8], value: &[u8]) -> usize {
    size_of::<(Key, Bytes)>() + key.len() + value.len()
}
