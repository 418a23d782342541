//! Backups: snapshots of a running node, what is saved of them, and a data folder made of one. What a
//! snapshot is made of is in `synod-backup`.

mod file;
mod restoring;
mod save;
mod sending;
mod users;

pub use file::{SnapshotError, snapshot_status};
pub use restoring::{RestoreFailure, RestoreOptions, Restored, restore};
pub use save::{SaveError, save_snapshot};
pub(crate) use sending::{MAX_SNAPSHOTS, Snapshots};
pub use synod_backup::{Bump, HashCheck, SnapshotStatus};
