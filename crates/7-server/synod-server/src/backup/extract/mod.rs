//! Reads a topic, a directory, a queue or keys from a backup, so that a client can write them into a cluster.
//!
//! A backup has segments and chunks in another order than a client needs them. So they are first copied to a
//! [`Scratch`] directory, and read there by their own state machines. That also verifies all of them before
//! the cluster is changed.

mod directory;
mod keys;
mod outboxes;
mod queue;
mod redis;
mod scratch;
mod topic;

pub use directory::ExtractedDirectory;
pub use keys::{ExtractedKey, ExtractedKeys};
pub use queue::ExtractedQueue;
pub use redis::extract_redis_keys;
pub use scratch::{ExtractError, Scratch};
pub use topic::ExtractedTopic;
