//! The mesh, certificates from an ACME server, and login pages.

#![allow(dead_code, reason = "the tests in `services` use the rest")]

mod acme;
#[path = "../../services/gateway/backend.rs"]
mod backend;
#[path = "../../services/gateway/client.rs"]
mod client;
mod login;
mod mesh;
mod mesh_readiness;
mod mesh_requests;
#[path = "../../services/gateway/mesh_setup.rs"]
mod mesh_setup;
#[path = "../../services/gateway/setup.rs"]
mod setup;
