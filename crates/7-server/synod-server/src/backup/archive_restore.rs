//! Creates the data directory of a new cluster's member from a backup of a whole cluster.
//!
//! Each member reads the backup, and keeps the key-value store and the partitions that are placed on
//! it. The same backup, members and restore time give all members the same state, without communication.

use std::collections::BTreeMap;
use std::fs::{self, OpenOptions};
use std::io::Write;
use std::path::Path;
use std::time::Duration;

use synod_archive::{BackupError, Part, Reader, Record};
use synod_backup::{Bump, HashCheck, Snapshot};
use synod_base::checksum::crc32c_append;
use synod_base::{GroupId, Revision};
use synod_groups::{ApplyError, ReplicaRestore, RestoredGroup, Storage, first_id_at};
use synod_request::groups::{PartitionKind, StateChunk};
use synod_state::kv::Imported;
use synod_storage::engine::{Engine, EngineError, FjallOptions};
use synod_tables::{Capture, RestoredCatalog};
use thiserror::Error;

use super::catalog::write_catalog;
use super::file::SnapshotFile;
use super::restoring::{RestoreFailure, fill, import};
use super::topic_retention;
use crate::bootstrap::Origin;
use crate::data_folder::DataFolder;
use crate::options::ServerOptions;
use crate::original::record_original;

/// For which member a backup is restored. Start from [`BackupRestore::new`].
#[derive(Clone, Debug)]
#[non_exhaustive]
pub struct BackupRestore {
    /// As it will be started: its directory, name, cluster token, initial cluster and peer addresses.
    pub member: ServerOptions,
    /// The current time in seconds since 1970, which must be the same for all members. Revisions and fencing
    /// tokens continue from a number derived from it, above all that the old cluster can have issued.
    pub time_seconds: u64,
    /// Leave out the users and roles.
    pub without_auth: bool,
    /// Set `retention.ms` of all topics to -1, so that no record is deleted for its age. It must be the same
    /// for all members.
    pub keep_records: bool,
    /// The cluster is a copy, which touches nothing outside itself until it is promoted. Without this, it is
    /// one only if it finds its original alive. It must be the same for all members.
    pub as_copy: bool,
    /// False for a recovery, which continues its cluster.
    has_original: bool,
    /// A replay has left the partitions' states in the directory, so the backup only lists them.
    pub(super) has_states: bool,
}

/// What the new data directory has.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct RestoredBackup {
    pub revision: Revision,
    /// The partitions that are placed on this member.
    pub replicas: usize,
    /// The cluster will be a copy. If this is false, its nodes may still find the original.
    pub is_copy: bool,
}

/// Why a backup was not restored. The data directory is as empty as it was.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum BackupRestoreError {
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Directory(#[from] RestoreFailure),
    #[error("cannot restore a partition: {0}")]
    Partition(#[from] ApplyError),
    #[error(
        "the restore time {time} is not a time in seconds between the backup's ({backup}) and the \
         year 2200; check the clock"
    )]
    Time { time: u64, backup: u64 },
}

impl BackupRestore {
    /// Restores the users too.
    #[must_use]
    pub fn new(member: ServerOptions, time_seconds: u64) -> Self {
        BackupRestore {
            member,
            time_seconds,
            without_auth: false,
            keep_records: false,
            as_copy: false,
            has_original: false,
            has_states: false,
        }
    }
}

impl From<EngineError> for BackupRestoreError {
    fn from(error: EngineError) -> Self {
        RestoreFailure::from(error).into()
    }
}

/// Creates a member's data directory. `progress` gets the bytes of the backup that have been read.
pub fn restore_backup(
    backup: Reader,
    options: BackupRestore,
    progress: &mut dyn FnMut(u64),
) -> Result<RestoredBackup, BackupRestoreError> {
    create_member(options, backup.manifest.time_ms, |folder, options| {
        restore_into(folder, backup, options, progress)
    })
}

/// Validates the options for a backup from this time.
pub(super) fn check_options(
    options: BackupRestore,
    taken_ms: u64,
) -> Result<BackupRestore, BackupRestoreError> {
    let member = options.member.checked().map_err(RestoreFailure::from)?;
    let (time, taken) = (options.time_seconds, taken_ms / 1000);
    if !(taken..LATEST_TIME_SECONDS).contains(&time) {
        return Err(BackupRestoreError::Time { time, backup: taken });
    }
    Ok(BackupRestore { member, has_original: true, ..options })
}

/// Has `restore` fill an empty directory, and empties it again if that fails.
pub(super) fn create_member(
    options: BackupRestore,
    taken_ms: u64,
    restore: impl FnOnce(&DataFolder, BackupRestore) -> Result<RestoredBackup, BackupRestoreError>,
) -> Result<RestoredBackup, BackupRestoreError> {
    let options = check_options(options, taken_ms)?;
    let folder = DataFolder::create(&options.member.data).map_err(RestoreFailure::from)?;
    let restored = restore(&folder, options);
    if restored.is_err() {
        folder.discard().map_err(RestoreFailure::from)?;
    }
    restored
}

/// The directory must have no state. After an error it has a part of the backup.
pub(super) fn restore_into(
    folder: &DataFolder,
    mut backup: Reader,
    options: BackupRestore,
    progress: &mut dyn FnMut(u64),
) -> Result<RestoredBackup, BackupRestoreError> {
    let (protocol, mut replica_count) = (backup.manifest.protocol, 0);
    let first_id = first_id_at(options.time_seconds);
    let mut is_copy = false;
    let mut sizes = FjallOptions::default();
    if backup
        .manifest
        .capture
        .catalog
        .tables
        .iter()
        .any(|own| own.kind() == PartitionKind::FILE_INDEX)
    {
        (sizes.cache_bytes, sizes.memtable_bytes) = (BUFFER_BYTES, BUFFER_BYTES);
    }
    let write_state = |storage: &Storage, origin: &Origin| {
        let bump = Bump(first_id.saturating_sub(backup.manifest.revision).max(1));
        let (imported, peer_urls, next) = import_snapshot(
            &mut backup,
            folder.path(),
            &*storage.engine,
            bump,
            options.without_auth,
        )?;
        let (manifest, node) = (&backup.manifest, origin.identity.node);
        let Capture { catalog, protocols, .. } = manifest.capture.clone();
        let catalog = RestoredCatalog::new(catalog, protocols, &origin.known);
        let position_of = |group| Some(manifest.capture.partition(group)?.position);
        let own = write_catalog(&storage.engine, node, &catalog, position_of)?;
        if manifest.is_stale || !manifest.gaps().is_empty() {
            super::feeds::restart_feeds(&storage.engine, false)?;
        }
        replica_count = own.len();
        if manifest.capture.catalog.tables.iter().any(|table| table.topic_name().is_some()) {
            let age_seconds = options.time_seconds.saturating_sub(manifest.time_ms / 1000);
            match options.keep_records {
                true => topic_retention::lift(&storage.engine)?,
                false => topic_retention::warn(&*storage.engine, Duration::from_secs(age_seconds))?,
            }
        }
        if options.has_original {
            let (engine, original) = (&storage.engine, (manifest.cluster, &peer_urls[..]));
            is_copy =
                record_original(engine, folder.path(), original, &origin.known, options.as_copy)?;
        }
        // The cluster's ID derives from this. Two backups may differ only in their partitions.
        let flags = u64::from(options.keep_records) | u64::from(options.as_copy) << 1;
        let id = (manifest.capture.id ^ flags).to_le_bytes();
        let checksum = crc32c_append(imported.checksum, &id);
        let restore = ReplicaRestore { storage: storage.clone(), node, first_id };
        for partition in manifest.capture.partitions.iter().filter(|_| options.has_states) {
            match own.contains_key(&partition.group) {
                true => restore.adopt(partition.group)?,
                false => restore.abandon(partition.group)?,
            }
        }
        Ok((Imported { checksum, ..imported }, Replicas { backup, next, own, restore }))
    };
    let restored =
        fill(folder, &options.member, protocol, sizes, write_state, |rest| rest.write(progress))?;
    Ok(RestoredBackup { revision: restored.revision, replicas: replica_count, is_copy })
}

/// Writes the backup's key-value store into an empty engine. Also returns its members' peer URLs, and the
/// first record after it.
pub(super) fn import_snapshot(
    backup: &mut Reader,
    folder: &Path,
    engine: &dyn Engine,
    bump: Bump,
    without_auth: bool,
) -> Result<(Imported, Vec<String>, Option<Record>), BackupRestoreError> {
    // The snapshot's format needs random access. The file has no name, so nothing is left of it.
    let path = folder.join("snapshot.part");
    let file = OpenOptions::new().read(true).write(true).create_new(true).open(&path);
    let mut file = file.map_err(BackupError::Io)?;
    fs::remove_file(&path).map_err(BackupError::Io)?;
    let next = loop {
        match backup.next_record()? {
            Some(Record::Snapshot(bytes)) => file.write_all(&bytes).map_err(BackupError::Io)?,
            other => break other,
        }
    };
    let file = SnapshotFile::of(file).map_err(BackupError::Io)?;
    let damaged = |error| backup.damaged(format!("its key-value store {error}"));
    let snapshot = Snapshot::open(&file, HashCheck::Demanded).map_err(damaged)?;
    let peer_urls = snapshot.peer_urls().map_err(damaged)?;
    Ok((import(&snapshot, folder, engine, bump, without_auth)?, peer_urls, next))
}

/// The member's replicas, and the rest of the backup.
struct Replicas {
    backup: Reader,
    next: Option<Record>,
    own: BTreeMap<GroupId, RestoredGroup>,
    restore: ReplicaRestore,
}

impl Replicas {
    fn write(self, progress: &mut dyn FnMut(u64)) -> Result<(), BackupRestoreError> {
        let Replicas { mut backup, mut next, own, restore } = self;
        let is_own = |part| match part {
            Part::Keys(group) | Part::File(group, _) => own.contains_key(&group),
            Part::Snapshot => true,
        };
        let chunks = own.values().filter(|group| group.kind == PartitionKind::FILE_CHUNKS);
        let mut forgotten_counts = BTreeMap::from_iter(chunks.map(|own| (own.group, 0)));
        let mut pair_count = 0;
        while let Some(record) = next {
            let Record::Partition { group, pairs } = record else {
                return Err(backup.damaged("its records are out of order").into());
            };
            if own.contains_key(&group) {
                let pairs = StateChunk::decode_pairs(pairs).map_err(|e| backup.damaged(e))?;
                pair_count += pairs.len();
                restore.add(group, pairs)?;
            }
            if pair_count >= FORGET_EVERY_PAIRS {
                pair_count = 0;
                for (group, count) in &mut forgotten_counts {
                    *count += restore.forget_complete_files(*group)?;
                }
            }
            progress(backup.offset());
            next = backup.next_wanted(&is_own)?;
        }
        for (id, group) in own {
            match forgotten_counts.get(&id) {
                Some(count) => restore.finish_chunks(group, *count)?,
                None => restore.finish(group)?,
            }
        }
        Ok(())
    }
}

/// The records of files are small, and take several times their size in the engine's buffers.
const BUFFER_BYTES: u64 = 2 * 1024 * 1024;

/// It bounds the number of files that a restore has in memory.
const FORGET_EVERY_PAIRS: usize = 8192;

/// The start of the year 2200. A larger number is probably in milliseconds.
const LATEST_TIME_SECONDS: u64 = 7_258_118_400;
