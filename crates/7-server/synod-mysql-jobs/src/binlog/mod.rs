//! Learns from a server's binlog which rows have changed.

mod changes;
mod decoder;
mod follower;
mod rows;

pub use changes::{Checkpoint, RowKey};
pub use follower::{Follower, binlog_status, create_barrier, starting_point};
