//! The settings of one gateway process. What all gateways have in common is in the route file.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_files::Files;
use synod_net::listen::Bound;
use synod_net::tls::{Acceptor, IdentityFiles};
use synod_routing::network::Network;

/// How a gateway runs.
#[derive(Clone, Debug)]
pub struct GatewayOptions {
    /// Identifies it in status output and in drains.
    pub name: String,
    /// Instances in this zone are preferred.
    pub zone: Option<String>,
    pub threads: usize,
    pub max_connections: usize,
    /// How long a client may take to send a request's headers.
    pub header_timeout: Duration,
    /// Peers whose `X-Forwarded-*` headers are believed.
    pub trusted_proxies: Vec<Network>,
    /// `-` is standard output.
    pub access_log: Option<PathBuf>,
    /// The URL of a collector for OTLP over HTTP.
    pub otlp_endpoint: Option<String>,
    /// Of the requests that are not part of a trace yet.
    pub trace_sample_percent: f64,
    /// The CAs of services; the system's if `None`.
    pub upstream_ca: Option<PathBuf>,
    /// The client certificate for services.
    pub upstream_identity: Option<IdentityFiles>,
    /// How long it accepts connections after a stop signal, while it reports that it is not ready.
    pub shutdown_delay: Duration,
    /// How long it then waits for open requests.
    pub shutdown_timeout: Duration,
}

impl GatewayOptions {
    /// The defaults.
    #[must_use]
    pub fn new(name: String) -> Self {
        GatewayOptions {
            name,
            zone: None,
            threads: synod_net::cores::core_count().get(),
            max_connections: 30_000,
            header_timeout: Duration::from_secs(10),
            trusted_proxies: Vec::new(),
            access_log: None,
            otlp_endpoint: None,
            trace_sample_percent: 100.0,
            upstream_ca: None,
            upstream_identity: None,
            shutdown_delay: Duration::ZERO,
            shutdown_timeout: Duration::from_secs(30),
        }
    }
}

/// Returns a client for the files that the gateway may serve.
pub type FileSource = Arc<dyn Fn() -> Files + Send + Sync>;

/// The bound sockets of a gateway.
#[derive(Default)]
pub struct Listeners {
    pub http: Vec<Bound>,
    /// Each is routed by its port number.
    pub tcp: Vec<Bound>,
    /// Metrics and readiness, always without TLS.
    pub admin: Vec<Bound>,
    /// For the sockets that use TLS.
    pub acceptor: Option<Acceptor>,
}
