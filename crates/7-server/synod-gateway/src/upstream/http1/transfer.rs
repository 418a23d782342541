//! One request and its response on one connection. Waiting for the response also writes the request.

use std::future::poll_fn;
use std::mem::MaybeUninit;
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use std::time::Duration;

use bytes::Bytes;
use http_body::Frame;
use hyper::{Method, Response};
use synod_net::tls::Stream;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::Instant;

use super::request::{RequestWriter, WriteState};
use super::response::ResponseParser;
use crate::proxy::Outgoing;
use crate::upstream::{OpenRequest, OutgoingBody, UpstreamBody, UpstreamError};

/// Dropping it returns the connection to the pool if both messages are complete, and otherwise closes it.
pub(crate) struct Transfer {
    /// `None` after an upgrade.
    stream: Option<Stream>,
    request: RequestWriter,
    response: ResponseParser,
    open: OpenRequest,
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
    let stream = match open.0.pools().http1.take(max_idle, now) {
        Some(stream) => stream,
        None => {
            Box::pin(open.0.connect(&[b"http/1.1"], outgoing.route.config.connect_timeout)).await?
        }
    };
    let (request, response) = (RequestWriter::new(outgoing, body), ResponseParser::default());
    let mut transfer = Box::new(Transfer { stream: Some(stream), request, response, open });
    loop {
        poll_fn(|context| transfer.poll_input(context)).await?;
        if let Some(head) = transfer.response.head(outgoing.method == Method::HEAD)? {
            return Ok(head.map(|()| UpstreamBody::Http1(transfer)));
        }
    }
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
            self.open.0.pools().http1.put(stream);
        }
    }
}

const READ_BYTES: usize = 32 * 1024;
/// A request fails if the instance closes the idle connection at the same moment. Common servers wait at
/// least two seconds.
const MAX_IDLE_WITHOUT_RETRY: Duration = Duration::from_secs(1);
