//! [`Connection`]: a stream with input and output buffers. It keeps reading while replies are pending,
//! because clients send long pipelines before they read.

use std::future::poll_fn;
use std::io;
use std::pin::{Pin, pin};
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::task::{Context, Poll, ready};

use bytes::{BufMut, Bytes, BytesMut};
use synod_base::MemoryBudget;
use synod_base::memory::Reservation;
use synod_resp::limits::MAX_COMMAND_BYTES;
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt};

use super::memory::BufferMemory;
use crate::stats::Traffic;

pub(crate) trait Stream: AsyncRead + AsyncWrite + Unpin + Send {}

impl<S: AsyncRead + AsyncWrite + Unpin + Send> Stream for S {}

pub(super) struct Connection<'a> {
    stream: &'a mut dyn Stream,
    pub input: BytesMut,
    pub output: Vec<u8>,
    pub memory: BufferMemory,
    written: usize,
    /// Grows while reads fill it, because the commands of one read share a sync.
    read_bytes: usize,
    pub traffic: Arc<Traffic>,
    /// The client has closed its side of the stream.
    pub is_eof: bool,
}

impl<'a> Connection<'a> {
    pub fn new(stream: &'a mut dyn Stream, traffic: Arc<Traffic>, account: &MemoryBudget) -> Self {
        Connection {
            stream,
            traffic,
            input: BytesMut::new(),
            output: Vec::new(),
            memory: BufferMemory::new(account),
            written: 0,
            read_bytes: READ_BYTES,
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
        let mut waiting = None;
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
            if self.input.len() < READ_BYTES
                && self.input.try_reclaim(RETAINED_CAPACITY_BYTES)
                && self.memory.awaited_bytes < RETAINED_CAPACITY_BYTES
            {
                self.input = BytesMut::from(&self.input[..]);
            }
            let allowed_bytes =
                ready!(self.memory.poll_input(context, self.input.len(), &mut waiting))?;
            if self.input.is_empty() {
                // The start of the buffer is still in the processor's cache.
                let _is_at_start = self.input.try_reclaim(self.input.capacity() + 1);
            }
            self.input.reserve(self.read_bytes);
            let mut room = (&mut self.input).limit(allowed_bytes);
            let count = ready!(pin!(self.stream.read_buf(&mut room)).poll(context))?;
            self.memory.account().note_traffic(count);
            self.is_eof = count == 0;
            self.read_bytes = (2 * count).clamp(READ_BYTES, MAX_READ_BYTES);
            self.traffic.input_bytes.fetch_add(count as u64, Relaxed);
            Poll::Ready(Ok(()))
        })
        .await
    }

    /// Waits for the memory of a reply. It writes the output meanwhile, which may hold that memory.
    pub async fn reserve_reply(&mut self, bytes: usize) -> io::Result<Reservation> {
        let mut reserve = self.memory.account().reserve(bytes);
        poll_fn(|context| {
            let _is_written = self.poll_write(context)?;
            Pin::new(&mut reserve).poll(context).map(Ok)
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
        let written = self.poll_write_all(context)?;
        self.memory.set_waits_for_client(true);
        self.memory.count_output(self.output.len())?;
        written.map(Ok)
    }

    fn poll_write_all(&mut self, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.written < self.output.len() {
            let rest = &self.output[self.written..];
            match ready!(Pin::new(&mut *self.stream).poll_write(context, rest))? {
                0 => return Poll::Ready(Err(io::ErrorKind::WriteZero.into())),
                count => {
                    self.written += count;
                    self.memory.account().note_traffic(count);
                    self.traffic.output_bytes.fetch_add(count as u64, Relaxed);
                }
            }
        }
        self.written = 0;
        self.output.clear();
        if self.output.capacity() > RETAINED_CAPACITY_BYTES {
            self.output = Vec::new();
        }
        Pin::new(&mut *self.stream).poll_flush(context)
    }
}

const READ_BYTES: usize = 16 * 1024;
const MAX_READ_BYTES: usize = 112 * 1024;
const RETAINED_CAPACITY_BYTES: usize = 256 * 1024;
const MAX_OUTPUT_BYTES: usize = 1024 * 1024;

/// A client that sends more than this without reading is disconnected.
const MAX_INPUT_BYTES: usize = MAX_COMMAND_BYTES;
