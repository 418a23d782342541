//! The way of one request. `service.rs` validates and routes it, `outgoing.rs` rewrites it for the service,
//! `attempts.rs` sends and retries it, and `response_body.rs` or `tunnel.rs` relays the rest. `exchange.rs`
//! records it in the metrics and the access log. `actions/` wraps these steps for a route with actions.

mod actions;
mod attempts;
mod buffer_file;
mod exchange;
mod failed_calls;
mod grpc;
pub(crate) mod limits;
mod memory;
mod outgoing;
mod prefetch;
mod rejection;
mod request_body;
mod response_body;
mod service;
mod tcp;
mod tunnel;
mod upgrade;

pub(crate) use failed_calls::FailedCalls;
pub(crate) use outgoing::Outgoing;
pub(crate) use rejection::Rejection;
pub(crate) use response_body::OpenResponses;
pub(crate) use service::Proxy;
pub(crate) use tcp::forward_tcp;
