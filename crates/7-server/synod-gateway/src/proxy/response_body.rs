//! The body that goes to the client. It enforces the idle timeout and a gRPC deadline, and ends the exchange.

use std::io;
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::Bytes;
use http_body::{Body, Frame, SizeHint};
use tokio::time::{Instant, Sleep, sleep_until};

use super::exchange::Exchange;
use super::grpc;
use super::prefetch::Prefetched;
use super::rejection::Rejection;
use super::request_body::RequestBody;
use crate::upstream::UpstreamBody;

/// `None` for a response that starts a tunnel. Boxed because hyper moves a response many times.
pub(crate) struct ResponseBody(pub(super) Option<Box<Relay>>);

pub(super) struct Relay {
    pub exchange: Exchange,
    pub request: RequestBody,
    pub response: Prefetched<UpstreamBody>,
    /// Since when the instance has sent nothing.
    waiting_since: Option<Instant>,
    timer: Option<Pin<Box<Sleep>>>,
}

impl Relay {
    pub fn new(exchange: Exchange) -> Box<Relay> {
        let (request, response) =
            (RequestBody::Complete(Bytes::new()), Prefetched::complete(Bytes::new()));
        Box::new(Relay { exchange, request, response, waiting_since: None, timer: None })
    }

    fn poll_frame(&mut self, context: &mut Context<'_>) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        let frame = match self.response.poll_frame(context) {
            Poll::Ready(None) => return Poll::Ready(None),
            Poll::Ready(Some(Ok(frame))) => frame,
            Poll::Ready(Some(Err(_)))
                if self.exchange.deadline.is_some_and(|at| at <= Instant::now()) =>
            {
                self.fail(Rejection::Timeout)?
            }
            Poll::Ready(Some(Err(_))) => {
                self.fail(self.request.failure().unwrap_or(Rejection::UpstreamFailed))?
            }
            Poll::Pending => {
                ready!(self.poll_timeout(context));
                self.fail(Rejection::Timeout)?
            }
        };
        self.waiting_since = None;
        self.exchange.response_bytes += frame.data_ref().map_or(0, Bytes::len) as u64;
        if let Some(trailers) = frame.trailers_ref() {
            self.exchange.grpc_status = grpc::status(trailers);
        }
        Poll::Ready(Some(Ok(frame)))
    }

    fn poll_timeout(&mut self, context: &mut Context<'_>) -> Poll<()> {
        let Some(route) = &self.exchange.route else { return Poll::Pending };
        let since = *self.waiting_since.get_or_insert_with(Instant::now);
        let since = self.request.progress().map_or(since, |upload| since.max(upload.last_frame_at));
        let idle_at = since + route.config.idle_timeout;
        let deadline = self.exchange.deadline.map_or(idle_at, |at| at.min(idle_at));
        let timer = self.timer.get_or_insert_with(|| Box::pin(sleep_until(deadline)));
        if timer.deadline() != deadline {
            timer.as_mut().reset(deadline);
        }
        timer.as_mut().poll(context)
    }

    /// Cancels the request upstream. Only gRPC can still tell the client why; otherwise the response is
    /// aborted, so that it cannot be taken for complete.
    fn fail(&mut self, rejection: Rejection) -> io::Result<Frame<Bytes>> {
        (self.response.rest, self.exchange.rejection) = (None, Some(rejection));
        match self.exchange.is_grpc {
            true => Ok(Frame::trailers(rejection.grpc_trailers())),
            false => Err(io::Error::other(rejection.name())),
        }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = io::Error;

    fn poll_frame(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<io::Result<Frame<Bytes>>>> {
        self.0.as_mut().map_or(Poll::Ready(None), |relay| relay.poll_frame(context))
    }

    fn is_end_stream(&self) -> bool {
        self.0
            .as_ref()
            .is_none_or(|relay| relay.response.data.is_empty() && relay.response.is_complete())
    }

    fn size_hint(&self) -> SizeHint {
        match &self.0 {
            Some(relay) if relay.response.is_complete() => {
                SizeHint::with_exact(relay.response.data.len() as u64)
            }
            _ => SizeHint::default(),
        }
    }
}
