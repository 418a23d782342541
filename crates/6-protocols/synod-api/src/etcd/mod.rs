//! The etcd v3 API over a node.
//!
//! There is one file per service, with two pure functions per call: message to [`synod_request::Request`],
//! and [`synod_request::Reply`] to message. Requests that etcd's API layer rejects are rejected here with
//! the same codes and messages (`error.rs`), so they never reach the node. `service/` serves the calls over
//! a [`synod_client::NodeHandle`].

pub mod auth;
pub mod cluster;
pub mod common_name;
pub mod error;
pub mod header;
pub mod json;
pub mod kv;
pub mod lease;
pub mod maintenance;
pub mod schema;
pub mod service;
pub mod txn;
pub mod watch;

pub use error::Rejection;

/// The etcd version reported to clients, which use it to detect features (kube-apiserver requires at least
/// 3.5.13). It is unrelated to Synod's own version.
pub const API_VERSION: &str = "3.6.14";

/// The etcd cluster and storage version reported alongside [`API_VERSION`].
pub const CLUSTER_VERSION: &str = "3.6.0";
