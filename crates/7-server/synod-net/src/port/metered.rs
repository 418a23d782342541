//! A client's connection whose bytes are counted.

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};

use prometheus_client::metrics::counter::Counter;
use synod_base::MemoryBudget;
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

/// Bytes on clients' connections, with all that is around their calls.
#[derive(Clone, Debug, Default)]
pub struct ClientBytes {
    pub received: Counter,
    pub sent: Counter,
}

/// Counts what is read and written.
#[derive(Debug)]
pub(super) struct Metered<S> {
    stream: S,
    bytes: ClientBytes,
    account: MemoryBudget,
    has_written: bool,
}

impl<S> Metered<S> {
    /// Adds what passes to `bytes`, and to the traffic of `account`.
    pub(super) fn new(stream: S, bytes: ClientBytes, account: MemoryBudget) -> Self {
        Metered { stream, bytes, account, has_written: false }
    }

    fn wrote(&mut self, written: io::Result<usize>) -> Poll<io::Result<usize>> {
        self.has_written = true;
        if let Ok(bytes) = &written {
            self.bytes.sent.inc_by(*bytes as u64);
            self.account.note_traffic(*bytes);
        }
        Poll::Ready(written)
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for Metered<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        let read = ready!(Pin::new(&mut self.stream).poll_read(cx, buffer));
        let bytes = buffer.filled().len() - before;
        self.bytes.received.inc_by(bytes as u64);
        self.account.note_traffic(bytes);
        Poll::Ready(read)
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for Metered<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write(cx, bytes));
        self.wrote(written)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        pieces: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        let written = ready!(Pin::new(&mut self.stream).poll_write_vectored(cx, pieces));
        self.wrote(written)
    }

    /// No at first, which is when `h2` decides what it gathers in its buffer: then answers of up to 1 KiB
    /// leave together, else each of 256 bytes or more is a system call. Longer ones still need no copy.
    fn is_write_vectored(&self) -> bool {
        self.has_written && self.stream.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }
}
