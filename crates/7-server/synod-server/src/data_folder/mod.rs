//! The data folder: made if missing, held by one process, and with an identity.
//!
//! ```text
//! LOCK               flock'ed by the process that uses the folder; holds its pid
//! identity.toml      format version, cluster, member; see `identity.rs`
//! directory-ids.toml the IDs of this directory and of the peers'; see `directory_ids.rs`
//! *.toml.copy        copies of these two; see `mirrored.rs`
//! peer-urls.txt      where the other members are; see `rebuild.rs`
//! repair.toml, recovery.toml  a rebuild of the directory is in progress
//! recovery.*         the copies and sources of `synod recover`; see `backup/recovery.rs`
//! dump.rdb           the Redis keys, after `BGSAVE`
//! pki/               the authority's key and the certificates of `--secure`; see `pki/directory.rs`
//! engine/            the store's own files
//! segments/          the records of topics, and the chunks of files
//! wal/               the write-ahead log, through `Disk`; or a link to it, see `wal_dir.rs`
//! alerts.0, alerts.1 rules and alerts as last known, if any; see `protocols/alerts/state_file.rs`
//! standby/           all that a standby has before its promotion; see `backup/replay/standby_state.rs`
//! jobs/              map outputs of running jobs; removed when a node that takes jobs starts
//! ```
//!
//! An identity that is not `started` means that the first start did not come to its end: nothing was
//! sent or acknowledged, so what it left (identity, engine, log) is removed and the first start is done
//! again. Anything else in the folder is left alone.

mod directory_ids;
mod foreign;
mod identity;
mod lock;
mod mirrored;
mod presence;
mod rebuild;
mod wal_dir;
mod wal_label;

pub(crate) use directory_ids::{DirectoryId, DirectoryIds};
pub(crate) use identity::{Identity, Stage};
pub(crate) use presence::Presence;
pub(crate) use rebuild::{FormerMember, Rebuild, load_peer_urls, store_peer_urls};
pub(crate) use wal_dir::wal_path;
pub use wal_dir::{WalDirError, set_wal_dir};

use std::fs;
use std::io::{self, Write};
use std::path::{Path, PathBuf};

use synod_base::FormatVersion;
use synod_base::disk::create_dir_durably;
use synod_storage::files;

use crate::backup::STANDBY_DIRECTORY;
use crate::error::FolderError;
use lock::FolderLock;
use mirrored::Mirrored;

/// A data folder that this process holds.
#[derive(Debug)]
pub(crate) struct DataFolder {
    path: PathBuf,
    /// Held as long as the folder is used.
    _lock: FolderLock,
    /// The lock on a dedicated WAL directory.
    _wal_lock: Option<lock::LockedFile>,
}

impl DataFolder {
    /// Makes the folder if needed, and takes it.
    pub(crate) fn open(path: &Path) -> Result<Self, FolderError> {
        let folder = DataFolder::open_without_wal(path)?;
        Ok(DataFolder { _wal_lock: wal_dir::lock_linked(path)?, ..folder })
    }

    fn open_without_wal(path: &Path) -> Result<Self, FolderError> {
        let unusable = |source| FolderError::Unusable { path: path.to_owned(), source };
        create_dir_durably(path).map_err(unusable)?;
        fs::read_dir(path).map_err(unusable)?;
        let lock = FolderLock::take(path)?;
        // Jobs run in other working directories, and a program that embeds a node may change its own.
        let path = std::path::absolute(path).map_err(unusable)?;
        Ok(DataFolder { path, _lock: lock, _wal_lock: None })
    }

    /// The same, but only if there is nothing in it.
    pub(crate) fn create(path: &Path) -> Result<Self, FolderError> {
        let unusable = |source| FolderError::Unusable { path: path.to_owned(), source };
        match fs::read_dir(path) {
            Ok(mut entries) => {
                // The root of a file system has the first from the beginning, and a killed command can
                // leave the second.
                let harmless = ["lost+found", lock::FILE_NAME];
                let other = entries.find(|entry| {
                    entry.as_ref().map_or(true, |entry| {
                        harmless.iter().all(|name| entry.file_name() != *name)
                    })
                });
                if other.transpose().map_err(unusable)?.is_some() {
                    return Err(FolderError::NotEmpty { path: path.to_owned() });
                }
            }
            Err(e) if e.kind() == io::ErrorKind::NotFound => {}
            Err(source) => return Err(unusable(source)),
        }
        DataFolder::open(path)
    }

    /// Removes what was made in a folder that was empty.
    pub(crate) fn discard(self) -> Result<(), FolderError> {
        self.remove_own()?;
        let lock = self.path.join(lock::FILE_NAME);
        fs::remove_file(&lock).map_err(|source| FolderError::Unusable { path: lock, source })
    }

    pub(crate) fn path(&self) -> &Path {
        &self.path
    }

    /// Where the store keeps its files.
    pub(crate) fn engine_path(&self) -> PathBuf {
        self.path.join("engine")
    }

    /// Call it once the engine has been migrated.
    pub(crate) fn upgrade_format(&self) -> Result<(), FolderError> {
        Identity::change_format(&self.path, |old| old.max(FormatVersion::V4)).map(drop)
    }

    /// The files and directories that hold copies of keys and values.
    pub(crate) fn state_paths(&self) -> Vec<PathBuf> {
        let files = ["alerts.0", "alerts.1", "dump.rdb", "dump.rdb.part", "recovery.backup"]
            .map(|name| self.path.join(name));
        [self.engine_path(), self.path.join(files::DIRECTORY), wal_path(&self.path)]
            .into_iter()
            .chain(files)
            .chain(["recovery.state", "recovery.scratch"].map(|name| self.path.join(name)))
            .chain([self.path.join(crate::pki::DIRECTORY)])
            .collect()
    }

    /// Where map outputs are kept as long as their job lives.
    pub(crate) fn jobs_path(&self) -> PathBuf {
        self.path.join("jobs")
    }

    /// Whose folder it is; `None` if it is new, or its first start did not come to its end.
    pub(crate) fn identity(&self) -> Result<Option<Identity>, FolderError> {
        let identity = self.identity_or_reset()?;
        wal_label::check(&self.path, &wal_path(&self.path))?;
        match identity {
            Some(_) => wal_dir::check_linked_is_own(&self.path)?,
            None => wal_dir::check_linked_is_empty(&self.path)?,
        }
        Ok(identity)
    }

    fn identity_or_reset(&self) -> Result<Option<Identity>, FolderError> {
        match Identity::load(&self.path)? {
            Some(identity) if identity.stage == Stage::Started => Ok(Some(identity)),
            Some(_) => {
                wal_dir::clear_unfinished(&self.path)?;
                self.remove_own()?;
                Ok(None)
            }
            None if self.path.join(STANDBY_DIRECTORY).exists() => {
                Err(FolderError::Standby { path: self.path.clone() })
            }
            None if self.has_state()? => Err(FolderError::LostIdentity { path: self.path.clone() }),
            // A rebuild keeps the other files, such as the node's own `dump.rdb`.
            None if Rebuild::is_any_pending(&self.path) => Ok(None),
            None => foreign::refuse(&self.path).map(|()| None),
        }
    }

    fn has_state(&self) -> Result<bool, FolderError> {
        Ok(self.other_names()?.iter().any(|path| !path.ends_with(identity::COPY_NAME)))
    }

    /// Records that the member has started, and repairs the identity's files. Call it once the log is open,
    /// whose headers confirm the identity.
    pub(crate) fn confirm_identity(&self) -> Result<(), FolderError> {
        let lost = || FolderError::LostIdentity { path: self.path.clone() };
        let stored = Identity::load(&self.path)?.ok_or_else(lost)?;
        let started = Identity { stage: Stage::Started, ..stored.clone() };
        match self.store(&started).and_then(|()| wal_label::store(&self.path, &started)) {
            // A node must be able to restart on a full disk.
            Err(error) if stored.stage == Stage::Started => {
                tracing::warn!("cannot keep two copies of the identity, or label the log: {error}");
                Ok(())
            }
            result => result,
        }
    }

    /// Makes an identity durable.
    pub(crate) fn store(&self, identity: &Identity) -> Result<(), FolderError> {
        identity.write(&self.path)
    }

    /// Bytes that an unprivileged process can still write to the folder's file system.
    pub(crate) fn free_bytes(path: &Path) -> io::Result<u64> {
        let stat = rustix::fs::statvfs(path)?;
        Ok(stat.f_bavail.saturating_mul(stat.f_frsize))
    }

    fn remove_own(&self) -> Result<(), FolderError> {
        for path in self.other_names()? {
            let removed =
                if path.is_dir() { fs::remove_dir_all(&path) } else { fs::remove_file(&path) };
            removed.map_err(|source| FolderError::Unusable { path: path.clone(), source })?;
        }
        sync_dir(&self.path)
            .map_err(|source| FolderError::Unusable { path: self.path.clone(), source })
    }

    /// What a start makes in the folder, apart from the lock. Files that are not Synod's are left
    /// alone: the identity goes last, so that a crash in between is taken up again.
    fn other_names(&self) -> Result<Vec<PathBuf>, FolderError> {
        let mut found: Vec<PathBuf> = Vec::new();
        for name in OWN_NAMES {
            let path = self.path.join(name);
            match fs::symlink_metadata(&path) {
                // A link to a dedicated WAL directory is configuration, not data.
                Ok(file) if file.is_symlink() && name == wal_dir::NAME => {}
                Ok(_) => found.push(path),
                Err(e) if e.kind() == io::ErrorKind::NotFound => {}
                Err(source) => return Err(FolderError::Unusable { path, source }),
            }
        }
        Ok(found)
    }
}

/// Replaces a file atomically, by way of `NAME.new`.
pub(crate) fn write_durably(folder: &Path, name: &str, text: &str) -> io::Result<()> {
    let temporary = folder.join(format!("{name}.new"));
    let mut file = fs::File::create(&temporary)?;
    file.write_all(text.as_bytes())?;
    file.sync_all()?;
    fs::rename(&temporary, folder.join(name))?;
    sync_dir(folder)
}

/// Whether it is one of Synod's own entries in the data directory of any node or worker on this machine, or
/// the dedicated directory of a node's log.
pub(crate) fn is_node_state(path: &Path) -> bool {
    let stem = path.file_name().and_then(|name| name.to_str()?.split('.').next());
    let has_own_name = stem.is_some_and(|stem| STATE_STEMS.contains(&stem));
    (has_own_name && path.parent().is_some_and(is_data_directory)) || wal_dir::is_dedicated(path)
}

/// Whether a node or a worker uses the directory, or has used it.
pub(crate) fn is_data_directory(path: &Path) -> bool {
    [lock::FILE_NAME, identity::FILE_NAME].iter().any(|own| path.join(own).exists())
}

/// Makes the names in a directory durable.
pub(crate) fn sync_dir(path: &Path) -> io::Result<()> {
    fs::File::open(path)?.sync_all()
}

/// The names of Synod's own entries in the folder, up to the first dot.
const STATE_STEMS: &[&str] = &[
    lock::FILE_NAME,
    files::DIRECTORY,
    "alerts",
    "ballast",
    "directory-ids",
    "dump",
    "engine",
    "fixtures",
    "identity",
    "jobs",
    "original",
    "peer-urls",
    "pki",
    "recovery",
    "repair",
    "snapshot",
    STANDBY_DIRECTORY,
    "wal",
];

/// What a start makes in the folder, in the order in which it may be removed again.
const OWN_NAMES: [&str; 6] = [
    "engine",
    files::DIRECTORY,
    "wal",
    crate::original::FINDING_FILE,
    identity::COPY_NAME,
    identity::FILE_NAME,
];

#[cfg(test)]
mod tests;
