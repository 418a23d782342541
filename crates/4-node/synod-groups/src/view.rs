//! [`View`]: a replica's stored state at one log position, as key-value pairs. It stays the same while the
//! replica changes or is removed. The chunks of its files follow the keys of the engine.

use std::ops::ControlFlow;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_request::groups::CallError;
use synod_storage::engine::{
    Engine, EngineError, EngineRead, ReadOnlyEngine, Scope, Space, WriteBatch,
};
use synod_storage::files::{FileCursor, FileStore, FileView};

use crate::record::StatePrefix;

/// Where a node keeps the states of its replicas.
#[derive(Clone)]
pub struct Storage {
    pub engine: Arc<dyn Engine>,
    pub files: Arc<FileStore>,
}

pub(crate) struct View {
    engine: Arc<ReadOnlyEngine>,
    prefix: StatePrefix,
    pub files: FileView,
}

/// A view that tasks read on other threads.
#[derive(Clone)]
pub(crate) struct SharedView(Arc<Mutex<View>>);

impl SharedView {
    pub fn new(view: View) -> Self {
        SharedView(Arc::new(Mutex::new(view)))
    }

    pub fn lock(&self) -> MutexGuard<'_, View> {
        self.0.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Passes an error of `read` to [`View::on_error`].
    pub fn read<T>(
        &self,
        read: impl FnOnce(&mut View) -> Result<Result<T, CallError>, EngineError>,
    ) -> Result<Result<T, CallError>, EngineError> {
        let mut view = self.lock();
        read(&mut view).or_else(|error| view.on_error(error))
    }
}

impl Storage {
    pub(crate) fn scope(&self, prefix: StatePrefix) -> Scope {
        Scope::new(self.engine.clone(), prefix.start())
    }

    pub(crate) fn has_damaged_files(&self, prefix: StatePrefix) -> bool {
        !self.files.damaged_files(prefix.0).is_empty()
    }

    /// Only between two tasks of the replica. `None` if its state is damaged.
    pub(crate) fn view(&self, prefix: StatePrefix) -> Result<Option<View>, EngineError> {
        let files = FileView::new(self.files.clone(), prefix.0, &self.scope(prefix));
        let files = match files.map_err(|error| self.files.note_state_error(prefix.0, error)) {
            Err(EngineError::Damaged(_)) => return Ok(None),
            files => files?,
        };
        let engine = Arc::new(ReadOnlyEngine::new(self.engine.snapshot()?));
        Ok(Some(View { engine, prefix, files }))
    }

    /// Stores pairs of a view under a new prefix, together with `batch`.
    pub(crate) fn receive(
        &self,
        prefix: StatePrefix,
        pairs: Vec<(Bytes, Bytes)>,
        mut batch: WriteBatch,
    ) -> Result<(), EngineError> {
        let start = prefix.start();
        for (key, value) in pairs {
            match FileCursor::from_key(&key) {
                Some(at) => self.files.receive(prefix.0, at, &value)?,
                None => batch.put(Space::Data, [&start[..], &key].concat(), value),
            }
        }
        self.engine.write(batch)
    }

    /// Deletes a state at once. Its files go with the next sync.
    pub(crate) fn delete_state(&self, prefix: StatePrefix) -> Result<(), EngineError> {
        self.files.discard(prefix.0);
        let mut next = Some(prefix.start());
        while let Some(from) = next {
            let mut batch = WriteBatch::default();
            next = prefix.delete_some(&from, &*self.engine, &mut batch)?;
            self.engine.write(batch)?;
        }
        Ok(())
    }

    /// Returns whether the received state has all its files. They are durable afterwards.
    pub(crate) fn finish_receiving(&self, prefix: StatePrefix) -> Result<bool, EngineError> {
        self.files.finish_receiving(prefix.0, &self.scope(prefix))
    }
}

impl View {
    pub fn state(&self) -> Arc<dyn Engine> {
        Arc::new(Scope::new(self.engine.clone(), self.prefix.start()))
    }

    /// Has the replica quarantined if the error says that its state is damaged. Others stop the node.
    pub fn on_error<T>(&self, error: EngineError) -> Result<Result<T, CallError>, EngineError> {
        match self.files.note_state_error(error) {
            EngineError::Damaged(_) => Ok(Err(CallError::UnreadableFile)),
            error => Err(error),
        }
    }

    /// Visits pairs until they reach `target_bytes`, and returns the next key. `visit` returns the size
    /// that a pair counts for. Files are included only if the range has no end.
    pub fn read(
        &mut self,
        (from, to): (&[u8], Option<&[u8]>),
        target_bytes: usize,
        visit: &mut dyn FnMut(&[u8], &[u8]) -> usize,
    ) -> Result<Result<Option<Bytes>, CallError>, EngineError> {
        if let Some(at) = FileCursor::from_key(from) {
            let next = self.files.read(at, target_bytes, &mut |key, value| _ = visit(key, value));
            // The node keeps serving. The file store has marked the file.
            return Ok(next
                .map(|at| at.map(FileCursor::to_key))
                .or(Err(CallError::UnreadableFile)));
        }
        let start = self.prefix.start();
        let from = [&start[..], from].concat();
        let end = to.map_or_else(|| self.prefix.end(), |to| [&start[..], to].concat().into());
        let (mut bytes, mut next) = (0, None);
        self.engine.scan(Space::Data, &from, Some(&end), &mut |key, value| {
            let key = &key[start.len()..];
            if bytes >= target_bytes {
                next = Some(Bytes::copy_from_slice(key));
                return ControlFlow::Break(());
            }
            bytes += visit(key, value);
            ControlFlow::Continue(())
        })?;
        Ok(Ok(next.or_else(|| self.files.seek(0).filter(|_| to.is_none()).map(FileCursor::to_key))))
    }
}
