//! The idle HTTP/1.1 connections of one thread to one instance.

use std::pin::Pin;
use std::sync::Mutex;
use std::task::{Context, Waker};
use std::time::Duration;

use synod_base::lock;
use synod_net::tls::Stream;
use tokio::io::{AsyncRead, ReadBuf};
use tokio::time::Instant;

/// Each with the time since which it is idle, oldest first.
#[derive(Default)]
pub(crate) struct Pool(Mutex<Vec<(Stream, Instant)>>);

impl Pool {
    pub(super) fn take(&self, max_idle: Duration, now: Instant) -> Option<Stream> {
        let mut idle = lock(&self.0);
        loop {
            let (mut stream, since) = idle.pop()?;
            if now - since < max_idle && is_silent(&mut stream) {
                return Some(stream);
            }
        }
    }

    pub(super) fn put(&self, stream: Stream) {
        lock(&self.0).push((stream, Instant::now()));
    }

    pub fn close_older_than(&self, idle_time: Duration) {
        lock(&self.0)
            .retain_mut(|(stream, since)| since.elapsed() < idle_time && is_silent(stream));
    }
}

/// False if the instance has closed the connection, or sent something unrequested. It makes no system call
/// unless the socket is known to be readable.
pub(crate) fn is_silent(stream: &mut Stream) -> bool {
    let read = std::future::poll_fn(|context| {
        Pin::new(&mut *stream).poll_read(context, &mut ReadBuf::new(&mut [0]))
    });
    // A task that has used up its scheduling budget would find every socket silent.
    std::pin::pin!(tokio::task::unconstrained(read))
        .poll(&mut Context::from_waker(Waker::noop()))
        .is_pending()
}
