//! The body of a request, which can be sent again as long as no more than 64 KiB of it have been. Nothing is
//! read ahead, so streams flow as they would without it.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http_body::{Body, Frame};
use tonic::Status;

use crate::lock;

/// The body, for all attempts.
#[derive(Debug)]
pub(crate) struct Recording(Arc<Mutex<Source>>);

/// The body, for one of them.
#[derive(Debug)]
pub(crate) struct Replay {
    source: Arc<Mutex<Source>>,
    attempt: u32,
    sent: usize,
}

#[derive(Debug)]
struct Source {
    /// `None` at its end.
    rest: Option<tonic::body::Body>,
    /// `None` when something was not kept.
    kept: Option<Vec<Bytes>>,
    kept_bytes: usize,
    /// The only one that may read.
    attempt: u32,
    reader: Option<Waker>,
}

impl Recording {
    pub(crate) fn new(body: tonic::body::Body) -> Self {
        let (rest, kept) = (Some(body), Some(Vec::new()));
        Recording(Arc::new(Mutex::new(Source {
            rest,
            kept,
            kept_bytes: 0,
            attempt: 0,
            reader: None,
        })))
    }

    /// From its beginning, if that is still known. Earlier ones end with an error.
    pub(crate) fn replay(&self) -> Option<Replay> {
        let mut source = lock(&self.0);
        source.kept.as_ref()?;
        source.next_attempt();
        Some(Replay { source: self.0.clone(), attempt: source.attempt, sent: 0 })
    }
}

/// The call is over: a stream that is still being sent would keep the instance at work.
impl Drop for Recording {
    fn drop(&mut self) {
        lock(&self.0).next_attempt();
    }
}

impl Source {
    fn next_attempt(&mut self) {
        self.attempt += 1;
        if let Some(reader) = self.reader.take() {
            reader.wake();
        }
    }
}

impl Body for Replay {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let Replay { source, attempt, sent } = self.get_mut();
        let source = &mut *lock(source);
        if source.attempt != *attempt {
            return Poll::Ready(Some(Err(Status::cancelled("the attempt was canceled"))));
        }
        if let Some(piece) = source.kept.as_ref().and_then(|kept| kept.get(*sent)) {
            *sent += 1;
            return Poll::Ready(Some(Ok(Frame::data(piece.clone()))));
        }
        let Some(rest) = &mut source.rest else { return Poll::Ready(None) };
        source.reader = Some(context.waker().clone());
        let next = ready!(Pin::new(rest).poll_frame(context));
        source.reader = None;
        let Some(frame) = next else {
            source.rest = None;
            return Poll::Ready(None);
        };
        match (frame.as_ref().ok().and_then(Frame::data_ref), &mut source.kept) {
            (Some(piece), Some(kept)) if source.kept_bytes + piece.len() <= MOST_KEPT_BYTES => {
                source.kept_bytes += piece.len().max(1);
                kept.push(piece.clone());
                *sent += 1;
            }
            _ => source.kept = None,
        }
        Poll::Ready(Some(frame))
    }
}

/// Of a request, and of an answer.
pub(crate) const MOST_KEPT_BYTES: usize = 64 * 1024;
