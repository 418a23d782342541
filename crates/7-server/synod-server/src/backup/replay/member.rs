//! Turns a replay in a data directory into a member of a new cluster. The partitions stay where they are, so
//! this takes no longer for more data. The key-value store is restored from a backup of it, like any other.

use std::fs::{self, File};
use std::io::{BufReader, ErrorKind};
use std::path::Path;

use synod_archive::{Choice, Reader};
use synod_groups::ReplicaRestore;
use synod_storage::engine::Space;

use super::{Result, loading, open_storage};
use crate::backup::archive_restore::{BackupRestore, RestoredBackup, create_member, restore_into};
use crate::data_folder::DataFolder;

/// Creates a member's data directory as of the chosen moment. `progress` gets the bytes of the log files that
/// are done.
pub fn restore_moment(
    choice: &Choice<'_>,
    options: BackupRestore,
    progress: &mut dyn FnMut(u64),
) -> Result<RestoredBackup> {
    create_member(options, choice.plan.cut().time_ms, |folder, options| {
        let store = folder.path().join("recovery.backup");
        let restored = loading::replay(choice, open_storage(folder.path())?, None, progress)
            .and_then(|replayed| replayed.write_backup(&store, false))
            .and_then(|()| finish_in_place(folder, &store, options));
        remove_if_exists(&store)?;
        restored
    })
}

/// `store` is the replay's backup without partitions. If this is interrupted, it can be repeated.
pub(super) fn finish_in_place(
    folder: &DataFolder,
    store: &Path,
    mut options: BackupRestore,
) -> Result<RestoredBackup> {
    let engine = open_storage(folder.path())?.engine;
    ReplicaRestore::forget_records(&*engine)?;
    let of_store = Space::ALL.into_iter().filter(|space| *space != Space::Data);
    of_store.into_iter().try_for_each(|space| engine.clear(space))?;
    engine.persist()?;
    drop(engine);
    remove_if_exists(&folder.path().join("wal"))?;
    options.has_states = true;
    let backup = Reader::new(Box::new(BufReader::new(File::open(store)?)))?;
    restore_into(folder, backup, options, &mut |_| {})
}

pub(super) fn remove_if_exists(path: &Path) -> Result<()> {
    match if path.is_dir() { fs::remove_dir_all(path) } else { fs::remove_file(path) } {
        Err(error) if error.kind() != ErrorKind::NotFound => Err(error.into()),
        _ => Ok(()),
    }
}
