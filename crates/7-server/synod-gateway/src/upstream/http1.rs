//! Sends requests over pooled HTTP/1.1 connections.

use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::{Body, Frame};
use http_body_util::{Either, Full};
use hyper::body::Incoming;
use hyper::client::conn::http1::{Builder, SendRequest};
use hyper::header::{CONTENT_LENGTH, HOST, HeaderValue, TRANSFER_ENCODING};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use synod_routing::lock;
use synod_rpc::shared::ReplayBody;
use tokio::time::Instant;

use super::{Endpoint, OpenRequest, OutgoingBody, UpstreamBody, UpstreamError};
use crate::proxy::Outgoing;
use crate::proxy::limits::MAX_BUFFER_BYTES;

/// The idle connections with the start of their last request, most recently returned last.
#[derive(Default)]
pub(super) struct Pool(Mutex<Vec<(Sender, Instant)>>);

type Sender = SendRequest<Either<Full<Bytes>, ReplayBody>>;

pub(crate) struct ResponseBody {
    body: Incoming,
    has_ended: bool,
    sender: Option<Sender>,
    open: OpenRequest,
}

pub(crate) async fn send(
    open: OpenRequest,
    outgoing: &Outgoing<'_>,
    body: OutgoingBody,
    now: Instant,
) -> Result<Response<UpstreamBody>, UpstreamError> {
    let max_idle = if outgoing.is_idempotent { Duration::MAX } else { MAX_IDLE_UNLESS_IDEMPOTENT };
    let mut sender = match open.0.pools().http1.take(max_idle, now) {
        Some(sender) => sender,
        None => Box::pin(connect(&open.0, outgoing.route.config.connect_timeout)).await?,
    };
    let response = sender.try_send_request(request(outgoing, body)).await;
    let mut response = response.map_err(|mut error| match error.take_message() {
        Some(_) => UpstreamError::NotSent,
        None => error.into_error().into(),
    })?;
    if let Some(coding) = response.headers().get(TRANSFER_ENCODING) {
        if !coding.as_bytes().eq_ignore_ascii_case(b"chunked") {
            return Err(UpstreamError::TransferCoding);
        }
        response.headers_mut().remove(CONTENT_LENGTH);
    }
    let sender = Some(sender);
    Ok(response
        .map(|body| UpstreamBody::Http1(ResponseBody { body, has_ended: false, sender, open })))
}

fn request(
    outgoing: &Outgoing<'_>,
    body: OutgoingBody,
) -> Request<Either<Full<Bytes>, ReplayBody>> {
    let mut headers = outgoing.headers.clone();
    headers.insert(HOST, outgoing.host.clone());
    let mut request = Request::new(match body {
        OutgoingBody::Complete(bytes) => Either::Left(Full::new(bytes)),
        OutgoingBody::Streaming(body) => {
            if !headers.contains_key(CONTENT_LENGTH) {
                headers.insert(TRANSFER_ENCODING, HeaderValue::from_static("chunked"));
            }
            Either::Right(body)
        }
    });
    *request.method_mut() = outgoing.method.clone();
    *request.uri_mut() = outgoing.target.clone().into();
    *request.headers_mut() = headers;
    request
}

async fn connect(endpoint: &Endpoint, limit: Duration) -> Result<Sender, UpstreamError> {
    let stream = TokioIo::new(endpoint.connect(&[b"http/1.1"], limit).await?);
    let (sender, connection) =
        Builder::new().max_buf_size(MAX_BUFFER_BYTES).handshake(stream).await?;
    tokio::spawn(connection.with_upgrades());
    Ok(sender)
}

impl Pool {
    fn take(&self, max_idle: Duration, now: Instant) -> Option<Sender> {
        let mut idle = lock(&self.0);
        let mut newest_first = std::iter::from_fn(|| idle.pop());
        Some(newest_first.find(|(sender, since)| sender.is_ready() && now - *since < max_idle)?.0)
    }

    pub fn close_older_than(&self, idle_time: Duration) {
        lock(&self.0).retain(|(sender, since)| !sender.is_closed() && since.elapsed() < idle_time);
    }
}

impl ResponseBody {
    pub(super) fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UpstreamError>>> {
        let frame = ready!(Pin::new(&mut self.body).poll_frame(context)?);
        self.has_ended = frame.as_ref().is_none_or(Frame::is_trailers);
        Poll::Ready(frame.map(Ok))
    }

    pub(super) fn is_end_stream(&self) -> bool {
        self.has_ended || self.body.is_end_stream()
    }
}

impl Drop for ResponseBody {
    fn drop(&mut self) {
        if let Some(sender) =
            self.sender.take().filter(|one| self.is_end_stream() && !one.is_closed())
        {
            lock(&self.open.0.pools().http1.0).push((sender, Instant::now()));
        }
    }
}

/// A request fails if the instance closes the idle connection at the same moment. Common servers wait at
/// least two seconds.
const MAX_IDLE_UNLESS_IDEMPOTENT: Duration = Duration::from_secs(1);
