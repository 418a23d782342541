//! xDS v3, state of the world, for gRPC's clients: `xds:///NAME` is the service of that name in the registry.
//!
//! `resources.rs` converts a service to Envoy's resources, and `stream.rs` decides what to send to each
//! client.

mod resources;
mod stream;

pub use resources::{Kind, Resources};
pub use stream::{Stream, TooManyNames, Update};

#[cfg(test)]
mod tests;
