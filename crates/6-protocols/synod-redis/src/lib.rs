//! The connections of Redis's clients, over any stream of bytes.
//!
//! A node has one [`Front`]. Each connection is a `session`, which answers what concerns itself and sends all
//! else, a pipeline at a time, to the leaders of partitions (`courier`). The `hub` fetches messages for all
//! subscribers of the node.

mod bell;
mod client;
mod courier;
mod front;
mod host;
mod hub;
mod mode;
mod session;
mod topology;

pub use front::Front;
pub use host::{Access, Address, Counts, Ends, Host};
pub use mode::RedisMode;

/// What is locked here is never left half changed.
fn locked<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
