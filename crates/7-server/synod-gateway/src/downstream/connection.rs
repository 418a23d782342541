//! Serves one client connection: TLS, the choice between HTTP/1 and HTTP/2, timeouts, and an orderly close.
//!
//! An idle HTTP/1 connection is taken away from hyper until its next request, which frees its buffers.

use std::future::poll_fn;
use std::io::ErrorKind;
use std::net::SocketAddr;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex, MutexGuard, OnceLock};
use std::task::Poll;
use std::time::Duration;

use futures_util::stream::{FuturesUnordered, StreamExt};
use hyper::http::request::Parts;
use hyper::server::conn::{http1, http2};
use hyper_util::rt::{TokioExecutor, TokioIo};
use synod_base::lock;
use synod_net::tls::{Acceptor, Stream};
use synod_routing::headers::{self, Peer};
use synod_routing::route::RequestKey;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::time::{sleep, timeout};

use super::activity::{Activity, TICK, Verdict};
use super::admission::admit;
use super::connect;
use super::stream::ObservedStream;
use crate::mesh::{Caller, Member};
use crate::proxy::limits::{
    CONNECTION_WINDOW_BYTES, MAX_BUFFER_BYTES, MAX_HEADER_BYTES, MAX_STREAMS, STREAM_WINDOW_BYTES,
};
use crate::proxy::{OpenResponses, Proxy, forward_tcp};
use crate::state::{Phase, State};
use crate::upstream::PinnedConnections;

#[derive(Clone, Copy, Debug)]
pub(crate) enum PortKind {
    Http,
    Tcp,
}

/// What a connection shares with its requests.
pub(crate) struct Client {
    pub state: Arc<State>,
    pub peer: Peer,
    /// The address that it has connected to.
    pub local: SocketAddr,
    pub responses: OpenResponses,
    pub pinned: PinnedConnections,
    /// Set by the handshake on the inbound port of a mesh proxy.
    pub caller: OnceLock<Box<Caller>>,
    activity: Mutex<Activity>,
}

impl Client {
    pub fn activity(&self) -> MutexGuard<'_, Activity> {
        lock(&self.activity)
    }

    /// Whether the connection is to end after its open requests.
    pub fn should_reconnect(&self) -> bool {
        self.caller.get().is_some_and(|caller| caller.should_reconnect())
    }

    /// Completes when the connection must be cut.
    pub async fn revoked(&self) {
        match self.caller.get() {
            // The set polls it only when it has been woken, and not for each read of the connection.
            Some(caller) => FuturesUnordered::from_iter([caller.revoked()]).collect().await,
            None => std::future::pending().await,
        }
    }

    /// The value by which one of its requests is hashed or counted.
    pub fn key_of(&self, key: &RequestKey, request: &Parts) -> Option<Vec<u8>> {
        let address =
            self.peer.client_address(&request.headers, &self.state.options.trusted_proxies);
        headers::key_of(key, request, &address)
    }
}

impl Drop for Client {
    fn drop(&mut self) {
        self.state.metrics.connections.dec();
    }
}

/// The large futures are boxed, so that an idle connection does not pay for them.
pub(crate) async fn serve(
    state: Arc<State>,
    socket: TcpStream,
    acceptor: Option<Acceptor>,
    kind: PortKind,
) {
    let (Ok(address), Ok(())) = (socket.peer_addr(), socket.set_nodelay(true)) else { return };
    let Ok(local) = socket.local_addr() else { return };
    let peer = Peer::new(address.ip(), acceptor.is_some(), &state.options.trusted_proxies);
    state.metrics.connections.inc();
    let client = Arc::new(Client {
        state,
        peer,
        local,
        responses: Default::default(),
        pinned: PinnedConnections::default(),
        caller: OnceLock::new(),
        activity: Mutex::default(),
    });
    if let Some(sidecar) = client.state.sidecar.as_ref().filter(|own| own.is_inbound(local)) {
        return Box::pin(serve_caller(&client, &sidecar.member, socket, address, kind)).await;
    }
    let stream = match acceptor {
        None => Stream::Plain(socket),
        Some(acceptor) => match Box::pin(acceptor.accept(socket)).await {
            Ok(accepted) => accepted.stream,
            Err(error) if error.should_log() => {
                return client.state.warn(format_args!("TLS handshake with {address}: {error}"));
            }
            Err(_) => return,
        },
    };
    serve_stream(&client, stream, kind).await;
}

async fn serve_caller(
    client: &Arc<Client>,
    member: &Arc<Member>,
    socket: TcpStream,
    address: SocketAddr,
    kind: PortKind,
) {
    let handshake = Box::pin(Caller::accept(member, socket));
    let (caller, stream) = match timeout(client.state.options.header_timeout, handshake).await {
        Ok(Ok(accepted)) => accepted,
        Ok(Err(error)) if error.kind() != ErrorKind::UnexpectedEof => {
            return client.state.warn(format_args!("TLS handshake with {address}: {error}"));
        }
        _ => return,
    };
    client.caller.get_or_init(|| Box::new(caller));
    tokio::select! {
        biased;
        () = client.revoked() => {}
        () = serve_stream(client, stream, kind) => {}
    }
}

async fn serve_stream(client: &Arc<Client>, stream: Stream, kind: PortKind) {
    match kind {
        PortKind::Http => serve_http(client, ObservedStream::new(stream, client.clone())).await,
        PortKind::Tcp => Box::pin(forward_tcp(client.clone(), stream)).await,
    }
}

async fn serve_http(client: &Arc<Client>, mut stream: ObservedStream) {
    let state = &*client.state;
    if state.sidecar.is_some() && client.caller.get().is_none() {
        let limit = state.options.header_timeout;
        // A connection pool may open connections long before it uses them.
        if !wait_for_bytes(state, &mut stream, IDLE_TIMEOUT).await
            || Box::pin(timeout(limit, connect::accept(&mut stream))).await != Ok(true)
        {
            return;
        }
    }
    while stream.peeked.len() < HTTP2_START.len() && HTTP2_START.starts_with(&stream.peeked) {
        if !wait_for_bytes(state, &mut stream, state.options.header_timeout).await {
            return;
        }
    }
    if stream.peeked.starts_with(HTTP2_START) {
        return Box::pin(serve_http2(client, stream)).await;
    }
    client.activity().scanner = Some(Default::default());
    loop {
        admit().await;
        let Some(idle) = Box::pin(serve_http1(client, stream)).await else { break };
        stream = idle;
        if !wait_for_bytes(state, &mut stream, IDLE_TIMEOUT).await {
            return;
        }
        client.activity().on_resumed();
    }
    // A WebSocket still counts against the connection limit, and a shutdown waits for it.
    while client.activity().has_open_requests() {
        sleep(TICK).await;
    }
}

async fn wait_for_bytes(state: &State, stream: &mut ObservedStream, limit: Duration) -> bool {
    let closing = async {
        state.closing().await;
        sleep(CLOSE_DELAY).await;
    };
    tokio::select! {
        biased;
        has_bytes = stream.peek() => has_bytes,
        _ = timeout(limit, closing) => false,
    }
}

/// Returns the stream if it has become idle.
async fn serve_http1(client: &Arc<Client>, stream: ObservedStream) -> Option<ObservedStream> {
    let state = &*client.state;
    let mut connection = http1::Builder::new()
        .header_read_timeout(None)
        // Copying a small body costs less than a vectored write.
        .writev(false)
        .max_header_size(MAX_HEADER_BYTES)
        .max_buf_size(MAX_BUFFER_BYTES)
        .serve_connection(TokioIo::new(stream), Proxy(client.clone()))
        .with_upgrades();
    let is_crowded = || state.metrics.connections.get() > MAX_BUFFERED_CONNECTIONS;
    let last_bytes: &[u8] = loop {
        let serving = poll_fn(|context| match Pin::new(&mut connection).poll(context) {
            Poll::Pending if is_crowded() && client.activity().is_idle() => Poll::Ready(None),
            polled => polled.map(Some),
        });
        match timeout(TICK, serving).await {
            Ok(None) => return Some(connection.into_parts()?.io.into_inner()),
            Ok(Some(ended)) => {
                let is_malformed = ended.is_err_and(|error| error.is_parse());
                state.metrics.malformed_requests.inc_by(is_malformed.into());
                break b"";
            }
            Err(_) => {}
        }
        let verdict = client.activity().on_tick();
        match verdict {
            Verdict::Stalled => return None,
            Verdict::Idle(waited) if !waited.is_zero() => {
                return Some(connection.into_parts()?.io.into_inner());
            }
            Verdict::Incomplete(waited) if waited >= state.options.header_timeout => {
                state.metrics.malformed_requests.inc();
                break REQUEST_TIMEOUT;
            }
            _ => {}
        }
    };
    let mut stream = connection.into_parts()?.io.into_inner().stream;
    // Closing with unread input resets the connection, which can discard the last response.
    let linger = async {
        stream.write_all(last_bytes).await?;
        stream.shutdown().await?;
        tokio::io::copy(&mut stream, &mut tokio::io::sink()).await
    };
    drop(timeout(LINGER_TIMEOUT, linger).await);
    None
}

async fn serve_http2(client: &Arc<Client>, stream: ObservedStream) {
    let state = &*client.state;
    let mut connection = pin!(
        http2::Builder::new(TokioExecutor::new())
            .enable_connect_protocol()
            .max_concurrent_streams(MAX_STREAMS)
            .max_pending_accept_reset_streams(MAX_STREAMS as usize)
            .max_header_list_size(MAX_HEADER_BYTES as u32)
            .max_send_buf_size(MAX_BUFFER_BYTES)
            .initial_stream_window_size(STREAM_WINDOW_BYTES)
            .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
            .serve_connection(TokioIo::new(stream), Proxy(client.clone()))
    );
    let mut remaining_age = MAX_HTTP2_AGE.mul_f64(1.0 - fastrand::f64() / 4.0);
    while timeout(TICK, &mut connection).await.is_err() {
        remaining_age = remaining_age.saturating_sub(TICK);
        client.responses.on_tick();
        let (verdict, max_idle) = {
            let mut activity = client.activity();
            let is_used = activity.has_had_requests();
            (activity.on_tick(), if is_used { IDLE_TIMEOUT } else { state.options.header_timeout })
        };
        let is_unused = match verdict {
            Verdict::Stalled => return,
            // The client has ignored GOAWAY.
            Verdict::Idle(waited) if waited > max_idle + LINGER_TIMEOUT => return,
            Verdict::Idle(waited) => waited >= max_idle,
            _ => false,
        };
        let is_old = remaining_age.is_zero() || client.should_reconnect();
        if is_unused || is_old || state.phase() == Phase::Closing {
            connection.as_mut().graceful_shutdown();
        }
    }
}

/// The method of the connection preface, which HTTP/1 must not use.
const HTTP2_START: &[u8] = b"PRI ";
const REQUEST_TIMEOUT: &[u8] =
    b"HTTP/1.1 408 Request Timeout\r\nconnection: close\r\ncontent-length: 0\r\n\r\n";
/// Longer than that of cloud load balancers, so that they close first.
const IDLE_TIMEOUT: Duration = Duration::from_secs(620);
/// For a request that is on its way when the gateway stops.
const CLOSE_DELAY: Duration = Duration::from_millis(250);
/// With more connections, each frees its buffers after every response, without waiting to be found idle.
const MAX_BUFFERED_CONNECTIONS: i64 = 256;
const LINGER_TIMEOUT: Duration = Duration::from_secs(5);
/// Makes long-lived clients reconnect, which spreads them over new gateways. Open streams continue.
const MAX_HTTP2_AGE: Duration = Duration::from_hours(1);
