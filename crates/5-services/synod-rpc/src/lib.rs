//! Calls to a service by its name: a [`Channel`] for tonic's clients that follows the registry, balances each
//! call, tries again where that is safe, and keeps deadlines.
//!
//! `balancer.rs` chooses an instance and `budget.rs` bounds retries; neither has a clock or a socket.
//! `endpoint.rs` is the connection to one instance, `call.rs` one call with its attempts.

mod answer;
mod balancer;
mod budget;
mod call;
mod channel;
mod endpoint;
mod options;
mod replay;

pub use channel::Channel;
pub use options::{Balance, ChannelOptions};

/// What our mutexes guard is whole between any two statements.
fn lock<T>(mutex: &std::sync::Mutex<T>) -> std::sync::MutexGuard<'_, T> {
    mutex.lock().unwrap_or_else(std::sync::PoisonError::into_inner)
}
