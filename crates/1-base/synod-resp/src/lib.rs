//! Redis's protocol as plain types: requests, replies, the table of commands, and what a client's node and
//! a partition's leader say to each other.

pub mod commands;
pub mod glob;
pub mod limits;
pub mod number;
pub mod partition;
mod reply;
mod request;
pub mod slot;
pub mod tally;

pub use reply::{Malformed, Protocol, Reply};
pub use request::{Parser, ProtocolError, encode_request};

/// The release of Redis that clients are told they speak to.
pub const REDIS_VERSION: &str = "7.0.15";
