//! `synod mesh proxy`: flags become the listeners and routes of a proxy.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use clap::{ArgGroup, Args};
use hyper::http::uri::PathAndQuery;
use synod::registry::Instance;
use synod_base::address::host_and_port;
use synod_gateway::{Gateway, GatewayOptions, Inbound, Listeners, Member, SidecarOptions};
use synod_net::listen::{BindError, Bound, Protection, addresses, bind_all, listen_addresses};
use synod_net::supervisor::Supervisor;
use synod_net::tls::TlsOptions;
use synod_routing::mesh::names;

use super::IdentityFlags;
use crate::cli::connect::Cluster;
use crate::cli::failure::Failure;
use crate::cli::gateway::serve::{TraceFlags, default_name, failed, serve_until_signal};
use crate::cli::server::{start_log, stop_when_stdin_ends};
use crate::cli::{Outcome, parse};

/// Give a service mutual TLS for the calls that it receives and makes
#[derive(Args, Debug)]
#[command(group(ArgGroup::new("work").required(true).multiple(true)))]
#[command(after_help = "\
The service learns who calls it from the header Synod-Caller. On Ctrl-C or SIGTERM the proxy drains
its instance and finishes its open requests.

Examples:
  synod mesh proxy api --app 127.0.0.1:8000 --listen 10.0.0.7:4143 --upstream-tcp db=127.0.0.1:5432
  synod mesh proxy db --app 127.0.0.1:5432 --tcp --listen 10.0.0.8:4143
  synod mesh proxy web --outbound 127.0.0.1:4140    then: http_proxy=127.0.0.1:4140 curl http://api")]
pub(super) struct Proxy {
    /// Service whose identity the proxy has
    #[arg(value_parser = names::parse)]
    service: String,
    /// Address of the service itself; the proxy registers as an instance, and forwards allowed calls here
    #[arg(long, value_name = "HOST:PORT", group = "work", value_parser = plain_address)]
    app: Option<String>,
    /// Address for calls from other proxies [default: a free port of 127.0.0.1]
    #[arg(long, value_name = "HOST:PORT", requires = "app", value_parser = plain_address)]
    listen: Option<String>,
    /// Address at which other proxies reach --listen [default: the same]
    #[arg(long, value_name = "HOST:PORT", requires = "app")]
    advertise: Option<String>,
    /// The service does not speak HTTP: forward its connections unchanged
    #[arg(long, requires = "app")]
    tcp: bool,
    /// Check the service with a GET of this path [default: check that it accepts connections]
    #[arg(long, value_name = "PATH", requires = "app", value_parser = path)]
    health: Option<String>,
    /// Tag of the instance; `http2` makes all requests use HTTP/2; may be repeated
    #[arg(long, requires = "app")]
    tag: Vec<String>,
    /// Address for HTTP, gRPC and WebSocket calls to the service that their host names
    #[arg(long, value_name = "HOST:PORT", group = "work", value_parser = plain_address)]
    outbound: Option<String>,
    /// Address for HTTP, gRPC and WebSocket calls to one service; may be repeated
    #[arg(long, value_name = "SERVICE=HOST:PORT", group = "work", value_parser = upstream)]
    upstream: Vec<(String, String)>,
    /// The same for any other protocol
    #[arg(long, value_name = "SERVICE=HOST:PORT", group = "work", value_parser = upstream)]
    upstream_tcp: Vec<(String, String)>,
    /// Allow non-loopback addresses for --app and for outgoing calls, which have no TLS or authentication
    #[arg(long)]
    insecure: bool,
    /// Address for /metrics and /ready, without TLS or authentication
    #[arg(long, value_name = "HOST:PORT", value_parser = plain_address)]
    listen_admin: Option<String>,
    /// Zone of the instance; calls prefer instances in the same zone
    #[arg(long)]
    zone: Option<String>,
    /// End a call or connection after this much silence
    #[arg(long, value_name = "DURATION", default_value = "24h", value_parser = parse::duration)]
    idle_timeout: Duration,
    /// Further attempts of an outgoing idempotent request that has failed; 0 turns them off
    #[arg(long, value_name = "N", default_value_t = 2)]
    #[arg(value_parser = clap::value_parser!(u8).range(0..=10))]
    retries: u8,
    /// Append one line of JSON per request to this file; - is standard output
    #[arg(long, value_name = "FILE")]
    access_log: Option<PathBuf>,
    /// Threads that serve connections
    #[arg(long, value_name = "N", default_value_t = 1)]
    #[arg(value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: u16,
    #[command(flatten)]
    identity: IdentityFlags,
    #[command(flatten)]
    traces: TraceFlags,
    #[command(flatten)]
    cluster: Cluster,
    /// Stop when standard input is closed, which means that the parent process has exited
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

impl Proxy {
    pub fn run(self) -> Outcome {
        start_log();
        let (listeners, sidecar, places) = self.bind()?;
        let options = GatewayOptions {
            zone: self.zone.clone(),
            threads: self.threads.into(),
            access_log: self.access_log.clone(),
            otlp_endpoint: self.traces.otlp_endpoint.clone(),
            trace_sample_percent: self.traces.trace_sample_percent,
            ..GatewayOptions::new(default_name())
        };
        let supervisor = Supervisor::default();
        let _entered = supervisor.enter();
        let gateway = Gateway::new(options, listeners).map_err(failed)?;
        if self.stop_with_stdin {
            stop_when_stdin_ends()?;
        }
        let ready = format!("synod mesh proxy {} ready: {}", self.service, places.join(", "));
        let joining = Box::pin(async {
            let member = Member::join(self.identity.options(&self.service, &self.cluster)?).await?;
            Ok(gateway.with_mesh(member, Some(sidecar)))
        });
        serve_until_signal(joining, &supervisor, &self.cluster, &ready)
    }

    /// Also describes each listener.
    fn bind(&self) -> Result<(Listeners, SidecarOptions, Vec<String>), Failure> {
        let (mut listeners, mut upstreams, mut places) =
            (Listeners::default(), Vec::new(), Vec::new());
        for (flags, sockets) in
            [(&self.upstream, &mut listeners.http), (&self.upstream_tcp, &mut listeners.tcp)]
        {
            for (service, address) in flags {
                let bound = bind(Some(address), self.insecure)?;
                upstreams.extend(addresses(&bound).into_iter().map(|own| (own, service.clone())));
                sockets.extend(bound);
            }
        }
        places.extend(upstreams.iter().map(|(own, service)| format!("{service} at {own}")));
        let outbound = bind(self.outbound.as_deref(), self.insecure)?;
        places.extend(addresses(&outbound).iter().map(|own| format!("all services at {own}")));
        listeners.http.extend(outbound);
        listeners.admin = bind(self.listen_admin.as_deref(), true)?;
        places
            .extend(listeners.admin.iter().map(|own| format!("metrics at {}/metrics", own.url())));
        let inbound = self.app.as_ref().map(|app| self.inbound(app, &mut listeners)).transpose()?;
        places.extend(inbound.iter().map(|own| format!("mutual TLS at {}", own.listener)));
        let idle_timeout = self.idle_timeout.min(MAX_IDLE_TIMEOUT);
        Ok((
            listeners,
            SidecarOptions { inbound, upstreams, idle_timeout, retries: self.retries },
            places,
        ))
    }

    fn inbound(&self, app: &str, listeners: &mut Listeners) -> Result<Inbound, Failure> {
        // An instance has one address, also if a name resolves to several.
        let bound =
            bind(Some(self.listen.as_deref().unwrap_or("127.0.0.1:0")), true)?.into_iter().next();
        let bound = bound.ok_or_else(|| Failure::WrongUse("--listen has no address".into()))?;
        let listener = bound.socket.local_addr()?;
        if self.tcp { &mut listeners.tcp } else { &mut listeners.http }.push(bound);
        let own = [addresses(&listeners.http), addresses(&listeners.tcp)].concat();
        let is_own = |app: &SocketAddr| own.contains(app);
        if listen_addresses(app, self.insecure).map_err(not_bound)?.iter().any(is_own) {
            return Err(Failure::WrongUse(format!(
                "--app {app} is an address of the proxy itself"
            )));
        }
        if listener.ip().is_unspecified() && self.advertise.is_none() {
            return Err(Failure::WrongUse(format!(
                "other proxies cannot connect to {listener}; specify --advertise"
            )));
        }
        let address = self.advertise.clone().unwrap_or_else(|| listener.to_string());
        let instance = Instance {
            zone: self.zone.clone().unwrap_or_default(),
            tags: self.tag.clone(),
            ..Instance::new(&self.service, &address)?
        };
        Ok(Inbound { listener, app: app.to_owned(), health_path: self.health.clone(), instance })
    }
}

fn bind(address: Option<&str>, may_be_open: bool) -> Result<Vec<Bound>, Failure> {
    let protection = if may_be_open { Protection::None } else { Protection::Tls };
    bind_all(address.map(str::to_owned).as_slice(), &TlsOptions::default(), protection)
        .map_err(not_bound)
}

fn not_bound(error: BindError) -> Failure {
    match error {
        BindError::InsecureAddress { address } => Failure::WrongUse(format!(
            "other machines could use {address} without an identity; specify a loopback address, \
             or accept the risk with --insecure"
        )),
        error => failed(error),
    }
}

fn plain_address(text: &str) -> Result<String, &'static str> {
    match text.contains("://") && !text.starts_with("http://") {
        true => Err("expected HOST:PORT"),
        false => Ok(host_and_port(text).to_owned()),
    }
}

fn upstream(text: &str) -> Result<(String, String), String> {
    let (service, address) = text.split_once('=').ok_or("expected SERVICE=HOST:PORT")?;
    Ok((names::parse(service).map_err(|error| error.to_string())?, plain_address(address)?))
}

fn path(text: &str) -> Result<String, &'static str> {
    let is_path = text.starts_with('/') && text.parse::<PathAndQuery>().is_ok();
    is_path.then(|| text.to_owned()).ok_or("expected a path, such as /health")
}

/// No connection outlives its certificate.
const MAX_IDLE_TIMEOUT: Duration = Duration::from_hours(24);
