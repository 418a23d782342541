//! [`Link`]: a connection's two buffers. It reads on while replies wait, since clients send long pipelines
//! before they read.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::task::{Context, Poll, ready};

use bytes::BytesMut;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Link<'a> {
    stream: &'a mut dyn Stream,
    pub input: BytesMut,
    pub output: Vec<u8>,
    written: usize,
    /// Nothing further will come.
    pub is_over: bool,
}

impl<'a> Link<'a> {
    pub fn new(stream: &'a mut dyn Stream) -> Self {
        Link { stream, input: BytesMut::new(), output: Vec::new(), written: 0, is_over: false }
    }

    /// No further command runs until the client has read.
    pub fn is_clogged(&self) -> bool {
        self.output.len() > CLOGGED_BYTES
    }

    /// Writes, until something has come or a clog is gone. May be dropped at any time.
    pub async fn exchange(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            let was_clogged = self.is_clogged();
            let is_written = self.poll_write(context)?.is_ready();
            if (is_written && self.is_over) || (was_clogged && !self.is_clogged()) {
                return Poll::Ready(Ok(()));
            } else if self.is_over {
                return Poll::Pending;
            } else if self.input.len() > MAX_INPUT_BYTES {
                return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
            }
            if self.input.is_empty() && self.input.try_reclaim(KEPT_BYTES) {
                self.input = BytesMut::new();
            }
            self.input.reserve(READ_BYTES);
            self.is_over = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context))? == 0;
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Returns when the client has left.
    pub async fn left(&mut self) {
        while !self.is_over && self.exchange().await.is_ok() {}
    }

    pub async fn close(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_write(context)).await?;
        self.stream.shutdown().await
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            let rest = &self.output[self.written..];
            match ready!(Pin::new(&mut *self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => self.written += count,
            }
        }
        self.written = 0;
        self.output.clear();
        self.output.shrink_to(KEPT_BYTES);
        Pin::new(&mut *self.stream).poll_flush(context)
    }
}

const READ_BYTES: usize = 16 * 1024;
const KEPT_BYTES: usize = 256 * 1024;
const CLOGGED_BYTES: usize = 1024 * 1024;

/// A client that has sent more, and reads nothing, is cut off.
const MAX_INPUT_BYTES: usize = 256 * 1024 * 1024;
