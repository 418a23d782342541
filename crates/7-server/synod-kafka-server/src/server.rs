//! Accepts Kafka connections, and runs the broker's maintenance.

use std::io;
use std::sync::Arc;

use axum::Router;
use axum::routing::post;
use futures_util::future::OptionFuture;
use synod_api::etcd::common_name::CommonName;
use synod_base::NodeId;
use synod_kafka::{Broker, CloseReason, Host};
use synod_net::auth::AuthSnapshot;
use synod_net::auth::logins::Logins;
use synod_net::listen::Bound;
use synod_net::threads::Dispatcher;
use synod_net::tls::{Acceptor, Stream};
use synod_node::Identity;
use synod_protocol::{
    Context, Endpoint, EndpointSecurity, PeerExchange, Service, Sockets, TcpPort,
};
use synod_topics::CALL_PATH;
use tokio::net::TcpStream;
use tokio::sync::watch;

use crate::access::TopicAccess;
use crate::accounts::Accounts;
use crate::addresses::BrokerAddresses;
use crate::client::{Client, Ends};
use crate::credentials::CredentialTable;
use crate::protocol::LISTENER;
use crate::{grpc, metrics};

/// What the clients share.
pub(crate) struct KafkaServer {
    pub broker: Arc<Broker>,
    /// `None` without a listener.
    pub addresses: Option<Arc<BrokerAddresses>>,
    pub logins: Logins,
    pub users: watch::Receiver<AuthSnapshot>,
    pub accounts: Accounts,
    pub credentials: CredentialTable,
    pub port: TcpPort,
    pub node_id: NodeId,
    pub peers: Arc<dyn PeerExchange>,
    pub tables: synod_tables::Router,
}

/// What the clients of one socket have in common.
struct Origin {
    endpoint: Endpoint,
    security: EndpointSecurity,
}

pub(crate) fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    let mut listening = Vec::new();
    for (endpoint, bound) in sockets.endpoints(&LISTENER).iter().zip(sockets.tcp(&LISTENER)) {
        listening.push((endpoint.clone(), bound.socket.local_addr()?));
    }
    let accounts = Accounts::new(context);
    let credentials =
        CredentialTable { accounts: accounts.clone(), tables: context.tables.clone() };
    let broker: Arc<Broker> = context.extensions().get()?;
    let server = Arc::new(KafkaServer {
        addresses: BrokerAddresses::new(context, &listening, broker.clone()),
        broker,
        logins: Logins::new(context.passwords.clone()),
        users: context.users.clone(),
        accounts,
        credentials: credentials.clone(),
        port: TcpPort::new("Kafka", context),
        node_id: context.node_id,
        peers: context.peers.clone(),
        tables: context.tables.clone(),
    });
    context.tables.set_topic_clients(Arc::<KafkaServer>::downgrade(&server));
    context.extensions().insert(TopicAccess(server.clone()));
    context.apis.register("kafka", server.broker.counters.api.clone());
    context.metrics.with(|registry| metrics::register(registry, &server));
    crate::console::section().register(context);
    crate::doctor::register(context, server.broker.clone());
    let routes = Router::new().route(CALL_PATH, post(grpc::answer)).with_state(server.clone());
    let broker = server.broker.clone();
    let polling = server.addresses.clone().map(BrokerAddresses::keep_current);
    let mut service = Service::new(routes).with_internal_loop(context, "topics", async move {
        tokio::join!(broker.maintain(), OptionFuture::from(polling), credentials.keep_current());
    });
    for (bound, (endpoint, _)) in sockets.take_tcp(&LISTENER).into_iter().zip(listening) {
        let origin = Arc::new(Origin { security: context.security_of(&endpoint)?, endpoint });
        let task = server.clone().listen(bound, origin, context.dispatcher());
        service = service.with_named_task("kafka-port", task);
    }
    Ok(service)
}

impl KafkaServer {
    async fn listen(self: Arc<Self>, bound: Bound, origin: Arc<Origin>, threads: Dispatcher) {
        let serve = |socket, acceptor| {
            let (server, origin) = (self.clone(), origin.clone());
            // An error means that the client has already gone.
            async move { drop(server.serve(socket, acceptor, &origin).await) }
        };
        self.port.listen(bound, threads, serve).await;
    }

    async fn serve(
        &self,
        socket: TcpStream,
        acceptor: Option<Acceptor>,
        origin: &Origin,
    ) -> io::Result<()> {
        socket.set_nodelay(true)?;
        let Origin { endpoint, security } = origin;
        let ends = Ends { endpoint, local: socket.local_addr()?, remote: socket.peer_addr()? };
        let (stream, name) = match security.acceptor(acceptor) {
            None => (Stream::Plain(socket), None),
            Some(acceptor) => match Box::pin(acceptor.accept(socket)).await {
                Ok(client) => (client.stream, client.common_name),
                Err(error) => {
                    if error.should_log() {
                        self.port.warn(&format!("{} is not served: {error}", ends.remote));
                    }
                    return Ok(());
                }
            },
        };
        let name = name.or(security.user.clone().map(CommonName::any));
        let who = name.map_or(Identity::Nobody, |name| name.identity());
        let client = Client::new(self, who, Some(ends));
        if self.port.wait_until_ready().await {
            // The first poll may not have run yet.
            client.addresses().await;
            match self.broker.serve(stream, &client).await {
                Ok(()) | Err(CloseReason::Disconnected | CloseReason::Timeout) => {}
                Err(reason) => self.port.warn(&format!("disconnected {}: {reason}", ends.remote)),
            }
        }
        Ok(())
    }
}
