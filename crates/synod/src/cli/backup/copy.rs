//! [`PartCopy`]: a backup of which one part is written into a running cluster, by an ordinary client with
//! that client's rights. Each kind of part has its own file.

use std::fs::Permissions;
use std::os::unix::fs::PermissionsExt;

use synod_archive::{BackupError, BackupKey, Location, Reader};
use synod_server::{ExtractError, Scratch};
use tempfile::TempDir;

use super::bar::Bar;
use super::{open, warn_if_stale};
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;

pub struct PartCopy<'a> {
    pub path: String,
    pub size_bytes: u64,
    /// The file is the temporary one of `--at`, so its path means nothing to the user.
    pub is_moment: bool,
    key: Option<BackupKey>,
    pub cluster: &'a Cluster,
    scratch: TempDir,
}

impl<'a> PartCopy<'a> {
    pub fn open(
        backup: &str,
        key: Option<BackupKey>,
        is_moment: bool,
        cluster: &'a Cluster,
    ) -> Result<Self, Failure> {
        let (reader, path, size_bytes) = open(backup, key.clone())?;
        warn_if_stale(&reader.manifest);
        let mut scratch = tempfile::Builder::new();
        scratch.prefix("synod-restore-").permissions(Permissions::from_mode(0o700));
        let scratch = scratch.tempdir().map_err(ExtractError::Io)?;
        Ok(PartCopy { path, size_bytes, is_moment, key, cluster, scratch })
    }

    pub fn reader(&self) -> Result<Reader, BackupError> {
        Ok(Location::open_backup_with(&self.path, self.key.clone())?.0)
    }

    pub fn extract<T>(
        &self,
        load: impl FnOnce(Scratch<'_>) -> Result<T, ExtractError>,
    ) -> Result<T, Failure> {
        let mut bar = Bar::new("reading");
        let mut progress = |done| bar.show(done, self.size_bytes);
        let extracted = Scratch::open(self.scratch.path(), &mut progress).and_then(load);
        extracted.map_err(|error| Failure::Failed(format!("{}: {error}", self.path)))
    }
}

impl From<ExtractError> for Failure {
    fn from(error: ExtractError) -> Self {
        Failure::Failed(error.to_string())
    }
}
