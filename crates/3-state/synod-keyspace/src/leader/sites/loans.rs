//! Merging keys in cross-partition commands. The home partition borrows the visible key, and returns the
//! command's writes instead of new contents. A first byte that no serialized key has marks both.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::Wire;
use synod_resp::limits::{MAX_CALL_BYTES, cross_partition_limit_error};
use synod_resp::partition::{DbKey, KeyDump};

use crate::commands::{Changed, show};
use crate::db::{Db, KeyRecord};
use crate::error::{Halt, Result, ensure};
use crate::merging::Write;

const MARKER: u8 = 0xff;

/// About what one write adds to a patch, besides its names and value.
const ROW_BYTES: usize = 256;

/// The most that the writes of one command may add to the patches of the keys' owners.
const MAX_ROWS_BYTES: usize = 32 << 20;

pub(crate) fn is_marked(dump: &KeyDump) -> bool {
    dump.1.as_ref().is_some_and(|bytes| bytes.first() == Some(&MARKER))
}

/// Marks the merging keys among those that this partition lends.
pub(crate) fn mark(db: &Db, mut dumps: Vec<KeyDump>) -> Vec<KeyDump> {
    for (_, contents) in dumps.iter_mut().filter(|dump| db.site.prefix_of(&dump.0.1).is_some()) {
        *contents = Some(marked(contents.as_deref().unwrap_or_default()));
    }
    dumps
}

/// The visible key in a borrowed dump.
pub(crate) fn unmarked(dump: &KeyDump) -> KeyDump {
    let contents = dump.1.as_ref().map(|bytes| bytes.slice(usize::from(is_marked(dump))..));
    (dump.0.clone(), contents.filter(|bytes| !bytes.is_empty()))
}

/// Adds the writes to borrowed merging keys to what the home partition returns.
pub(crate) fn take_writes(db: &mut Db, changed: &mut Vec<KeyDump>) -> Result<()> {
    let mut by_key = BTreeMap::<DbKey, Vec<Write>>::new();
    for (key, write) in db.merging_writes.drain(..) {
        by_key.entry(key).or_default().push(write);
    }
    // Only the key's own partition knows whether this site may delete it.
    by_key.retain(|_, writes| !matches!(writes[..], [Write::Expired]));
    if by_key.is_empty() {
        return Ok(());
    }
    // The owners cannot refuse later, and store the key's name with each member.
    let row_bytes = by_key.iter().map(|(key, writes)| writes.len() * (key.1.len() + ROW_BYTES));
    ensure(
        row_bytes.sum::<usize>() <= MAX_ROWS_BYTES,
        Halt::Exceeded(cross_partition_limit_error()),
    )?;
    changed.extend(by_key.into_iter().map(|(key, writes)| (key, Some(marked(&writes.to_bytes())))));
    ensure(
        changed.to_bytes().len() <= MAX_CALL_BYTES,
        Halt::Exceeded(cross_partition_limit_error()),
    )
}

/// Applies the returned writes. The home partition has published their events.
pub(crate) fn apply_writes(db: &mut Db, dump: &KeyDump) -> Result<()> {
    let ((number, name), writes) = unmarked(dump);
    let (writes, published) =
        (Vec::<Write>::from_bytes(writes.unwrap_or_default())?, db.published.len());
    let apply = |db: &mut Db| {
        let mut record = KeyRecord::load_with_value(db, &name)?;
        record.apply(db, writes.iter())?;
        show(db, record, Changed::AnyMember)
    };
    db.with_db(number, apply)?;
    db.published.truncate(published);
    Ok(())
}

fn marked(bytes: &[u8]) -> Bytes {
    [&[MARKER], bytes].concat().into()
}
