//! Migrates the engine of format versions 1 to 3, a fjall database with a journal, by copying it.
//!
//! The old database is the valid one until its `version` file is replaced, which follows a complete and
//! durable copy. So an interrupted migration starts again, and a failed one leaves the data as it was.
//! fjall refuses the new `version` file, so an older release cannot start an empty database beside the copy.

mod journal;

use std::fs;
use std::io::{self, ErrorKind};
use std::path::Path;

use bytes::Bytes;
use fjall::{AbstractTree, Database, Keyspace, KeyspaceCreateOptions};

use super::error::{from_io, from_tree};
use super::{COORDINATION, FjallEngine, FjallOptions, LOCKED, PARTITIONS, sync_directory};
use crate::engine::{Engine, EngineError, Scope, Space, WriteBatch};

pub(super) fn run(path: &Path, options: FjallOptions) -> Result<(), EngineError> {
    let (marker, old_trees) = (path.join("version"), path.join("keyspaces"));
    let exists = |path: &Path| path.try_exists().map_err(from_io);
    if !exists(&old_trees)? {
        return Ok(());
    } else if !exists(&marker)? {
        return Err(EngineError::Damaged(format!("{} is missing", marker.display())));
    } else if fs::read(&marker).map_err(from_io)? != MIGRATED {
        copy(path, options)?;
        replace_marker(&marker).map_err(from_io)?;
    }
    sync_directory(path)?;
    super::file_list::check(path)?;
    let journals = journal::list(path).map_err(from_io)?;
    journals.into_iter().try_for_each(|(_, file)| fs::remove_file(file)).map_err(from_io)?;
    remove_directory(&old_trees).map_err(from_io)
}

fn copy(path: &Path, options: FjallOptions) -> Result<(), EngineError> {
    let in_journals = journal::cut_torn_tail(path)?;
    let old = Database::builder(path).worker_threads(1).open().map_err(from_fjall)?;
    let mut trees = Vec::new();
    for (name, space) in OLD_TREES {
        let tree = old.keyspace(name, KeyspaceCreateOptions::default).map_err(from_fjall)?;
        // Otherwise one tree may be ahead of the others, and a batch is not whole.
        if let Some(newest) = tree.tree.get_highest_persisted_seqno()
            && in_journals.lacks(newest)
        {
            let what = format!("the tables contain batch {newest}, which the journals lack");
            return Err(EngineError::Damaged(what));
        }
        trees.push((tree, space));
    }
    let remove_copy = || {
        let mut names = [COORDINATION, PARTITIONS].into_iter();
        names.try_for_each(|name| remove_directory(&path.join(name))).map_err(from_io)
    };
    remove_copy()?;
    let copied = FjallEngine::open_trees(path, options).and_then(|new| {
        trees.iter().try_for_each(|(tree, space)| copy_tree(tree, *space, &new))?;
        new.persist()
    });
    let Err(error) = copied else { return Ok(()) };
    remove_copy()?;
    Err(match error {
        EngineError::NoSpace(why) => EngineError::NoSpace(format!(
            "this version converts {} once, and needs space for an uncompressed copy of it; \
             the data is unchanged, so free some space or start the previous version ({why})",
            path.display()
        )),
        other => other,
    })
}

fn copy_tree(old: &Keyspace, space: Option<Space>, new: &FjallEngine) -> Result<(), EngineError> {
    let (mut batch, mut bytes) = (WriteBatch::default(), 0);
    for pair in old.iter() {
        let (key, value) = pair.into_inner().map_err(from_fjall)?;
        let (space, key) =
            (space.map(|space| (space, &*key)).or_else(|| Scope::split_key(&key)))
                .ok_or_else(|| EngineError::Damaged("a key belongs to no space".to_owned()))?;
        batch.put(space, Bytes::copy_from_slice(key), Bytes::copy_from_slice(&value));
        bytes += key.len() + value.len();
        if bytes >= BATCH_BYTES {
            new.write(std::mem::take(&mut batch))?;
            bytes = 0;
        }
    }
    new.write(batch)
}

fn replace_marker(marker: &Path) -> io::Result<()> {
    let temporary = marker.with_extension("new");
    fs::write(&temporary, MIGRATED)?;
    fs::File::open(&temporary)?.sync_all()?;
    fs::rename(temporary, marker)
}

fn remove_directory(path: &Path) -> io::Result<()> {
    match fs::remove_dir_all(path) {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
        other => other,
    }
}

fn from_fjall(error: fjall::Error) -> EngineError {
    match error {
        fjall::Error::Io(error) => from_io(error),
        fjall::Error::Storage(error) => from_tree(error),
        fjall::Error::Locked => EngineError::Io(LOCKED.to_owned()),
        other => EngineError::Damaged(other.to_string()),
    }
}

/// Without a space, each key starts with the number of its own.
const OLD_TREES: [(&str, Option<Space>); 3] =
    [("history", Some(Space::History)), ("others", None), ("data", Some(Space::Data))];

const MIGRATED: &[u8] = b"synod format 4\n";

const BATCH_BYTES: usize = 256 * 1024;

#[cfg(test)]
mod tests;
