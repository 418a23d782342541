//! The Rust SDK: the `Kv` trait (served by the node in this process, by a remote Synod, or by an etcd
//! cluster), and what processes coordinate with over it: locks, semaphores, barriers, elections, ids,
//! counters, channels, and waiting for the first of several.

pub mod barrier;
mod cas;
mod changes;
pub mod channel;
pub mod conformance;
pub mod counter;
pub mod election;
pub mod embedded;
pub mod error;
pub mod fence;
pub mod id;
pub mod ids;
pub mod kv;
mod line;
pub mod lock;
pub mod mirror;
mod once;
mod queue;
pub mod remote;
pub mod select;
pub mod session;
pub mod snapshot;
pub mod striped;
mod swap;
#[cfg(test)]
mod tests;
pub mod tls;
pub mod watcher;
pub mod wire;

pub use embedded::{Embedded, Inbound, NodeHandle, WatchStream};
pub use error::{Advice, ClientError};
pub use kv::{Answer, Consistency, Deleted, Kv, LeaseGranted, WatchBatch};
pub use queue::OwnershipError;
pub use remote::{Access, Credentials, EndpointStatus, Remote, RemoteOptions};
pub use session::Session;
pub use snapshot::{RemoteSnapshot, SnapshotPiece, SnapshotPieces, SnapshotSource};
pub use synod_request::{
    Happened, Header, LeaseTimeToLive, Member, RequestError, WatchEvent, WatchSpec,
};
pub use watcher::Watcher;
