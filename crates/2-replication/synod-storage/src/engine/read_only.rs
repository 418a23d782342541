//! `ReadOnlyEngine`: a snapshot, for code that reads from a whole engine.

use std::sync::Mutex;

use bytes::Bytes;
use synod_base::lock;

use super::{Engine, EngineError, EngineRead, Space, Visit, WriteBatch};

/// Rejects all writes. The visitor of a scan must not call it.
pub struct ReadOnlyEngine(Mutex<Box<dyn EngineRead + Send>>);

impl ReadOnlyEngine {
    /// Reads from this snapshot.
    #[must_use]
    pub fn new(snapshot: Box<dyn EngineRead + Send>) -> Self {
        ReadOnlyEngine(Mutex::new(snapshot))
    }
}

impl EngineRead for ReadOnlyEngine {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        lock(&self.0).get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        lock(&self.0).scan(space, from, to, visit)
    }
}

impl Engine for ReadOnlyEngine {
    fn write(&self, _batch: WriteBatch) -> Result<(), EngineError> {
        Err(EngineError::Io("a snapshot cannot be written".into()))
    }

    fn persist(&self) -> Result<(), EngineError> {
        Ok(())
    }

    fn snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError> {
        Err(EngineError::Io("a snapshot has no snapshots".into()))
    }

    fn disk_bytes(&self) -> u64 {
        0
    }
}
