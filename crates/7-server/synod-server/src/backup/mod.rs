//! Snapshots of the key-value store, and backups of the whole cluster: streaming them from a running node,
//! saving them, and restoring a data directory. The file formats are in `synod-backup` and `synod-archive`.

mod archive_restore;
mod archive_stream;
mod archive_writer;
mod catalog;
mod extract;
mod feeds;
mod file;
mod offline_node;
mod recovery;
mod replay;
mod restoring;
mod save;
mod sending;
mod source_snapshot;
mod topic_retention;
mod users;
mod view_requests;

pub use archive_restore::{BackupRestore, BackupRestoreError, RestoredBackup, restore_backup};
pub(crate) use archive_stream::{Backups, MAX_BACKUPS};
pub use extract::{
    ExtractError, ExtractedDirectory, ExtractedKey, ExtractedKeys, ExtractedQueue, ExtractedTopic,
    Scratch, extract_redis_keys,
};
pub use file::{SnapshotError, snapshot_status};
pub(crate) use recovery::remove_copies;
pub use recovery::{Extent, Losses, PartitionLoss, RecoverError, Recovery, recover, recover_for};
pub(crate) use replay::STANDBY_DIRECTORY;
pub use replay::{Promotion, Standby, StandbyStatus, restore_moment, write_moment};
pub use restoring::{RestoreFailure, RestoreOptions, Restored, restore, restore_with};
pub use save::{SaveError, save_snapshot};
pub(crate) use sending::{MAX_SNAPSHOTS, Snapshots};
pub use source_snapshot::SourceSnapshot;
pub use synod_backup::{Bump, HashCheck, SnapshotStatus};
