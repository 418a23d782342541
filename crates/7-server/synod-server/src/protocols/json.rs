//! etcd's API as JSON over plain HTTP, for `curl` and for clients without gRPC.
//!
//! Each request is translated into a call to the gRPC services, so both APIs behave the same.

use std::convert::Infallible;
use std::sync::Arc;

use axum::Router;
use axum::body::{Body, to_bytes};
use axum::extract::Request;
use axum::http::header::{CONTENT_TYPE, TE};
use axum::http::{HeaderValue, StatusCode};
use axum::response::Response;
use axum::routing::post;
use bytes::{Buf, Bytes, BytesMut};
use futures_util::stream;
use http_body_util::BodyExt;
use serde_json::json;
use synod_api::etcd::Rejection;
use synod_api::etcd::cluster::ListenerPosition;
use synod_api::etcd::json::{Call, calls, error, http_status};
use synod_api::etcd::service::{MESSAGE_OVERHEAD_BYTES, Sender};
use synod_base::MemoryBudget;
use synod_base::limits::LARGEST_REQUEST_BYTES;
use synod_net::auth::logins::{Logins, basic};
use synod_net::grpc_frames::frame;
use synod_net::response::{JSON, respond};
use synod_node::RequestError;
use synod_protocol::Service;
use tokio::sync::Semaphore;
use tonic::{Code, Status};
use tower::ServiceExt;

use super::ServerContext;
use super::etcd::routes;

/// Base64 takes a third more than what it stands for, and names and braces take some, too.
const MAX_JSON_BYTES: usize = (LARGEST_REQUEST_BYTES + MESSAGE_OVERHEAD_BYTES) * 3 / 2;

/// In front of each message: whether it is compressed, and its length.
const FRAME_HEAD_BYTES: usize = 5;

/// A larger message is turned from or into JSON on a thread of its own: the node's own waits for nobody.
const MAX_BYTES_IN_PLACE: usize = 64 * 1024;

/// A large range is built as a whole, and counts against the memory budget only once it is complete.
const MAX_LARGE_RANGES: usize = 2;

/// The copies of a message during its conversion: encoded, decoded, and as JSON.
const CONVERSION_COPIES: usize = 3;

/// What bounds the responses that are being built.
#[derive(Clone)]
struct Limits {
    ranges: Arc<Semaphore>,
    memory: MemoryBudget,
}

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let services = routes(context);
    let logins = Logins::new(context.passwords.clone());
    let (ranges, memory) = (Semaphore::new(MAX_LARGE_RANGES).into(), context.node.memory().clone());
    let limits = Limits { ranges, memory };
    let routes = calls().into_iter().fold(Router::new(), |routes, call| {
        let (services, path, call) = (services.clone(), call.path, Arc::new(call));
        let (logins, limits) = (logins.clone(), limits.clone());
        let handler = move |request| {
            answer(services.clone(), logins.clone(), limits.clone(), call.clone(), request)
        };
        routes.route(path, post(handler))
    });
    Some(Service::new(routes))
}

async fn answer(
    services: Router,
    logins: Logins,
    limits: Limits,
    call: Arc<Call>,
    request: Request,
) -> Response {
    let (parts, body) = request.into_parts();
    let sender = match logins.who(&parts.extensions, basic(&parts.headers)).await {
        Ok(who) => Sender(Ok(who)),
        // As with an invalid token, the call decides whether it matters who asks.
        Err(RequestError::Forbidden(refusal)) => Sender(Err(refusal)),
        Err(error) => return error_response(&Rejection::from(error).into()),
    };
    let Ok(body) = to_bytes(body, MAX_JSON_BYTES).await else {
        let what = format!(
            "the request body exceeds the limit of {MAX_JSON_BYTES} bytes or is incomplete"
        );
        return error_response(&Status::resource_exhausted(what));
    };
    let reader = call.clone();
    let messages = match convert(body.len(), move || reader.read(&body)).await {
        Ok(Ok(messages)) => messages,
        Ok(Err(error)) => return error_response(&Status::invalid_argument(error.to_string())),
        Err(status) => return error_response(&status),
    };
    let mut request = as_grpc(&call, &messages);
    request.extensions_mut().insert(sender);
    if let Some(position) = parts.extensions.get::<ListenerPosition>() {
        request.extensions_mut().insert(*position);
    }
    let Ok(answer) = services.oneshot(request).await;
    if let Some(status) = Status::from_header_map(answer.headers())
        && status.code() != Code::Ok
    {
        return error_response(&status);
    }
    let mut answers = Answers { call, limits, body: answer.into_body(), held: BytesMut::new() };
    if answers.call.is_server_streaming {
        return respond(StatusCode::OK, JSON, Body::from_stream(lines(answers)));
    }
    match answers.next().await {
        // A call that is dropped before its trailers would be counted as canceled.
        Ok(Some(text)) => match answers.next().await {
            Ok(_) => respond(StatusCode::OK, JSON, text),
            Err(status) => error_response(&status),
        },
        Ok(None) => error_response(&Status::internal("the call returned no response")),
        Err(status) => error_response(&status),
    }
}

/// Does this work on so many bytes where it holds up nothing else.
async fn convert<T: Send + 'static>(
    bytes: usize,
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, Status> {
    if bytes <= MAX_BYTES_IN_PLACE {
        return Ok(work());
    }
    let done = synod_net::blocking::run_for_client(work).await;
    done.map_err(|error| Status::internal(error.to_string()))
}

/// The same request as a call of gRPC. A watch is open as long as somebody reads it.
fn as_grpc(call: &Call, messages: &[Bytes]) -> axum::http::Request<Body> {
    // The body had a limit far below 4 GiB.
    let frames = Vec::from_iter(messages.iter().map(|message| frame(message))).concat();
    let stays_open = call.is_client_streaming && call.method.ends_with("/Watch");
    let body = match stays_open {
        true => Body::from_stream(stream::unfold(Some(frames), async |frames| match frames {
            Some(frames) => Some((Ok::<_, Infallible>(frames), None)),
            None => std::future::pending().await,
        })),
        false => Body::from(frames),
    };
    let mut request = axum::http::Request::new(body);
    *request.method_mut() = axum::http::Method::POST;
    *request.uri_mut() = call.method.parse().expect("names of the schema are a path");
    request.headers_mut().insert(CONTENT_TYPE, HeaderValue::from_static("application/grpc"));
    request.headers_mut().insert(TE, HeaderValue::from_static("trailers"));
    request
}

/// What a call is answered with, message by message.
struct Answers {
    call: Arc<Call>,
    body: Body,
    limits: Limits,
    held: BytesMut,
}

impl Answers {
    /// The next one as JSON, `None` behind the last.
    async fn next(&mut self) -> Result<Option<Vec<u8>>, Status> {
        let mut turn = None;
        loop {
            if let Some(message) = self.take_held() {
                let _counted = self.limits.memory.charge(CONVERSION_COPIES * message.len());
                let call = self.call.clone();
                let text = convert(message.len(), move || call.write(message)).await?;
                return text.map(Some).map_err(|error| Status::internal(error.to_string()));
            }
            let is_large = self.next_length().is_some_and(|length| length > MAX_BYTES_IN_PLACE);
            if is_large && turn.is_none() && self.call.method.ends_with("/Range") {
                turn = self.limits.ranges.clone().acquire_owned().await.ok();
            }
            let Some(frame) = self.body.frame().await else { return Ok(None) };
            let frame = frame.map_err(|error| Status::unavailable(error.to_string()))?;
            match frame.into_data() {
                Ok(data) if self.held.is_empty() => self.held = data.into(),
                Ok(data) => self.held.extend_from_slice(&data),
                Err(frame) => {
                    let trailers = frame.into_trailers().unwrap_or_default();
                    let status = Status::from_header_map(&trailers);
                    return match status.filter(|status| status.code() != Code::Ok) {
                        Some(status) => Err(status),
                        None => Ok(None),
                    };
                }
            }
        }
    }

    fn next_length(&self) -> Option<usize> {
        Some(self.held.get(1..FRAME_HEAD_BYTES)?.get_u32() as usize)
    }

    /// A message that is there as a whole.
    fn take_held(&mut self) -> Option<Bytes> {
        let length = self.next_length()?;
        if self.held.len() < FRAME_HEAD_BYTES + length {
            return None;
        }
        self.held.advance(FRAME_HEAD_BYTES);
        let message = self.held.split_to(length).freeze();
        if self.held.is_empty() {
            // Otherwise an idle watch would keep the allocation.
            self.held = BytesMut::new();
        }
        Some(message)
    }
}

/// A line for each answer; the last one may be an error.
fn lines(answers: Answers) -> impl futures_util::Stream<Item = Result<Vec<u8>, Infallible>> {
    stream::unfold(Some(answers), async |answers| {
        let mut answers = answers?;
        match answers.next().await {
            Ok(Some(text)) => {
                let line = [br#"{"result":"#, &text[..], b"}\n"].concat();
                Some((Ok(line), Some(answers)))
            }
            Ok(None) => None,
            Err(status) => {
                let code = http_status(status.code());
                let details = json!({ "grpc_code": status.code() as i32, "http_code": code,
                    "message": status.message() });
                Some((Ok(format!("{}\n", json!({ "error": details })).into_bytes()), None))
            }
        }
    })
}

fn error_response(status: &Status) -> Response {
    let code = StatusCode::from_u16(http_status(status.code()));
    let body = error(status.code(), status.message()).to_string();
    respond(code.unwrap_or(StatusCode::INTERNAL_SERVER_ERROR), JSON, body)
}
