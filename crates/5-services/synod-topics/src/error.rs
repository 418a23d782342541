//! The errors of topic operations.

use synod_client::ClientError;
use synod_kafka_wire::{ErrorCode, KafkaError, MalformedMessage};
use thiserror::Error;

/// A failed topic request.
#[derive(Debug, Error)]
#[non_exhaustive]
pub enum TopicError {
    /// The cluster responded with an error code.
    #[error(transparent)]
    Kafka(#[from] KafkaError),
    /// No node responded, or the user was refused.
    #[error(transparent)]
    Client(#[from] ClientError),
    #[error(transparent)]
    Malformed(#[from] MalformedMessage),
    #[error("this server does not support topics: it is etcd or an older version of Synod")]
    Unsupported,
}

impl From<ErrorCode> for TopicError {
    fn from(code: ErrorCode) -> Self {
        TopicError::Kafka(code.into())
    }
}
