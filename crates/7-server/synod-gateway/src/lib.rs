//! The gateway: a proxy for HTTP/1.1, HTTP/2, gRPC, WebSocket and TCP in front of registered services. It
//! needs only a [`Kv`](synod_client::Kv), so it runs alone or in a node. `synod-routing` makes its decisions.
//!
//! A request passes through `downstream/` (the client's connection), `proxy/` (routing, retries and
//! timeouts) and `upstream/` (connections to instances). `gateway.rs` starts and stops everything, and
//! `control.rs` follows the store. `mesh/` makes it a mesh proxy, and `acme/` gets its certificates.

mod access_log;
mod acme;
mod admin;
mod control;
mod downstream;
mod gateway;
mod key_service;
mod mesh;
mod metrics;
mod options;
mod password_queue;
mod proxy;
mod routes;
mod secrets;
mod spans;
mod state;
mod upstream;

pub use acme::{Acme, AcmeOptions, CertificateStatus};
pub use control::Snapshots;
pub use gateway::{Gateway, GatewayError};
pub use key_service::{KeyError, KeyService};
pub use mesh::{Credentials, Inbound, Member, MemberOptions, SidecarOptions};
pub use options::{FileSource, GatewayOptions, Listeners};
