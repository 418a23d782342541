//! Size limits of the Redis interface.

/// One command, or all of a transaction: it must fit into a frame between nodes.
pub const MAX_COMMAND_BYTES: usize = 10 * MIB;

/// The name of a key or a channel: the engine takes keys below 64 KiB.
pub const MAX_KEY_BYTES: usize = 60_000;

/// A string that has grown by `APPEND`, `SETRANGE` or `SETBIT`.
pub const MAX_STRING_BYTES: usize = 512 * MIB;

/// What one command, script or transaction may change: it is in the memory of every replica at once.
pub const MAX_CHANGE_BYTES: usize = 128 * MIB;

/// The bytes that one command, script or transaction may read, including an overhead per element. It bounds
/// how long other commands wait.
pub const MAX_READ_BYTES: usize = 256 * MIB;

/// The total size of the keys that one command transfers between partitions.
pub const MAX_CROSS_BYTES: usize = 8 * MIB;

/// The error message for exceeding [`MAX_CROSS_BYTES`].
#[must_use]
pub fn cross_partition_limit_error() -> String {
    let limit =
        format!("keys in different partitions exceed the limit of {} MiB", MAX_CROSS_BYTES / MIB);
    format!("CROSSSLOT {limit} per command; give them a common {{tag}}")
}

/// Databases that `SELECT` chooses from.
pub const DATABASES: u32 = 16;

const MIB: usize = 1024 * 1024;
