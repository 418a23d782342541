//! The record of one request or TCP connection. However it ends, it is counted and logged exactly once.

use std::sync::Arc;

use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use tokio::time::Instant;
use tonic::Code;

use super::grpc;
use super::rejection::Rejection;
use crate::access_log::Entry;
use crate::downstream::Client;
use crate::metrics::{NO_ROUTE, RouteMetrics};
use crate::routes::LiveRoute;
use crate::upstream::Endpoint;

pub(super) struct Exchange {
    pub client: Arc<Client>,
    pub started: Instant,
    pub has_valid_framing: bool,
    pub is_grpc: bool,
    /// A gRPC client's deadline for the whole call.
    pub deadline: Option<Instant>,
    pub route: Option<Arc<LiveRoute>>,
    pub rejection: Option<Rejection>,
    pub grpc_status: Option<Code>,
    pub response_bytes: u64,
    status: Option<u16>,
    attempts: u32,
    entry: Option<Box<Entry>>,
}

impl Exchange {
    /// A TCP connection has no `request`.
    pub fn new(client: Arc<Client>, request: Option<&Parts>) -> Exchange {
        let has_valid_framing = client.activity().on_request();
        Exchange {
            entry: client.state.access_log.as_ref().map(|_| Box::new(entry(&client, request))),
            client,
            started: Instant::now(),
            has_valid_framing,
            is_grpc: request.is_some_and(synod_routing::headers::is_grpc),
            deadline: None,
            route: None,
            rejection: None,
            grpc_status: None,
            response_bytes: 0,
            status: None,
            attempts: 0,
        }
    }

    pub fn on_attempt(&mut self, endpoint: &Endpoint) {
        self.attempts += 1;
        if self.attempts > 1 {
            self.count(|metrics| metrics.retries.inc());
        }
        if let Some(entry) = &mut self.entry {
            entry.instance = Some(endpoint.instance().to_owned());
        }
    }

    pub fn on_response(&mut self, status: u16) {
        self.status = Some(status);
        self.count(|metrics| metrics.on_response(status, self.started.elapsed()));
    }

    fn count<T>(&self, update: impl FnOnce(&RouteMetrics) -> T) {
        match &self.route {
            Some(route) => update(&route.metrics),
            None => update(&self.client.state.metrics.route(NO_ROUTE)),
        };
    }
}

impl Drop for Exchange {
    fn drop(&mut self) {
        self.client.activity().on_request_end();
        let status = self.status.or(self.rejection.map(Rejection::status)).unwrap_or(CLIENT_CLOSED);
        if self.status.is_none() {
            self.on_response(status);
        }
        let is_error = match self.rejection {
            Some(rejection) => rejection.status() >= 500,
            None => status >= 500 || self.grpc_status.is_some_and(grpc::is_server_error),
        };
        if is_error {
            self.count(|metrics| metrics.errors.inc());
        }
        if let Some(Rejection::RateLimited { .. }) = self.rejection {
            self.count(|metrics| metrics.rate_limited.inc());
        }
        if let (Some(log), Some(entry)) = (&self.client.state.access_log, &mut self.entry) {
            entry.route = self.route.as_ref().map(|route| route.config.name.clone());
            entry.attempts = self.attempts;
            entry.status = status;
            entry.grpc_status = self.grpc_status.map(|code| code as u8);
            entry.error = self.rejection.map(Rejection::name);
            entry.response_bytes = self.response_bytes;
            entry.duration_ms = self.started.elapsed().as_micros() as f64 / 1e3;
            log.append(entry);
        }
    }
}

fn entry(client: &Client, request: Option<&Parts>) -> Entry {
    let text = |value: &HeaderValue| String::from_utf8_lossy(value.as_bytes()).into_owned();
    let Some(request) = request else {
        return Entry {
            client: text(&client.peer.address),
            protocol: "TCP".into(),
            ..Entry::default()
        };
    };
    let header = |name| request.headers.get(name).map(text);
    Entry {
        client: text(
            &client.peer.client_address(&request.headers, &client.state.options.trusted_proxies),
        ),
        protocol: format!("{:?}", request.version),
        method: Some(request.method.to_string()),
        host: synod_routing::headers::host(request).as_ref().map(text),
        path: Some(request.uri.path().to_owned()),
        user_agent: header("user-agent"),
        request_id: header("x-request-id"),
        traceparent: header("traceparent"),
        ..Entry::default()
    }
}

/// nginx's status for a client that left before the response, which log tools know.
const CLIENT_CLOSED: u16 = 499;
