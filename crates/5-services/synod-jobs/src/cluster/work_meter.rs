//! How much of its work an attempt has done.

use std::sync::atomic::{AtomicU64, Ordering::Relaxed};

/// How much of its work an attempt has done, in bytes: of input for a map; for a reduce of what it fetches,
/// and again when that is merged.
#[derive(Debug, Default)]
pub struct WorkMeter {
    total: AtomicU64,
    done: AtomicU64,
    activity: AtomicU64,
}

impl WorkMeter {
    /// The total work in bytes; 0 until it is known.
    pub fn total(&self) -> u64 {
        self.total.load(Relaxed)
    }

    /// The completed work in bytes. A map counts it in its [`Progress`] instead.
    pub fn done(&self) -> u64 {
        self.done.load(Relaxed)
    }

    /// A number that changes whenever the attempt makes progress.
    pub fn activity(&self) -> u64 {
        self.activity.load(Relaxed)
    }

    pub(super) fn set_total(&self, bytes: u64) {
        self.total.store(bytes, Relaxed);
    }

    pub(super) fn add(&self, bytes: u64) {
        self.done.fetch_add(bytes, Relaxed);
        self.activity.fetch_add(1, Relaxed);
    }
}
