//! Raft (Ongaro and Ousterhout; Ongaro's dissertation) behind [`crate::Core`], by means of the `raft`
//! crate. Only this folder knows that crate, and nothing of it leaves.
//!
//! - `core`: the implementation of `Core`;
//! - `start`: the raft crate's settings;
//! - `admission`: which messages of peers may reach the raft crate at all;
//! - `membership`: proposing and applying changes of members;
//! - `timeout`: election timeouts from our own seed;
//! - `log`: the replicated log in memory;
//! - `convert`, `wire`: our types and bytes to the crate's and back;
//! - `outgoing`: messages merged and encoded.

mod admission;
mod convert;
mod core;
mod log;
mod membership;
mod outgoing;
mod probes;
mod start;
mod timeout;
mod wire;

pub(crate) use self::core::RaftCore;
pub(crate) use self::wire::{describe, heartbeat, is_vote};

#[cfg(test)]
mod tests;
