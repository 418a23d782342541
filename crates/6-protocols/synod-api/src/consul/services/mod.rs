//! Maps Consul's catalog to the registry: definitions become instances, and instances become response rows.
//!
//! Consul's nodes are stored as instances of the service [`NODES`]. Their checks therefore work like all
//! others, and a node and its services are always read at one revision.

mod agent;
mod catalog_query;
mod check_definition;
mod consul_fields;
mod definition;
mod host;
mod lookup;
mod prometheus;
mod rows;
mod snapshot;

pub use agent::Agent;
pub use catalog_query::CatalogQuery;
pub use check_definition::{CheckDefinition, DefinedCheck, FOLLOW_REDIRECTS, Heartbeat};
pub(crate) use consul_fields::tagged_address;
pub use consul_fields::{inherits_address, node_of};
pub use definition::{CatalogEntry, CatalogRemoval, ServiceDefinition};
pub use lookup::{
    CheckFinder, CheckLocation, IsTeam, instance_on, is_consul_instance, reserving_team,
    teams_of_ids,
};
pub use snapshot::{CatalogScope, CatalogSnapshot};

/// The name of the Consul node that represents the cluster.
pub const AGENT: &str = "synod";

/// The service whose instances are Consul's nodes. Consul's clients never see it.
pub const NODES: &str = "_consul-nodes";

/// The service whose instances are the members of the cluster.
pub(crate) const SERVERS: &str = "consul";

/// The ID of Consul's agent liveness check.
pub(super) const SERF_HEALTH: &str = "serfHealth";
