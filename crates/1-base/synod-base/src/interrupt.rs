//! [`Interrupt`]: lets one thread ask long work on another to stop.

use std::sync::Arc;
use std::sync::atomic::{AtomicU8, Ordering::Relaxed};

/// Clones share their state. A request applies only to the work that is running at that moment.
#[derive(Clone, Debug, Default)]
pub struct Interrupt(Arc<AtomicU8>);

const IDLE: u8 = 0;
const RUNNING: u8 = 1;
const REQUESTED: u8 = 2;

impl Interrupt {
    /// Work that can be interrupted starts.
    pub fn begin(&self) {
        self.0.store(RUNNING, Relaxed);
    }

    /// Returns whether the work was interrupted.
    pub fn end(&self) -> bool {
        self.0.swap(IDLE, Relaxed) == REQUESTED
    }

    /// Returns whether there is such work.
    pub fn request(&self) -> bool {
        self.0.compare_exchange(RUNNING, REQUESTED, Relaxed, Relaxed) != Err(IDLE)
    }

    /// The work checks this regularly.
    #[must_use]
    pub fn is_requested(&self) -> bool {
        self.0.load(Relaxed) == REQUESTED
    }
}
