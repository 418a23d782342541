//! A link's task: connects when there are frames, writes them, and closes the connection once it is unused.
//!
//! A link that is not needed has neither a socket nor a timer. The task ends by being aborted.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use synod_base::{Backoff, lock};
use synod_net::log_limit::LogLimit;
use tokio::net::TcpStream;
use tokio::sync::mpsc;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use super::{Link, Status};
use crate::peer::PeerEvent;
use crate::peer::wire::{ReadState, Wire};

impl Link {
    /// Runs a peer's main link, whose failures the node learns of.
    pub(in crate::peer) async fn run(self: Arc<Self>, events: mpsc::Sender<PeerEvent>) {
        loop {
            self.until_needed().await;
            // Boxed, so that a link that is not needed stays small.
            Box::pin(self.stay_connected(&events)).await;
        }
    }

    /// Runs a peer's link for state transfers, which repeat what is lost. While it cannot connect, as with
    /// a released version, its frames go to `main`.
    pub(in crate::peer) async fn run_for_transfers(self: Arc<Self>, main: Arc<Link>) {
        loop {
            self.until_needed().await;
            let why = match timeout(CONNECT_TIMEOUT, self.route.connect_for_transfers()).await {
                Err(_) => TIMED_OUT.to_owned(),
                Ok(Err(error)) => error.to_string(),
                Ok(Ok(wire)) => {
                    if self.serve(wire, std::future::pending()).await.is_err() {
                        // Only the next chunk opens another connection.
                        lock(&self.state).used_at = None;
                    }
                    continue;
                }
            };
            tracing::info!(peer = %self.route.peer, "transfers share the main connection: {why}");
            let _elapsed = timeout(SHARE_FOR, self.forward_to(&main)).await;
        }
    }

    async fn forward_to(&self, main: &Link) {
        loop {
            while let Some(body) = self.pop() {
                main.queue(body);
            }
            main.flush();
            self.has_work.notified().await;
        }
    }

    async fn until_needed(&self) {
        lock(&self.state).status = Status::Closed;
        while self.needed_until().is_none() {
            self.has_work.notified().await;
        }
    }

    /// When to ask again. `None` if the link is not needed now.
    fn needed_until(&self) -> Option<Instant> {
        let (state, now) = (lock(&self.state), Instant::now());
        let is_in_use = state.is_kept_open || state.unsent.size_bytes() > 0;
        let used_at = if is_in_use { now } else { state.used_at? };
        Some(used_at + CLOSE_AFTER).filter(|until| now < *until)
    }

    /// Returns when the link is no longer needed.
    async fn stay_connected(&self, events: &mpsc::Sender<PeerEvent>) {
        let (route, peer) = (&self.route, self.route.peer);
        let mut backoff = BACKOFF.with_jitter(fastrand::u64(..));
        let (mut warnings, mut move_warnings) = (LogLimit::new(), LogLimit::new());
        let mut failures = 0;
        let mut last_connection = None;
        for attempt in (0_u64..).take_while(|_| self.needed_until().is_some()) {
            let (address, mut own_url) = (route.address(), route.origin.own_url.subscribe());
            let why = match timeout(CONNECT_TIMEOUT, route.connect(&address)).await {
                Err(_) => TIMED_OUT.to_owned(),
                Ok(Err(error)) => {
                    let was_connected = last_connection.as_ref().is_some_and(|(to, at)| {
                        *to == address && attempt - at <= MAX_REFUSALS_REPORTED
                    });
                    if was_connected && error.is_connection_refused() {
                        // This fails only after the loop has ended.
                        drop(events.send(PeerEvent::Refused(peer)).await);
                    }
                    error.to_string()
                }
                Ok(Ok(wire)) => {
                    if failures > 0 || lock(&self.state).is_kept_open {
                        tracing::info!(%peer, %address, "connected to peer");
                    }
                    last_connection = Some((address.clone(), attempt));
                    let (since, moved) = (Instant::now(), async { drop(own_url.changed().await) });
                    let Err(error) = self.serve(wire, moved).await else { return };
                    // A flapping connection does not reset the backoff.
                    if since.elapsed() >= STABLE_AFTER {
                        backoff.reset();
                        warnings.reset();
                        failures = 0;
                    }
                    error.to_string()
                }
            };
            self.drop_frames();
            route.on_failure(&address);
            failures += 1;
            if failures < WARN_AFTER_FAILURES {
                tracing::info!(%peer, %address, "no connection to peer yet: {why}");
            } else if let Some(suppressed) = warnings.pass() {
                tracing::warn!(%peer, %address, suppressed, "no connection to peer: {why}");
            }
            drop(events.send(PeerEvent::Unreachable(peer)).await);
            if let Some(expected) = route.expected_address().filter(|other| *other != address) {
                let why = match timeout(CONNECT_TIMEOUT, route.connect(&expected)).await {
                    Err(_) => Some(TIMED_OUT.to_owned()),
                    Ok(greeted) => greeted.err().map(|error| error.to_string()),
                };
                if let Some(why) = why
                    .filter(|_| failures >= WARN_AFTER_FAILURES && move_warnings.pass().is_some())
                {
                    tracing::warn!(%peer, %expected, "no hello at the peer's new address: {why}");
                }
            }
            tokio::select! {
                () = sleep(backoff.next_delay()) => {}
                () = route.address_changed.notified() => {}
            }
        }
    }

    fn drop_frames(&self) {
        let mut state = lock(&self.state);
        state.status = Status::Failing;
        state.unsent.clear();
    }

    /// Uses a connection until it fails, this node has `moved`, or the link is no longer needed.
    async fn serve(&self, wire: Wire, moved: impl Future<Output = ()>) -> io::Result<()> {
        let socket = wire.socket();
        *lock(&self.wire) = Some(wire);
        lock(&self.state).status = Status::ConnectedSince(Instant::now());
        let ended = tokio::select! {
            ended = self.write_while_needed(&socket) => ended,
            ended = self.detect_close(&socket) => ended,
            () = moved => Err(io::Error::other("this node's own address has changed")),
        };
        *lock(&self.wire) = None;
        ended
    }

    /// Returns `Ok` only between two frames, so nothing is lost.
    async fn write_while_needed(&self, socket: &TcpStream) -> io::Result<()> {
        let mut next_check = pin!(sleep_until(Instant::now()));
        loop {
            while let Err(error) = self.write() {
                match error.kind() {
                    io::ErrorKind::WouldBlock => socket.writable().await?,
                    _ => return Err(error),
                }
            }
            tokio::select! {
                biased;
                () = self.has_work.notified() => {}
                () = &mut next_check => match self.needed_until() {
                    Some(until) => next_check.as_mut().reset(until),
                    None => return Ok(()),
                },
            }
        }
    }

    /// The peer sends no data here, so reading ends only with an error.
    async fn detect_close(&self, socket: &TcpStream) -> io::Result<()> {
        loop {
            socket.readable().await?;
            let read = lock(&self.wire).as_mut().map_or(Ok(ReadState::Closed), Wire::check_closed);
            if read? == ReadState::Closed {
                return Err(io::Error::other("the peer closed the connection"));
            }
        }
    }
}

/// After the last frame.
const CLOSE_AFTER: Duration = Duration::from_secs(30);

/// Then transfers try to open their own connection again.
const SHARE_FOR: Duration = Duration::from_secs(30);

const TIMED_OUT: &str = "connection timed out";

/// A connection that lasted this long resets the backoff.
const STABLE_AFTER: Duration = Duration::from_secs(1);

/// After a connection has closed. More than one, because a buffered frame cancels a report. Few,
/// because a firewall may refuse connections to a peer that is alive.
const MAX_REFUSALS_REPORTED: u64 = 3;

const CONNECT_TIMEOUT: Duration = Duration::from_secs(3);
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));

/// Failed attempts in a row before the log gets a warning: peers that start together, or anew, miss
/// each other once or twice.
const WARN_AFTER_FAILURES: u32 = 3;
