//! Measures the time of the storage engine's writes.

use std::ops::ControlFlow;
use std::time::Instant;

use bytes::Bytes;
use prometheus_client::metrics::histogram::Histogram;
use synod_storage::engine::{
    Engine, EngineError, EngineRead, EngineStatus, FjallEngine, ReclaimControl, Space, Visit,
    VisitKey, WriteBatch,
};

pub(crate) struct TimedEngine {
    pub(crate) engine: FjallEngine,
    pub(crate) seconds: Histogram,
}

impl TimedEngine {
    fn timed<T>(&self, write: impl FnOnce() -> T) -> T {
        let since = Instant::now();
        let result = write();
        self.seconds.observe(since.elapsed().as_secs_f64());
        result
    }
}

impl EngineRead for TimedEngine {
    fn get(&self, space: Space, key: &[u8]) -> Result<Option<Bytes>, EngineError> {
        self.engine.get(space, key)
    }

    fn scan(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.engine.scan(space, from, to, visit)
    }

    fn scan_reverse(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut Visit<'_>,
    ) -> Result<(), EngineError> {
        self.engine.scan_reverse(space, from, to, visit)
    }

    fn scan_keys(
        &self,
        space: Space,
        from: &[u8],
        to: Option<&[u8]>,
        visit: &mut VisitKey<'_>,
    ) -> Result<(), EngineError> {
        self.engine.scan_keys(space, from, to, visit)
    }
}

impl Engine for TimedEngine {
    fn write(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.timed(|| self.engine.write(batch))
    }

    fn write_without_waiting(&self, batch: WriteBatch) -> Result<(), EngineError> {
        self.timed(|| self.engine.write_without_waiting(batch))
    }

    fn persist(&self) -> Result<(), EngineError> {
        self.engine.persist()
    }

    fn snapshot(&self) -> Result<Box<dyn EngineRead + Send>, EngineError> {
        self.engine.snapshot()
    }

    fn is_behind(&self, space: Space) -> bool {
        self.engine.is_behind(space)
    }

    fn status(&self) -> EngineStatus {
        self.engine.status()
    }

    fn disk_bytes(&self) -> u64 {
        self.engine.disk_bytes()
    }

    fn coordination_working_bytes(&self) -> u64 {
        self.engine.coordination_working_bytes()
    }

    fn working_bytes(&self) -> u64 {
        self.engine.working_bytes()
    }

    fn verify(&self, pace: &mut dyn FnMut(usize) -> ControlFlow<()>) -> Result<(), EngineError> {
        self.engine.verify(pace)
    }

    fn set_coordination_reserve(&self, bytes: u64) {
        self.engine.set_coordination_reserve(bytes);
    }

    fn reclaim(&self, control: &ReclaimControl) -> Result<(), EngineError> {
        self.engine.reclaim(control)
    }
}
