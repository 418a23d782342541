//! A partition's outbox: the messages of its committed transactions and the changes for its table's feeds.
//!
//! They are written in the same batch as the rows, and stay until a relay has delivered them
//! (`synod-feeds`). Each has a sequence number that increases within the partition, also across restores, so
//! a destination recognizes what it already has.

mod commands;
mod export;
mod feeds;
mod queues;
#[cfg(test)]
mod tests;
mod view;

pub use export::OutboxExport;
pub(super) use queues::Outbox;
pub use view::{OutboxView, QueueView};
