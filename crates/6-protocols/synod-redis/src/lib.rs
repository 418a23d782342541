//! Redis client connections over any byte stream.
//!
//! A node has one [`RedisService`] for the shared keys, and one for each team that uses it (`teams`). Each
//! connection is a `session`, which handles connection-level commands itself and sends all others, a pipeline
//! at a time, to partition leaders (`partition_client`). `subscriptions` fetches the messages for all
//! subscribers of a service.

mod acl_log;
mod client;
mod connections;
mod host;
mod inspector;
mod latency;
mod mode;
mod node_settings;
mod notify;
mod partition_client;
mod running_scripts;
mod service;
mod session;
pub mod sites;
mod stats;
mod subscriptions;
mod teams;
mod topology;
mod tracking;

use synod_base::lock as locked;

pub use host::{Access, Address, ConnectionAddrs, Host, ProcessStats, RdbFile, ServiceStats};
pub use inspector::{InspectError, Inspector};
pub use mode::RedisMode;
pub use service::RedisService;
