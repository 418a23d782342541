//! One node as one deterministic machine: messages, requests, finished disk writes and `now` go in;
//! messages, log writes, replies and watch events come out.
//!
//! No async, clock, thread, socket or ambient randomness. `synod-server` drives a [`Node`] on real
//! sockets and disks, `synod-sim` on virtual ones; both see only what is exported here.

mod apply;
pub mod boot;
mod cancellations;
mod cluster_time;
mod control_writes;
mod disk_full;
pub mod effects;
mod following;
pub mod frame;
mod full_peers;
mod hashes;
mod identities;
mod install;
mod item;
mod lag;
mod large_cluster;
mod lease_clock;
mod lease_queries;
mod membership;
mod membership_gate;
pub mod meta;
pub mod node;
mod proposals;
mod queue;
mod ranges;
mod replay;
mod requests;
mod reserved;
mod retention;
mod rules;
mod slowness;
mod snapshot;
mod teams;
#[cfg(test)]
mod tests;
mod transfer;
mod tuning;
mod txn_reads;
mod version;
mod voters;
pub mod watch;

pub use boot::{BootError, LogRetention, NodeConfig, Start, Timing, boot};
pub use cluster_time::{ClockSource, ClockStatus};
pub use control_writes::ControlRoom;
pub use effects::{DeferredRead, Effects, LogBatch, StopReason};
pub use node::{FrameError, Node};
pub use replay::StoreReplay;
pub use rules::Rules;
pub use slowness::SlowPart;
pub use synod_groups::tuning::{PlacementReason, TimeoutReason, Tuning};
pub use synod_groups::{BulkRoom, Readers, Storage, Task, run_tasks};
pub use synod_request::{Identity, Member, member, request, request::*};
pub use synod_state::kv::PieceSize;
pub use tuning::TuningStatus;
pub use voters::VoterPolicy;
pub use watch::{StreamId, WatchDelivery, WatchEvent, WatchKind, WatchRequest, WatchSpec};
