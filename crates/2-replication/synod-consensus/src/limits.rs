//! The limits that both protocols share.

/// Entries in one append message, in bytes; one entry may be larger.
pub(crate) const MAX_APPEND_TARGET_BYTES: u64 = 1024 * 1024;

/// Append messages to one follower that may be unanswered.
pub(crate) const MAX_APPENDS_IN_FLIGHT: usize = 256;

/// Payload bytes a leader holds uncommitted; proposals beyond are refused as overload.
pub(crate) const MAX_UNCOMMITTED_BYTES: u64 = 64 * 1024 * 1024;

/// Unsynced payload bytes above which a follower drops appends, for example while its disk is full. The
/// leader resends them. On a leader, unsynced entries count as uncommitted.
pub(crate) const MAX_UNSYNCED_BYTES: usize = 64 * 1024 * 1024;

/// Committed bytes in one output; else a restart would hand out the whole log at once.
pub(crate) const MAX_COMMITTED_BYTES_PER_OUTPUT: u64 = 16 * 1024 * 1024;

const _: () = assert!(MAX_UNCOMMITTED_BYTES >= MAX_APPEND_TARGET_BYTES);

/// What an entry counts for beyond its payload when messages are filled up to a size.
pub(crate) const ENTRY_OVERHEAD_BYTES: usize = 16;

/// Terms and positions above this are refused: adding to them must not overflow.
pub(crate) const MAX_POSITION: u64 = u64::MAX >> 1;
