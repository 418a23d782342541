//! Locks of threads that may have panicked: what they guard is whole between any two statements.

use std::sync::{Mutex, MutexGuard, PoisonError};

/// What a mutex guards, also after a panic of who held it.
pub(crate) fn lock<T>(mutex: &Mutex<T>) -> MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(PoisonError::into_inner)
}
