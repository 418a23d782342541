//! What a server provides to its protocols.

use std::io;
use std::path::PathBuf;
use std::sync::{Arc, Mutex, OnceLock};

use axum::Router;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use prometheus_client::metrics::counter::Counter;
use prometheus_client::registry::Registry;
use synod_alerts::Overview;
use synod_base::{NodeId, lock};
use synod_client::NodeHandle;
use synod_client::tls::Tls;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_net::listen::Bound;
use synod_net::port::{ClientPort, PortOptions};
use synod_net::threads::Dispatcher;
use synod_net::tls::Acceptor;
use synod_node::{Member, RequestError};
use synod_registry::View;
use tokio::sync::watch;

use crate::objects::Objects;
use crate::sites::SiteSource;
use crate::sql::SqlSource;
use crate::{ApiMetrics, Extensions, Listener, Service, Settings, Sockets};

/// The node, its limits, and the state that all protocols share. A protocol clones what it needs.
pub struct Context {
    pub settings: Settings,
    /// This member's name.
    pub name: String,
    pub node_id: NodeId,
    pub data_directory: PathBuf,
    /// Has all permissions; check a client's with [`ApiGuard`](crate::ApiGuard) first.
    pub node: NodeHandle,
    /// This node's copy of the service registry.
    pub services: View,
    /// Routes requests to partitions. It checks no permissions.
    pub tables: synod_tables::Router,
    #[doc(hidden)]
    pub alerts: Arc<dyn AlertSource>,
    #[doc(hidden)]
    pub objects: Objects,
    #[doc(hidden)]
    pub peers: Arc<dyn PeerExchange>,
    pub metrics: MetricRegistry,
    #[doc(hidden)]
    pub apis: ApiMetrics,
    /// `synod_leader_changes_total`, which the node increments.
    pub leader_changes: Counter,
    #[doc(hidden)]
    pub passwords: Arc<Passwords>,
    #[doc(hidden)]
    pub users: watch::Receiver<AuthSnapshot>,
    /// The advertised URLs of the client port.
    pub client_urls: Vec<String>,
    /// The advertised URLs of the peer port; empty if none are configured.
    pub peer_urls: Vec<String>,
    /// Accepts TLS with the client port's certificate, if there is one.
    #[doc(hidden)]
    pub acceptor: Option<Acceptor>,
    /// For connections to the client ports of other nodes, if they use TLS.
    pub tls: Option<Tls>,
    /// The limits, authentication and connection metrics that all HTTP ports have in common.
    #[doc(hidden)]
    pub port_options: PortOptions,
    pub max_request_bytes: usize,
    /// Whether health checks may run programs.
    pub check_commands: bool,
    pub has_leader: watch::Receiver<bool>,
    /// Updated once a second.
    #[doc(hidden)]
    pub tuning: watch::Receiver<synod_node::TuningStatus>,
    /// Becomes true once the node has caught up with its cluster after starting.
    pub is_ready: watch::Receiver<bool>,
    /// Becomes true when the server stops.
    pub stop: watch::Receiver<bool>,

    // The server fills these for programs written against 761868b. Features use `extensions`.
    #[doc(hidden)]
    pub broker: Arc<synod_kafka::Broker>,
    #[doc(hidden)]
    pub topics: synod_topics::TopicClient,
    #[doc(hidden)]
    pub file_service: synod_file_service::FileService,
    #[doc(hidden)]
    pub sql: Arc<OnceLock<Arc<dyn SqlSource>>>,
    #[doc(hidden)]
    pub sites: Arc<OnceLock<Arc<dyn SiteSource>>>,
}

impl Context {
    /// The state of features. It starts with a `TopicClient` and a `Files`, both with all permissions.
    pub fn extensions(&self) -> &Extensions {
        &self.metrics.extensions
    }

    /// The threads for connections, which [`TcpPort::listen`](crate::TcpPort::listen) takes.
    pub fn dispatcher(&self) -> Dispatcher {
        self.port_options.dispatcher.clone()
    }

    /// The tasks that serve `routes` on a protocol's own port, with the limits of the client port.
    pub fn serve_port(
        &self,
        port: &Listener,
        routes: Router,
        sockets: &mut Sockets,
    ) -> io::Result<Service> {
        let options = PortOptions { name: port.name, ..self.port_options.clone() };
        self.serve_http(options, routes, sockets.take_tcp(port))
    }

    /// The tasks that serve `routes` on `sockets`, which share one connection limit.
    #[doc(hidden)]
    pub fn serve_http(
        &self,
        options: PortOptions,
        routes: Router,
        sockets: Vec<Bound>,
    ) -> io::Result<Service> {
        let port = ClientPort::new(routes, options, self.node.memory().clone(), self.stop.clone());
        sockets.into_iter().try_fold(Service::default(), |service, bound| {
            let Bound { socket, is_tls } = bound.into_tokio()?;
            let acceptor = self.acceptor.clone().filter(|_| is_tls);
            Ok(service.with_named_task("http-port", port.clone().run(socket, acceptor)))
        })
    }
}

/// The registry behind `/metrics`. Clones share it.
#[derive(Clone)]
pub struct MetricRegistry {
    registry: Arc<Mutex<Registry>>,
    /// Stored here because a new field in `Context` would break released programs.
    extensions: Extensions,
}

impl MetricRegistry {
    /// Shares a registry, with the metrics that it already has.
    pub fn new(registry: Registry) -> Self {
        MetricRegistry {
            registry: Arc::new(Mutex::new(registry)),
            extensions: Extensions::default(),
        }
    }

    /// Locks the registry, to register or encode metrics.
    pub fn with<T>(&self, access: impl FnOnce(&mut Registry) -> T) -> T {
        access(&mut lock(&self.registry))
    }
}

/// The cluster's alerts as this node knows them, with or without a leader.
pub trait AlertSource: Send + Sync {
    /// The alerts and rules that the user behind `node` may read.
    fn visible_to<'a>(
        &'a self,
        node: &'a NodeHandle,
    ) -> BoxFuture<'a, Result<Overview, RequestError>>;
}

/// Values that nodes read from each other over the peer port. This needs neither a leader nor the log.
pub trait PeerExchange: Send + Sync {
    /// Replaces the value that peers read from this node.
    fn publish(&self, topic: Topic, value: Bytes);

    /// The member's value, which is empty if it has published none; `None` if it cannot be reached.
    fn fetch<'a>(&'a self, topic: Topic, member: &'a Member) -> BoxFuture<'a, Option<Bytes>>;
}

/// The subject of a [`PeerExchange`] value. Each has its own handshake kind in the peer protocol.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Topic {
    RedisAddress,
    KafkaAddress,
}
