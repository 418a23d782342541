//! [`Layout`]: spreads the files of [`DIRECTORY`] over subdirectories, and presents them as one directory.
//!
//! A directory of ext4 refuses new names at some millions of them. Since format 5, a file with a high number
//! is therefore created in a subdirectory. Older files are never moved, so a lookup tries both places.
//! Consecutive numbers share a subdirectory, so that a sync has few of them to visit.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex};

use synod_base::disk::{Disk, DiskFile, OpenMode};
use synod_base::{FormatVersion, lock};

use super::{DIRECTORY, FileId, FileStore};

pub(super) struct Layout {
    disk: Arc<dyn Disk>,
    uses_subdirectories: AtomicBool,
    /// No file is created unless more inodes than this are free. 0 turns the check off.
    kept_inodes: AtomicU64,
    subdirectories: Mutex<BTreeMap<String, Changes>>,
}

/// Counts the changes of names in one subdirectory. A flag would not do, because syncs run concurrently.
#[derive(Default)]
struct Changes {
    made: u64,
    synced: u64,
}

impl FileStore {
    /// The cluster's format decides where new files are created.
    pub fn set_format(&self, format: FormatVersion) {
        self.layout.uses_subdirectories.store(format >= FormatVersion::V5, SeqCst);
    }

    /// Unlike [`FileId::path`], it includes the subdirectory. For a missing file, it is where a copy belongs.
    pub fn real_path(&self, id: FileId) -> String {
        let (layout, path) = (&self.layout, id.path());
        let Some((directory, nested)) = nested_place(&path) else { return path };
        let open = |path: &str| layout.disk.open(path, OpenMode::Existing).map(|_| path.to_owned());
        let has_directory = lock(&layout.subdirectories).contains_key(&directory);
        match layout.find(&path, open) {
            Ok(found) => found,
            Err(_) if has_directory => nested,
            Err(_) => path,
        }
    }

    /// Leaves this many inodes to the WAL and the engine, without which no file could be deleted.
    pub fn keep_inodes(&self, count: u64) {
        self.layout.kept_inodes.store(count, SeqCst);
    }
}

impl Layout {
    pub fn new(disk: Arc<dyn Disk>) -> Self {
        let (uses_subdirectories, kept_inodes, subdirectories) = Default::default();
        Layout { disk, uses_subdirectories, kept_inodes, subdirectories }
    }

    /// Calls `access` with the path at which the file is.
    fn find<T>(&self, path: &str, access: impl Fn(&str) -> io::Result<T>) -> io::Result<T> {
        let Some((_, nested)) = nested_place(path) else { return access(path) };
        if_found(access(&nested))?.map_or_else(|| access(path), Ok)
    }

    /// Calls `create` with the path for a new file, or with that of an existing file of this name.
    fn place<T>(&self, path: &str, create: impl Fn(&str) -> io::Result<T>) -> io::Result<T> {
        let Some((directory, nested)) = nested_place(path) else { return create(path) };
        let exists = |path: &str| {
            if_found(self.disk.open(path, OpenMode::Existing)).map(|own| own.is_some())
        };
        let is_nested =
            if self.uses_subdirectories.load(SeqCst) { !exists(path)? } else { exists(&nested)? };
        if !is_nested {
            return create(path);
        }
        let mut created = create(&nested);
        if created.as_ref().is_err_and(|error| error.kind() == ErrorKind::NotFound) {
            // This fails if the parent is gone, which is not to be created here.
            self.disk.sync_dir(DIRECTORY)?;
            self.disk.create_dir_all(&directory)?;
            created = create(&nested);
        }
        self.on_changed(directory);
        created
    }

    fn on_changed(&self, directory: String) {
        lock(&self.subdirectories).entry(directory).or_default().made += 1;
    }

    fn check_inodes(&self) -> io::Result<()> {
        let kept = self.kept_inodes.load(SeqCst);
        if kept > 0 && self.disk.free_inodes().is_some_and(|free| free <= kept) {
            return Err(io::Error::new(ErrorKind::StorageFull, "the disk is out of inodes"));
        }
        Ok(())
    }

    fn sync_subdirectories(&self) -> io::Result<()> {
        let unsynced: Vec<_> = lock(&self.subdirectories)
            .iter()
            .filter(|(_, changes)| changes.synced < changes.made)
            .map(|(directory, changes)| (directory.clone(), changes.made))
            .collect();
        for (directory, made) in unsynced {
            if_found(self.disk.sync_dir(&directory))?;
            lock(&self.subdirectories).entry(directory).or_default().synced = made;
        }
        Ok(())
    }
}

impl Disk for Layout {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        if mode == OpenMode::CreateNew {
            self.check_inodes()?;
            return self.place(path, |path| self.disk.open(path, mode));
        }
        self.find(path, |path| self.disk.open(path, mode))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = self.disk.list(dir)?;
        if dir == DIRECTORY {
            for directory in (0..SUBDIRECTORY_COUNT).map(subdirectory) {
                if let Some(more) = if_found(self.disk.list(&directory))? {
                    names.extend(more);
                    // The process that created them may have ended before their sync.
                    self.on_changed(directory);
                }
            }
            names.sort();
            names.dedup();
        }
        Ok(names)
    }

    fn create_dir_all(&self, dir: &str) -> io::Result<()> {
        self.disk.create_dir_all(dir)
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        self.place(to, |to| self.find(from, |from| self.disk.rename(from, to)))?;
        if let Some((directory, _)) = nested_place(from) {
            self.on_changed(directory);
        }
        Ok(())
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        self.place(to, |to| self.find(from, |from| self.disk.hard_link(from, to)))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        match nested_place(path) {
            Some((directory, nested)) if if_found(self.disk.remove(&nested))?.is_some() => {
                self.on_changed(directory);
                // A power failure can leave a file that was being replaced in both places.
                if_found(self.disk.remove(path)).map(drop)
            }
            _ => self.disk.remove(path),
        }
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        if dir == DIRECTORY {
            self.sync_subdirectories()?;
        }
        self.disk.sync_dir(dir)
    }
}

/// The subdirectory, and the path in it. `None` for a low number, and for markers and displaced extents.
fn nested_place(path: &str) -> Option<(String, String)> {
    let name = path.strip_prefix(DIRECTORY)?.strip_prefix('/')?;
    let run = FileId::parse(name)?.number / NUMBERS_PER_RUN;
    let directory = (run > 0).then(|| subdirectory(run % SUBDIRECTORY_COUNT))?;
    let nested = format!("{directory}/{name}");
    Some((directory, nested))
}

fn subdirectory(index: u64) -> String {
    format!("{DIRECTORY}/{index:02x}")
}

fn if_found<T>(result: io::Result<T>) -> io::Result<Option<T>> {
    match result {
        Err(error) if error.kind() == ErrorKind::NotFound => Ok(None),
        other => other.map(Some),
    }
}

/// Both are part of the stored format.
const NUMBERS_PER_RUN: u64 = 0x1000;
const SUBDIRECTORY_COUNT: u64 = 0x100;
