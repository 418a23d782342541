//! Restores a moment of a continuous backup: loads a base, replays the log files, and presents the result as
//! an ordinary backup. `standby.rs` is the same replay, left running.

mod loading;
mod member;
mod standby;
mod standby_state;

use std::fs::File;
use std::io::{self, BufWriter, Write};
use std::path::Path;
use std::sync::Arc;

use synod_archive::{BackupError, Choice, Manifest, Record};
use synod_base::checksum::crc32c;
use synod_base::disk::RealDisk;
use synod_base::{ConsensusProtocol, FormatVersion, NodeId};
use synod_groups::Storage;
use synod_recovery::{LogName, Replay, ReplayError};
use synod_request::groups::PartitionKind;
use synod_storage::engine::{EngineError, FjallEngine, FjallOptions};
use synod_storage::files::FileStore;
use synod_tables::{Capture, CapturedPartition, Section};

pub use member::restore_moment;
pub use standby::{Promotion, Standby};
pub(crate) use standby_state::DIRECTORY as STANDBY_DIRECTORY;
pub use standby_state::StandbyStatus;

use super::archive_restore::BackupRestoreError;
use super::archive_writer::ArchiveWriter;
use super::catalog::catalog_records;

type Result<T> = std::result::Result<T, BackupRestoreError>;

/// A replay that has reached a cut.
struct Replayed {
    replay: Replay,
    cut: LogName,
    /// Of the coordination group, as of the base.
    protocol: ConsensusProtocol,
}

/// Writes a backup file of the chosen moment, with the key-value store and the partitions of these kinds.
/// `scratch` is an empty directory. `progress` gets the bytes of the log files that are done.
pub fn write_moment(
    choice: &Choice<'_>,
    kinds: &[PartitionKind],
    scratch: &Path,
    file: &Path,
    progress: &mut dyn FnMut(u64),
) -> Result<()> {
    let replayed = loading::replay(choice, open_storage(scratch)?, Some(kinds.to_vec()), progress)?;
    replayed.write_backup(file, true)
}

fn open_storage(path: &Path) -> Result<Storage> {
    let engine = Arc::new(FjallEngine::open(&path.join("engine"), FjallOptions::default())?);
    let files = FileStore::open(Arc::new(RealDisk::new(path)))?;
    files.set_format(FormatVersion::CURRENT);
    Ok(Storage { engine, files })
}

impl Replayed {
    /// Without `with_partitions`, the manifest lists all states in the engine, also the deleted ones.
    fn write_backup(&self, path: &Path, with_partitions: bool) -> Result<()> {
        let Replayed { replay, cut, protocol } = self;
        let engine = &replay.storage.engine;
        // All members of a restored cluster derive its ID from this.
        let id = cut.chain.number ^ u64::from(crc32c(cut.to_string().as_bytes()));
        let capture = Capture::of_kinds(id, catalog_records(&**engine)?, |kind| replay.wants(kind));
        let mut capture = capture.map_err(BackupError::from)?;
        let mut listed = Vec::from_iter(capture.catalog.claims().iter().map(|claim| claim.group));
        listed.sort_unstable();
        for (group, position) in replay.partitions.stored() {
            if !with_partitions || listed.binary_search(&group).is_ok() {
                capture.partitions.push(CapturedPartition {
                    group,
                    node: NodeId::NONE,
                    position,
                    bytes: 0,
                });
            }
        }
        let manifest = Manifest {
            time_ms: cut.time_ms,
            cluster: cut.chain.cluster,
            revision: replay.store.kv().revision().0.unsigned_abs(),
            is_stale: !cut.end.is_complete(),
            protocol: *protocol,
            expected_bytes: engine.disk_bytes(),
            capture,
        };
        let mut file = BufWriter::new(File::create(path)?);
        let mut sink = |bytes: bytes::Bytes| file.write_all(&bytes);
        let mut writer = ArchiveWriter::start(&manifest, &mut sink)?;
        writer
            .key_value_store(&*engine.snapshot()?)
            .map_err(|error| io::Error::other(error.to_string()))?;
        for section in [Section::Metadata, Section::Data].into_iter().filter(|_| with_partitions) {
            for &CapturedPartition { group, .. } in &manifest.capture.partitions {
                replay.partitions.read(group, (section.start(), section.end()), &mut |pairs| {
                    Result::Ok(writer.record(&Record::Partition { group, pairs })?)
                })?;
            }
        }
        writer.finish()?;
        Ok(file.into_inner().map_err(io::Error::from)?.sync_all()?)
    }
}

impl From<io::Error> for BackupRestoreError {
    fn from(error: io::Error) -> Self {
        BackupError::Io(error).into()
    }
}

impl From<ReplayError> for BackupRestoreError {
    fn from(error: ReplayError) -> Self {
        match error {
            ReplayError::Engine(error) => error.into(),
            error => EngineError::Damaged(error.to_string()).into(),
        }
    }
}
