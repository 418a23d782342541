//! The locked data directory of a surviving member: whether it belongs with the others, and copies of it.

use std::fs::{self, File};
use std::io;
use std::path::{Path, PathBuf};
use std::sync::Arc;

use synod_storage::engine::{FjallEngine, FjallOptions};
use synod_storage::files;

use super::{RecoverError, STATE_NAME};
use crate::backup::offline_node::OfflineNode;
use crate::data_folder::{DataFolder, DirectoryIds, Identity, Rebuild, wal_path};

pub(super) struct Survivor {
    pub path: PathBuf,
    pub folder: DataFolder,
    pub identity: Identity,
    /// The directory itself, or the copy that an interrupted recovery has kept in it.
    state: PathBuf,
    /// Old releases have none.
    ids: Option<DirectoryIds>,
}

/// Fails while a node runs on the directory.
pub(super) fn lock(path: &Path) -> Result<DataFolder, RecoverError> {
    if path.exists() { Ok(DataFolder::open(path)?) } else { Err(RecoverError::NoData) }
}

impl Survivor {
    pub fn open(path: &Path, folder: DataFolder) -> Result<Self, RecoverError> {
        let kept = path.join(STATE_NAME);
        let (identity, state) = match Rebuild::Recovery.is_pending(path) && kept.exists() {
            true => (DataFolder::stored_identity(&kept)?, kept),
            false => (folder.identity()?, path.to_owned()),
        };
        let (identity, ids) = (identity.ok_or(RecoverError::NoData)?, DirectoryIds::load(&state)?);
        Ok(Survivor { path: path.into(), folder, identity, state, ids })
    }

    pub fn is_only_member(&self) -> Result<bool, RecoverError> {
        let engine = FjallEngine::open(&self.folder.engine_path(), FjallOptions::default())?;
        self.folder.upgrade_format()?;
        Ok(OfflineNode::is_only_member(&self.path, &self.identity, Arc::new(engine))?)
    }

    /// A line that identifies the directory and its copies.
    pub fn label(&self) -> String {
        let Identity { cluster, node, .. } = self.identity;
        let directory = self.ids.as_ref().map_or(0, |ids| ids.own.0);
        format!("{:016x} {:016x} {directory:016x}\n", cluster.0, node.0)
    }

    pub fn state_bytes(&self) -> u64 {
        let trees = TREES.iter().map(|name| tree_bytes(&self.state.join(name), true));
        trees.sum::<u64>() + tree_bytes(&wal_path(&self.state), false)
    }

    pub fn is_state_kept(&self) -> bool {
        self.state != self.path
    }

    /// Returns a durable copy of the state in the directory itself, which outlasts the state's deletion.
    pub fn keep_state(&self, scratch: &Path) -> Result<PathBuf, RecoverError> {
        let kept = self.path.join(STATE_NAME);
        if !self.is_state_kept() {
            let partial = scratch.join(STATE_NAME);
            self.copy_to(&partial)?;
            fs::rename(partial, &kept)?;
            File::open(&self.path)?.sync_all()?;
        }
        Ok(kept)
    }

    /// Creates a durable data directory with the same state. It contains the log, wherever that is.
    pub fn copy_to(&self, copy: &Path) -> Result<(), RecoverError> {
        fs::create_dir(copy)?;
        for name in TREES {
            if self.state.join(name).try_exists()? {
                copy_directory(&self.state.join(name), &copy.join(name), true)?;
            }
        }
        copy_directory(&wal_path(&self.state), &wal_path(copy), false)?;
        self.ids.iter().try_for_each(|ids| ids.store(copy))?;
        Ok(DataFolder::open(copy)?.store(&self.identity)?)
    }

    /// Clusters with the same configuration share their ID, but their members have other directories.
    fn knows_another_directory_of(&self, other: &Survivor) -> bool {
        let recorded = self.ids.as_ref().and_then(|ids| ids.peers.get(&other.identity.node));
        recorded.zip(other.ids.as_ref()).is_some_and(|(recorded, ids)| !ids.has_had(*recorded))
    }
}

/// Locking such a directory would only say that it is in use.
pub(super) fn check_distinct<'a>(
    mut locked: impl Iterator<Item = &'a Survivor>,
    path: &Path,
) -> Result<(), RecoverError> {
    let is_same =
        |a: &Path, b: &Path| a.canonicalize().is_ok_and(|a| b.canonicalize().is_ok_and(|b| a == b));
    locked.try_for_each(|earlier| {
        let names = format!("{} and {}", earlier.path.display(), path.display());
        if is_same(&earlier.path, path) {
            Err(RecoverError::Mismatch(format!("{names} are the same member")))
        } else if is_same(&wal_path(&earlier.path), &wal_path(path)) {
            Err(RecoverError::Mismatch(format!(
                "{names} link to the same write-ahead log; replace the link `wal` in a copied \
                 directory with a copy of that member's --wal-dir"
            )))
        } else {
            Ok(())
        }
    })
}

/// Log positions can be compared only within one cluster, and a member must count once toward a majority.
pub(super) fn check_one_cluster(all: &[&Survivor]) -> Result<(), RecoverError> {
    for (index, later) in all.iter().enumerate() {
        for earlier in &all[..index] {
            let why = if earlier.identity.cluster != later.identity.cluster
                || earlier.knows_another_directory_of(later)
                || later.knows_another_directory_of(earlier)
            {
                "belong to different clusters"
            } else if earlier.identity.node == later.identity.node {
                "are the same member"
            } else {
                continue;
            };
            let (earlier, later) = (earlier.path.display(), later.path.display());
            return Err(RecoverError::Mismatch(format!("{earlier} and {later} {why}")));
        }
    }
    Ok(())
}

/// Removes a file or a directory, if it exists.
pub(super) fn remove_tree(path: &Path) -> io::Result<()> {
    match fs::symlink_metadata(path) {
        Ok(file) if file.is_dir() => fs::remove_dir_all(path),
        Ok(_) => fs::remove_file(path),
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        Err(error) => Err(error),
    }
}

/// The subdirectories and links in a dedicated WAL directory are no part of the log, so it is not `is_tree`.
fn copy_directory(from: &Path, to: &Path, is_tree: bool) -> io::Result<()> {
    let failed = |path: &Path, error: io::Error| {
        io::Error::new(error.kind(), format!("{}: {error}", path.display()))
    };
    fs::create_dir(to)?;
    for entry in fs::read_dir(from).map_err(|error| failed(from, error))? {
        let entry = entry?;
        let (source, target) = (entry.path(), to.join(entry.file_name()));
        if is_tree && source.is_dir() {
            copy_directory(&source, &target, true)?;
        } else if is_tree || entry.file_type()?.is_file() {
            fs::copy(&source, &target).map_err(|error| failed(&source, error))?;
            File::open(&target)?.sync_all()?;
        }
    }
    File::open(to)?.sync_all()
}

/// It is an estimate, so what cannot be read counts as empty. Copying it then fails.
fn tree_bytes(directory: &Path, is_tree: bool) -> u64 {
    let size = |path: PathBuf| match path.is_dir() {
        true if is_tree => tree_bytes(&path, true),
        true => 0,
        false => path.metadata().map_or(0, |file| file.len()),
    };
    fs::read_dir(directory).into_iter().flatten().flatten().map(|entry| size(entry.path())).sum()
}

/// The directories with a member's state, besides its log.
const TREES: [&str; 2] = ["engine", files::DIRECTORY];
