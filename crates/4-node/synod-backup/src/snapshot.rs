//! Opens a snapshot: verifies its hash, and reads its buckets and metadata.

use std::collections::BTreeMap;
use std::io;
use std::ops::ControlFlow;

use synod_base::Revision;
use thiserror::Error;

use crate::bolt::{Bucket, Database, DatabaseError, ReadAt, Step, Visit};
use crate::digest::{digest_matches, has_digest};
use crate::records::{
    Auth, AuthRole, AuthUser, RecordError, bucket, member_peer_urls, meta_key, read_number,
    read_revision,
};

/// The file is not a valid snapshot.
#[derive(Debug, Error)]
pub enum OpenError {
    #[error(transparent)]
    Database(#[from] DatabaseError),
    #[error(transparent)]
    Record(#[from] RecordError),
    /// The file is an etcd write-ahead log.
    #[error(
        "is an etcd write-ahead log, not a database; use member/snap/db in etcd's data directory"
    )]
    Log,
    /// The trailing hash is missing.
    #[error(
        "has no checksum at its end: it is truncated, or was copied from a data directory (in \
         that case, use --skip-hash-check)"
    )]
    NoHash,
    /// The trailing hash does not match the content.
    #[error("is corrupt: checksum mismatch")]
    WrongHash,
    /// The bbolt database lacks this etcd bucket.
    #[error("is a bbolt database, but not an etcd database: bucket {0:?} not found")]
    NotEtcds(&'static str),
}

impl From<io::Error> for OpenError {
    fn from(error: io::Error) -> Self {
        DatabaseError::Io(error).into()
    }
}

/// Whether to verify a snapshot's trailing hash.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum HashCheck {
    /// The hash must be present and correct.
    Demanded,
    /// For a database copied from a stopped member, which has no hash.
    Skipped,
}

/// An open snapshot.
pub struct Snapshot<'a> {
    database: Database<'a>,
    buckets: BTreeMap<Vec<u8>, Bucket>,
    /// The oldest readable revision.
    pub compacted: Revision,
    /// etcd's storage version; `None` before etcd 3.6.
    pub storage_version: Option<String>,
    pub auth: Auth,
}

impl<'a> Snapshot<'a> {
    /// Opens a snapshot, and validates what it can without decoding the key history.
    pub fn open(source: &'a dyn ReadAt, check: HashCheck) -> Result<Self, OpenError> {
        let database = match Database::open(source) {
            Err(DatabaseError::NoHead) if is_wal(source)? => return Err(OpenError::Log),
            database => database?,
        };
        if check == HashCheck::Demanded {
            if !has_digest(source.length()) {
                return Err(OpenError::NoHash);
            }
            if !digest_matches(source)? {
                return Err(OpenError::WrongHash);
            }
        }
        let buckets = database.buckets()?;
        for needed in [bucket::KEY, bucket::META] {
            if !buckets.contains_key(needed.as_bytes()) {
                return Err(OpenError::NotEtcds(needed));
            }
        }
        let mut snapshot = Snapshot {
            database,
            buckets,
            compacted: Revision(0),
            storage_version: None,
            auth: Auth::default(),
        };
        snapshot.read_meta()?;
        snapshot.read_auth()?;
        Ok(snapshot)
    }

    /// Length of its database, in bytes.
    #[must_use]
    pub fn database_bytes(&self) -> u64 {
        self.database.bytes()
    }

    /// The peer URLs of all members of the cluster that it was taken from.
    pub fn peer_urls(&self) -> Result<Vec<String>, OpenError> {
        let mut urls = Vec::new();
        self.visit(bucket::MEMBERS.as_bytes(), &mut |_, value| -> Step<OpenError> {
            urls.extend(member_peer_urls(value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        Ok(urls)
    }

    /// Names of its buckets, in their order.
    pub(crate) fn bucket_names(&self) -> impl Iterator<Item = &[u8]> {
        self.buckets.keys().map(Vec::as_slice)
    }

    /// Visits the records of a bucket. A missing bucket is treated as empty.
    pub(crate) fn visit<E: From<DatabaseError>>(
        &self,
        name: &[u8],
        visit: &mut Visit<'_, E>,
    ) -> Result<(), E> {
        match self.buckets.get(name) {
            Some(bucket) => self.database.visit(bucket, visit),
            None => Ok(()),
        }
    }

    fn read_meta(&mut self) -> Result<(), OpenError> {
        let (mut compacted, mut version) = (Revision(0), None);
        self.visit(bucket::META.as_bytes(), &mut |key, value| -> Step<OpenError> {
            let is = |name: &str| key == name.as_bytes();
            if is(meta_key::FINISHED_COMPACTION) || is(meta_key::SCHEDULED_COMPACTION) {
                compacted = compacted.max(read_revision(bucket::META, value)?);
            } else if is(meta_key::STORAGE_VERSION) {
                version = Some(String::from_utf8_lossy(value).into_owned());
            }
            Ok(ControlFlow::Continue(()))
        })?;
        (self.compacted, self.storage_version) = (compacted, version);
        Ok(())
    }

    fn read_auth(&mut self) -> Result<(), OpenError> {
        let mut auth = Auth::default();
        self.visit(bucket::AUTH.as_bytes(), &mut |key, value| -> Step<OpenError> {
            match key {
                b"authEnabled" => auth.enabled = value == [1],
                b"authRevision" => auth.revision = read_number(bucket::AUTH, value)?,
                b"synodGeneration" => {
                    auth.next_generation =
                        u32::try_from(read_number(bucket::AUTH, value)?).map_err(|error| {
                            RecordError { bucket: bucket::AUTH, why: error.to_string() }
                        })?;
                }
                _ => {}
            }
            Ok(ControlFlow::Continue(()))
        })?;
        self.visit(bucket::AUTH_USERS.as_bytes(), &mut |_, value| -> Step<OpenError> {
            auth.users.push(AuthUser::decode(value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        self.visit(bucket::AUTH_ROLES.as_bytes(), &mut |_, value| -> Step<OpenError> {
            auth.roles.push(AuthRole::decode(value)?);
            Ok(ControlFlow::Continue(()))
        })?;
        self.auth = auth;
        Ok(())
    }
}

/// An etcd WAL starts with a CRC record: an eight-byte length, then the record type.
fn is_wal(source: &dyn ReadAt) -> io::Result<bool> {
    let mut bytes = [0; 10];
    if source.length() < bytes.len() as u64 {
        return Ok(false);
    }
    source.read_at(0, &mut bytes)?;
    Ok(bytes[8..] == [0x08, 0x04])
}
