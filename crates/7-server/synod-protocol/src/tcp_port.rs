//! The accept loops of a protocol that runs directly over TCP, and their connection limit.

use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod_base::lock;
use synod_client::audit::Scope;
use synod_client::background::fail_essential;
use synod_net::accept::{AcceptError, accept_on};
use synod_net::audit::AuditLog;
use synod_net::listen::Bound;
use synod_net::log_limit::LogLimit;
use synod_net::threads::Dispatcher;
use synod_net::tls::Acceptor;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::Context;

/// What the sockets of one listener share.
pub struct TcpPort {
    name: &'static str,
    acceptor: Option<Acceptor>,
    max_connections: usize,
    slots: Arc<Semaphore>,
    is_ready: watch::Receiver<bool>,
    stop: watch::Receiver<bool>,
    log_limit: Mutex<LogLimit>,
    audit_log: AuditLog,
    on_too_many: Box<dyn Fn() + Send + Sync>,
}

impl TcpPort {
    /// Takes the client port's limit and certificate. `name` is the protocol's, for the log.
    pub fn new(name: &'static str, context: &Context) -> Self {
        let max_connections = context.port_options.max_connections.min(Semaphore::MAX_PERMITS);
        TcpPort {
            name,
            acceptor: context.acceptor.clone(),
            max_connections,
            slots: Arc::new(Semaphore::new(max_connections)),
            is_ready: context.is_ready.clone(),
            stop: context.stop.clone(),
            log_limit: Mutex::new(LogLimit::new()),
            audit_log: context.port_options.audit_log.clone(),
            on_too_many: Box::new(|| {}),
        }
    }

    /// For a protocol that enforces the limit with an error message: accepts `spare` connections more, and
    /// calls `on_too_many` for each that it closes beyond those.
    #[doc(hidden)]
    #[must_use]
    pub fn with_spare(self, spare: usize, on_too_many: impl Fn() + Send + Sync + 'static) -> Self {
        let max_connections =
            self.max_connections.saturating_add(spare).min(Semaphore::MAX_PERMITS);
        let slots = Arc::new(Semaphore::new(max_connections));
        TcpPort { max_connections, slots, on_too_many: Box::new(on_too_many), ..self }
    }

    /// Serves connections until the server stops. `serve` gets an acceptor if the socket requires TLS.
    pub async fn listen<F>(
        &self,
        bound: Bound,
        threads: Dispatcher,
        serve: impl Fn(TcpStream, Option<Acceptor>) -> F,
    ) where
        F: Future<Output = ()> + Send + 'static,
    {
        let Bound { socket, is_tls } = match bound.into_tokio() {
            Ok(bound) => bound,
            Err(error) => return fail_essential(self.name, format!("cannot listen: {error}")),
        };
        let on_refused = |refused| match refused {
            AcceptError::CannotAccept(error) => self.warn(&format!("cannot accept: {error}")),
            AcceptError::TooMany => {
                (self.on_too_many)();
                self.warn("too many connections");
            }
        };
        let serve = move |socket: TcpStream| {
            let address = socket.peer_addr().ok().map(|address| address.ip());
            let scope = Scope::new(self.audit_log.sink(self.name, address));
            scope.run(serve(socket, self.acceptor.clone().filter(|_| is_tls)))
        };
        let shutdown = async {
            self.stopped().await;
            sleep(CLOSE_TIMEOUT).await;
        };
        let (slots, stopped) = (self.slots.clone(), self.stopped());
        tokio::select! {
            () = shutdown => {}
            () = accept_on(&threads, socket, slots, stopped, on_refused, serve) => {}
        }
    }

    /// False if the node does not catch up soon. Until then it may not know that clients must authenticate.
    pub async fn wait_until_ready(&self) -> bool {
        wait_until_ready(&self.is_ready).await
    }

    /// Returns when the server begins to stop.
    pub async fn stopped(&self) {
        wait_until_true(&self.stop).await;
    }

    /// The open connections of all sockets.
    pub fn connection_count(&self) -> usize {
        self.max_connections - self.slots.available_permits()
    }

    /// Logs a warning, at a limited rate.
    pub fn warn(&self, what: &str) {
        let passed = lock(&self.log_limit).pass();
        if let Some(suppressed) = passed {
            tracing::warn!(suppressed, "{} port: {what}", self.name);
        }
    }
}

pub(crate) async fn wait_until_ready(is_ready: &watch::Receiver<bool>) -> bool {
    timeout(READY_TIMEOUT, wait_until_true(is_ready)).await == Ok(true)
}

/// False if it never will be.
async fn wait_until_true(flag: &watch::Receiver<bool>) -> bool {
    flag.clone().wait_for(|flag| *flag).await.is_ok()
}

const READY_TIMEOUT: Duration = Duration::from_secs(3);
/// For the last responses when the server stops.
const CLOSE_TIMEOUT: Duration = Duration::from_secs(1);
