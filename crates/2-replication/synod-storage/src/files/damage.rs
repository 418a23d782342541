//! Which files of a [`FileStore`] are missing or corrupt, and their repair in place.
//!
//! An empty marker file keeps a damaged file marked across restarts. Appends continue at their
//! usual positions, so the file table stays the same on all replicas. A mark ends when the file is deleted,
//! or when all its bytes match the recorded checksum again and are durable.

use std::collections::BTreeMap;
use std::io::ErrorKind;
use std::sync::atomic::Ordering::SeqCst;

use synod_base::disk::OpenMode;

use super::store::{State, from_io, ids_of};
use super::{Contents, FileId, FileStore, FileTable};
use crate::engine::EngineError;

#[derive(Default)]
pub(super) struct Damage {
    pub files: BTreeMap<FileId, Mark>,
    /// Owners whose part of the engine is unreadable, with the reason, until their host takes them.
    states: BTreeMap<u64, String>,
    last: Option<String>,
    count: u64,
}

#[derive(Clone, Copy, Default)]
pub(super) struct Mark {
    /// The part that the current repair has checked or written.
    verified: Contents,
    /// The number of the sync that covers the repair's writes.
    needed_sync: u64,
}

impl FileStore {
    /// Marks the file if the error says that it is damaged. Returns the error.
    pub fn note_error(&self, id: FileId, error: EngineError) -> EngineError {
        let EngineError::Damaged(what) = &error else { return error };
        let what = what.replace(&id.path(), &self.real_path(id));
        if self.mark(id, &what) && self.is_missing(id) {
            // Files are often deleted together, and each unmarked one would fail another backup.
            self.mark_missing_files(id.owner);
        }
        EngineError::Damaged(what)
    }

    /// Like [`FileStore::note_error`], for an error in the owner's part of the engine.
    pub fn note_state_error(&self, owner: u64, error: EngineError) -> EngineError {
        if let EngineError::Damaged(what) = &error {
            let damage = &mut self.lock().damage;
            damage.states.insert(owner, what.clone());
            (damage.last, damage.count) = (Some(what.clone()), damage.count + 1);
        }
        error
    }

    /// Returns whether the mark is new. A file that is no longer in use gets none.
    pub(super) fn mark(&self, id: FileId, what: &str) -> bool {
        {
            let State { files, damage, .. } = &mut *self.lock();
            if !files.contains_key(&id) || damage.files.contains_key(&id) {
                return false;
            }
            damage.files.insert(id, Mark::default());
            (damage.last, damage.count) = (Some(what.into()), damage.count + 1);
        }
        self.write_marker(id);
        true
    }

    /// Without a marker, as on a full disk, the next read or scrub finds the damage again.
    pub(super) fn write_marker(&self, id: FileId) {
        if self.disk.open(&marker_path(id), OpenMode::CreateNew).is_ok() {
            self.lock().has_new_names = true;
        }
    }

    fn mark_missing_files(&self, owner: u64) {
        let ids = self.files_of(owner).into_keys().map(|number| FileId { owner, number });
        ids.filter(|id| self.is_missing(*id)).for_each(|id| self.mark_missing(id));
    }

    fn is_missing(&self, id: FileId) -> bool {
        let opened = self.disk.open(&id.path(), OpenMode::Existing);
        opened.is_err_and(|error| error.kind() == ErrorKind::NotFound)
    }

    pub(super) fn mark_missing(&self, id: FileId) {
        self.mark(id, &format!("{} is missing", self.real_path(id)));
    }

    pub(super) fn unmark(&self, id: FileId) {
        if self.lock().damage.files.remove(&id).is_some() {
            // A marker that stays only causes another repair after a restart.
            drop(self.disk.remove(&marker_path(id)));
        }
    }

    /// Writes `bytes` after `from` if they lead to `to`. Without bytes, it checks those in the file instead.
    /// Returns whether they matched. The caller has verified that `to` is a prefix of the right contents.
    pub fn patch(
        &self,
        id: FileId,
        (from, to): (Contents, Contents),
        bytes: &[u8],
    ) -> Result<bool, EngineError> {
        let _repairing = synod_base::lock(&self.repairing);
        let Some((mut mark, whole)) = self.mark_of(id) else { return Ok(false) };
        let continues = from == Contents::default() || from == mark.verified;
        if !continues || !(from.length..=whole.length).contains(&to.length) {
            return Ok(false);
        }
        if bytes.is_empty() {
            if self.read_checked(id, &mut { from }, to, usize::MAX).is_err() {
                return Ok(false);
            }
        } else if from.extended(bytes) == to {
            let written =
                self.open_for_writing(id).and_then(|mut file| file.write_at(from.length, bytes));
            written.map_err(|error| from_io(&id.path(), &error))?;
        } else {
            return Ok(false);
        }
        // Bytes that matched may come from a repair that was interrupted before its sync.
        (mark.verified, mark.needed_sync) = (to, self.request_sync(id, to.length - from.length));
        self.lock().damage.files.entry(id).and_modify(|own| *own = mark);
        Ok(true)
    }

    /// Verifies some of what was appended during the repair. Returns whether the mark has ended.
    pub fn finish_repair(&self, id: FileId) -> Result<bool, EngineError> {
        let _repairing = synod_base::lock(&self.repairing);
        let Some((mut mark, whole)) = self.mark_of(id) else { return Ok(true) };
        self.read_checked(id, &mut mark.verified, whole, MAX_TAIL_BYTES)?;
        self.lock().damage.files.entry(id).and_modify(|own| *own = mark);
        let is_done =
            mark.verified == whole && mark.needed_sync <= self.completed_sync.load(SeqCst);
        if is_done {
            self.unmark(id);
        }
        Ok(is_done)
    }

    fn mark_of(&self, id: FileId) -> Option<(Mark, Contents)> {
        let state = self.lock();
        Some((*state.damage.files.get(&id)?, *state.files.get(&id)?))
    }

    /// An owner's marked files, by number, with what they should contain.
    pub fn damaged_files(&self, owner: u64) -> FileTable {
        let state = self.lock();
        let marked = state.damage.files.range(ids_of(owner));
        marked.filter_map(|(id, _)| Some((id.number, *state.files.get(id)?))).collect()
    }

    /// Takes the state errors of the owners that `is_ready` accepts.
    pub fn take_state_errors(&self, is_ready: impl Fn(u64) -> bool) -> Vec<(u64, String)> {
        self.lock().damage.states.extract_if(.., |owner, _| is_ready(*owner)).collect()
    }

    /// The last damage that was found, even if it has been repaired.
    pub fn damage(&self) -> Option<EngineError> {
        self.lock().damage.last.clone().map(EngineError::Damaged)
    }

    /// Increases whenever new damage is found.
    pub fn damage_count(&self) -> u64 {
        self.lock().damage.count
    }
}

/// The file that the marker with this name stands for.
pub(super) fn parse_marker(name: &str) -> Option<FileId> {
    FileId::parse(name.strip_suffix(MARKER_SUFFIX)?)
}

fn marker_path(id: FileId) -> String {
    id.path() + MARKER_SUFFIX
}

const MARKER_SUFFIX: &str = ".damaged";
/// It must exceed what a busy partition appends between two calls.
const MAX_TAIL_BYTES: usize = 8 * 1024 * 1024;
