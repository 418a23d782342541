//! Client APIs as functions: decoded requests in, domain requests out; domain replies in, messages
//! out.
//!
//! The conversions are pure, so the simulator uses them too. Only `etcd::service` is async, and it is only
//! glue. Sockets, TLS and HTTP belong to the server.

pub mod consul;
pub mod dns;
pub mod etcd;
pub mod xds;
