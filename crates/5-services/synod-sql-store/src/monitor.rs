//! A value behind a mutex, with a way to wait until it meets a condition.
//!
//! Waiters wake in the order in which they arrived, which the simulator needs to replay a seed.

use std::sync::{Mutex, MutexGuard};

use synod_base::lock;
use tokio::sync::Notify;

#[derive(Debug, Default)]
pub(crate) struct Monitor<T> {
    value: Mutex<T>,
    changed: Notify,
}

impl<T> Monitor<T> {
    /// Changes made through the guard wake nobody.
    pub(crate) fn lock(&self) -> MutexGuard<'_, T> {
        lock(&self.value)
    }

    /// Changes the value and wakes the waiters.
    pub(crate) fn modify(&self, change: impl FnOnce(&mut T)) {
        change(&mut self.lock());
        self.notify();
    }

    pub(crate) fn notify(&self) {
        self.changed.notify_waiters();
    }

    /// Calls `inspect` now and after every change, until it returns `Some`. Cancel-safe.
    pub(crate) async fn wait_for<R>(&self, mut inspect: impl FnMut(&T) -> Option<R>) -> R {
        loop {
            let changed = self.changed.notified();
            if let Some(found) = inspect(&self.lock()) {
                return found;
            }
            changed.await;
        }
    }

    pub(crate) async fn wait_until(&self, condition: impl Fn(&T) -> bool) {
        self.wait_for(|value| condition(value).then_some(())).await;
    }
}
