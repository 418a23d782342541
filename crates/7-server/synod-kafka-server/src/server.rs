//! Accepts Kafka connections, and runs the broker's maintenance.

use std::io;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::Duration;

use axum::Router;
use axum::routing::post;
use futures_util::future::OptionFuture;
use synod_api::etcd::common_name::CommonName;
use synod_kafka::{Broker, CloseReason, Host};
use synod_net::accept::{AcceptError, accept_on};
use synod_net::auth::AuthSnapshot;
use synod_net::auth::logins::Logins;
use synod_net::listen::Bound;
use synod_net::log_limit::LogLimit;
use synod_net::threads::Dispatcher;
use synod_net::tls::{Acceptor, Stream};
use synod_node::Identity;
use synod_protocol::{Context, Service, Sockets};
use synod_state::auth::AuthRevision;
use synod_topics::CALL_PATH;
use tokio::net::TcpStream;
use tokio::sync::{Semaphore, watch};
use tokio::time::{sleep, timeout};

use crate::addresses::BrokerAddresses;
use crate::client::{Client, Ends};
use crate::protocol::LISTENER;
use crate::{grpc, metrics};

/// What the clients share.
pub(crate) struct KafkaServer {
    pub broker: Arc<Broker>,
    /// `None` without a listener.
    pub addresses: Option<Arc<BrokerAddresses>>,
    pub logins: Logins,
    pub users: watch::Receiver<AuthSnapshot>,
    is_ready: watch::Receiver<bool>,
    acceptor: Option<Acceptor>,
    max_connections: usize,
    slots: Arc<Semaphore>,
    dispatcher: Dispatcher,
    log_limit: Mutex<LogLimit>,
}

pub(crate) fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let sockets = sockets.take_tcp(&LISTENER);
    let listening = sockets.first().map(|first| first.socket.local_addr()).transpose()?;
    let max_connections = context.port_options.max_connections.min(Semaphore::MAX_PERMITS);
    let server = Arc::new(KafkaServer {
        broker: context.broker.clone(),
        addresses: listening.map(|listening| BrokerAddresses::new(context, listening)),
        logins: Logins::new(context.passwords.clone()),
        users: context.users.clone(),
        is_ready: context.is_ready.clone(),
        acceptor: context.acceptor.clone(),
        max_connections,
        slots: Arc::new(Semaphore::new(max_connections)),
        dispatcher: context.port_options.dispatcher.clone(),
        log_limit: Mutex::new(LogLimit::new()),
    });
    context.metrics.with(|registry| metrics::register(registry, &server));
    let routes = Router::new().route(CALL_PATH, post(grpc::answer)).with_state(server.clone());
    let (broker, stop) = (context.broker.clone(), context.stop.clone());
    let polling = server.addresses.clone().map(BrokerAddresses::keep_current);
    let service = Service::new(routes).with_task(async move {
        tokio::select! {
            () = broker.maintain() => {}
            Some(()) = OptionFuture::from(polling) => {}
            _ = wait_until_true(&stop) => {}
        }
    });
    let listen = |socket| server.clone().listen(socket, context.stop.clone());
    Ok(sockets.into_iter().map(listen).fold(service, Service::with_task))
}

impl KafkaServer {
    async fn listen(self: Arc<Self>, bound: Bound, stop: watch::Receiver<bool>) {
        let Bound { socket, is_tls } = match bound.into_tokio() {
            Ok(bound) => bound,
            Err(error) => return tracing::error!("Kafka port: cannot listen: {error}"),
        };
        let on_refused = |refused| match refused {
            AcceptError::CannotAccept(error) => self.warn(&format!("cannot accept: {error}")),
            AcceptError::TooMany => self.warn("too many connections"),
        };
        let serve = |socket| {
            let server = self.clone();
            // An error means that the client has already gone.
            async move { drop(server.serve(socket, is_tls).await) }
        };
        let shutdown = async {
            wait_until_true(&stop).await;
            sleep(CLOSE_TIMEOUT).await;
        };
        let (slots, stopped) = (self.slots.clone(), wait_until_true(&stop));
        tokio::select! {
            () = shutdown => {}
            _ = accept_on(&self.dispatcher, socket, slots, stopped, on_refused, serve) => {}
        }
    }

    async fn serve(&self, socket: TcpStream, is_tls: bool) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let ends = Ends { local: socket.local_addr()?, remote: socket.peer_addr()? };
        let (stream, name) = match self.acceptor.as_ref().filter(|_| is_tls) {
            None => (Stream::Plain(socket), None),
            Some(acceptor) => match Box::pin(acceptor.accept(socket)).await {
                Ok(client) => (client.stream, client.common_name),
                Err(error) => {
                    if error.should_log() {
                        self.warn(&format!("{} is not served: {error}", ends.remote));
                    }
                    return Ok(());
                }
            },
        };
        // No change of a password invalidates a certificate.
        let certified =
            |CommonName(name)| Identity::User { name, proved_at: AuthRevision(u64::MAX) };
        let client = Client::new(self, name.map_or(Identity::Nobody, certified), Some(ends));
        if self.wait_until_ready().await {
            // The first poll may not have run yet.
            client.addresses().await;
            match self.broker.serve(stream, &client).await {
                Ok(()) | Err(CloseReason::Disconnected | CloseReason::Timeout) => {}
                Err(reason) => self.warn(&format!("disconnected {}: {reason}", ends.remote)),
            }
        }
        Ok(())
    }

    /// A node that has not caught up may not know yet that clients must authenticate.
    pub async fn wait_until_ready(&self) -> bool {
        timeout(READY_TIMEOUT, wait_until_true(&self.is_ready)).await == Ok(true)
    }

    pub fn connection_count(&self) -> usize {
        self.max_connections - self.slots.available_permits()
    }

    fn warn(&self, what: &str) {
        let passed = self.log_limit.lock().unwrap_or_else(PoisonError::into_inner).pass();
        if let Some(suppressed) = passed {
            tracing::warn!(suppressed, "Kafka port: {what}");
        }
    }
}

/// False if it never will be.
async fn wait_until_true(flag: &watch::Receiver<bool>) -> bool {
    flag.clone().wait_for(|flag| *flag).await.is_ok()
}

const READY_TIMEOUT: Duration = Duration::from_secs(3);
/// For the last responses when the server stops.
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
