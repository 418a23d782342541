//! The registry by DNS, under the names that Consul gives: a packet in, a packet out.
//!
//! `wire.rs` is the format, `name.rs` what a name asks for, `zone.rs` the records. Nothing is ever passed
//! on to another server.

mod name;
mod wire;
mod zone;

pub use name::Name;
pub use wire::{Code, Question, Transport};
pub use zone::Answer;
