//! Makes the files of a [`FileStore`] durable, and then deletes those that are no longer used.

use std::io::{self, ErrorKind};
use std::sync::atomic::Ordering::SeqCst;
use std::task::Waker;

use synod_base::disk::OpenMode;

use super::store::{SYNC_AT_BYTES, State, ids_of};
use super::{DIRECTORY, FileId, FileStore};
use crate::engine::{Engine, EngineError};

impl FileStore {
    /// Whether so much is unsynced that a sync should start now. If not, `waker` is woken when it is.
    pub fn is_sync_due(&self, waker: &Waker) -> bool {
        let mut state = self.lock();
        state.syncer = Some(waker.clone());
        state.unsynced_bytes >= SYNC_AT_BYTES
    }

    /// Whether so much is unsynced that writers must slow down.
    pub fn is_sync_behind(&self) -> bool {
        self.lock().unsynced_bytes > 8 * SYNC_AT_BYTES
    }

    /// Whether [`FileStore::sync`] has anything to do.
    pub fn needs_sync(&self) -> bool {
        let state = self.lock();
        let has_work = state.unsynced_bytes > 0 || state.has_new_names || !state.garbage.is_empty();
        drop(state);
        has_work || !self.stored_extents().is_empty()
    }

    /// Makes all earlier appends durable, and deletes unused files. One call runs at a time. An error must
    /// stop the node.
    pub fn sync(&self, engine: &dyn Engine) -> Result<(), EngineError> {
        let mut state = self.lock();
        let sync = self.started_sync.fetch_add(1, SeqCst) + 1;
        let (ids, bytes) = (Vec::from_iter(state.unsynced.keys().copied()), state.unsynced_bytes);
        let has_new_names = std::mem::take(&mut state.has_new_names);
        drop(state);
        self.sync_files(&ids, has_new_names)?;
        let mut state = self.lock();
        state.unsynced.retain(|_, needed| *needed > sync);
        state.unsynced_bytes -= bytes;
        drop(state);
        self.completed_sync.store(sync, SeqCst);
        self.delete_garbage(engine, bytes < SYNC_AT_BYTES)
    }

    /// Makes one owner's files durable. Only its writer may call it.
    pub(super) fn sync_owner(&self, owner: u64) -> Result<(), EngineError> {
        let ids = Vec::from_iter(self.lock().unsynced.range(ids_of(owner)).map(|(id, _)| *id));
        self.sync_files(&ids, !ids.is_empty())?;
        self.lock().unsynced.extract_if(ids_of(owner), |_, _| true).for_each(drop);
        Ok(())
    }

    fn sync_files(&self, ids: &[FileId], has_new_names: bool) -> Result<(), EngineError> {
        let sync = |id: &FileId| match self.disk.open(&id.path(), OpenMode::Existing) {
            // A snapshot has replaced it meanwhile.
            Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
            file => file?.sync_data(),
        };
        // The disk then works on the other files while the first is synced.
        for id in ids.iter().filter(|_| ids.len() > 1) {
            drop(self.disk.open(&id.path(), OpenMode::Existing).map(|mut file| file.start_sync()));
        }
        self.finish_sync(ids.iter().try_for_each(sync), has_new_names)
    }

    /// `result` is that of syncing the files.
    pub(super) fn finish_sync(
        &self,
        mut result: io::Result<()>,
        has_new_names: bool,
    ) -> Result<(), EngineError> {
        if has_new_names && result.is_ok() {
            result = match self.disk.sync_dir(DIRECTORY) {
                // The next access to each file marks it as missing.
                Err(error) if error.kind() == ErrorKind::NotFound => Ok(()),
                synced => synced,
            };
        }
        let mut state = self.lock();
        if let Err(error) = result {
            state.sync_error = Some(format!("cannot sync the files in {DIRECTORY}: {error}"));
        }
        state.sync_error.clone().map_or(Ok(()), |why| Err(EngineError::Io(why)))
    }

    /// Under light load it also releases extents, so that a restart does not need their files intact.
    fn delete_garbage(&self, engine: &dyn Engine, is_light_load: bool) -> Result<(), EngineError> {
        let unused = {
            let State { garbage, views, .. } = &mut *self.lock();
            let unused = garbage.extract_if(.., |id| !views.contains_key(&id.owner));
            Vec::from_iter(unused.take(MAX_DELETIONS_PER_SYNC))
        };
        if unused.is_empty() && (!is_light_load || self.stored_extents().is_empty()) {
            return Ok(());
        }
        let persisted = self.persist_and_release(engine);
        for id in unused {
            match persisted.clone().and_then(|()| self.displace_after(id, 0)) {
                Ok(()) => self.delete_now(id)?,
                Err(EngineError::NoSpace(_)) => self.lock().garbage.push(id),
                Err(error) => return Err(error),
            }
        }
        match persisted {
            Err(EngineError::NoSpace(_)) => Ok(()),
            other => other,
        }
    }
}

/// The next sync waits for them, and the log grows meanwhile.
const MAX_DELETIONS_PER_SYNC: usize = 32 * 1024;
