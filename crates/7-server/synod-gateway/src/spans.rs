//! Exports one span per request, by OTLP over HTTP with JSON. A slow collector loses spans, which are
//! counted, and never delays a request.

use std::collections::VecDeque;
use std::sync::Mutex;
use std::time::Duration;

use hyper::header::{CONTENT_TYPE, HOST};
use hyper::{HeaderMap, Request, Uri};
use serde_json::{Value, json};
use synod_base::lock;
use synod_base::readable::cut;
use synod_client::background::LoopStatus;
use synod_client::{Access, system_time};
use synod_net::http_client::HttpClient;
use synod_routing::trace::TraceContext;
use tokio::time::{sleep, timeout};

use crate::access_log::Entry;
use crate::options::GatewayOptions;
use crate::state::State;

pub(crate) struct Exporter {
    origin: String,
    /// Each export's head.
    request: Request<()>,
    access: Access,
    sample_percent: f64,
    /// Encoded spans, which stay here until the collector has answered.
    queue: Mutex<VecDeque<String>>,
}

/// The gateway's part of a trace.
pub(crate) struct Span {
    pub context: TraceContext,
    pub parent_id: Option<u64>,
    /// Since 1970.
    started: Duration,
}

impl Exporter {
    pub fn new(options: &GatewayOptions) -> Result<Option<Self>, &'static str> {
        let sample_percent = options.trace_sample_percent;
        if !(0.0..=100.0).contains(&sample_percent) {
            return Err("the percentage of sampled traces must be between 0 and 100");
        }
        let Some(url) = &options.otlp_endpoint else { return Ok(None) };
        let (origin, request) = parse_endpoint(url).ok_or(INVALID_ENDPOINT)?;
        let (access, queue) = Default::default();
        Ok(Some(Exporter { origin, request, access, sample_percent, queue }))
    }

    /// Continues the client's trace, or starts one with the ID `new_id`.
    pub fn start(&self, request: &HeaderMap, new_id: u128) -> Span {
        let parent =
            request.get("traceparent").and_then(|own| TraceContext::parse(own.to_str().ok()?));
        let is_drawn = || fastrand::f64() * 100.0 < self.sample_percent;
        let context = TraceContext {
            trace_id: parent.map_or(new_id, |parent| parent.trace_id),
            span_id: fastrand::u64(1..),
            is_sampled: parent.map_or_else(is_drawn, |parent| parent.is_sampled),
        };
        Span { context, parent_id: parent.map(|parent| parent.span_id), started: system_time() }
    }

    /// Returns false if the queue is full.
    pub fn finish(&self, span: &Span, entry: &Entry, is_error: bool) -> bool {
        let has_room = lock(&self.queue).len() < MAX_QUEUED_SPANS;
        if has_room {
            let encoded = encode(span, entry, is_error).to_string();
            lock(&self.queue).push_back(encoded);
        }
        has_room
    }

    /// The number of spans in it, and the body of a request.
    fn next_batch(&self, state: &State) -> Option<(usize, String)> {
        let queue = lock(&self.queue);
        queue.front()?;
        let spans: Vec<_> = queue.iter().take(MAX_BATCH_SPANS).map(String::as_str).collect();
        let service = state.sidecar.as_ref().map(|own| own.member.options.service.as_str());
        let names = [
            text("service.name", service.unwrap_or("synod-gateway")),
            text("service.instance.id", &state.options.name),
        ];
        let resource = json!({ "attributes": names });
        let scope = format!(r#"{{"scope":{{"name":"synod"}},"spans":[{}]}}"#, spans.join(","));
        Some((
            spans.len(),
            format!(r#"{{"resourceSpans":[{{"resource":{resource},"scopeSpans":[{scope}]}}]}}"#),
        ))
    }
}

/// Never returns.
pub(crate) async fn export_periodically(state: &State) {
    let status = LoopStatus::new("gateway-traces");
    while state.spans.is_some() {
        sleep(if export(state, &status).await { INTERVAL } else { RETRY_DELAY }).await;
    }
    std::future::pending().await
}

/// Returns false if the queued spans must be sent again later.
pub(crate) async fn export(state: &State, attempts: &LoopStatus) -> bool {
    let Some(exporter) = &state.spans else { return true };
    let (client, origin) = (HttpClient::new(&exporter.access), &exporter.origin);
    while let Some((count, body)) = exporter.next_batch(state) {
        let request = exporter.request.clone().map(|()| body.into());
        let failure = match timeout(TIMEOUT, client.send(origin, request)).await {
            Ok(Ok(response)) if response.status().is_success() => None,
            Ok(Ok(response)) => {
                let status = response.status();
                Some((status.to_string(), matches!(status.as_u16(), 429 | 502..=504)))
            }
            Ok(Err(error)) => Some((error.to_string(), true)),
            Err(_) => Some(("no response".into(), true)),
        };
        if let Some((reason, is_temporary)) = failure {
            attempts
                .fail_now(format_args!("cannot export spans by OTLP/HTTP to {origin}: {reason}"));
            if is_temporary {
                return false;
            }
            state.metrics.spans_dropped.inc_by(count as u64);
        } else {
            attempts.succeed();
        }
        lock(&exporter.queue).drain(..count);
        if count < MAX_BATCH_SPANS {
            break;
        }
    }
    true
}

fn parse_endpoint(url: &str) -> Option<(String, Request<()>)> {
    let url: Uri = url.parse().ok().filter(|_| !url.contains(['@', '?']))?;
    let (scheme, authority) = (url.scheme_str()?, url.authority()?);
    let usual_port = match scheme {
        "http" => 80,
        "https" => 443,
        _ => return None,
    };
    let origin =
        format!("{scheme}://{}:{}", authority.host(), url.port_u16().unwrap_or(usual_port));
    let base = url.path().trim_end_matches('/').trim_end_matches(PATH);
    let request = Request::post(format!("{base}{PATH}")).header(HOST, authority.as_str());
    Some((origin, request.header(CONTENT_TYPE, "application/json").body(()).ok()?))
}

fn encode(span: &Span, entry: &Entry, is_error: bool) -> Value {
    let texts = [
        ("http.request.method", entry.method.as_deref()),
        ("server.address", entry.host.as_deref()),
        ("url.path", entry.path.as_deref()),
        ("client.address", Some(&entry.client)),
        ("error.type", entry.error),
        ("synod.route", entry.route.as_deref()),
        ("synod.instance", entry.instance.as_deref()),
        ("synod.request_id", entry.request_id.as_deref()),
    ];
    let numbers = [
        ("http.response.status_code", Some(entry.status.into())),
        ("rpc.grpc.status_code", entry.grpc_status.map(u32::from)),
        ("synod.attempts", Some(entry.attempts)),
    ];
    let texts = texts.into_iter().filter_map(|(key, value)| Some(text(key, value?)));
    let numbers = numbers.into_iter().filter_map(|(key, value)| {
        Some(json!({ "key": key, "value": { "intValue": value?.to_string() } }))
    });
    let name: Vec<_> = entry.method.iter().chain(&entry.route).map(String::as_str).collect();
    let ended = span.started + Duration::from_secs_f64(entry.duration_ms / 1e3);
    json!({
        "traceId": format!("{:032x}", span.context.trace_id),
        "spanId": format!("{:016x}", span.context.span_id),
        "parentSpanId": span.parent_id.map(|id| format!("{id:016x}")).unwrap_or_default(),
        "name": cut(&name.join(" "), MAX_VALUE_CHARS),
        "kind": KIND_SERVER,
        "startTimeUnixNano": span.started.as_nanos().to_string(),
        "endTimeUnixNano": ended.as_nanos().to_string(),
        "attributes": Value::from_iter(texts.chain(numbers)),
        "status": { "code": if is_error { STATUS_ERROR } else { 0 } },
    })
}

fn text(key: &str, value: &str) -> Value {
    json!({ "key": key, "value": { "stringValue": cut(value, MAX_VALUE_CHARS) } })
}

const INVALID_ENDPOINT: &str =
    "the OTLP endpoint must be a URL such as http://127.0.0.1:4318, without a user or a query";
const PATH: &str = "/v1/traces";
const KIND_SERVER: u8 = 2;
const STATUS_ERROR: u8 = 2;
const MAX_BATCH_SPANS: usize = 1_024;
const MAX_QUEUED_SPANS: usize = 16_384;
const MAX_VALUE_CHARS: usize = 256;
const INTERVAL: Duration = Duration::from_millis(250);
const RETRY_DELAY: Duration = Duration::from_secs(2);
const TIMEOUT: Duration = Duration::from_secs(10);
