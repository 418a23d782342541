//! Kafka's protocol as plain types: messages, error codes and record batches.
//!
//! The messages are declared here instead of taken from the `kafka-protocol` crate, whose decoder reserves
//! memory for whatever element count a request states.

#[macro_use]
mod codec;

mod api;
pub mod batch;
mod compression;
mod error_code;
mod frame;
pub mod message_set;
pub mod messages;
mod record;
#[cfg(test)]
mod tests;
pub mod topic_id;

pub use api::{APIS, Api, Latest, Request};
pub use codec::{Field, MalformedMessage, Reader, Writer};
pub use compression::{Compression, MAX_UNCOMPRESSED_BYTES};
pub use error_code::{ErrorCode, KafkaError};
pub use frame::{RequestHeader, decode_response, encode_request};
pub use record::{Record, RecordRef, Records};
