//! Delivers the outboxes of table partitions, and the changes of key prefixes, to topics and task queues.
//!
//! Each node has one [`Relay`], which keeps no durable state. A destination stores a cursor with what it
//! receives, so any number of relays may deliver the same messages, and each arrives once.

mod admin;
mod envelope;
mod error;
mod key_feed;
mod lag;
mod outbox_worker;
mod relay;
mod schema;
mod sink;
mod supervisor;

pub use admin::{FEEDS_PATH, FeedReport};
pub use lag::Lag;
pub use relay::Relay;
pub use sink::task_of;
