//! The partition host: all consensus groups of a node except the coordination group.
//!
//! [`PartitionHost`] runs consensus for every replica, as a part of the node's turn. It never runs a
//! command. A replica's state is a [`Partition`], which the host lends to the executor inside a
//! [`Task`]. The executor runs tasks on any thread and returns them. So a long command delays its own
//! partition, while that partition's heartbeats and votes continue.
//!
//! Host and tasks are deterministic: they use no clock, thread or socket.

mod barrier;
mod caller;
mod config;
mod duplicates;
mod effects;
mod file_lists;
mod full_peers;
mod host;
mod kinds;
mod leases;
mod led_outboxes;
mod logged;
mod marks;
mod message;
mod outbox;
mod partition;
mod peer_reads;
mod peers;
mod readers;
mod record;
mod replay;
mod replica;
mod restore;
mod round;
mod task;
#[cfg(test)]
mod tests;
mod throttle;
mod transfer_queue;
mod transfer_rate;
pub mod tuning;
mod view;
mod work;

pub use barrier::Barrier;
pub use config::{COORDINATION, HostConfig, Timing};
pub use duplicates::Duplicates;
pub use effects::{LogBatch, StopReason};
pub use full_peers::FullPeers;
pub use host::{BulkRoom, MEMBER_CHECK_INTERVAL, OpenError, PartitionHost, term_at};
pub use kinds::{KINDS, replicated_part};
pub use led_outboxes::LedOutboxes;
pub use logged::Logged;
pub use marks::Marks;
pub use message::{HOST_FRAME_TAG, is_transfer_frame};
pub use partition::{
    ApplyError, Batching, DirectExecution, DirectInput, Execution, HeldReply, Kind, LeaderInput,
    MemoryLimits, OpenContext, Partition, PartitionStatus,
};
pub use peer_reads::PeerRead;
pub use readers::{Reader, Readers};
pub use replay::PartitionReplay;
pub use restore::{ReplicaRestore, RestoredGroup, first_id_at};
pub use transfer_rate::TransferRate;
pub use view::Storage;
pub use work::{Task, run_tasks};
