//! Relays the bytes of a WebSocket or TCP connection. Each direction ends on its own, and both end after the
//! route's idle timeout.

use std::io;
use std::sync::Mutex;

use futures_util::future::{OptionFuture, try_join};
use synod_base::lock;
use synod_routing::websocket::{FrameTracker, GOING_AWAY};
use tokio::io::{AsyncRead, AsyncReadExt, AsyncWrite, AsyncWriteExt, split};
use tokio::time::{Instant, sleep_until};

use super::exchange::Exchange;
use crate::state::State;

pub(super) async fn relay(
    client: impl AsyncRead + AsyncWrite,
    service: impl AsyncRead + AsyncWrite,
    exchange: &mut Exchange,
    is_websocket: bool,
) {
    let Exchange { route: Some(route), client: connection, response_bytes, .. } = exchange else {
        return;
    };
    let ((from_client, to_client), (from_service, to_service)) = (split(client), split(service));
    let active_at = Mutex::new(Instant::now());
    let upstream = copy(from_client, to_service, None, |_| *lock(&active_at) = Instant::now());
    let downstream =
        copy(from_service, to_client, is_websocket.then_some(&*connection.state), |length| {
            *lock(&active_at) = Instant::now();
            *response_bytes += length as u64;
        });
    let idle_at = || *lock(&active_at) + route.config.idle_timeout;
    let idle = async {
        while Instant::now() < idle_at() {
            sleep_until(idle_at()).await;
        }
    };
    tokio::select! {
        _ = try_join(upstream, downstream) => {}
        () = idle => {}
        // An upgraded connection has a task of its own.
        () = connection.revoked() => {}
    }
}

/// With `closes_with`, the bytes are WebSocket frames, and a close frame ends them when that gateway stops.
async fn copy(
    mut from: impl AsyncRead + Unpin,
    mut to: impl AsyncWrite + Unpin,
    closes_with: Option<&State>,
    mut on_copied: impl FnMut(usize),
) -> io::Result<()> {
    let (mut buffer, mut frames) = (Vec::with_capacity(MIN_BUFFER_BYTES), FrameTracker::default());
    loop {
        let closing = OptionFuture::from(
            closes_with.filter(|_| frames.is_between_frames()).map(State::closing),
        );
        let length = tokio::select! {
            biased;
            Some(()) = closing => {
                to.write_all(&GOING_AWAY).await?;
                0
            }
            read = from.read_buf(&mut buffer) => read?,
        };
        if length == 0 {
            return to.shutdown().await;
        }
        if closes_with.is_some() {
            frames.on_bytes(&buffer);
        }
        to.write_all(&buffer).await?;
        to.flush().await?;
        on_copied(length);
        buffer.clear();
        buffer.reserve_exact((length * 2).min(MAX_BUFFER_BYTES));
    }
}

/// A buffer grows with the reads, because most tunnels carry little.
const MIN_BUFFER_BYTES: usize = 1024;
const MAX_BUFFER_BYTES: usize = 64 * 1024;
