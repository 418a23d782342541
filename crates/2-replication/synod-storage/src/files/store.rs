//! [`FileStore`]: the files of all replicas on a node.
//!
//! A file is opened for each access. That costs microseconds, and idle partitions then need no descriptors.

use std::collections::BTreeMap;
use std::io::{self, ErrorKind};
use std::ops::{Bound, ControlFlow, Range, RangeInclusive};
use std::sync::atomic::{AtomicU64, Ordering::SeqCst};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::task::Waker;

use synod_base::disk::{Disk, DiskFile, OpenMode};

use super::FileCursor;
use super::bypass::{Bypass, DISPLACED_SUFFIX};
use super::damage::{Damage, Mark, parse_marker};
use super::layout::Layout;
use super::table::{self, Contents, FileTable};
use super::written::WrittenFiles;
use crate::engine::{EngineError, EngineRead};

/// Where the files are, in the data directory. It is created with the first file.
pub const DIRECTORY: &str = "segments";

/// One file of one replica.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct FileId {
    /// The number of the replica's state on this node.
    pub owner: u64,
    pub number: u64,
}

/// Any thread may use it, but each owner has one writer. The executor calls [`FileStore::sync`].
pub struct FileStore {
    /// The same object as `layout`.
    pub(super) disk: Arc<dyn Disk>,
    pub(super) layout: Arc<Layout>,
    /// Held for a step of a repair, which updates a mark after its IO. Taken before `state`.
    pub(super) repairing: Mutex<()>,
    state: Mutex<State>,
    /// Syncs are numbered from 1. The first counter changes only while `state` is locked.
    pub(super) started_sync: AtomicU64,
    pub(super) completed_sync: AtomicU64,
}

#[derive(Default)]
pub(super) struct State {
    /// What has been written. After a restart it is empty until the owner is opened.
    pub files: WrittenFiles,
    /// Each with the number of the sync that will cover it.
    pub unsynced: BTreeMap<FileId, u64>,
    pub unsynced_bytes: u64,
    has_directory: bool,
    pub has_new_names: bool,
    /// No table in the engine lists them, but that may not be durable yet.
    pub garbage: Vec<FileId>,
    /// The number of views of each owner.
    pub views: BTreeMap<u64, usize>,
    /// After a failed sync, no later one proves anything.
    pub sync_error: Option<String>,
    pub damage: Damage,
    pub bypass: Bypass,
    pub syncer: Option<Waker>,
}

impl FileStore {
    /// Lists the files, and reads none.
    pub fn open(disk: Arc<dyn Disk>) -> Result<Arc<Self>, EngineError> {
        let layout = Arc::new(Layout::new(disk));
        let disk: Arc<dyn Disk> = layout.clone();
        let names = match disk.list(DIRECTORY) {
            Err(error) if error.kind() == ErrorKind::NotFound => Vec::new(),
            names => names.map_err(|error| from_io(DIRECTORY, &error))?,
        };
        let files =
            names.iter().filter_map(|name| Some((FileId::parse(name)?, Contents::default())));
        let mut state = State { files: files.collect(), ..State::default() };
        for id in names.iter().filter_map(|name| parse_marker(name)) {
            state.files.insert(id, Contents::default());
            state.damage.files.insert(id, Mark::default());
        }
        let displaced = names.iter().filter(|name| name.ends_with(DISPLACED_SUFFIX));
        state.bypass.leftovers.extend(displaced.map(|name| format!("{DIRECTORY}/{name}")));
        let state = Mutex::new(state);
        let (repairing, started_sync, completed_sync) = Default::default();
        Ok(Arc::new(FileStore { disk, layout, repairing, state, started_sync, completed_sync }))
    }

    pub(super) fn lock(&self) -> MutexGuard<'_, State> {
        self.state.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Returns the number of the sync that makes it durable. After `NoSpace` it may be repeated.
    /// The `present` ranges of the bytes are in the file already.
    pub(super) fn append(
        &self,
        id: FileId,
        bytes: &[u8],
        present: &[Range<usize>],
    ) -> Result<u64, EngineError> {
        let (path, known) = (id.path(), self.lock().files.get(&id).copied());
        let write = || {
            if known.is_none() {
                self.create(id)?;
                self.lock().files.insert(id, Contents::default());
            }
            let before = known.unwrap_or_default();
            let (mut file, mut start) = (self.open_for_writing(id)?, 0);
            for skipped in present.iter().chain([&(bytes.len()..bytes.len())]) {
                if start < skipped.start {
                    file.write_at(before.length + start as u64, &bytes[start..skipped.start])?;
                }
                start = start.max(skipped.end);
            }
            Ok(before.extended(bytes))
        };
        let contents = write().map_err(|error| from_io(&path, &error))?;
        let mut state = self.lock();
        state.has_new_names |= contents.length == bytes.len() as u64;
        state.unsynced_bytes += bytes.len() as u64;
        if state.unsynced_bytes >= SYNC_AT_BYTES {
            state.syncer.take().into_iter().for_each(Waker::wake);
        }
        Ok(self.set_unsynced(&mut state, id, contents))
    }

    fn set_unsynced(&self, state: &mut State, id: FileId, contents: Contents) -> u64 {
        let sync = self.started_sync.load(SeqCst) + 1;
        state.files.insert(id, contents);
        state.unsynced.insert(id, sync);
        sync
    }

    /// Returns the number of the sync that covers a write to the middle of a file.
    pub(super) fn request_sync(&self, id: FileId, size_bytes: u64) -> u64 {
        let mut state = self.lock();
        let sync = self.started_sync.load(SeqCst) + 1;
        state.unsynced.insert(id, sync);
        state.unsynced_bytes += size_bytes;
        state.has_new_names = true;
        sync
    }

    /// A file that has disappeared is marked and created again, so that its replica can continue.
    pub(super) fn open_for_writing(&self, id: FileId) -> io::Result<Box<dyn DiskFile>> {
        match self.disk.open(&id.path(), OpenMode::Existing) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let file = self.create(id)?;
                self.mark_missing(id);
                // The mark may be from a time when the directory was missing too.
                self.write_marker(id);
                Ok(file)
            }
            opened => opened,
        }
    }

    fn create(&self, id: FileId) -> io::Result<Box<dyn DiskFile>> {
        match self.create_in_directory(&id.path()) {
            // A repair and the owner can both find a file missing.
            Err(error)
                if error.kind() == ErrorKind::AlreadyExists
                    && self.lock().files.contains_key(&id) =>
            {
                self.disk.open(&id.path(), OpenMode::Existing)
            }
            created => created,
        }
    }

    pub(super) fn create_in_directory(&self, path: &str) -> io::Result<Box<dyn DiskFile>> {
        self.create_directory()?;
        match self.disk.open(path, OpenMode::CreateNew) {
            Err(error) if error.kind() == ErrorKind::NotFound => {
                // This fails if the whole data directory is gone, which must not be created again.
                self.disk.list("")?;
                self.lock().has_directory = false;
                self.create_directory()?;
                self.disk.open(path, OpenMode::CreateNew)
            }
            created => created,
        }
    }

    fn create_directory(&self) -> io::Result<()> {
        if !self.lock().has_directory {
            self.disk.create_dir_all(DIRECTORY)?;
            self.disk.sync_dir("")?;
            self.lock().has_directory = true;
        }
        Ok(())
    }

    /// Fills the buffer. A file that is missing or too short counts as `Damaged`.
    pub fn read(&self, id: FileId, position: u64, buffer: &mut [u8]) -> Result<(), EngineError> {
        match self.read_some(id, position, buffer)? == buffer.len() {
            true => Ok(()),
            false => Err(EngineError::Damaged(format!("{} is too short", id.path()))),
        }
    }

    /// Returns zeros for unreadable pages and beyond the end of the file. Fails if no byte is readable.
    pub fn read_padded(
        &self,
        id: FileId,
        position: u64,
        length: usize,
    ) -> Result<Vec<u8>, EngineError> {
        const PAGE_BYTES: usize = 4096;
        let (mut bytes, mut readable) = (vec![0; length], 0);
        let Err(error) = self.read(id, position, &mut bytes) else { return Ok(bytes) };
        let (first, rest) =
            bytes.split_at_mut(length.min(PAGE_BYTES - position as usize % PAGE_BYTES));
        let mut position = position;
        for page in [first].into_iter().chain(rest.chunks_mut(PAGE_BYTES)) {
            match self.read_some(id, position, page) {
                Err(EngineError::Damaged(_)) => page.fill(0),
                count => readable += count?,
            }
            position += page.len() as u64;
        }
        if readable == 0 { Err(error) } else { Ok(bytes) }
    }

    /// Returns how many bytes it has read, which is fewer only at the end of the file.
    pub(super) fn read_some(
        &self,
        id: FileId,
        position: u64,
        buffer: &mut [u8],
    ) -> Result<usize, EngineError> {
        let path = id.path();
        let file = self.disk.open(&path, OpenMode::Existing);
        file.and_then(|file| file.read_at(position, buffer)).map_err(|error| {
            match error.raw_os_error() {
                Some(EIO) => EngineError::Damaged(format!("{path}: {error}")),
                _ => from_io(&path, &error),
            }
        })
    }

    pub(super) fn delete_now(&self, id: FileId) -> Result<(), EngineError> {
        self.lock().files.remove(&id);
        self.lock().bypass.linked.remove(&id);
        self.unmark(id);
        match self.disk.remove(&id.path()) {
            Err(error) if error.kind() != ErrorKind::NotFound => Err(from_io(&id.path(), &error)),
            _ => Ok(()),
        }
    }

    pub(super) fn delete_later(&self, ids: RangeInclusive<FileId>) {
        let State { files, garbage, .. } = &mut *self.lock();
        garbage.extend(files.extract_if(ids, |_, _| true).map(|(id, _)| id));
    }

    /// Deletes the files of an owner to which the engine no longer refers.
    pub fn discard(&self, owner: u64) {
        self.delete_later(ids_of(owner));
    }

    /// At startup: discards all other owners.
    pub fn retain_owners(&self, is_live: impl Fn(u64) -> bool) {
        let State { files, garbage, .. } = &mut *self.lock();
        garbage.extend(files.extract_if(.., |id, _| !is_live(id.owner)).map(|(id, _)| id));
    }

    /// Whether an owner has any.
    pub fn has_files(&self, owner: u64) -> bool {
        self.lock().files.range(ids_of(owner)).next().is_some()
    }

    /// Whether any of an owner's files waits for [`FileStore::sync`].
    pub fn has_unsynced_files(&self, owner: u64) -> bool {
        self.lock().unsynced.range(ids_of(owner)).next().is_some()
    }

    /// What an owner has written.
    pub fn files_of(&self, owner: u64) -> FileTable {
        self.lock().files.range(ids_of(owner)).map(|(id, own)| (id.number, *own)).collect()
    }

    /// Starts a new owner with hard links to the files of an older state of the same partition. A file that
    /// cannot be linked is left out, and so will be received.
    pub fn link_files(&self, from: u64, to: u64) {
        let damaged = self.damaged_files(from);
        for (number, contents) in self.files_of(from) {
            let (old, new) = (FileId { owner: from, number }, FileId { owner: to, number });
            self.lock().bypass.linked.insert(old);
            if self.displace_after(old, contents.length).is_ok()
                && self.disk.hard_link(&old.path(), &new.path()).is_ok()
            {
                let mut state = self.lock();
                state.has_new_names = true;
                if state.unsynced.contains_key(&old) {
                    self.set_unsynced(&mut state, new, contents);
                } else {
                    state.files.insert(new, contents);
                }
                drop(state);
                if damaged.contains_key(&number) {
                    self.mark(new, &format!("{} is damaged", self.real_path(old)));
                }
            }
        }
    }

    /// Stores what a view has read. A chunk that does not continue its file is left out. An empty one ends a
    /// file that is damaged at the sender.
    pub fn receive(&self, owner: u64, at: FileCursor, bytes: &[u8]) -> Result<(), EngineError> {
        let id = FileId { owner, number: at.number };
        let known = self.lock().files.get(&id).copied();
        if bytes.is_empty() {
            self.lock().files.insert(id, at.before);
            self.mark(id, &format!("{} was copied from a damaged file", self.real_path(id)));
            return Ok(());
        } else if at.before.length > 0 && known != Some(at.before) {
            return Ok(());
        } else if at.before.length == 0 && known.is_some() {
            self.delete_now(id)?;
        }
        self.append(id, bytes, &[]).map(drop)
    }

    /// Makes the received files durable. Returns whether they match the file table in `state`.
    pub fn finish_receiving(
        &self,
        owner: u64,
        state: &dyn EngineRead,
    ) -> Result<bool, EngineError> {
        self.sync_owner(owner)?;
        let received = self.files_of(owner);
        // Links to durable files need only this.
        self.finish_sync(Ok(()), !received.is_empty())?;
        Ok(table::load(state)?.iter().all(|(number, own)| received.get(number) == Some(own)))
    }

    /// The size of the files that are in use.
    pub fn disk_bytes(&self) -> u64 {
        self.lock().files.total_bytes()
    }

    /// Like `Engine::verify`, but it continues after a damaged file, and marks each one.
    pub fn verify(
        &self,
        pace: &mut dyn FnMut(usize) -> ControlFlow<()>,
    ) -> Result<(), EngineError> {
        let (mut from, mut result) = (Bound::Unbounded, Ok(()));
        while let Some((id, expected)) = self.first_file(from) {
            from = Bound::Excluded(id);
            let mut seen = Contents::default();
            while seen.length < expected.length {
                let bytes = (expected.length - seen.length).min(VERIFY_BYTES as u64) as usize;
                if pace(bytes.max(MIN_VERIFY_COST_BYTES)).is_break() {
                    return result;
                }
                match self.read_checked(id, &mut seen, expected, VERIFY_BYTES) {
                    Ok(_) => {}
                    Err(_) if !self.lock().files.contains_key(&id) => break,
                    Err(error) => {
                        result = Err(self.note_error(id, error));
                        break;
                    }
                }
            }
        }
        result
    }

    fn first_file(&self, from: Bound<FileId>) -> Option<(FileId, Contents)> {
        self.lock().files.range((from, Bound::Unbounded)).next().map(|(id, own)| (*id, *own))
    }

    /// Reads the bytes after `seen`, and verifies the checksum if they are the last.
    pub(super) fn read_checked(
        &self,
        id: FileId,
        seen: &mut Contents,
        expected: Contents,
        max_bytes: usize,
    ) -> Result<Vec<u8>, EngineError> {
        let mut bytes = vec![0; (expected.length - seen.length).min(max_bytes as u64) as usize];
        self.read(id, seen.length, &mut bytes)?;
        *seen = seen.extended(&bytes);
        if seen.length == expected.length && *seen != expected {
            return Err(EngineError::Damaged(format!("{} fails its checksum", id.path())));
        }
        Ok(bytes)
    }
}

impl FileId {
    /// Relative to the data directory.
    #[must_use]
    pub fn path(self) -> String {
        format!("{DIRECTORY}/{:016x}-{:08x}", self.owner, self.number)
    }

    pub(super) fn parse(name: &str) -> Option<Self> {
        let ((owner, number), hex) = (name.split_once('-')?, |own| u64::from_str_radix(own, 16));
        Some(FileId { owner: hex(owner).ok()?, number: hex(number).ok()? })
    }
}

pub(super) fn ids_of(owner: u64) -> RangeInclusive<FileId> {
    FileId { owner, number: 0 }..=FileId { owner, number: u64::MAX }
}

pub(super) fn from_io(path: &str, error: &io::Error) -> EngineError {
    let what = format!("{path}: {error}");
    match error.kind() {
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => EngineError::NoSpace(what),
        ErrorKind::NotFound => EngineError::Damaged(what),
        _ => EngineError::Io(what),
    }
}

/// The log keeps what is unsynced, also in memory.
pub(super) const SYNC_AT_BYTES: u64 = 8 * 1024 * 1024;
/// The error number of an unreadable sector.
const EIO: i32 = 5;
const VERIFY_BYTES: usize = 1024 * 1024;
/// A shorter read keeps the disk about as busy.
const MIN_VERIFY_COST_BYTES: usize = 64 * 1024;
