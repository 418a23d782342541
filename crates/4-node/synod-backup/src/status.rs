//! The statistics that `etcdutl snapshot status` reports.

use std::collections::HashSet;
use std::ops::ControlFlow;

use synod_base::Revision;
use synod_base::checksum::crc32c_append;
use synod_state::kv::EventKind;
use xxhash_rust::xxh3::xxh3_128;

use crate::bolt::{ReadAt, Step};
use crate::import::RestoreError;
use crate::records::{EventRecord, bucket, read_event};
use crate::snapshot::{HashCheck, OpenError, Snapshot};

/// A summary of a snapshot's content.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct SnapshotStatus {
    /// CRC32C of all its records.
    pub hash: u32,
    /// The revision of its newest event.
    pub revision: Revision,
    /// The number of keys that exist at that revision.
    pub total_keys: u64,
    /// Length of its database, in bytes.
    pub total_bytes: u64,
    /// etcd's storage version; `None` before etcd 3.6.
    pub version: Option<String>,
}

/// Reads a snapshot from end to end. Takes some 32 bytes of memory for each key.
pub fn status(source: &dyn ReadAt, check: HashCheck) -> Result<SnapshotStatus, StatusError> {
    let snapshot = Snapshot::open(source, check)?;
    let mut hash = 0;
    let mut revision = Revision(0);
    // Keys may be long, and a 128-bit hash is unique enough for counting.
    let mut keys: HashSet<u128> = HashSet::new();
    for name in snapshot.bucket_names() {
        hash = crc32c_append(hash, name);
        let is_history = name == bucket::KEY.as_bytes();
        snapshot.visit(name, &mut |key, value| -> Step<RestoreError> {
            hash = crc32c_append(crc32c_append(hash, key), value);
            if is_history {
                match read_event(key, value)? {
                    EventRecord::Event(_, event) => {
                        revision = event.kv.mod_revision;
                        match event.kind {
                            EventKind::Put => keys.insert(xxh3_128(&event.kv.key)),
                            EventKind::Delete => keys.remove(&xxh3_128(&event.kv.key)),
                        };
                    }
                    EventRecord::Revision(reached) => revision = reached,
                }
            }
            Ok(ControlFlow::Continue(()))
        })?;
    }
    Ok(SnapshotStatus {
        hash,
        revision,
        total_keys: keys.len() as u64,
        total_bytes: snapshot.database_bytes(),
        version: snapshot.storage_version,
    })
}

/// A snapshot could not be opened or read.
#[derive(Debug, thiserror::Error)]
pub enum StatusError {
    #[error(transparent)]
    Open(#[from] OpenError),
    #[error(transparent)]
    Read(#[from] RestoreError),
}
