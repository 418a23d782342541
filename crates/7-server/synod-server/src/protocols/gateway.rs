//! A gateway inside a node. It runs on threads of its own, so its traffic does not delay consensus.

use std::io;
use std::num::NonZeroU8;
use std::path::PathBuf;

use synod_client::Embedded;
use synod_gateway::{Gateway, GatewayError, GatewayOptions, Listeners};
use synod_net::tls::IdentityFiles;
use synod_protocol::{
    Context, Listener, Protocol, Security, Service, Setting, SettingError, SettingKind, Sockets,
    Transport,
};
use synod_routing::network::Network;
use tokio::sync::oneshot;

pub(super) const PROTOCOL: Protocol = Protocol {
    listeners: &[HTTP, TCP],
    settings: &[
        ZONE,
        THREADS,
        ACCESS_LOG,
        TRUSTED_PROXIES,
        UPSTREAM_CA,
        UPSTREAM_CERT,
        UPSTREAM_KEY,
    ],
    start,
};

fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    super::gateway_page::section().register(context);
    let (http, tcp) = (sockets.take_tcp(&HTTP), sockets.take_tcp(&TCP));
    if http.is_empty() && tcp.is_empty() {
        return Ok(Service::default());
    }
    let listeners = Listeners { http, tcp, admin: Vec::new(), acceptor: context.acceptor.clone() };
    let gateway = Gateway::new(options(context)?, listeners).map_err(io::Error::other)?;
    let gateway = gateway.with_memory(context.node.memory());
    context.apis.register("gateway", gateway.request_counters());
    context.metrics.with(|registry| gateway.register_metrics(registry));
    let (kv, mut stop) = (Embedded::new(context.node.clone()), context.stop.clone());
    let run = move || -> Result<(), GatewayError> {
        let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
        let stopped = async { drop(stop.wait_for(|stop| *stop).await) };
        runtime.block_on(gateway.run(kv, || (), stopped))
    };
    let (on_end, ended) = oneshot::channel();
    std::thread::Builder::new().name("gateway".into()).spawn(move || drop(on_end.send(run())))?;
    Ok(Service::default().with_task(async {
        if let Ok(Err(error)) = ended.await {
            tracing::error!("the gateway has stopped: {error}");
        }
    }))
}

fn options(context: &Context) -> io::Result<GatewayOptions> {
    let (settings, defaults) = (&context.settings, GatewayOptions::new(context.name.clone()));
    let path = |setting| settings.get(setting).map(PathBuf::from);
    let upstream_identity = match (path(&UPSTREAM_CERT), path(&UPSTREAM_KEY)) {
        (Some(certificate), Some(key)) => Some(IdentityFiles { certificate, key }),
        (None, None) => None,
        _ => {
            return Err(io::Error::other(
                "specify both --gateway-upstream-cert and --gateway-upstream-key",
            ));
        }
    };
    let threads = settings.get(&THREADS).map_or(Ok(defaults.threads.div_ceil(2)), parse_threads);
    let trusted_proxies = settings.get(&TRUSTED_PROXIES).map_or(Ok(Vec::new()), parse_networks);
    Ok(GatewayOptions {
        zone: settings.get(&ZONE).map(str::to_owned),
        threads: threads.map_err(io::Error::other)?,
        max_connections: context.port_options.max_connections,
        trusted_proxies: trusted_proxies.map_err(io::Error::other)?,
        access_log: path(&ACCESS_LOG),
        upstream_ca: path(&UPSTREAM_CA),
        upstream_identity,
        ..defaults
    })
}

fn parse_threads(text: &str) -> Result<usize, SettingError> {
    let count: NonZeroU8 = text.parse().map_err(|_| invalid("expected a number from 1 to 255"))?;
    Ok(count.get().into())
}

fn parse_networks(text: &str) -> Result<Vec<Network>, SettingError> {
    text.split(',').map(|network| network.parse().map_err(invalid)).collect()
}

fn invalid(reason: impl ToString) -> SettingError {
    SettingError::InvalidText { reason: reason.to_string() }
}

const HTTP: Listener = Listener {
    name: "gateway",
    listen: Setting::new(
        "listen-gateway",
        SettingKind::Addresses,
        "Addresses of a gateway for HTTP, gRPC and WebSocket, such as 127.0.0.1:8080 [default: disabled]",
    ),
    advertise: None,
    schemes: &[],
    transport: Transport::Tcp,
    security: Security::ClientTls,
    default_port: None,
};
const TCP: Listener = Listener {
    name: "gateway for TCP",
    listen: Setting::new(
        "listen-gateway-tcp",
        SettingKind::Addresses,
        "Addresses that the gateway forwards by the route with their `tcp_port` [default: disabled]",
    ),
    ..HTTP
};
const ZONE: Setting = Setting::new(
    "gateway-zone",
    SettingKind::Text { value_name: "ZONE", validate: |_| Ok(()) },
    "Zone whose instances the gateway prefers",
);
const THREADS: Setting = Setting::new(
    "gateway-threads",
    SettingKind::Text { value_name: "N", validate: |text| parse_threads(text).map(drop) },
    "Threads of the gateway [default: half of the cores]",
);
const TRUSTED_PROXIES: Setting = Setting::new(
    "gateway-trusted-proxies",
    SettingKind::Text { value_name: "CIDR,..", validate: |text| parse_networks(text).map(drop) },
    "Addresses or networks whose X-Forwarded-* headers the gateway believes",
);
const ACCESS_LOG: Setting =
    Setting::new("gateway-access-log", FILE, "Access log of the gateway; - is standard output");
const UPSTREAM_CA: Setting =
    Setting::new("gateway-upstream-cacert", FILE, "CAs of the services [default: the system's]");
const UPSTREAM_CERT: Setting =
    Setting::new("gateway-upstream-cert", FILE, "Client certificate to present to services");
const UPSTREAM_KEY: Setting =
    Setting::new("gateway-upstream-key", FILE, "Private key of --gateway-upstream-cert");
const FILE: SettingKind = SettingKind::Text { value_name: "FILE", validate: |_| Ok(()) };
