//! [`Connection`]: a stream with input and output buffers. It keeps reading while replies are pending,
//! because clients send long pipelines before they read.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::{Bytes, BytesMut};
use synod_resp::limits::MAX_COMMAND_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use crate::stats::Traffic;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Connection<'a> {
    stream: &'a mut dyn Stream,
    pub input: BytesMut,
    pub output: Vec<u8>,
    written: usize,
    traffic: Arc<Traffic>,
    /// The client has closed its side of the stream.
    pub is_eof: bool,
}

impl<'a> Connection<'a> {
    pub fn new(stream: &'a mut dyn Stream, traffic: Arc<Traffic>) -> Self {
        Connection {
            stream,
            traffic,
            input: BytesMut::new(),
            output: Vec::new(),
            written: 0,
            is_eof: false,
        }
    }

    /// Avoids copying long replies, which would hold up the other work of this thread.
    pub fn append(&mut self, replies: Bytes) {
        match self.output.is_empty() && replies.len() > MAX_OUTPUT_BYTES {
            true => self.output = replies.into(),
            false => self.output.extend_from_slice(&replies),
        }
    }

    /// No further command runs until the client has read.
    pub fn is_output_full(&self) -> bool {
        self.output.len() > MAX_OUTPUT_BYTES
    }

    /// Writes output until input arrives or the output buffer is no longer full. Cancel safe.
    pub async fn exchange(&mut self) -> io::Result<()> {
        poll_fn(|context| {
            let was_full = self.is_output_full();
            let is_written = self.poll_write(context)?.is_ready();
            if (is_written && self.is_eof) || (was_full && !self.is_output_full()) {
                return Poll::Ready(Ok(()));
            } else if self.is_eof {
                return Poll::Pending;
            } else if self.input.len() > MAX_INPUT_BYTES {
                return Poll::Ready(Err(io::ErrorKind::OutOfMemory.into()));
            }
            if self.input.is_empty() && self.input.try_reclaim(RETAINED_CAPACITY_BYTES) {
                self.input = BytesMut::new();
            }
            self.input.reserve(READ_BYTES);
            let count = ready!(pin!(self.stream.read_buf(&mut self.input)).poll(context))?;
            self.is_eof = count == 0;
            self.traffic.input_bytes.fetch_add(count as u64, Relaxed);
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Returns when the client has disconnected.
    pub async fn closed(&mut self) {
        while !self.is_eof && self.exchange().await.is_ok() {}
    }

    /// Writes all output, without reading.
    pub async fn flush(&mut self) -> io::Result<()> {
        poll_fn(|context| self.poll_write(context)).await
    }

    pub async fn close(&mut self) -> io::Result<()> {
        self.flush().await?;
        self.stream.shutdown().await
    }

    fn poll_write(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            let rest = &self.output[self.written..];
            match ready!(Pin::new(&mut *self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => {
                    self.written += count;
                    self.traffic.output_bytes.fetch_add(count as u64, Relaxed);
                }
            }
        }
        self.written = 0;
        self.output.clear();
        self.output.shrink_to(RETAINED_CAPACITY_BYTES);
        Pin::new(&mut *self.stream).poll_flush(context)
    }
}

const READ_BYTES: usize = 16 * 1024;
const RETAINED_CAPACITY_BYTES: usize = 256 * 1024;
const MAX_OUTPUT_BYTES: usize = 1024 * 1024;

/// A client that sends more than this without reading is disconnected.
const MAX_INPUT_BYTES: usize = MAX_COMMAND_BYTES;
