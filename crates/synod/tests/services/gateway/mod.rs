//! The gateway, between real clients and real services, and Synod as Envoy's control plane.

mod actions;
mod backend;
mod bad_input;
mod client;
mod clients;
mod envoy;
mod forwarding;
mod logins;
mod memory;
mod mesh;
mod mesh_setup;
mod nginx;
mod observability;
mod ordinary_messages;
mod rate_limits;
mod resilience;
mod restarts;
mod routes;
mod setup;
mod static_files;
mod teams;
mod tls;
mod traces;
