//! One request and its response on one connection. Waiting for the response also writes the request.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::Frame;
use hyper::{HeaderMap, Method, Response, StatusCode};
use synod_net::tls::Stream;
use synod_routing::backend::Endpoint as _;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::{Instant, timeout};

use super::request::{RequestWriter, WriteState, append_headers};
use super::response::ResponseParser;
use crate::proxy::Outgoing;
use crate::upstream::{Login, OpenRequest, OutgoingBody, UpstreamBody, UpstreamError};

/// Dropping it keeps the connection for reuse if both messages are complete, and otherwise closes it.
pub(crate) struct Transfer {
    /// `None` after an upgrade.
    stream: Option<Stream>,
    request: RequestWriter,
    response: ResponseParser,
    open: OpenRequest,
    reuse: Reuse,
    generation: u32,
}

/// Who may use a connection next.
enum Reuse {
    AnyClient,
    SameClient(Login),
    Never,
}

pub(crate) async fn send(
    open: OpenRequest,
    outgoing: &Outgoing<'_>,
    body: OutgoingBody,
    now: Instant,
) -> Result<Response<UpstreamBody>, UpstreamError> {
    let can_retry = outgoing.is_idempotent
        && outgoing.route.config.retries > 0
        && matches!(body, OutgoingBody::Complete(_));
    let max_idle = if can_retry { Duration::MAX } else { MAX_IDLE_WITHOUT_RETRY };
    let generation = open.0.generation();
    let pinned = outgoing.login.as_ref().and_then(|login| login.take(open.0.id()));
    let login = outgoing.login.as_ref().filter(|login| login.has_credentials || pinned.is_some());
    let stream = match pinned.or_else(|| open.0.pools().http1.take(max_idle, now)) {
        Some(stream) => stream,
        None => {
            Box::pin(open.0.connect(&[b"http/1.1"], outgoing.route.config.connect_timeout)).await?
        }
    };
    let (request, response) = (RequestWriter::new(outgoing, body), ResponseParser::default());
    let mut transfer = Box::new(Transfer {
        stream: Some(stream),
        request,
        response,
        open,
        reuse: Reuse::Never,
        generation,
    });
    loop {
        let holds_body = transfer.request.holds_body;
        let input = poll_fn(|context| transfer.poll_input(context));
        if !holds_body {
            input.await?;
        } else if let Ok(read) = Box::pin(timeout(CONTINUE_TIMEOUT, input)).await {
            read?;
        } else {
            transfer.request.holds_body = false;
        }
        let head = transfer.response.head(outgoing.method == Method::HEAD)?;
        for (status, headers) in std::mem::take(&mut transfer.response.interim) {
            match (status, &outgoing.interim_receiver) {
                (100, _) => transfer.request.holds_body = false,
                (_, Some(client)) => {
                    client.activity().queue_interim(&interim_head(status, headers))
                }
                (_, None) => {}
            }
        }
        if let Some(head) = head {
            if head.status() == StatusCode::SWITCHING_PROTOCOLS
                && transfer.request.state != WriteState::Complete
            {
                return Err(UpstreamError::Http1("it switched protocols before the request ended"));
            }
            transfer.request.holds_body &= !head.status().is_success();
            transfer.reuse = match login {
                None => Reuse::AnyClient,
                Some(login) if login.continues_after(&head) => Reuse::SameClient(login.clone()),
                Some(_) => Reuse::Never,
            };
            return Ok(head.map(|()| UpstreamBody::Http1(transfer)));
        }
    }
}

fn interim_head(status: u16, mut headers: HeaderMap) -> Vec<u8> {
    let reason = StatusCode::from_u16(status).ok().and_then(|code| code.canonical_reason());
    let mut head = format!("HTTP/1.1 {status} {}\r\n", reason.unwrap_or_default()).into_bytes();
    synod_routing::headers::remove_hop_by_hop(&mut headers);
    append_headers(&mut head, &headers);
    head.extend(b"\r\n");
    head
}

impl Transfer {
    pub fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, UpstreamError>>> {
        loop {
            match self.response.frame()? {
                None if !self.response.has_ended() => ready!(self.poll_input(context))?,
                frame => return Poll::Ready(frame.map(Ok)),
            }
        }
    }

    fn poll_input(&mut self, context: &mut Context<'_>) -> Poll<Result<(), UpstreamError>> {
        let stream = self.stream.as_mut().expect("an upgraded connection is not read as a body");
        let _may_be_pending = self.request.poll_write(stream, context)?;
        // On the stack, so that a request that waits holds no buffer.
        let mut buffer = [MaybeUninit::uninit(); READ_BYTES];
        let mut buffer = ReadBuf::uninit(&mut buffer);
        ready!(Pin::new(stream).poll_read(context, &mut buffer)).map_err(UpstreamError::Read)?;
        Poll::Ready(self.response.on_input(buffer.filled()))
    }

    pub fn is_end_stream(&self) -> bool {
        self.response.has_ended()
    }

    /// After a `101`: the connection, and what was already read from it.
    pub fn upgrade(&mut self) -> Option<(Stream, Bytes)> {
        Some((self.stream.take()?, self.response.take_input()))
    }
}

impl Drop for Transfer {
    fn drop(&mut self) {
        let is_reusable =
            self.request.state == WriteState::Complete && self.response.allows_reuse();
        if let Some(stream) = self.stream.take().filter(|_| is_reusable) {
            match &self.reuse {
                Reuse::AnyClient if self.generation != self.open.0.generation() => {}
                Reuse::AnyClient => self.open.0.pools().http1.put(stream),
                Reuse::SameClient(login) => login.keep(self.open.0.id(), stream),
                Reuse::Never => {}
            }
        }
    }
}

/// Then the instance is taken to ignore `Expect`.
const CONTINUE_TIMEOUT: Duration = Duration::from_secs(1);
const READ_BYTES: usize = 32 * 1024;
/// A request fails if the instance closes the idle connection at the same moment. Common servers wait at
/// least two seconds.
const MAX_IDLE_WITHOUT_RETRY: Duration = Duration::from_secs(1);
