//! The list of protocols, and those that are too small for a crate of their own.
//!
//! `built_in.rs` starts the parts that need the server's internals and are always present.

pub(crate) mod alerts;
pub(crate) mod audit;
mod background;
mod backups;
mod built_in;
mod call_graph;
mod compaction;
pub(crate) mod consul;
mod coordination;
pub(crate) mod directory;
pub(crate) mod dns;
mod endpoints;
mod etcd;
mod etcd_move;
mod feeds;
mod file_scrub;
mod file_sync;
pub(crate) mod gateway;
mod gateway_page;
mod health;
mod http_api;
mod jobs;
mod json;
mod memory;
mod passwords;
mod peer_exchange;
mod quarantine;
mod quotas;
mod readable;
mod reflection;
pub(crate) mod released;
mod security_warnings;
pub(crate) mod services;
mod slow_node;
pub(crate) mod tables;
mod teams;
mod tls_keys;
mod topic_metrics;
mod topics;
pub(crate) mod tuning;
pub(crate) mod voters;
pub(crate) mod zone;

use synod_protocol::Protocol;

pub(crate) use built_in::{ServerContext, start};
pub(crate) use peer_exchange::PeerPort;
pub(crate) use tables::healing::keep_deleted;

/// The protocols that a server runs by default. Flags and start-up lines appear in this order.
pub const PROTOCOLS: &[Protocol] = &[
    synod_redis_server::PROTOCOL,
    synod_kafka_server::PROTOCOL,
    synod_mysql_server::PROTOCOL,
    synod_s3_server::PROTOCOL,
    synod_sites_server::PROTOCOL,
    consul::PROTOCOL,
    dns::PROTOCOL,
    gateway::PROTOCOL,
    tls_keys::PROTOCOL,
    http_api::PROTOCOL,
    topics::PROTOCOL,
    coordination::PROTOCOL,
    services::PROTOCOL,
    tables::PROTOCOL,
    zone::PROTOCOL,
    voters::PROTOCOL,
    synod_files_server::PROTOCOL,
    quotas::PROTOCOL,
    teams::PROTOCOL,
    passwords::PROTOCOL,
    etcd_move::PROTOCOL,
    audit::PROTOCOL,
    feeds::PROTOCOL,
    tuning::PROTOCOL,
    reflection::PROTOCOL,
    synod_console::PROTOCOL,
];
