//! A body whose start can be read ahead, so that a small message is forwarded only once it is complete.

use std::pin::Pin;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use http_body::{Body, Frame};
use hyper::HeaderMap;
use synod_rpc::shared::MAX_BUFFERED_BYTES;

pub(super) struct Prefetched<B> {
    pub data: Bytes,
    pub trailers: Option<Box<HeaderMap>>,
    /// Dropped as soon as it has ended.
    pub rest: Option<B>,
}

impl<B: Body<Data = Bytes> + Unpin> Prefetched<B> {
    pub fn new(body: B) -> Self {
        Prefetched { data: Bytes::new(), trailers: None, rest: Some(body) }
    }

    pub fn complete(data: Bytes) -> Self {
        Prefetched { data, trailers: None, rest: None }
    }

    /// Reads until the body ends or exceeds the buffer.
    pub fn poll_fill(&mut self, context: &mut Context<'_>) -> Poll<Result<(), B::Error>> {
        while self.data.len() <= MAX_BUFFERED_BYTES
            && let Some(frame) = ready!(self.poll_rest(context)?)
        {
            match frame.into_data() {
                Ok(data) if self.data.is_empty() => self.data = data,
                Ok(data) => {
                    let mut joined = BytesMut::from(std::mem::take(&mut self.data));
                    joined.extend_from_slice(&data);
                    self.data = joined.freeze();
                }
                Err(frame) => self.trailers = frame.into_trailers().ok().map(Box::new),
            }
        }
        Poll::Ready(Ok(()))
    }

    pub fn poll_frame(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        if !self.data.is_empty() {
            return Poll::Ready(Some(Ok(Frame::data(std::mem::take(&mut self.data)))));
        }
        match self.trailers.take() {
            Some(trailers) => Poll::Ready(Some(Ok(Frame::trailers(*trailers)))),
            None => self.poll_rest(context),
        }
    }

    fn poll_rest(
        &mut self,
        context: &mut Context<'_>,
    ) -> Poll<Option<Result<Frame<Bytes>, B::Error>>> {
        let Some(rest) = &mut self.rest else { return Poll::Ready(None) };
        let frame = ready!(Pin::new(&mut *rest).poll_frame(context)?);
        if frame.as_ref().is_none_or(Frame::is_trailers) || rest.is_end_stream() {
            self.rest = None;
        }
        Poll::Ready(frame.map(Ok))
    }

    /// Whether `data` is all that remains.
    pub fn is_complete(&self) -> bool {
        self.trailers.is_none() && self.rest.as_ref().is_none_or(Body::is_end_stream)
    }
}
