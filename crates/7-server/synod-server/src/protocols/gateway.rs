//! A gateway inside a node. It runs on threads of its own, so its traffic does not delay consensus.

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_base::thread_times::{ThreadKind, counted};
use synod_client::Embedded;
use synod_client::background::{essential_thread, fail_essential};
use synod_files_server::FileAccess;
use synod_gateway::{FileSource, Gateway, GatewayError, GatewayOptions, Listeners, Snapshots};
use synod_net::expiry::CertificateMonitor;
use synod_net::tls::IdentityFiles;
use synod_node::Identity;
use synod_protocol::{
    Context, Listener, Protocol, Service, SettingType, Sockets, declare_settings, setting_type,
};
use synod_routing::network::Network;
use tokio::sync::{mpsc, oneshot};

use super::PeerPort;
use super::directory::fallen_behind;
use crate::health::cluster_view;
use crate::peer::fetch_registry;

pub(super) const PROTOCOL: Protocol =
    Protocol { listeners: &[HTTP, TCP], settings: SETTINGS, start };

fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    super::gateway_page::section().register(context);
    let (http, tcp) = (sockets.take_tcp(&HTTP), sockets.take_tcp(&TCP));
    if http.is_empty() && tcp.is_empty() {
        return Ok(Service::default());
    }
    let listeners = Listeners { http, tcp, admin: Vec::new(), acceptor: context.acceptor.clone() };
    let gateway = Gateway::new(options(context)?, listeners).map_err(io::Error::other)?;
    let (snapshots, polling) = poll_peers_while_behind(context)?;
    let gateway = gateway.with_memory(context.node.memory()).with_snapshots(snapshots);
    let gateway = gateway.with_files(files(context)?);
    context.apis.register("gateway", gateway.request_counters());
    context.metrics.with(|registry| gateway.register_metrics(registry));
    gateway.register_certificates(&context.extensions().get::<CertificateMonitor>()?);
    let (kv, mut stop) = (Embedded::new(context.node.clone()), context.stop.clone());
    let run = move || -> Result<(), GatewayError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
        runtime.block_on(gateway.run(kv, || (), stopped))
    };
    let (on_end, ended) = oneshot::channel();
    let run = counted(ThreadKind::Gateway, essential_thread("gateway", run));
    std::thread::Builder::new().name("gateway".into()).spawn(move || drop(on_end.send(run())))?;
    Ok(Service::default().with_named_task("gateway", async move {
        let ended = tokio::select! {
            ended = ended => ended,
            never = polling => match never {},
        };
        if let Ok(Err(error)) = ended {
            fail_essential("gateway", error);
        }
    }))
}

/// With the node's own rights, whoever may change routes could publish every file.
fn files(context: &Context) -> io::Result<FileSource> {
    let (access, users) = (FileAccess::new(context)?, context.users.clone());
    let name = context.settings.value(&GATEWAY_FILES_USER).map(Arc::<str>::from);
    Ok(Arc::new(move || {
        let user = |name| Identity::User { name, proved_at: users.borrow().revision() };
        access.files(name.clone().map_or(Identity::Nobody, user))
    }))
}

/// Unlike the clients of DNS or xDS, those of a gateway cannot be sent to another node.
fn poll_peers_while_behind(
    context: &Context,
) -> io::Result<(Snapshots, BoxFuture<'static, Infallible>)> {
    let PeerPort { local, dialer, .. } = context.extensions().get::<PeerPort>()?;
    let (node, router) = (context.node.clone(), context.tables.clone());
    let (has_leader, (sender, snapshots)) = (context.has_leader.clone(), mpsc::channel(1));
    let polling = async move {
        let mut failures = 0;
        loop {
            fallen_behind(&router, &has_leader).await;
            let mut peers = cluster_view(&node).await.map(|view| view.members).unwrap_or_default();
            peers.retain(|member| member.id != local.node);
            if let Some(peer) = peers.get(failures % peers.len().max(1)) {
                match fetch_registry(&dialer, local, peer).await {
                    // If the gateway is not reading yet, it gets a later one.
                    Some(snapshot) => drop(sender.try_send(snapshot)),
                    None => failures += 1,
                }
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    };
    Ok((snapshots, Box::pin(polling)))
}

fn options(context: &Context) -> io::Result<GatewayOptions> {
    let (settings, defaults) = (&context.settings, GatewayOptions::new(context.name.clone()));
    let upstream_identity =
        match (settings.value(&GATEWAY_UPSTREAM_CERT), settings.value(&GATEWAY_UPSTREAM_KEY)) {
            (Some(certificate), Some(key)) => Some(IdentityFiles { certificate, key }),
            (None, None) => None,
            _ => {
                return Err(io::Error::other(
                    "specify both --gateway-upstream-cert and --gateway-upstream-key",
                ));
            }
        };
    Ok(GatewayOptions {
        zone: settings.value(&GATEWAY_ZONE),
        threads: settings.value(&GATEWAY_THREADS).unwrap_or(defaults.threads.div_ceil(2)),
        max_connections: context.port_options.max_connections,
        trusted_proxies: settings.value(&GATEWAY_TRUSTED_PROXIES).unwrap_or_default(),
        access_log: settings.value(&GATEWAY_ACCESS_LOG),
        otlp_endpoint: settings.value(&GATEWAY_OTLP_ENDPOINT),
        trace_sample_percent: settings
            .value(&GATEWAY_TRACE_SAMPLE_PERCENT)
            .map_or(defaults.trace_sample_percent, f64::from),
        upstream_ca: settings.value(&GATEWAY_UPSTREAM_CA),
        upstream_identity,
        ..defaults
    })
}

const POLL_INTERVAL: Duration = Duration::from_secs(1);

pub(crate) const HTTP: Listener = Listener::new(
    "gateway",
    "listen-gateway",
    "Addresses of a gateway for HTTP, gRPC and WebSocket, such as 127.0.0.1:8080 [default: disabled]",
);
pub(crate) const TCP: Listener = Listener::new(
    "gateway for TCP",
    "listen-gateway-tcp",
    "Addresses that the gateway forwards by the route with their `tcp_port` [default: disabled]",
);

declare_settings! {
    const SETTINGS;
    /// Zone whose instances the gateway prefers
    pub GATEWAY_ZONE: String = "gateway-zone", SettingType::TEXT.named("ZONE");
    /// Threads of the gateway [default: half of the cores]
    pub GATEWAY_THREADS: usize = "gateway-threads", setting_type!(usize, "N", in 1..=255);
    /// Access log of the gateway; - is standard output
    pub GATEWAY_ACCESS_LOG: PathBuf = "gateway-access-log", FILE;
    /// With authentication, the user whose files the gateway may serve [default: no files]
    pub GATEWAY_FILES_USER: String = "gateway-files-user", SettingType::TEXT.named("USER");
    /// Collector to which the gateway exports spans by OTLP/HTTP, such as http://127.0.0.1:4318
    pub GATEWAY_OTLP_ENDPOINT: String = "gateway-otlp-endpoint", SettingType::TEXT.named("URL");
    /// Share of new traces that the gateway samples [default: 100]
    pub GATEWAY_TRACE_SAMPLE_PERCENT: u8 = "gateway-trace-sample-percent",
        setting_type!(u8, "PERCENT", in 0..=100);
    /// Addresses or networks whose X-Forwarded-* headers the gateway believes
    pub GATEWAY_TRUSTED_PROXIES: Vec<Network> = "gateway-trusted-proxies", NETWORKS;
    /// CAs of the services [default: the system's]
    pub GATEWAY_UPSTREAM_CA: PathBuf = "gateway-upstream-cacert", FILE;
    /// Client certificate to present to services
    pub GATEWAY_UPSTREAM_CERT: PathBuf = "gateway-upstream-cert", FILE;
    /// Private key of --gateway-upstream-cert
    pub GATEWAY_UPSTREAM_KEY: PathBuf = "gateway-upstream-key", FILE;
}

/// It may be empty on a node without a gateway.
const FILE: SettingType<PathBuf> =
    setting_type!(PathBuf, "FILE", str::parse, |path| path.display().to_string());
const NETWORKS: SettingType<Vec<Network>> = setting_type!(
    Vec<Network>,
    "CIDR,..",
    |text| text.split(',').map(str::parse::<Network>).collect(),
    |networks| Vec::from_iter(networks.iter().map(Network::to_cidr)).join(",")
);
