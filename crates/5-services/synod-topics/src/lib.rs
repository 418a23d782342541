//! The Rust client for topics. It sends Kafka's requests over the client port, or to a node in the same
//! process, so it needs no Kafka listener. Any node serves any partition for it.

mod client;
mod error;

pub use client::{CALL_PATH, MAX_CALL_BYTES, TopicClient, Transport};
pub use error::TopicError;
pub use synod_kafka_wire::{self as kafka, ErrorCode, Record};
