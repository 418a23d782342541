//! The Rust SDK: the `Kv` trait (for the node in this process, a remote Synod or an etcd cluster) and the
//! coordination primitives built on it: locks, semaphores, barriers, elections, IDs, counters, channels and
//! `select`.

#[doc(hidden)]
pub mod audit;
pub mod background;
pub mod barrier;
mod cas;
mod changes;
pub mod channel;
mod cluster_clock;
mod compaction;
pub mod conformance;
pub mod counter;
mod deprecated;
pub mod election;
pub mod embedded;
pub mod error;
pub mod fence;
pub mod id;
pub mod ids;
pub mod kv;
pub mod lock;
mod lock_mode;
pub mod mirror;
mod once;
mod queue;
pub mod remote;
pub mod select;
pub mod session;
pub mod single_node;
pub mod snapshot;
pub mod striped;
mod swap;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod watcher;
pub mod wire;

pub use cluster_clock::{ClusterClock, system_time, system_time_ms};
pub use compaction::retry_if_compacted;
pub use embedded::{Embedded, Inbound, NodeHandle, WatchStream};
pub use error::{Advice, ClientError};
pub use kv::{Answer, Consistency, Deleted, Kv, LeaseGranted, WatchBatch};
pub use queue::OwnershipError;
pub use remote::{Access, Credentials, EndpointStatus, Remote, RemoteOptions};
pub use session::Session;
pub use snapshot::{RemoteSnapshot, SnapshotChunk, SnapshotChunks, SnapshotSource};
pub use synod_request::{
    Happened, Header, LeaseTimeToLive, Member, RequestError, WatchEvent, WatchSpec,
};
pub use watcher::Watcher;

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::{SnapshotPiece, SnapshotPieces};
