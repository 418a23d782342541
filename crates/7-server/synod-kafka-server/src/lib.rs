//! Connects the Kafka broker (`synod-kafka`) to a server: its port, the SDK's gRPC method, users and metrics.

mod access;
mod accounts;
mod addresses;
mod client;
mod console;
mod credentials;
mod doctor;
mod grpc;
mod metrics;
mod protocol;
mod rights;
mod server;
mod topic_clients;

pub use access::TopicAccess;
pub use protocol::{
    ADVERTISE_KAFKA, AUTO_CREATE_TOPICS, KAFKA_CONFIG, LISTENER, PROTOCOL, TOPIC_PARTITIONS,
    broker_options,
};
pub use rights::{may_produce, may_restore};
