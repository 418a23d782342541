//! Size limits of the Redis interface.

/// One command, or all of a transaction. `client-query-buffer-limit` can lower it.
pub const MAX_COMMAND_BYTES: usize = 512 * MIB;

/// The default of `proto-max-bulk-len`.
pub const DEFAULT_BULK_BYTES: usize = 256 * MIB;

/// The user data that one call between nodes, or one stored record, can hold.
pub const MAX_CALL_BYTES: usize = 10 * MIB;

/// A longer encoded call or answer is sent in parts.
pub const MAX_FRAMED_BYTES: usize = MAX_CALL_BYTES + 3 * MIB / 2;

/// The size of those parts.
pub const TRANSFER_PART_BYTES: usize = 2 * MIB;

/// A published message. A longer one would overflow the queue of every subscriber.
pub const MAX_MESSAGE_BYTES: usize = 31 * MIB;

/// The name of a key or a channel: the engine takes keys below 64 KiB.
pub const MAX_KEY_BYTES: usize = 60_000;

/// A string that has grown by `APPEND`, `SETRANGE` or `SETBIT`.
pub const MAX_STRING_BYTES: usize = 512 * MIB;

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
