//! What the gateway decides, without sockets. `synod-gateway` does the IO.
//!
//! `route.rs` is the route file's schema, `table.rs` finds a request's route, and `store.rs` keeps the
//! versions of the file in a [`Kv`](synod_client::Kv). `backend.rs` chooses an instance, and `rate_limit/`
//! divides limits among gateways. `framing.rs`, `headers.rs` and `websocket.rs` have the rules for messages.
//! `actions/` has what a route does besides forwarding.

pub mod actions;
pub mod authors;
pub mod backend;
pub mod breaker;
pub mod calls;
pub mod compatibility;
pub mod framing;
mod guards;
pub mod headers;
pub mod key_api;
mod keys;
pub mod mesh;
pub mod network;
mod outlier;
pub mod page;
pub mod rate_limit;
pub mod route;
pub mod secrets;
pub mod status;
pub mod store;
pub mod table;
#[cfg(test)]
mod tests;
pub mod trace;
mod validation;
pub mod websocket;
