//! One node as one deterministic machine: messages, requests, finished disk writes and `now` go in;
//! messages, log writes, replies and watch events come out.
//!
//! No async, clock, thread, socket or ambient randomness. `synod-server` drives a [`Node`] on real
//! sockets and disks, `synod-sim` on virtual ones; both see only what is exported here.

mod apply;
pub mod boot;
pub mod effects;
pub mod frame;
mod full;
mod full_peers;
mod hashes;
mod identities;
mod item;
mod lease_clock;
mod membership;
pub mod meta;
mod moving_in;
pub mod node;
mod proposals;
mod questions;
mod queue;
mod ranges;
mod requests;
mod reserved;
mod retention;
mod rules;
mod showing;
mod snapshot;
#[cfg(test)]
mod tests;
mod transfer;
pub mod watch;

pub use boot::{BootError, LogRetention, NodeConfig, Start, Timing, boot};
pub use effects::{Effects, LogBatch, Reading, StopReason};
pub use node::{FrameError, Node};
pub use rules::Rules;
pub use synod_groups::{Task, run_tasks};
pub use synod_request::{Identity, Member, member, request, request::*};
pub use synod_state::kv::PieceSize;
pub use watch::{StreamId, WatchDelivery, WatchEvent, WatchKind, WatchRequest, WatchSpec};
