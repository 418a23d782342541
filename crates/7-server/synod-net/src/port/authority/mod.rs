//! Accepts HTTP/2 requests whose `:authority` is not a host and port.
//!
//! etcd's Go clients send `http://host:port`, `#initially=[host:port;host:port]` and other values
//! that Go's servers ignore. The `h2` crate rejects such a request before any of our code sees it.
//! A client's connection is therefore read through [`AuthorityRewriter`], which follows the frames, replaces
//! every value that `h2` would reject, and passes on everything else unchanged.
//!
//! A value only gets shorter. So the table that the receiver keeps of earlier fields (HPACK's dynamic table)
//! holds at least what the sender's holds, newest first, and the sender's indices mean the same there.

mod field;
mod frames;

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::task::{Context, Poll, ready};

use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use frames::Frames;

/// A client's connection whose `:authority` values are rewritten as it is read.
#[derive(Debug)]
pub(super) struct AuthorityRewriter<S> {
    stream: S,
    frames: Frames,
    /// Read and not handed on: the start of a frame whose rest must be seen first. Its first `ready` bytes
    /// may go.
    held: Vec<u8>,
    ready: usize,
    /// Turns true when HTTP/2's whole preface has come.
    preface_seen: Arc<AtomicBool>,
}

impl<S: AsyncRead + Unpin> AuthorityRewriter<S> {
    /// A new connection.
    pub(super) fn new(stream: S, preface_seen: Arc<AtomicBool>) -> Self {
        AuthorityRewriter {
            stream,
            frames: Frames::default(),
            held: Vec::new(),
            ready: 0,
            preface_seen,
        }
    }

    /// Reads on into what is held, until some of it is ready.
    fn poll_held(&mut self, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        while self.ready == 0 {
            let mut more = [0; READ_BYTES];
            let mut more = ReadBuf::new(&mut more);
            ready!(Pin::new(&mut self.stream).poll_read(cx, &mut more))?;
            if more.filled().is_empty() {
                // The connection ends within a frame.
                self.ready = self.held.len();
                break;
            }
            self.held.extend_from_slice(more.filled());
            let passed = self.frames.pass(&mut self.held);
            self.held.truncate(passed.length);
            self.ready = passed.ready;
            self.report_preface();
        }
        Poll::Ready(Ok(()))
    }

    fn report_preface(&self) {
        // To look costs less than to write.
        if self.frames.has_preface() && !self.preface_seen.load(Ordering::Relaxed) {
            self.preface_seen.store(true, Ordering::Relaxed);
        }
    }
}

impl<S: AsyncRead + Unpin> AsyncRead for AuthorityRewriter<S> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let this = &mut *self;
        if this.held.is_empty() {
            let before = buf.filled().len();
            ready!(Pin::new(&mut this.stream).poll_read(cx, buf))?;
            let read = &mut buf.filled_mut()[before..];
            if read.is_empty() {
                return Poll::Ready(Ok(()));
            }
            let passed = this.frames.pass(read);
            this.held.extend_from_slice(&read[passed.ready..passed.length]);
            buf.set_filled(before + passed.ready);
            this.report_preface();
            if passed.ready > 0 {
                return Poll::Ready(Ok(()));
            }
        }
        ready!(this.poll_held(cx))?;
        let given = this.ready.min(buf.remaining());
        buf.put_slice(&this.held[..given]);
        this.held.drain(..given);
        this.ready -= given;
        Poll::Ready(Ok(()))
    }
}

impl<S: AsyncWrite + Unpin> AsyncWrite for AuthorityRewriter<S> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        buf: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write(cx, buf)
    }

    fn poll_flush(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_flush(cx)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, cx: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.stream).poll_shutdown(cx)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        cx: &mut Context<'_>,
        bufs: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.stream).poll_write_vectored(cx, bufs)
    }

    fn is_write_vectored(&self) -> bool {
        self.stream.is_write_vectored()
    }
}

/// Read at once while a frame is held.
const READ_BYTES: usize = 1024;

#[cfg(test)]
mod tests;
