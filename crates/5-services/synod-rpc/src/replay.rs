//! Buffers up to 64 KiB of a request body, so that it can be replayed in a retry. Nothing is read ahead, so
//! streaming is unaffected.

use std::pin::Pin;
use std::sync::{Arc, Mutex};
use std::task::{Context, Poll, Waker, ready};

use bytes::Bytes;
use http_body::{Body, Frame};
use synod_base::lock;
use tonic::Status;

/// The request body, shared by all attempts.
#[derive(Debug)]
pub struct ReplayBuffer(Arc<Mutex<Source>>);

/// The request body of one attempt.
#[derive(Debug)]
pub struct ReplayBody {
    source: Arc<Mutex<Source>>,
    attempt: u32,
    sent: usize,
}

#[derive(Debug)]
struct Source {
    /// `None` after the end of the body.
    rest: Option<tonic::body::Body>,
    /// `None` once a frame could not be buffered.
    buffered: Option<Vec<Bytes>>,
    buffered_bytes: usize,
    /// Only this attempt may read.
    attempt: u32,
    reader: Option<Waker>,
}

impl ReplayBuffer {
    /// Wraps a body that has not been sent yet.
    pub fn new(body: tonic::body::Body) -> Self {
        let (rest, buffered) = (Some(body), Some(Vec::new()));
        ReplayBuffer(Arc::new(Mutex::new(Source {
            rest,
            buffered,
            buffered_bytes: 0,
            attempt: 0,
            reader: None,
        })))
    }

    /// Restarts the body if all of it so far is buffered. The bodies of earlier attempts then fail.
    pub fn replay(&self) -> Option<ReplayBody> {
        let mut source = lock(&self.0);
        source.buffered.as_ref()?;
        source.next_attempt();
        Some(ReplayBody { source: self.0.clone(), attempt: source.attempt, sent: 0 })
    }
}

/// Cancels a request stream that outlives its call, which would keep the instance busy.
impl Drop for ReplayBuffer {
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

impl Body for ReplayBody {
    type Data = Bytes;
    type Error = Status;

    fn poll_frame(
        self: Pin<&mut Self>,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, Status>>> {
        let ReplayBody { source, attempt, sent } = self.get_mut();
        let source = &mut *lock(source);
        if source.attempt != *attempt {
            return Poll::Ready(Some(Err(Status::cancelled("the attempt was canceled"))));
        }
        if let Some(chunk) = source.buffered.as_ref().and_then(|buffered| buffered.get(*sent)) {
            *sent += 1;
            return Poll::Ready(Some(Ok(Frame::data(chunk.clone()))));
        }
        let Some(rest) = &mut source.rest else { return Poll::Ready(None) };
        source.reader = Some(context.waker().clone());
        let next = ready!(Pin::new(rest).poll_frame(context));
        source.reader = None;
        let Some(frame) = next else {
            source.rest = None;
            return Poll::Ready(None);
        };
        match (frame.as_ref().ok().and_then(Frame::data_ref), &mut source.buffered) {
            (Some(chunk), Some(buffered))
                if source.buffered_bytes + chunk.len() <= MAX_BUFFERED_BYTES =>
            {
                source.buffered_bytes += chunk.len().max(1);
                buffered.push(chunk.clone());
                *sent += 1;
            }
            _ => source.buffered = None,
        }
        Poll::Ready(Some(frame))
    }
}

/// Applies to requests and responses separately.
pub const MAX_BUFFERED_BYTES: usize = 64 * 1024;
