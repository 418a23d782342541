//! Binds a write-ahead log to its data directory, with an empty file `label-CLUSTER-MEMBER-DIRECTORY` in it.
//!
//! The log's headers name only the cluster and the member, which clusters with one configuration share.
//! Releases up to 0.3.0 ignore labels. So a log without one is accepted, and the label of another member or
//! cluster, which a rebuild leaves behind, is ignored.

use std::path::Path;
use std::{fs, io};

use super::{DirectoryIds, Identity, Stage, sync_dir, wal_path};
use crate::error::FolderError;

/// Fails if the log in `wal` was written with another data directory of this member.
pub(super) fn check(data: &Path, wal: &Path) -> Result<(), FolderError> {
    let Some(identity) = Identity::load(data)?.filter(|own| own.stage == Stage::Started) else {
        return Ok(());
    };
    // The directory is about to get a new ID, which no label may contradict after a crash.
    let Some(own) = own_label(data, &identity)? else { return replace(wal, None) };
    let (found, member) = (labels(wal).map_err(unusable(wal))?, member_prefix(&identity));
    match found.iter().find(|name| name.starts_with(&member) && **name != own) {
        None => Ok(()),
        Some(other) => Err(unusable(wal)(io::Error::other(format!(
            "this write-ahead log belongs to another data directory, probably of a cluster with \
             the same configuration; put this node's own log back. Only if this is its own log, \
             delete the file {other} in it"
        )))),
    }
}

/// Whether the log in `wal` has a label. It gets one after its node's first start, before the node serves.
pub(super) fn exists(wal: &Path) -> Result<bool, FolderError> {
    Ok(!labels(wal).map_err(unusable(wal))?.is_empty())
}

/// Labels the log of `data` as its own.
pub(super) fn store(data: &Path, identity: &Identity) -> Result<(), FolderError> {
    replace(&wal_path(data), own_label(data, identity)?.as_deref())
}

/// Durably makes `label` the only one.
pub(super) fn replace(wal: &Path, label: Option<&str>) -> Result<(), FolderError> {
    let change = || -> io::Result<()> {
        let found = labels(wal)?;
        if found.iter().map(String::as_str).eq(label) {
            return Ok(());
        }
        found.iter().try_for_each(|name| fs::remove_file(wal.join(name)))?;
        if let Some(name) = label {
            fs::File::create(wal.join(name))?;
        }
        sync_dir(wal)
    };
    change().map_err(unusable(wal))
}

fn own_label(data: &Path, identity: &Identity) -> Result<Option<String>, FolderError> {
    let ids = DirectoryIds::load(data)?;
    Ok(ids.map(|ids| format!("{}{:016x}", member_prefix(identity), ids.first().0)))
}

fn member_prefix(identity: &Identity) -> String {
    format!("{PREFIX}{:016x}-{:016x}-", identity.cluster.0, identity.node.0)
}

fn labels(wal: &Path) -> io::Result<Vec<String>> {
    let mut names = Vec::new();
    // Opening the log reports a missing directory.
    if wal.is_dir() {
        for entry in fs::read_dir(wal)? {
            let name = entry?.file_name().into_string().ok();
            names.extend(name.filter(|name| name.starts_with(PREFIX)));
        }
    }
    Ok(names)
}

fn unusable(wal: &Path) -> impl FnOnce(io::Error) -> FolderError {
    |source| FolderError::Unusable { path: wal.to_owned(), source }
}

const PREFIX: &str = "label-";
