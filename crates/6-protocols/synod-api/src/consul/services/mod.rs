//! The registry in Consul's words: definitions become instances, instances become rows of answers.
//!
//! Consul's nodes are instances, too, of the service [`NODES`]. So their checks are probed, reported to and
//! shown like all others, and a node and its services are always seen at one revision.

mod agent;
mod check_definition;
mod definition;
mod foreign;
mod listing;
mod lookup;
mod prometheus;
mod rows;
mod scene;

pub use agent::Agent;
pub use check_definition::{CheckDefinition, DefinedCheck, FOLLOW_REDIRECTS, Heartbeat};
pub use definition::{CatalogEntry, CatalogRemoval, ServiceDefinition};
pub use foreign::{inherits_address, node_of};
pub use listing::Listing;
pub use lookup::{CheckFinder, CheckPlace, instance_on, is_by_consul};
pub use scene::{Part, Scene};

/// The node that the cluster is.
pub const AGENT: &str = "synod";

/// The service whose instances are Consul's nodes. Consul's clients never see it.
pub const NODES: &str = "_consul-nodes";

/// The service whose instances are the members of the cluster.
pub(crate) const SERVERS: &str = "consul";

/// The check by which Consul says that an agent lives.
pub(super) const SERF_HEALTH: &str = "serfHealth";
