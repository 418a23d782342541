//! Backup files, each of which holds a whole cluster at one moment.
//!
//! `format` is the file, which is also what a node streams. `location` stores files in a directory or a
//! bucket, `download` fetches one from a node, and `rows` reads a table from one. `synod-server/src/backup`
//! produces the stream and restores data directories. Reading and writing block.
//!
//! An `envelope` around the file adds `encryption`, or makes it `incremental`. The `history` of a
//! location's `owner` tells `retention` which backups it may delete. `continuous` has the files
//! that lead from a backup to any later moment.

mod attempts;
mod claims;
mod continuous;
mod copies;
mod directory;
mod download;
mod encryption;
mod envelope;
mod error;
mod format;
mod history;
mod incremental;
mod location;
mod name;
mod order;
mod owner;
mod retention;
mod rows;
#[cfg(test)]
mod tests;

pub use claims::{Claim, Claims};
pub use continuous::{ChainStore, Chains, Choice, Restorable};
pub use copies::end_series_if_copied;
pub use download::{BACKUP_PATH, BackupRequest, Download, Message};
pub use encryption::{BackupKey, KeyId};
pub use error::BackupError;
pub use format::{BlockEncoder, Manifest, Part, Reader, Record};
pub use incremental::{Collected, Source, VIEWS_PATH, ViewRead, ViewRequest};
pub use location::{Listed, Location, Trigger};
pub use owner::ForeignBackups;
pub use retention::Pruned;
pub use rows::TableRows;

/// The key that holds the time of the last complete backup, in seconds since 1970.
pub const LAST_BACKUP_KEY: &str = "synod/backup/last";

/// Exists while the newest backup is partial. Its value is that backup's time, as for [`LAST_BACKUP_KEY`].
pub const PARTIAL_BACKUP_KEY: &str = "synod/backup/partial";

/// The time of the last scheduled backup, as for [`LAST_BACKUP_KEY`].
pub const SCHEDULED_BACKUP_KEY: &str = "synod/backup/scheduled";
