//! Adapts a keyspace from a backup to its new cluster.

use std::ops::ControlFlow;

use bytes::Bytes;
use synod_base::{LogIndex, Wire};
use synod_storage::engine::{Engine, EngineError, Space, WriteBatch};

use crate::cells::read;
use crate::error::corruption;
use crate::header::{HEADER, Header, RECEIPT, SITE};
use crate::merging::SiteConfig;

/// Raises new IDs, which are the fencing tokens, to at least `first_id`. Also deletes the receipts: the new
/// nodes may have the old IDs, and would get old replies to their first commands.
pub fn adapt_restored(
    engine: &dyn Engine,
    applied: LogIndex,
    first_id: u64,
    batch: &mut WriteBatch,
) -> Result<(), EngineError> {
    let mut header = Header::of_cell(read(engine, &[HEADER])?.map(|cell| cell.0).as_deref())?;
    let as_of = applied.0.to_le_bytes();
    engine.scan(Space::Data, &[RECEIPT], Some(&[RECEIPT + 1]), &mut |key, value| {
        let bytes = (key.len() + value.len()).saturating_sub(as_of.len());
        header.bytes = header.bytes.saturating_sub(bytes as u64);
        batch.delete(Space::Data, Bytes::copy_from_slice(key));
        ControlFlow::Continue(())
    })?;
    if let Some((cell, _)) = read(engine, &[SITE])? {
        // The site may have written more under its old ID, or may still be running.
        let config =
            SiteConfig { is_restored: true, ..Wire::from_bytes(cell).map_err(corruption)? };
        batch.put(Space::Data, vec![SITE], [&config.to_bytes()[..], &as_of].concat());
    }
    header.next_id = header.next_id.max(first_id);
    batch.put(Space::Data, vec![HEADER], [&header.to_cell()[..], &as_of].concat());
    Ok(())
}
