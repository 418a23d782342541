//! Consul's DNS interface to the registry, as a function from query packet to response packet.
//!
//! `wire.rs` has the message format, `name.rs` parses names, and `zone.rs` builds records. Queries are
//! never forwarded to another server.

mod name;
#[cfg(test)]
mod tests;
mod wire;
mod zone;

pub use name::Name;
pub use wire::{Code, Question, Transport};
pub use zone::Answer;
