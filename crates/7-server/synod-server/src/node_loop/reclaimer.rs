//! Lets the storage engine free the space of deleted and overwritten data while the disk is full and for a
//! while after. A pass runs on another thread, because it may rewrite files.

use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_util::FutureExt;
use synod_client::background::{LoopStatus, essential_thread};
use synod_storage::engine::{Engine, ReclaimControl};
use tokio::task::JoinHandle;

/// Runs at most one pass at a time.
pub(super) struct Reclaimer {
    engine: Arc<dyn Engine>,
    control: Arc<ReclaimControl>,
    /// Yields the earliest time for the next pass.
    running: Option<JoinHandle<Instant>>,
    not_before: Instant,
    /// When the disk was last found full.
    full_at: Option<Instant>,
    status: Arc<LoopStatus>,
}

impl Reclaimer {
    /// Starts nothing yet.
    pub(super) fn new(engine: Arc<dyn Engine>) -> Self {
        let (control, not_before) = (Arc::default(), Instant::now());
        let status = Arc::new(LoopStatus::new("space-reclaim"));
        Reclaimer { engine, control, running: None, not_before, full_at: None, status }
    }

    /// The disk has been checked.
    pub(super) fn on_check(&mut self, is_full: bool) {
        if is_full {
            self.full_at = Some(Instant::now());
        }
        if self.full_at.is_some_and(|at| at.elapsed() < AFTER_FULL) {
            self.start();
        } else {
            self.status.succeed();
        }
    }

    /// Starts a pass unless one is running. Each pass is followed by a pause of the same length, so
    /// that a trickle of deletes does not keep the disk busy.
    fn start(&mut self) {
        if let Some(running) = &mut self.running {
            let Some(ended) = running.now_or_never() else { return };
            (self.running, self.not_before) = (None, ended.unwrap_or(self.not_before));
        }
        if Instant::now() < self.not_before {
            return;
        }
        let (engine, control) = (self.engine.clone(), self.control.clone());
        let status = self.status.clone();
        let pass = essential_thread("space-reclaim", move || {
            let began = Instant::now();
            let _attempt = status.long_attempt();
            status.record(engine.reclaim(&control));
            Instant::now() + began.elapsed()
        });
        self.running = Some(tokio::task::spawn_blocking(pass));
    }

    /// Ends the running pass and waits for it, because it keeps the engine's files locked.
    pub(super) async fn stop(&mut self) {
        self.control.cancelled.store(true, Ordering::Relaxed);
        if let Some(running) = self.running.take() {
            drop(running.await);
        }
    }
}

impl Drop for Reclaimer {
    fn drop(&mut self) {
        self.control.cancelled.store(true, Ordering::Relaxed);
    }
}

/// Passes go on for this long after writes have resumed. The first deletes of a cleanup are enough
/// for that, and without the space of the others the disk would soon be full again.
const AFTER_FULL: Duration = Duration::from_secs(120);
