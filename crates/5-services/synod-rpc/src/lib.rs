//! Calls a service by name: a [`Channel`] for tonic clients that follows the registry, balances each call,
//! retries where that is safe, and enforces deadlines.
//!
//! `balancer.rs` chooses an instance and `budget.rs` bounds retries; neither has a clock or a socket.
//! `endpoint.rs` is the connection to one instance, `call.rs` one call with its attempts.

mod balancer;
mod budget;
mod call;
mod channel;
mod endpoint;
mod options;
mod replay;
mod response;

pub use channel::Channel;
pub use options::{Balance, ChannelOptions};

/// What the gateway shares with the channel. Not part of the stable API.
#[doc(hidden)]
pub mod shared {
    pub use crate::balancer::Balancer;
    pub use crate::budget::RetryBudget;
    pub use crate::endpoint::is_refusal;
    pub use crate::replay::{MAX_BUFFERED_BYTES, ReplayBody, ReplayBuffer};
}
