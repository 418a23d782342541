//! The Redis protocol as plain types: requests, replies, the command table, and the messages between a
//! client's node and a partition leader.

pub mod acl;
pub mod commands;
pub mod glob;
pub mod limits;
pub mod moving;
pub mod number;
pub mod partition;
mod reply;
mod request;
pub mod sites;
pub mod slot;
pub mod stats;
#[cfg(test)]
mod tests;

pub use reply::{Malformed, Protocol, Reply};
pub use request::{Parser, ProtocolError, encode_request};

/// The Valkey version reported to clients.
pub const VALKEY_VERSION: &str = "9.1.0";

/// The Redis version reported to clients, which is the one that Valkey reports.
pub const REDIS_VERSION: &str = "7.2.4";
