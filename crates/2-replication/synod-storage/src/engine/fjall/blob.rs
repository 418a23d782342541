//! Reads a large value from its blob file.
//!
//! The tree's own reader takes a lock that flushes hold across several syncs, and cannot read from a version
//! that the tree has released. Values are not cached here: the page cache holds the same bytes.
//!
//! ```text
//! pointer  offset | file | stored bytes | value bytes      (LEB128)
//! record   "BLOB" | XXH3-128 of key and value | sequence number u64 | key bytes u16 | value bytes u32
//!          | stored bytes u32 | key | value
//! ```

use std::collections::BTreeMap;
use std::fs::File;
use std::ops::Range;
use std::os::unix::fs::FileExt;
use std::sync::Arc;

use bytes::Bytes;
use lsm_tree::{BlobFile, DescriptorTable, TreeId};
use synod_base::disk::DescriptorWait;
use synod_base::{DecodeError, Decoder};
use xxhash_rust::xxh3::xxh3_128;

use super::error::from_file;
use crate::engine::EngineError;

/// The blob files of one version.
pub(super) struct Blobs {
    pub tree: TreeId,
    pub files: BTreeMap<u64, BlobFile>,
    pub descriptors: Arc<DescriptorTable>,
}

impl Blobs {
    pub fn read(&self, key: &[u8], pointer: &[u8]) -> Result<Bytes, EngineError> {
        let invalid = || EngineError::Damaged("a key points to no blob file".to_owned());
        let (offset, id, length) = decode(pointer).map_err(|_| invalid())?;
        let file = self.files.get(&id).ok_or_else(invalid)?;
        let mut record = vec![0; HEADER_BYTES + key.len() + length as usize];
        let read = self.open(file).and_then(|open| open.read_exact_at(&mut record, offset));
        read.map_err(|error| from_file(file.path(), &error))?;
        let pair = &record[HEADER_BYTES..];
        if !pair.starts_with(key) || record[CHECKSUM] != xxh3_128(pair).to_le_bytes() {
            let path = file.path().display();
            return Err(EngineError::Damaged(format!("{path} is corrupt at byte {offset}")));
        }
        let mut value = Bytes::from(record);
        bytes::Buf::advance(&mut value, HEADER_BYTES + key.len());
        Ok(value)
    }

    fn open(&self, file: &BlobFile) -> std::io::Result<Arc<File>> {
        let id = (self.tree, file.id()).into();
        if let Some(open) = self.descriptors.access_for_blob_file(&id) {
            return Ok(open);
        }
        let open = Arc::new(DescriptorWait::retry(|| File::open(file.path()))?);
        self.descriptors.insert_for_blob_file(id, open.clone());
        Ok(open)
    }
}

fn decode(pointer: &[u8]) -> Result<(u64, u64, u32), DecodeError> {
    let mut input = Decoder::new(Bytes::copy_from_slice(pointer));
    Ok((input.var("offset")?, input.var("file")?, input.var_u32("length")?))
}

const CHECKSUM: Range<usize> = 4..20;
const HEADER_BYTES: usize = 38;
