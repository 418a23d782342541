//! Counts gRPC calls as etcd does: by method and status code, from startup, under the metric names that Go
//! servers share.

use std::collections::HashMap;
use std::pin::Pin;
use std::sync::{Arc, OnceLock};
use std::task::{Context, Poll, ready};
use std::time::Instant;

use axum::body::{Body, HttpBody};
use axum::http::HeaderMap;
use axum::response::Response;
use bytes::Bytes;
use http_body::{Frame, SizeHint};
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::family::Family;
use prometheus_client::metrics::histogram::Histogram;
use prometheus_client::registry::Registry;
use synod_api::etcd::schema::{self, methods};
use synod_base::request_stats::RequestCounters;
use synod_net::metrics::AddMetric;
use tonic::{Code, Status};

type Labels<const N: usize> = [(&'static str, String); N];

/// Those of all methods.
pub(crate) struct CallMetrics {
    methods: HashMap<String, Arc<Method>>,
}

struct Method {
    labels: Labels<3>,
    api: Arc<RequestCounters>,
    /// Streams, locks and campaigns last as long as their clients want.
    may_wait: bool,
    started: Counter,
    seconds: Histogram,
    handled: Family<Labels<4>, Counter>,
    /// By code, once there is one of it.
    by_code: [OnceLock<Counter>; CODES],
}

impl CallMetrics {
    /// All at zero.
    pub(super) fn register(registry: &mut Registry, api: &Arc<RequestCounters>) -> Self {
        let started: Family<Labels<3>, Counter> =
            registry.add("grpc_server_started", "gRPC calls started");
        let handled: Family<Labels<4>, Counter> =
            registry.add("grpc_server_handled", "gRPC calls completed, by status code");
        let seconds =
            Family::<Labels<3>, Histogram>::new_with_constructor(|| Histogram::new(SECONDS));
        let help = "Duration of gRPC calls, in seconds";
        registry.register("grpc_server_handling_seconds", help, seconds.clone());
        let method = |method: &schema::Method| {
            let labels = labels(method);
            let metrics = Method {
                api: api.clone(),
                may_wait: method.is_server_streaming
                    || matches!(&*method.name, "Lock" | "Campaign"),
                started: started.get_or_create(&labels).clone(),
                seconds: seconds.get_or_create(&labels).clone(),
                handled: handled.clone(),
                by_code: Default::default(),
                labels,
            };
            // A rate needs something to begin with.
            metrics.of_code(Code::Ok);
            (method.path(), Arc::new(metrics))
        };
        CallMetrics { methods: methods().iter().map(method).collect() }
    }

    /// A call of this path begins; `None` if there is no such method.
    pub(crate) fn begin(&self, path: &str) -> Option<CountedCall> {
        let method = self.methods.get(path)?.clone();
        method.started.inc();
        Some(CountedCall { method, since: Instant::now(), is_over: false })
    }
}

fn labels(method: &schema::Method) -> Labels<3> {
    let kind = match (method.is_client_streaming, method.is_server_streaming) {
        (false, false) => "unary",
        (true, false) => "client_stream",
        (false, true) => "server_stream",
        (true, true) => "bidi_stream",
    };
    [
        ("grpc_type", kind.to_owned()),
        ("grpc_service", method.service.clone()),
        ("grpc_method", method.name.clone()),
    ]
}

impl Method {
    fn of_code(&self, code: Code) -> &Counter {
        self.by_code[code as usize].get_or_init(|| {
            let [kind, service, method] = self.labels.clone();
            // As Go prints it.
            let code = ("grpc_code", format!("{code:?}").replace("Cancelled", "Canceled"));
            let code = (code.0, if code.1 == "Ok" { "OK".to_owned() } else { code.1 });
            self.handled.get_or_create(&[kind, service, method, code]).clone()
        })
    }
}

/// A call under way. Dropped before its end it was given up by the client.
pub(crate) struct CountedCall {
    method: Arc<Method>,
    since: Instant,
    is_over: bool,
}

impl CountedCall {
    /// The answer has begun; it ends with its last frame.
    pub(crate) fn follow<B>(mut self, answer: Response<B>) -> Response
    where
        B: HttpBody<Data = Bytes, Error: Into<axum::BoxError>> + Send + Unpin + 'static,
    {
        if let Some(code) = code_in(answer.headers()) {
            self.end(code);
            return answer.map(Body::new);
        }
        answer.map(|body| Body::new(Followed { body, call: self }))
    }

    fn end(&mut self, code: Code) {
        if !std::mem::replace(&mut self.is_over, true) {
            self.method.of_code(code).inc();
            let took = self.since.elapsed();
            self.method.seconds.observe(took.as_secs_f64());
            // Canceling is how a client ends a call that waits.
            let is_ok = code == Code::Ok || code == Code::Cancelled && self.method.may_wait;
            self.method.api.add_one((!self.method.may_wait).then_some(took), !is_ok);
        }
    }
}

impl Drop for CountedCall {
    fn drop(&mut self) {
        self.end(Code::Cancelled);
    }
}

/// The body of an answer, whose trailers say how the call ended.
struct Followed<B> {
    body: B,
    call: CountedCall,
}

impl<B: HttpBody<Data = Bytes> + Unpin> HttpBody for Followed<B> {
    type Data = Bytes;
    type Error = B::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(cx));
        match &frame {
            Some(Ok(frame)) => {
                if let Some(code) = frame.trailers_ref().and_then(code_in) {
                    self.call.end(code);
                }
            }
            Some(Err(_)) | None => self.call.end(Code::Unknown),
        }
        Poll::Ready(frame)
    }

    fn is_end_stream(&self) -> bool {
        self.body.is_end_stream()
    }

    fn size_hint(&self) -> SizeHint {
        self.body.size_hint()
    }
}

/// How a call ended, if these headers say it.
fn code_in(headers: &HeaderMap) -> Option<Code> {
    headers.get(Status::GRPC_STATUS).map(|code| Code::from_bytes(code.as_bytes()))
}

/// gRPC's codes, from 0 on.
const CODES: usize = Code::Unauthenticated as usize + 1;

/// Go's usual buckets.
const SECONDS: [f64; 11] = [0.005, 0.01, 0.025, 0.05, 0.1, 0.25, 0.5, 1.0, 2.5, 5.0, 10.0];
