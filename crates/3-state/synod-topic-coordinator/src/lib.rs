//! Kafka's group and transaction coordinator as a state machine.
//!
//! One partition holds all consumer groups, their offsets, and all transactions, so a transaction commits
//! its offsets without a further protocol. Its leader keeps everything in memory, and logs the records that
//! it changes. Heartbeats change none. Brokers read the catalog for it, and write the markers.

mod assignor;
mod call;
mod catalog;
mod classic;
mod consumer;
mod context;
mod conversion;
mod coordinator;
mod embedded;
mod group;
mod records;
#[cfg(test)]
mod tests;
mod transactions;

pub use call::{
    Call, Client, Committer, ConsumerHeartbeat, GroupCall, HeartbeatReply, Markers, Offset,
    Offsets, PartitionId, Subscription, TopicId, TxnCall, TxnReply,
};
pub use catalog::{Catalog, CatalogEntries, GroupSettings};
pub use coordinator::{Coordinator, SharedState};
pub use records::{Change, adapt_restored, committed_transactions};
pub use transactions::{Transaction, TxnState};
