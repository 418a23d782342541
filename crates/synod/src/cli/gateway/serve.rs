//! `synod gateway` without a subcommand: a gateway in a process of its own.

use std::io::{self, Write};
use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use clap::Args;
use futures_util::future::LocalBoxFuture;
use synod_files::Files;
use synod_gateway::{Gateway, GatewayOptions, Listeners, Member};
use synod_net::expiry::Certificate;
use synod_net::listen::{BindError, Protection, addresses, bind_all, urls};
use synod_net::supervisor::Supervisor;
use synod_net::tls::{Acceptor, IdentityFiles, TlsOptions, TlsRules};
use synod_routing::mesh::names;
use synod_routing::network::Network;

use super::acme::AcmeFlags;
use crate::cli::connect::{Cluster, block_on};
use crate::cli::failure::Failure;
use crate::cli::mesh::IdentityFlags;
use crate::cli::server::{start_log, stop_when_stdin_ends};
use crate::cli::signals::StopSignals;
use crate::cli::{Outcome, parse};

#[derive(Args, Debug)]
pub(super) struct Serve {
    /// Addresses for HTTP, gRPC and WebSocket; with a certificate they use TLS unless they start with http://
    #[arg(
        long,
        value_delimiter = ',',
        value_name = "HOST:PORT,..",
        default_value = "127.0.0.1:8080"
    )]
    listen: Vec<String>,
    /// Addresses for other protocols, each forwarded by the route with its `tcp_port`; TLS as for --listen
    #[arg(long, value_delimiter = ',', value_name = "HOST:PORT,..")]
    listen_tcp: Vec<String>,
    /// Address for /metrics and /ready, without TLS or authentication
    #[arg(long, value_name = "HOST:PORT")]
    listen_admin: Option<String>,
    /// Allow non-loopback addresses without TLS
    #[arg(long)]
    insecure: bool,
    /// Certificate for clients (PEM); all certificate files are reloaded when they change
    #[arg(long, value_name = "FILE", requires = "tls_key")]
    tls_cert: Option<PathBuf>,
    /// Private key of --tls-cert
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_key: Option<PathBuf>,
    /// Require client certificates signed by these CAs
    #[arg(long, value_name = "FILE", requires = "tls_cert")]
    tls_client_ca: Option<PathBuf>,
    #[command(flatten)]
    acme: AcmeFlags,
    /// Call services in the mesh with the identity of this service
    #[arg(long, value_name = "SERVICE", value_parser = names::parse)]
    mesh_service: Option<String>,
    #[command(flatten)]
    identity: IdentityFlags,
    /// CAs of the services, for routes with `tls = true` [default: the system's]
    #[arg(long, value_name = "FILE")]
    upstream_cacert: Option<PathBuf>,
    /// Client certificate to present to services
    #[arg(long, value_name = "FILE", requires = "upstream_key")]
    upstream_cert: Option<PathBuf>,
    /// Private key of --upstream-cert
    #[arg(long, value_name = "FILE", requires = "upstream_cert")]
    upstream_key: Option<PathBuf>,
    /// Name in status output [default: HOSTNAME-PID]
    #[arg(long)]
    name: Option<String>,
    /// Prefer instances in this zone
    #[arg(long)]
    zone: Option<String>,
    /// Addresses or networks whose X-Forwarded-* headers are believed
    #[arg(long, value_delimiter = ',', value_name = "CIDR,..")]
    trusted_proxies: Vec<Network>,
    /// Append one line of JSON per request to this file; - is standard output
    #[arg(long, value_name = "FILE")]
    access_log: Option<PathBuf>,
    /// Threads that serve connections [default: one per core]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u16).range(1..=1024))]
    threads: Option<u16>,
    /// Maximum number of client connections [default: 30000]
    #[arg(long, value_name = "N")]
    max_connections: Option<NonZeroUsize>,
    /// Time for a client to send a request's headers [default: 10s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    header_timeout: Option<Duration>,
    /// After a stop signal, fail /ready but keep accepting connections for this long [default: no delay]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    shutdown_delay: Option<Duration>,
    /// Then wait this long for open requests [default: 30s]
    #[arg(long, value_name = "DURATION", value_parser = parse::duration)]
    shutdown_timeout: Option<Duration>,
    #[command(flatten)]
    traces: TraceFlags,
    #[command(flatten)]
    cluster: Cluster,
    /// Stop when standard input is closed, which means that the parent process has exited
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

#[derive(Args, Debug)]
pub(in crate::cli) struct TraceFlags {
    /// Export a span per request to this collector by OTLP/HTTP, such as http://127.0.0.1:4318
    #[arg(long, value_name = "URL")]
    pub otlp_endpoint: Option<String>,
    /// Share of new traces that are sampled; a request with `traceparent` keeps its decision
    #[arg(long, value_name = "PERCENT", default_value_t = 100.0, requires = "otlp_endpoint")]
    pub trace_sample_percent: f64,
}

impl Serve {
    pub(super) fn run(self) -> Outcome {
        start_log();
        let options = self.options();
        let listeners = self.bind(options.header_timeout)?;
        let ready = ready_line(&options.name, &listeners);
        let supervisor = Supervisor::default();
        let _entered = supervisor.enter();
        let gateway = Gateway::new(options, listeners).map_err(failed)?;
        let certificates = supervisor.certificates();
        certificates.add_identity("server", identity(&self.tls_cert, &self.tls_key));
        certificates.add_authorities("client-ca", self.tls_client_ca.clone());
        certificates.add_authorities("acme-ca", self.acme.acme_cacert.clone());
        if self.stop_with_stdin {
            stop_when_stdin_ends()?;
        }
        let starting = Box::pin(async {
            // Chunks of files must not delay the watches, so they get a connection of their own.
            let files = Files::new(self.cluster.connect()?);
            let mut gateway = gateway.with_files(Arc::new(move || files.clone()));
            if let Some(acme) = self.acme.open(&self.cluster).await? {
                gateway = gateway.with_acme(acme);
            }
            if let Some(service) = &self.mesh_service {
                let member = Member::join(self.identity.options(service, &self.cluster)?).await?;
                gateway = gateway.with_mesh(member, None);
            }
            Ok(gateway)
        });
        serve_until_signal(starting, &supervisor, &self.cluster, &ready)
    }

    fn options(&self) -> GatewayOptions {
        let defaults = GatewayOptions::new(self.name.clone().unwrap_or_else(default_name));
        GatewayOptions {
            name: defaults.name,
            zone: self.zone.clone(),
            threads: self.threads.map_or(defaults.threads, usize::from),
            max_connections: self.max_connections.map_or(defaults.max_connections, usize::from),
            header_timeout: self.header_timeout.unwrap_or(defaults.header_timeout),
            trusted_proxies: self.trusted_proxies.clone(),
            access_log: self.access_log.clone(),
            otlp_endpoint: self.traces.otlp_endpoint.clone(),
            trace_sample_percent: self.traces.trace_sample_percent,
            upstream_ca: self.upstream_cacert.clone(),
            upstream_identity: identity(&self.upstream_cert, &self.upstream_key),
            shutdown_delay: self.shutdown_delay.unwrap_or(defaults.shutdown_delay),
            shutdown_timeout: self.shutdown_timeout.unwrap_or(defaults.shutdown_timeout),
        }
    }

    fn bind(&self, handshake_timeout: Duration) -> Result<Listeners, Failure> {
        let tls = TlsOptions {
            identity: identity(&self.tls_cert, &self.tls_key),
            authorities: self.tls_client_ca.clone(),
            auto: self.acme.is_on(),
            ..TlsOptions::default()
        };
        let bind = |urls: &[String], may_be_plain| {
            let protection = if may_be_plain { Protection::None } else { Protection::Tls };
            bind_all(urls, &tls, protection).map_err(|error| match error {
                BindError::InsecureAddress { address } => Failure::WrongUse(format!(
                    "{address} is reachable from other machines, but does not use TLS; specify \
                     --tls-cert and --tls-key, or accept the risk with --insecure"
                )),
                error => failed(error),
            })
        };
        let accept =
            || Acceptor::open(tls.identity.as_ref(), &tls, &TlsRules::default(), handshake_timeout);
        let admin =
            bind_all(self.listen_admin.as_slice(), &TlsOptions::default(), Protection::None);
        let listeners = Listeners {
            acceptor: tls.is_on().then(accept).transpose().map_err(failed)?,
            // The CA sends its challenge without TLS.
            http: bind(&self.listen, self.insecure || self.acme.is_on())?,
            tcp: bind(&self.listen_tcp, self.insecure)?,
            admin: admin.map_err(failed)?,
        };
        if listeners.http.is_empty() && listeners.tcp.is_empty() {
            return Err(Failure::WrongUse(
                "specify an address with --listen or --listen-tcp".into(),
            ));
        }
        if self.acme.is_on() && listeners.http.iter().all(|bound| bound.is_tls) {
            return Err(Failure::WrongUse(
                "the CA sends its challenge without TLS; add http://0.0.0.0:80 to --listen".into(),
            ));
        }
        if listeners.admin.iter().any(|bound| bound.is_tls) {
            return Err(Failure::WrongUse("--listen-admin does not support TLS".into()));
        }
        Ok(listeners)
    }
}

/// The first signal stops the gateway in order, and the second at once.
pub(in crate::cli) fn serve_until_signal(
    starting: LocalBoxFuture<'_, Result<Gateway, Failure>>,
    supervisor: &Supervisor,
    cluster: &Cluster,
    ready: &str,
) -> Outcome {
    block_on(async {
        let (mut first, mut both) = (StopSignals::listen()?, StopSignals::listen()?);
        let second = async {
            both.next().await;
            both.next().await;
        };
        let gateway = tokio::select! {
            gateway = starting => gateway?.with_supervisor(supervisor.clone()),
            () = first.next() => return Ok(()),
        };
        let certificates = supervisor.certificates();
        gateway.register_certificates(certificates);
        // These are read only at the start.
        let files = ["cluster-ca", "cluster-client"].into_iter().zip(cluster.access.files());
        let loaded = Vec::from_iter(
            files.filter_map(|(name, path)| Some(Certificate::from_file(name, path?))),
        );
        certificates.add(move || loaded.clone());
        let on_ready = || drop(writeln!(io::stdout(), "{ready}"));
        tokio::select! {
            ended = Box::pin(gateway.run(cluster.connect()?, on_ready, first.next())) => {
                ended.map_err(failed)
            }
            () = second => Err(Failure::Code(1)),
            never = certificates.run() => match never {},
            _ = supervisor.run() => Err(Failure::Code(1)),
        }
    })
}

fn identity(certificate: &Option<PathBuf>, key: &Option<PathBuf>) -> Option<IdentityFiles> {
    Some(IdentityFiles { certificate: certificate.clone()?, key: key.clone()? })
}

pub(in crate::cli) fn default_name() -> String {
    let host = std::fs::read_to_string("/proc/sys/kernel/hostname");
    format!("{}-{}", host.as_deref().map_or("gateway", str::trim), std::process::id())
}

fn ready_line(name: &str, listeners: &Listeners) -> String {
    let mut places = urls(&listeners.http);
    places.extend(addresses(&listeners.tcp).iter().map(|address| format!("TCP at {address}")));
    places.extend(urls(&listeners.admin).iter().map(|url| format!("metrics at {url}/metrics")));
    format!("synod gateway {name} ready: {}", places.join(", "))
}

pub(in crate::cli) fn failed(error: impl std::error::Error) -> Failure {
    Failure::Failed(error.to_string())
}
