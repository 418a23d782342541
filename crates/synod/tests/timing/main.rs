//! Tests that assert how soon something happens. Cargo runs one test binary at a time, so no test of
//! another binary competes with them for the processor.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod kill;
mod redis_large;
mod slow_disk;

/// Each test holds it, so that they do not compete with each other either.
fn exclusive() -> std::sync::MutexGuard<'static, ()> {
    static LOCK: std::sync::Mutex<()> = std::sync::Mutex::new(());
    LOCK.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
