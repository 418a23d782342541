//! A dedicated directory for the write-ahead log (WAL).
//!
//! `wal` in the data directory becomes a symbolic link to it. The data directory thereby remembers
//! where its log is, and a start without the setting, or by an older release, finds the same log.
//!
//! A segment in the dedicated directory may belong to another node, so nothing here overwrites or
//! deletes one. The link `owner` in it names the data directory that uses it, so that a copy of that
//! directory, which links to the same log, does not start. Other files, such as etcd's, are ignored.

use std::collections::BTreeSet;
use std::fs::{self, File};
use std::io::{self, Read};
use std::path::{Path, PathBuf};

use rustix::fs::{FlockOperation, flock};
use synod_base::disk::create_dir_durably;
use synod_storage::wal::{WalIdentity, segment_number};
use thiserror::Error;

use super::lock::LockedFile;
use super::{DataFolder, Identity, Rebuild, sync_dir, wal_label};
use crate::error::FolderError;

/// Why a directory cannot hold the write-ahead log. No log was lost or changed.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum WalDirError {
    /// The data directory cannot be used, or another process uses either directory.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The operating system refused.
    #[error(
        "cannot use WAL directory {path}: {source}; fix the error, or choose another directory"
    )]
    Unusable {
        /// The requested directory.
        path: PathBuf,
        source: io::Error,
    },
    /// The directory is inside one whose contents the node deletes.
    #[error("WAL directory {path} is inside a directory that Synod manages; choose another one")]
    Reserved {
        /// The requested directory.
        path: PathBuf,
    },
    /// The directory holds a log that does not belong to the data directory.
    #[error(
        "WAL directory {path} contains the log of another node or of an earlier data directory; \
         choose another directory, or empty it if that log is no longer needed"
    )]
    Occupied {
        /// The requested directory.
        path: PathBuf,
    },
    /// The log is in another dedicated directory.
    #[error(
        "the write-ahead log is in {current}, not in {path}; specify that directory, or move its \
         files to the new one while the node is stopped"
    )]
    Elsewhere {
        /// The requested directory.
        path: PathBuf,
        /// Where the log is.
        current: PathBuf,
    },
    /// The node has run before, and its log is in neither directory.
    #[error(
        "this node has run before, but WAL directory {path} contains no log; mount its disk or \
         correct the path. If the log is lost, remove the member, empty its data directory, and \
         add it again; a single node needs `synod backups restore`"
    )]
    Missing {
        /// The requested directory.
        path: PathBuf,
    },
}

/// Makes the node with the data directory `data` keep its write-ahead log in `wal_dir` from now on.
/// Call it before the node starts. Both directories are created if needed, and a log that is in the
/// data directory is moved. After a crash, calling it again completes the move.
pub fn set_wal_dir(data: &Path, wal_dir: &Path) -> Result<(), WalDirError> {
    let folder = DataFolder::open_without_wal(data)?;
    let has_run = folder.identity_or_reset()?.is_some();
    let unusable = |source| WalDirError::Unusable { path: wal_dir.to_owned(), source };
    let (data, path) = (resolve(data).map_err(unusable)?, resolve(wal_dir).map_err(unusable)?);
    let link = wal_path(&data);
    if path == link && !link.is_symlink() {
        return Ok(());
    }
    if [NAME, OLD_NAME, "engine", "jobs"].iter().any(|name| path.starts_with(data.join(name))) {
        return Err(WalDirError::Reserved { path });
    }
    create_dir_durably(&path).map_err(unusable)?;
    let _lock = lock(&path)?;
    let current = resolve(&link).map_err(unusable)?;
    let (mut own, found) = (segments(&link).map_err(unusable)?, segments(&path).map_err(unusable)?);
    if !found.is_empty() && other_owner(&path, &data).is_some() {
        return Err(WalDirError::Occupied { path });
    }
    if other_owner(&current, &data).is_some() {
        // This data directory is a copy, and its link still leads to the log of the original.
        own.clear();
    }
    if !found.is_empty() {
        wal_label::check(&data, &path)?;
    }
    match (has_run, own.is_empty(), found.is_empty()) {
        (false, _, false) => return Err(WalDirError::Occupied { path }),
        // An interrupted rebuild may already have deleted the log.
        (true, true, true) if !Rebuild::is_any_pending(&data) => {
            return Err(WalDirError::Missing { path });
        }
        (true, false, _) if current != path => {
            if link.is_symlink() {
                return Err(WalDirError::Elsewhere { path, current });
            }
            if !found.is_subset(&own) || !are_copies(&found, &link, &path).map_err(unusable)? {
                return Err(WalDirError::Occupied { path });
            }
            // The start that follows labels the moved log.
            wal_label::check(&data, &link)?;
            wal_label::replace(&path, None)?;
            copy(own.difference(&found), &link, &path).map_err(unusable)?;
        }
        // A log that was moved here is checked when it is opened: its headers name the member.
        _ => {}
    }
    if current != path {
        replace_link(&data, &path).map_err(unusable)?;
    }
    claim(&path, &data).map_err(unusable)?;
    ignore_missing(fs::remove_dir_all(data.join(OLD_NAME))).map_err(unusable)
}

/// Where a node opens its log: a directory, or a link to the dedicated one.
pub(crate) fn wal_path(data: &Path) -> PathBuf {
    data.join(NAME)
}

/// Locks the dedicated directory, if there is one: a copy of the data directory links to it, too.
pub(super) fn lock_linked(data: &Path) -> Result<Option<LockedFile>, FolderError> {
    linked(data).map(|path| lock(&path)).transpose()
}

/// Keeps a first start from adopting a log that it finds in the dedicated directory. It removes the label
/// that a deleted log has left there.
pub(super) fn check_linked_is_empty(data: &Path) -> Result<(), FolderError> {
    let Some(path) = linked(data) else { return Ok(()) };
    match segments(&path) {
        Ok(segments) if segments.is_empty() => wal_label::replace(&path, None),
        Ok(_) => Err(FolderError::NotEmpty { path }),
        Err(source) => Err(FolderError::Unusable { path, source }),
    }
}

/// Deletes the log that an interrupted first start has begun in the dedicated directory, if there is one. A
/// labelled log stays: its node has started, so `data` is an older copy or belongs to another node.
pub(super) fn clear_unfinished(data: &Path) -> Result<(), FolderError> {
    let Some(path) = linked(data) else { return Ok(()) };
    if wal_label::exists(&path)? {
        return Ok(());
    }
    clear_linked(data).map_err(|source| FolderError::Unusable { path, source })
}

/// Deletes the log in the dedicated directory, if there is one. It fails for the log of another directory.
pub(super) fn clear_linked(data: &Path) -> io::Result<()> {
    let Some(path) = linked(data) else { return Ok(()) };
    if let Some(owner) = other_owner(&resolve(&path)?, &resolve(data)?) {
        return Err(io::Error::other(format!("its log belongs to {}", owner.display())));
    }
    let names = segments(&path)?;
    // The link cannot tell swapped disks apart, because all machines may use the same paths.
    if let Some(Identity { cluster, node, .. }) = Identity::load(data).map_err(io::Error::other)?
        && let Some(other) = names
            .iter()
            .filter_map(|name| writer_of(&path.join(name)))
            .find(|found| *found != WalIdentity { cluster, node })
    {
        let why = format!("{} has the log of member {}", path.display(), other.node);
        return Err(io::Error::other(why));
    }
    names.iter().try_for_each(|name| fs::remove_file(path.join(name)))?;
    sync_dir(&path)
}

/// `None` if the segment's header is damaged or unreadable.
fn writer_of(segment: &Path) -> Option<WalIdentity> {
    let mut start = Vec::new();
    File::open(segment).ok()?.take(4096).read_to_end(&mut start).ok()?;
    WalIdentity::of_segment(&start)
}

/// Keeps a restart from using an empty mount point, or the log of another data directory.
pub(super) fn check_linked_is_own(data: &Path) -> Result<(), FolderError> {
    let Some(path) = linked(data) else { return Ok(()) };
    let check = || {
        let (data, path) = (resolve(data)?, resolve(&path)?);
        if let Some(owner) = other_owner(&path, &data) {
            return Err(io::Error::other(format!(
                "this write-ahead log belongs to {}; a copy of a data directory needs its own copy \
                 of the log, specified with --wal-dir",
                owner.display()
            )));
        }
        if segments(&path)?.is_empty() {
            return Err(io::Error::other(
                "this node has run before, but its WAL directory contains no log; its disk may not \
                 be mounted. If the log is lost, replace the member or restore a backup",
            ));
        }
        claim(&path, &data)
    };
    check().map_err(|source| FolderError::Unusable { path: path.clone(), source })
}

/// Whether some node on this machine keeps its log in this resolved directory.
pub(super) fn is_dedicated(path: &Path) -> bool {
    other_owner(path, Path::new("")).is_some()
}

/// The data directory other than `data` that owns the dedicated directory and still links to it.
/// Both paths are resolved.
fn other_owner(path: &Path, data: &Path) -> Option<PathBuf> {
    let owner = fs::read_link(path.join(OWNER_NAME)).ok()?.canonicalize().ok()?;
    (owner != data && wal_path(&owner).canonicalize().ok()? == path).then_some(owner)
}

fn claim(path: &Path, data: &Path) -> io::Result<()> {
    let link = path.join(OWNER_NAME);
    if fs::read_link(&link).is_ok_and(|owner| owner == data) {
        return Ok(());
    }
    ignore_missing(fs::remove_file(&link))?;
    std::os::unix::fs::symlink(data, &link)?;
    sync_dir(path)
}

fn linked(data: &Path) -> Option<PathBuf> {
    fs::read_link(wal_path(data)).ok().map(|target| data.join(target))
}

fn lock(path: &Path) -> Result<LockedFile, FolderError> {
    let unusable = |source| FolderError::Unusable { path: path.to_owned(), source };
    let directory = File::open(path).map_err(unusable)?;
    match flock(&directory, FlockOperation::NonBlockingLockExclusive) {
        Ok(()) => Ok(LockedFile(directory)),
        Err(rustix::io::Errno::WOULDBLOCK) => {
            Err(FolderError::Locked { path: path.to_owned(), pid: None })
        }
        Err(error) => Err(unusable(error.into())),
    }
}

/// The absolute path, without links as far as it exists.
fn resolve(path: &Path) -> io::Result<PathBuf> {
    let path = std::path::absolute(path)?;
    match (path.canonicalize(), path.parent().zip(path.file_name())) {
        (Err(error), Some((parent, name))) if error.kind() == io::ErrorKind::NotFound => {
            Ok(resolve(parent)?.join(name))
        }
        (resolved, _) => resolved,
    }
}

/// The names of the segment files in a directory, which need not exist.
fn segments(directory: &Path) -> io::Result<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    let entries = match fs::read_dir(directory) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => return Ok(names),
        entries => entries?,
    };
    for entry in entries {
        let name = entry?.file_name().into_string().ok();
        names.extend(name.filter(|name| segment_number(name).is_some()));
    }
    Ok(names)
}

/// Whether these files are the same in both directories, as after an interrupted move.
fn are_copies(names: &BTreeSet<String>, from: &Path, to: &Path) -> io::Result<bool> {
    for name in names {
        if fs::read(from.join(name))? != fs::read(to.join(name))? {
            return Ok(false);
        }
    }
    Ok(true)
}

/// Copies segments durably. Each gets its name only when it is complete.
fn copy<'a>(names: impl Iterator<Item = &'a String>, from: &Path, to: &Path) -> io::Result<()> {
    let partial = to.join(PARTIAL_NAME);
    for name in names {
        fs::copy(from.join(name), &partial)?;
        File::open(&partial)?.sync_all()?;
        fs::rename(&partial, to.join(name))?;
    }
    sync_dir(to)
}

/// Links `wal` to `target`. A directory of that name is renamed in one step, so that no start ever
/// finds half of its segments.
fn replace_link(data: &Path, target: &Path) -> io::Result<()> {
    let link = wal_path(data);
    if link.is_symlink() {
        fs::remove_file(&link)?;
    } else if link.exists() {
        ignore_missing(fs::remove_dir_all(data.join(OLD_NAME)))?;
        fs::rename(&link, data.join(OLD_NAME))?;
    }
    std::os::unix::fs::symlink(target, &link)?;
    sync_dir(data)
}

fn ignore_missing(result: io::Result<()>) -> io::Result<()> {
    match result {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

/// The log's name in the data directory.
pub(super) const NAME: &str = "wal";

/// The link from the dedicated directory back to its data directory.
const OWNER_NAME: &str = "owner";

/// The name of a log that has been copied and is about to be deleted.
const OLD_NAME: &str = "wal.moved";

/// The name of a segment while it is copied.
const PARTIAL_NAME: &str = "copying";

#[cfg(test)]
mod tests;
