//! Client connections. `connection.rs` serves one, `stream.rs` observes its bytes, and `activity.rs` decides
//! when it is too slow or idle. `connect.rs` accepts the tunnels of a mesh proxy's clients. `admission.rs`
//! keeps a backlog of requests from delaying responses.

mod activity;
mod admission;
mod connect;
mod connection;
mod stream;

pub(crate) use activity::{STALL_GRACE, TICK};
pub(crate) use connection::{Client, PortKind, serve};
