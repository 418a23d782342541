//! Kafka's group and transaction coordinator as a state machine.
//!
//! One partition holds all consumer groups, their offsets, and all transactions, so a transaction commits
//! its offsets without a further protocol. Its leader keeps everything in memory, and logs the records that
//! it changes. Heartbeats change none. It knows topics only by ID, and brokers write the markers.

mod assignor;
mod call;
mod classic;
mod consumer;
mod context;
mod coordinator;
mod group;
mod records;
#[cfg(test)]
mod tests;
mod transactions;

pub use call::{
    Call, Client, Committer, ConsumerHeartbeat, GroupCall, HeartbeatReply, Markers, Offset,
    Offsets, PartitionId, Subscription, TopicId, TxnCall, TxnReply,
};
pub use coordinator::{Coordinator, RETENTION_MS, TxnActivity};
pub use records::{Change, adapt_restored};
pub use transactions::{Transaction, TxnState};
