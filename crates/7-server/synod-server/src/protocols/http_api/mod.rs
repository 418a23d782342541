//! What the JSON routes below `/synod/v1` have in common, and their OpenAPI document.
//!
//! The document is edited with the routes. `tests/clients/openapi` fails if the two differ.

mod error;
mod fields;
mod format;
mod request;

use std::io;

use axum::Router;
use axum::http::StatusCode;
use axum::routing::get;
use synod_net::response::{JSON, respond};
use synod_protocol::{Context, Protocol, Service, Sockets};

pub(super) use error::ApiError;
pub(super) use fields::{JsonValue, Lease, Payload, Seconds, Traceparent, encode_value};
pub(super) use format::{Format, to_response};
pub(super) use request::{
    Answer, ApiRequest, Call, Callers, check_count, done, parameter, read_body,
};

pub(super) const PROTOCOL: Protocol = Protocol::new(start);

fn start(_: &Context, _: &mut Sockets) -> io::Result<Service> {
    let document = async || respond(StatusCode::OK, JSON, include_str!("openapi.json"));
    Ok(Service::new(Router::new().route("/synod/v1/openapi.json", get(document))))
}
