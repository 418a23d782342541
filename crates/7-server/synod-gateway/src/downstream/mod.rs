//! Client connections. `connection.rs` serves one, `stream.rs` observes its bytes, and `activity.rs` decides
//! when it is too slow or idle.

mod activity;
mod connection;
mod stream;

pub(crate) use activity::{STALL_GRACE, TICK};
pub(crate) use connection::{Client, PortKind, serve};
