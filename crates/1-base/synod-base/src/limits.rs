//! Limits that several crates share, each with its unit and reason. Other limits are defined where they are
//! used.

/// The default limit on a client request, as in etcd (1.5 MiB).
pub const MAX_REQUEST_BYTES: usize = 1536 * 1024;

/// The highest configurable request limit, which is the most that etcd recommends. A request over
/// [`MAX_ENTRY_BYTES`] gets a log entry of its own.
pub const LARGEST_REQUEST_BYTES: usize = 10 * 1024 * 1024;

/// The default limit on operations in one branch of a transaction, as in etcd.
pub const MAX_TXN_OPS: usize = 128;

/// The highest configurable limit on operations in one branch, and the most that a log entry may contain.
pub const LARGEST_TXN_OPS: usize = 16 * 1024;

/// The recursion limit of `prost`, which prevents stack overflows.
const MAX_MESSAGE_DEPTH: usize = 100;

/// The maximum nesting of transactions. Each level takes two nested messages, and the innermost response
/// one more, which a client must still be able to decode. (In etcd, the limit of 128 operations bounds the
/// depth.)
pub const MAX_TXN_DEPTH: usize = (MAX_MESSAGE_DEPTH - 1) / 2;

/// Largest frame between nodes, in bytes. A frame carries one message, at most one batch of
/// entries; the receiver refuses a longer declared length before it allocates.
pub const MAX_PEER_FRAME_BYTES: usize = 16 * 1024 * 1024;

/// Commands waiting in a node for their entry to be applied; one more is refused as overload.
pub const MAX_WAITING_PROPOSALS: usize = 16 * 1024;

/// Largest payload of one log entry, in bytes: one batch of commands. A single request may exceed
/// the target, never the frame.
pub const MAX_ENTRY_BYTES: usize = 4 * 1024 * 1024;

/// The size of the chunks in which a snapshot is sent to a follower.
pub const SNAPSHOT_CHUNK_BYTES: usize = 1024 * 1024;

const _: () = assert!(MAX_REQUEST_BYTES < LARGEST_REQUEST_BYTES);
const _: () = assert!(LARGEST_REQUEST_BYTES + SNAPSHOT_CHUNK_BYTES < MAX_PEER_FRAME_BYTES);
const _: () = assert!(MAX_ENTRY_BYTES + SNAPSHOT_CHUNK_BYTES < MAX_PEER_FRAME_BYTES);
