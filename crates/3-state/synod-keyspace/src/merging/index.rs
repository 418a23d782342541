//! The change index: one row per element, under the number of its last change.

use bytes::Bytes;
use synod_resp::sites::LinkId;

use super::Member;
use crate::error::{Result, corruption};
use crate::patch::{put_bytes, put_varint, take_bytes, take_varint};
use crate::store::Store;
use crate::system_trees::{CHANGES, TOMBSTONES};
use crate::tree::{Tree, Walk};

/// Names a changed element.
pub(crate) struct Row {
    /// The link whose other end is known to have this state, or 0.
    pub source: LinkId,
    pub db: u32,
    pub key: Bytes,
    /// `None` for the key's value and deadline.
    pub member: Option<Member>,
}

/// What the index has about an element. The default is an element without a row.
#[derive(Clone, Copy, Default)]
pub(crate) struct Entry {
    pub number: u64,
    pub has_tombstones: bool,
}

impl Row {
    pub fn encode(source: LinkId, db: u32, key: &[u8], member: &[u8]) -> Vec<u8> {
        let mut row = Vec::with_capacity(key.len() + member.len() + 16);
        put_varint(&mut row, source);
        put_varint(&mut row, db.into());
        put_bytes(&mut row, key);
        row.extend_from_slice(member);
        row
    }

    pub fn decode(bytes: &Bytes) -> Result<Row> {
        let read = |mut rest: &[u8]| {
            let (source, db) = (take_varint(&mut rest)?, take_varint(&mut rest)? as u32);
            let key = bytes.slice_ref(take_bytes(&mut rest)?);
            Some(Row { source, db, key, member: Member::parse(bytes.slice_ref(rest)) })
        };
        Ok(read(bytes).ok_or_else(|| corruption("cannot decode a row of the change index"))?)
    }

    /// The row must exist.
    pub fn at(store: &mut Store, number: u64) -> Result<Row> {
        Row::decode(&CHANGES.get(store, &key_of(number))?.unwrap_or_default())
    }
}

impl Entry {
    /// Its number must be the highest.
    pub fn append(self, store: &mut Store, row: &[u8]) -> Result<()> {
        if self.has_tombstones {
            TOMBSTONES.insert_at(store, u64::MAX, &key_of(self.number), &[])?;
        }
        CHANGES.insert_at(store, u64::MAX, &key_of(self.number), row)
    }

    pub fn remove(&mut self, store: &mut Store) -> Result<()> {
        self.on_tombstones_dropped(store)?;
        if self.number > 0 {
            CHANGES.remove(store, &key_of(std::mem::take(&mut self.number)))?;
        }
        Ok(())
    }

    pub fn on_tombstones_dropped(&mut self, store: &mut Store) -> Result<()> {
        if std::mem::take(&mut self.has_tombstones) {
            TOMBSTONES.remove(store, &key_of(self.number))?;
        }
        Ok(())
    }
}

/// The rows with a higher number.
pub(crate) fn rows_after(store: &mut Store, number: u64) -> Result<Walk> {
    Ok(CHANGES.walk(CHANGES.rank(store, &key_of(number + 1))?..u64::MAX, false))
}

/// How many items of `CHANGES` or `TOMBSTONES` have a higher number.
pub(crate) fn count_after(store: &mut Store, tree: Tree, number: u64) -> Result<u64> {
    Ok(tree.len(store)? - tree.rank(store, &key_of(number + 1))?)
}

/// Six bytes last 40 years at 100,000 writes per second in one partition.
fn key_of(number: u64) -> [u8; 6] {
    let [_, _, key @ ..] = number.to_be_bytes();
    key
}

pub(crate) fn number_of(key: &[u8]) -> u64 {
    key.iter().fold(0, |number, byte| number << 8 | u64::from(*byte))
}
