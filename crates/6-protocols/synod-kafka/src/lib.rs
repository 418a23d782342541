//! A Kafka broker over any byte stream.
//!
//! Each node has one [`Broker`]. It keeps no durable state: topics are in the table catalog, records in
//! their partitions (`synod-topic-log`), and groups and transactions in the coordinator's partition
//! (`synod-topic-coordinator`). Any broker can serve any request by forwarding it. Kafka's clients are sent
//! to a partition's leader, which saves that hop.

mod acl;
mod apis;
mod audit;
mod broker;
mod cleaner;
mod config;
mod connection;
mod delivery;
mod expired;
mod group_catalog;
mod host;
mod in_sync;
mod maintenance;
mod placement;
mod quotas;
mod scram;
mod session;
mod teams;
mod throttle;
mod topic_uuid;
mod topics;
mod used_names;

pub use acl::Acl;
pub use audit::outcome_of;
pub use broker::{Broker, BrokerOptions, Counters};
pub use config::{ConfigFlags, Settings, own_config};
pub use delivery::Delivery;
pub use host::{Access, Address, Addresses, Host, Resource, Unrestricted, Users};
pub use scram::{Credential, CredentialChanges, Mechanism, ScramLogin};
pub use session::CloseReason;
#[doc(hidden)]
pub use teams::TeamIds;
pub use used_names::UsedNames;
