//! xDS v3, state of the world, for gRPC's clients and Envoy. Resources are named after services.
//!
//! `resources.rs` converts a service to Envoy's resources, and `stream.rs` decides what to send to each
//! client.

mod profile;
mod resources;
mod stream;

pub use resources::{Kind, Resources};
pub use stream::{Stream, TooManyNames, Update};

#[cfg(test)]
mod tests;
