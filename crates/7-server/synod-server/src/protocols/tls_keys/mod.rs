//! The private keys that the cluster keeps for the mesh and for the gateways' ACME certificates.
//!
//! `api.rs` checks rights, `authority.rs` signs identities and roots, and `table.rs` stores the keys.

mod api;
mod authority;
mod table;

pub(super) use api::{PROTOCOL, validity_of_identities};
