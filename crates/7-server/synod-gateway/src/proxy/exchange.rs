//! The record of one request or TCP connection. However it ends, it is counted and logged exactly once.

use std::sync::Arc;

use hyper::header::HeaderValue;
use hyper::http::request::Parts;
use synod_routing::headers::{self, X_REQUEST_ID};
use synod_routing::trace::request_id_digits;
use tokio::time::Instant;
use tonic::Code;

use super::grpc;
use super::rejection::Rejection;
use crate::access_log::Entry;
use crate::downstream::Client;
use crate::metrics::{NO_ROUTE, RouteMetrics};
use crate::routes::{Attempt, LiveRoute};
use crate::spans::Span;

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
    /// The request has no header that the gateway must change.
    pub is_plain: bool,
    /// The request's ID, unless the client has sent one.
    pub new_id: u128,
    pub span: Option<Box<Span>>,
    /// The position in the route's `calls`, once it has tried to call a service.
    pub target: Option<usize>,
    /// Its failure has had the retries that it may get, here or further down.
    pub has_spent_retries: bool,
    client_id: Option<HeaderValue>,
    status: Option<u16>,
    attempts: u32,
    entry: Option<Box<Entry>>,
}

impl Exchange {
    /// A TCP connection has no `request`.
    pub fn new(client: Arc<Client>, request: Option<&Parts>) -> Exchange {
        let has_valid_framing = client.activity().on_request();
        let (headers, new_id) = (request.map(|request| &request.headers), fastrand::u128(..));
        let is_plain = headers.is_some_and(headers::is_plain);
        let client_id = headers.filter(|_| !is_plain).and_then(|headers| headers.get(X_REQUEST_ID));
        let traced = client.state.spans.as_ref().zip(headers);
        let span = traced.map(|(exporter, headers)| Box::new(exporter.start(headers, new_id)));
        let is_recorded = client.state.access_log.is_some()
            || span.as_ref().is_some_and(|span| span.context.is_sampled);
        Exchange {
            entry: is_recorded.then(|| Box::new(entry(&client, request))),
            client_id: client_id.filter(|id| !id.is_empty()).cloned(),
            is_plain,
            new_id,
            span,
            target: None,
            has_spent_retries: false,
            client,
            started: Instant::now(),
            has_valid_framing,
            is_grpc: request.is_some_and(headers::is_grpc),
            deadline: None,
            route: None,
            rejection: None,
            grpc_status: None,
            response_bytes: 0,
            status: None,
            attempts: 0,
        }
    }

    pub fn request_id(&self) -> HeaderValue {
        self.client_id.clone().unwrap_or_else(|| id_value(self.new_id))
    }

    /// After a call to an authentication service, which is not an attempt of the request itself.
    pub fn forget_attempts(&mut self) {
        (self.attempts, self.target, self.has_spent_retries) = (0, None, false);
        if let Some(entry) = &mut self.entry {
            entry.instance = None;
        }
    }

    pub fn on_attempt(&mut self, attempt: &Attempt<'_>) {
        self.target = Some(attempt.target());
        self.attempts += 1;
        if self.attempts > 1 {
            self.count(|metrics| metrics.retries.inc());
        }
        if let Some(entry) = &mut self.entry {
            entry.instance = Some(attempt.endpoint().instance().to_owned());
        }
    }

    pub fn on_response(&mut self, status: u16) {
        self.status = Some(status);
        let latency = self.started.elapsed();
        self.count(|metrics| metrics.on_response(status, latency));
        if let Some(calls) = self.calls() {
            calls.on_call(latency);
        }
    }

    fn calls(&self) -> Option<&Arc<RouteMetrics>> {
        self.route.as_ref()?.calls.get(self.target?)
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
            if let Some(calls) = self.calls() {
                calls.errors.inc();
            }
        }
        if let Some(Rejection::RateLimited { .. }) = self.rejection {
            self.count(|metrics| metrics.rate_limited.inc());
        }
        if let Some(mut entry) = self.entry.take() {
            entry.request_id = entry.method.is_some().then(|| text(&self.request_id()));
            entry.route = self.route.as_ref().map(|route| route.config.name.clone());
            entry.caller = self.client.caller.get().map(|caller| caller.service.clone());
            entry.attempts = self.attempts;
            entry.status = status;
            entry.grpc_status = self.grpc_status.map(|code| code as u8);
            entry.error = self.rejection.map(Rejection::name);
            entry.response_bytes = self.response_bytes;
            entry.duration_ms = self.started.elapsed().as_micros() as f64 / 1e3;
            let state = &self.client.state;
            if let (Some(exporter), Some(span)) = (&state.spans, &self.span) {
                entry.traceparent = Some(span.context.to_string());
                if span.context.is_sampled && !exporter.finish(span, &entry, is_error) {
                    state.metrics.spans_dropped.inc();
                }
            }
            if let Some(log) = &state.access_log {
                log.append(&mut entry);
            }
        }
    }
}

fn entry(client: &Client, request: Option<&Parts>) -> Entry {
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
        host: headers::host(request).as_ref().map(text),
        path: Some(request.uri.path().to_owned()),
        user_agent: header("user-agent"),
        traceparent: header("traceparent"),
        ..Entry::default()
    }
}

pub(super) fn id_value(id: u128) -> HeaderValue {
    HeaderValue::from_bytes(&request_id_digits(id)).expect("they are digits")
}

fn text(value: &HeaderValue) -> String {
    String::from_utf8_lossy(value.as_bytes()).into_owned()
}

/// nginx's status for a client that left before the response, which log tools know.
const CLIENT_CLOSED: u16 = 499;
