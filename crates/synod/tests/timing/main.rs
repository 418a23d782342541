//! Tests that assert how soon something happens. They are exclusive in `.ci/tiers.toml`, so no other
//! test competes with them for the processor.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

mod kill;
mod redis_large;
mod slow_disk;

/// Each test holds it, so that they also run one at a time in `cargo test --test timing`.
fn exclusive() -> std::sync::MutexGuard<'static, ()> {
    static LOCK: std::sync::Mutex<()> = std::sync::Mutex::new(());
    LOCK.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
