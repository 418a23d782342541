//! xDS v3, state of the world, for gRPC's clients: `xds:///NAME` is the service of that name in the registry.
//!
//! `resources.rs` says a service in Envoy's words, `stream.rs` decides what one client is told when.

mod resources;
mod stream;

pub use resources::{Kind, Resources};
pub use stream::{Stream, TooManyNames, Update};

#[cfg(test)]
mod tests;
