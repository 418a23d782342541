//! The response body. Until it ends, the call counts as in flight and its deadline applies.

use std::collections::VecDeque;
use std::pin::Pin;
use std::task::{Context, Poll};

use bytes::Bytes;
use http_body::{Body, Frame};
use http_body_util::BodyExt;
use hyper::body::Incoming;
use tokio::time::{Instant, Sleep, sleep_until};
use tonic::Status;

use crate::channel::Channel;
use crate::endpoint::{CallGuard, describe};
use crate::replay::{MAX_BUFFERED_BYTES, ReplayBuffer};

/// A response body whose first frames may have been read ahead.
pub(crate) struct BufferedBody {
    read: VecDeque<Frame<Bytes>>,
    rest: Incoming,
    _open: CallGuard,
}

impl BufferedBody {
    pub(crate) fn new(rest: Incoming, open: CallGuard) -> Self {
        BufferedBody { read: VecDeque::new(), rest, _open: open }
    }

    /// Buffers a small response completely: the call can be retried as long as the caller has seen nothing.
    pub(crate) async fn read_ahead(&mut self) -> hyper::Result<()> {
        let mut bytes = 0;
        while bytes < MAX_BUFFERED_BYTES {
            let Some(frame) = self.rest.frame().await.transpose()? else { break };
            bytes += frame.data_ref().map_or(0, Bytes::len).max(1);
            self.read.push_back(frame);
        }
        Ok(())
    }
}

/// The body that is returned to the caller.
pub(crate) struct ResponseBody {
    /// Holds the channel, so that drains still wait after the caller has dropped its own handle.
    call: Option<(BufferedBody, ReplayBuffer, Channel)>,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl ResponseBody {
    pub(crate) fn new(
        call: (BufferedBody, ReplayBuffer, Channel),
        deadline: Option<Instant>,
    ) -> Self {
        ResponseBody { call: Some(call), deadline: deadline.map(|at| Box::pin(sleep_until(at))) }
    }
}

impl Body for ResponseBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let ResponseBody { call, deadline } = self.get_mut();
        let Some((buffered, ..)) = call else { return Poll::Ready(None) };
        let next = if let Some(frame) = buffered.read.pop_front() {
            Some(Ok(frame))
        } else if deadline.as_mut().is_some_and(|at| at.as_mut().poll(context).is_ready()) {
            Some(Err(deadline_exceeded()))
        } else {
            let next = std::task::ready!(Pin::new(&mut buffered.rest).poll_frame(context));
            next.map(|frame| frame.map_err(|error| Status::unavailable(describe(&error))))
        };
        if !matches!(&next, Some(Ok(frame)) if frame.is_data()) {
            *call = None;
        }
        Poll::Ready(next)
    }
}

pub(crate) fn deadline_exceeded() -> Status {
    Status::deadline_exceeded("the call's deadline was exceeded")
}
