//! The body of an answer. Until it has ended the call is open at its instance, and its deadline holds.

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
use crate::endpoint::{Open, explained};
use crate::replay::{MOST_KEPT_BYTES, Recording};

/// What an instance has begun to say.
pub(crate) struct Begun {
    read: VecDeque<Frame<Bytes>>,
    rest: Incoming,
    _open: Open,
}

impl Begun {
    pub(crate) fn new(rest: Incoming, open: Open) -> Self {
        Begun { read: VecDeque::new(), rest, _open: open }
    }

    /// Reads a small answer whole: as long as the caller has seen nothing, another instance can be asked.
    pub(crate) async fn read_ahead(&mut self) -> hyper::Result<()> {
        let mut bytes = 0;
        while bytes < MOST_KEPT_BYTES {
            let Some(frame) = self.rest.frame().await.transpose()? else { break };
            bytes += frame.data_ref().map_or(0, Bytes::len).max(1);
            self.read.push_back(frame);
        }
        Ok(())
    }
}

/// What the caller reads.
pub(crate) struct Answer {
    /// With the channel, so that drains still wait when the caller has dropped its own.
    call: Option<(Begun, Recording, Channel)>,
    deadline: Option<Pin<Box<Sleep>>>,
}

impl Answer {
    pub(crate) fn new(call: (Begun, Recording, Channel), deadline: Option<Instant>) -> Self {
        Answer { call: Some(call), deadline: deadline.map(|at| Box::pin(sleep_until(at))) }
    }
}

impl Body for Answer {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Answer { call, deadline } = self.get_mut();
        let Some((begun, ..)) = call else { return Poll::Ready(None) };
        let next = if let Some(frame) = begun.read.pop_front() {
            Some(Ok(frame))
        } else if deadline.as_mut().is_some_and(|at| at.as_mut().poll(context).is_ready()) {
            Some(Err(too_late()))
        } else {
            let next = std::task::ready!(Pin::new(&mut begun.rest).poll_frame(context));
            next.map(|frame| frame.map_err(|error| Status::unavailable(explained(&error))))
        };
        if !matches!(&next, Some(Ok(frame)) if frame.is_data()) {
            *call = None;
        }
        Poll::Ready(next)
    }
}

pub(crate) fn too_late() -> Status {
    Status::deadline_exceeded("the call's deadline was exceeded")
}
