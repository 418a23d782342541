//! Whether this node is healthy, is ready, and can be stopped. `protocols/health.rs` has the routes.

mod node;
mod quorum;
mod replicas;
mod stop_check;

pub(crate) use node::{NodeHealth, Unhealthy};
pub(crate) use replicas::cluster_view;
pub(crate) use stop_check::StopCheck;
