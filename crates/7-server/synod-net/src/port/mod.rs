//! Serves gRPC and plain HTTP on one socket, for nodes and dedicated workers.
//!
//! The first bytes of a connection distinguish HTTP/2 (with prior knowledge, as in gRPC) from HTTP/1.1.
//! There are timeouts for the first request, for request headers and for ping responses. gRPC clients
//! connect long before their first call, so the HTTP/2 preface counts as a first request.

mod audited;
mod authority;
mod bodies;
mod calls;
mod metered;
mod needs_leader;

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use axum::Router;
use hyper_util::rt::{TokioExecutor, TokioIo, TokioTimer};
use hyper_util::server::conn::auto;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use synod_api::etcd::common_name::CommonName;
use synod_base::{MemoryBudget, lock};
use tokio::net::{TcpListener, TcpStream};
use tokio::sync::{Semaphore, watch};

use crate::accept::{AcceptError, accept_on};
use crate::audit::AuditLog;
use crate::auth::Authenticator;
use crate::log_limit::LogLimit;
use crate::origin::OriginGuard;
use crate::threads::Dispatcher;
use crate::tls::{Acceptor, Stream};
use authority::AuthorityRewriter;
use bodies::CountedCalls;
pub use bodies::{RequestBody, RequestMemory};
use calls::Calls;
pub use calls::{BoxedAnswer, Bypass, ClientIp};
pub use metered::ClientBytes;
use metered::Metered;
pub use needs_leader::NeedsLeader;

/// How a port treats its clients.
#[derive(Clone, Debug)]
pub struct PortOptions {
    /// Prefixes log messages.
    pub name: &'static str,
    /// Connections open at once; one more is closed at once.
    pub max_connections: usize,
    /// A client that sends no request within this time is disconnected.
    pub first_request_timeout: Duration,
    /// Sees every request first.
    pub origin_guard: OriginGuard,
    /// Comes before the routes.
    pub bypass: Option<Arc<dyn Bypass>>,
    /// Finds out who sends a request; `None`: nobody is asked.
    pub authenticator: Option<Arc<Authenticator>>,
    /// For calls that are worth something only where there is a leader; `None`: nothing here is called.
    pub needs_leader: Option<NeedsLeader>,
    pub audit_log: AuditLog,
    pub connections: Gauge,
    /// Connections turned away because there were too many.
    pub connections_refused: Counter,
    /// What they send and get.
    pub bytes: ClientBytes,
    pub dispatcher: Dispatcher,
}

/// A port that serves routes. Cheap to clone; one `run` per socket.
#[derive(Clone)]
pub struct ClientPort {
    shared: Arc<Shared>,
}

struct Shared {
    routes: Router,
    /// Stands in for the certificate of a client that has none.
    default_name: Option<CommonName>,
    options: PortOptions,
    http: auto::Builder<TokioExecutor>,
    memory: MemoryBudget,
    slots: Arc<Semaphore>,
    log_limit: Mutex<LogLimit>,
    stop: watch::Receiver<bool>,
}

impl ClientPort {
    /// Serves these routes until `stop` says so.
    pub fn new(
        routes: Router,
        options: PortOptions,
        memory: MemoryBudget,
        stop: watch::Receiver<bool>,
    ) -> Self {
        let slots = Arc::new(Semaphore::new(options.max_connections.min(Semaphore::MAX_PERMITS)));
        // All handlers get their state now, and not with each request.
        let routes = routes.with_state(());
        let (http, log_limit) = (http_settings(), Mutex::new(LogLimit::new()));
        ClientPort {
            shared: Arc::new(Shared {
                routes,
                default_name: None,
                options,
                http,
                memory,
                slots,
                log_limit,
                stop,
            }),
        }
    }

    /// The same port and connection limit, for a socket with its own routes and default user.
    #[must_use]
    pub fn for_socket(&self, routes: Router, default_user: Option<Arc<str>>) -> Self {
        let Shared { options, http, memory, slots, stop, .. } = &*self.shared;
        let shared = Shared {
            routes: routes.with_state(()),
            default_name: default_user.map(CommonName::any),
            options: options.clone(),
            http: http.clone(),
            memory: memory.clone(),
            slots: slots.clone(),
            log_limit: Mutex::new(LogLimit::new()),
            stop: stop.clone(),
        };
        ClientPort { shared: Arc::new(shared) }
    }

    /// Accepts until the server stops, and returns when the answers under way have left, or their time is
    /// over. With an acceptor, clients must use TLS.
    pub async fn run(self, socket: TcpListener, acceptor: Option<Acceptor>) {
        let shared = self.shared;
        let mut stop = shared.stop.clone();
        let stopped = async move { drop(stop.wait_for(|stop| *stop).await) };
        let on_refused = |refused| match refused {
            AcceptError::CannotAccept(error) => {
                tracing::warn!("{}: cannot accept a connection: {error}", shared.options.name);
            }
            AcceptError::TooMany => {
                shared.options.connections_refused.inc();
            }
        };
        let serve = |stream| {
            let (shared, acceptor) = (shared.clone(), acceptor.clone());
            async move {
                shared.options.connections.inc();
                shared.handshake_and_serve(stream, acceptor).await;
                shared.options.connections.dec();
            }
        };
        accept_on(
            &shared.options.dispatcher,
            socket,
            shared.slots.clone(),
            stopped,
            on_refused,
            serve,
        )
        .await;
    }
}

impl Shared {
    async fn handshake_and_serve(&self, stream: TcpStream, acceptor: Option<Acceptor>) {
        let Ok(from) = stream.set_nodelay(true).and_then(|()| stream.peer_addr()) else {
            // It is gone already.
            return;
        };
        let caller = ClientIp(from.ip().to_canonical());
        let Some(acceptor) = acceptor else {
            return self.serve(Stream::Plain(stream), None, caller).await;
        };
        // Boxed, so that connections without TLS do not carry its room.
        match Box::pin(acceptor.accept(stream)).await {
            Ok(client) => self.serve(client.stream, client.common_name, caller).await,
            Err(error) if error.should_log() => {
                self.log_warning(&format!("{from} is not served: {error}"));
            }
            Err(_) => {}
        }
    }

    fn log_warning(&self, what: &str) {
        let passed = lock(&self.log_limit).pass();
        if let Some(suppressed) = passed {
            tracing::warn!(suppressed, "{}: {what}", self.options.name);
        }
    }

    async fn serve(&self, stream: Stream, common_name: Option<CommonName>, caller: ClientIp) {
        let has_request = Arc::new(AtomicBool::new(false));
        let routes = self.routes.clone();
        let common_name = common_name.or(self.default_name.clone());
        let is_tls = matches!(stream, Stream::Tls(_));
        let calls =
            Calls::new(routes, &self.options, common_name, caller, is_tls, has_request.clone());
        let stream = AuthorityRewriter::new(stream, has_request.clone());
        let account = self.memory.new_account();
        let audit = self.options.audit_log.sink(self.options.name, Some(caller.0));
        let calls = CountedCalls { calls, audit, account: Arc::new(account.clone()) };
        let stream = Metered::new(stream, self.options.bytes.clone(), account.clone());
        let connection = self.http.serve_connection(TokioIo::new(stream), calls);
        tokio::pin!(connection);
        let mut stop = self.stop.clone();
        let silent = async {
            tokio::time::sleep(self.options.first_request_timeout).await;
            if has_request.load(Ordering::Relaxed) {
                std::future::pending().await
            }
        };
        tokio::select! {
            // A broken connection is the client's business; its requests say what they need to say.
            ended = connection.as_mut() => return drop(ended),
            () = account.evicted() => return,
            () = silent => {}
            _ = stop.wait_for(|stop| *stop) => {}
        }
        connection.as_mut().graceful_shutdown();
        drop(tokio::time::timeout(CLOSE_TIMEOUT, connection).await);
    }
}

fn http_settings() -> auto::Builder<TokioExecutor> {
    let mut http = auto::Builder::new(TokioExecutor::new());
    http.http1()
        .timer(TokioTimer::new())
        // Bodies are not copied, whatever a new connection says: see `Metered`.
        .writev(true)
        .header_read_timeout(HEADER_TIMEOUT)
        .max_buf_size(MAX_HTTP1_BUFFER_BYTES);
    http.http2()
        .timer(TokioTimer::new())
        .initial_stream_window_size(STREAM_WINDOW_BYTES)
        .initial_connection_window_size(CONNECTION_WINDOW_BYTES)
        .max_concurrent_streams(MAX_STREAMS)
        .max_header_list_size(MAX_HEADER_BYTES)
        .max_send_buf_size(MAX_SEND_BUFFER_BYTES)
        .auto_date_header(false)
        .keep_alive_interval(PING_INTERVAL)
        .keep_alive_timeout(PING_TIMEOUT);
    http
}

/// The headers of an HTTP/1.1 request come within this time; also how long such a client may idle.
const HEADER_TIMEOUT: Duration = Duration::from_secs(60);
/// An idle HTTP/2 client is asked whether it is still there.
const PING_INTERVAL: Duration = Duration::from_secs(30);
/// And answers within this time.
const PING_TIMEOUT: Duration = Duration::from_secs(20);
/// A connection that is closed from here may take this long to end, and its requests under way with it.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
/// One request of the largest size without a window update.
const STREAM_WINDOW_BYTES: u32 = 2 * 1024 * 1024;
/// All requests of one connection that were not read yet.
const CONNECTION_WINDOW_BYTES: u32 = 8 * 1024 * 1024;
/// Requests of one connection at once: a benchmark may put a thousand clients on one.
const MAX_STREAMS: u32 = 4096;
const MAX_HEADER_BYTES: u32 = 16 * 1024;
const MAX_HTTP1_BUFFER_BYTES: usize = 64 * 1024;
const MAX_SEND_BUFFER_BYTES: usize = 1024 * 1024;
