//! Keys, watches and leases through the [`Kv`] trait, and the coordination primitives built on it.
//!
//! [`Embedded`] uses the node in this process, and [`Remote`] a Synod or etcd cluster.

pub use synod_client::{
    Access, Advice, Answer, ClientError, Consistency, Credentials, Deleted, Embedded,
    EndpointStatus, Happened, Header, Kv, LeaseGranted, LeaseTimeToLive, Member, NodeHandle,
    OwnershipError, Remote, RemoteOptions, RemoteSnapshot, RequestError, Session, SnapshotChunk,
    WatchBatch, WatchEvent, WatchSpec, Watcher,
};

#[doc(hidden)]
pub use synod_client::{
    Inbound, SnapshotChunks, SnapshotPiece, SnapshotPieces, SnapshotSource, WatchStream,
    conformance, embedded, error, kv, remote, session, snapshot, watcher, wire,
};

/// Waits until a number of processes have arrived.
pub mod barrier {
    pub use synod_client::barrier::{BarrierError, wait};
}

/// Bounded FIFO channels between processes. A message is lost if its receiver crashes.
pub mod channel {
    pub use synod_client::channel::{Channel, ChannelError};
}

/// Atomic counters.
pub mod counter {
    pub use synod_client::counter::{Counter, CounterWatch, NumberError};
}

/// Leader election.
pub mod election {
    pub use synod_client::election::{
        Leadership, Observer, OwnershipError, campaign, leader, lost, observe, proclaim, resign,
    };
}

/// Writes that succeed only while a lock or a leadership is held.
pub mod fence {
    pub use synod_client::fence::Fenced;
}

/// Unique integers.
pub mod id {
    pub use synod_client::id::IdAllocator;
}

/// Unique IDs that are ordered by time.
pub mod ids {
    pub use synod_client::ids::{
        IdError, IdSettings, IdSource, Layout, Parts, Uuids, private_address,
    };
}

/// Exclusive and shared locks. An owner that pauses can lose its lock without knowing, so it should write
/// through [`LockHeld::fence`](lock::LockHeld::fence).
pub mod lock {
    pub use synod_client::lock::{
        LockHeld, OwnershipError, acquire, lock, lock_all, lock_shared, lost, release, release_key,
        try_acquire, try_lock, try_lock_shared, unlock,
    };
}

/// An in-memory copy of a key range, kept current by a watch.
pub mod mirror {
    pub use synod_client::mirror::{Mirror, Records};
}

/// Waits for the first of several operations.
pub mod select {
    pub use synod_client::select::{Choice, SelectError, Selected, Won, select};
}

/// Counters for many concurrent writers.
pub mod striped {
    pub use synod_client::striped::StripedCounter;
}

/// TLS for connections to a cluster.
pub mod tls {
    pub use synod_client::tls::{Authorities, PemError, Tls, Trust};
    #[doc(hidden)]
    pub use synod_client::tls::{
        authorities, certified_key, client_config, provider, reason, reason_of_io, revocations,
        server_name, system_authorities, version1,
    };
}
