//! Backups: streaming a snapshot of a running node, saving it, and restoring a data directory from it.
//! The file format is in `synod-backup`.

mod file;
mod restoring;
mod save;
mod sending;
mod users;

pub use file::{SnapshotError, snapshot_status};
pub use restoring::{RestoreFailure, RestoreOptions, Restored, restore, restore_with};
pub use save::{SaveError, save_snapshot};
pub(crate) use sending::{MAX_SNAPSHOTS, Snapshots};
pub use synod_backup::{Bump, HashCheck, SnapshotStatus};
