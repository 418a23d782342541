//! Starts a gateway, accepts its connections, and stops it without dropping requests.

use std::io;
use std::os::fd::AsFd;
use std::path::PathBuf;
use std::pin::pin;
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::try_join_all;
use prometheus_client::registry::Registry;
use synod_base::memory::MemoryBudget;
use synod_base::request_stats::RequestCounters;
use synod_client::Kv;
use synod_client::background::LoopStatus;
use synod_net::accept::{AcceptError, accept_on};
use synod_net::expiry::CertificateMonitor;
use synod_net::listen::{Bound, addresses, urls};
use synod_net::supervisor::Supervisor;
use synod_net::threads::{Dispatcher, NetworkThreads};
use synod_net::tls::{Acceptor, TlsError};
use synod_registry::RegistryError;
use synod_routing::rate_limit::Limiter;
use thiserror::Error;
use tokio::net::TcpStream;
use tokio::runtime::Builder;
use tokio::sync::{Semaphore, watch};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, timeout};

use crate::access_log::AccessLog;
use crate::acme::Acme;
use crate::admin;
use crate::control::{self, Snapshots, Subscriptions};
use crate::downstream::{self, PortKind};
use crate::mesh::{Member, Sidecar, SidecarOptions, readiness, registration};
use crate::metrics::Metrics;
use crate::options::{FileSource, GatewayOptions, Listeners};
use crate::secrets::{self, LiveSecrets};
use crate::spans::{self, Exporter};
use crate::state::{Phase, State};
use crate::upstream::{Connector, Endpoints};

/// A gateway that has opened its files and is ready to run.
pub struct Gateway {
    options: GatewayOptions,
    listeners: Listeners,
    connector: Connector,
    access_log: Option<AccessLog>,
    spans: Option<Exporter>,
    files: Option<FileSource>,
    metrics: Arc<Metrics>,
    memory: Option<MemoryBudget>,
    snapshots: Option<Snapshots>,
    acme: Option<Arc<Acme>>,
    sidecar: Option<Sidecar>,
    supervisor: Option<Supervisor>,
}

/// Why a gateway cannot start.
#[derive(Debug, Error)]
pub enum GatewayError {
    #[error("cannot open the access log {}: {source}", path.display())]
    AccessLog { path: PathBuf, source: io::Error },
    #[error("{url} requires a certificate and its key")]
    NoCertificate { url: String },
    #[error("{0}")]
    Tracing(&'static str),
    #[error(transparent)]
    Tls(#[from] TlsError),
    #[error("cannot use the store: {0}")]
    Store(#[from] RegistryError),
    #[error(transparent)]
    Io(#[from] io::Error),
}

impl Gateway {
    /// Opens the access log, and reads the certificates for services.
    pub fn new(options: GatewayOptions, listeners: Listeners) -> Result<Gateway, GatewayError> {
        for bound in listeners.http.iter().chain(&listeners.tcp) {
            if bound.is_tls && listeners.acceptor.is_none() {
                return Err(GatewayError::NoCertificate { url: bound.url() });
            }
            rustix::net::listen(&bound.socket, BACKLOG).map_err(io::Error::from)?;
        }
        if let Some(bound) = listeners.http.first().or(listeners.tcp.first()) {
            grow_descriptor_table(&bound.socket);
        }
        let metrics = Arc::<Metrics>::default();
        let open = |path: PathBuf| {
            let log = AccessLog::open(path.clone(), metrics.access_log_dropped.clone());
            log.map_err(|source| GatewayError::AccessLog { path, source })
        };
        let access_log = options.access_log.clone().map(open).transpose()?;
        Ok(Gateway {
            connector: Connector::new(&options)?,
            spans: Exporter::new(&options).map_err(GatewayError::Tracing)?,
            files: None,
            memory: None,
            snapshots: None,
            acme: None,
            sidecar: None,
            supervisor: None,
            options,
            listeners,
            access_log,
            metrics,
        })
    }

    /// Makes large bodies draw on a node's budget.
    #[must_use]
    pub fn with_memory(self, budget: &MemoryBudget) -> Gateway {
        Gateway { memory: Some(budget.new_account()), ..self }
    }

    /// Reports this supervisor's tasks in the gateway's metrics and status. A node does so itself.
    #[must_use]
    pub fn with_supervisor(self, supervisor: Supervisor) -> Gateway {
        Gateway { supervisor: Some(supervisor), ..self }
    }

    /// Lets routes serve files of the cluster.
    #[must_use]
    pub fn with_files(self, files: FileSource) -> Gateway {
        Gateway { files: Some(files), ..self }
    }

    /// Adds a source of instances and routes, which counts whenever it is ahead of the store. The gateway
    /// must then run on a single-threaded runtime.
    #[must_use]
    pub fn with_snapshots(self, snapshots: Snapshots) -> Gateway {
        Gateway { snapshots: Some(snapshots), ..self }
    }

    /// Serves automatic certificates, and takes part in ordering them.
    #[must_use]
    pub fn with_acme(mut self, acme: Arc<Acme>) -> Gateway {
        self.listeners.acceptor = self.listeners.acceptor.map(|own| own.with_named(acme.clone()));
        Gateway { acme: Some(acme), ..self }
    }

    /// Calls mesh proxies with this identity. With `sidecar`, it is such a proxy itself.
    #[must_use]
    pub fn with_mesh(mut self, member: Arc<Member>, sidecar: Option<SidecarOptions>) -> Gateway {
        self.connector.member = Some(member.clone());
        Gateway { sidecar: sidecar.map(|options| Sidecar::new(member, options)), ..self }
    }

    /// The requests of all routes together.
    pub fn request_counters(&self) -> Arc<RequestCounters> {
        self.metrics.requests.clone()
    }

    /// Exports its metrics through another registry as well.
    pub fn register_metrics(&self, registry: &mut Registry) {
        self.metrics.register(registry);
    }

    /// Adds its certificates, except for those of its listeners' files.
    pub fn register_certificates(&self, monitor: &CertificateMonitor) {
        monitor.add_identity("upstream", self.options.upstream_identity.clone());
        monitor.add_authorities("upstream-ca", self.options.upstream_ca.clone());
        if let Some(acme) = self.acme.clone() {
            monitor.add(move || acme.certificates());
        }
        if let Some(member) = self.connector.member.clone() {
            monitor.add(move || vec![member.certificate()]);
        }
    }

    /// Waits for the store, calls `on_ready`, and serves until `stop` completes and open requests have ended.
    /// It needs a runtime of its own: dropping that closes the connections to instances.
    pub async fn run<K: Kv>(
        self,
        kv: K,
        on_ready: impl FnOnce(),
        stop: impl Future<Output = ()>,
    ) -> Result<(), GatewayError> {
        let Gateway {
            options, listeners, connector, access_log, metrics, memory, snapshots, ..
        } = self;
        let (mut stop, has_routes) = (pin!(stop), self.sidecar.is_none());
        let proxied = self.sidecar.as_ref().map(|sidecar| sidecar.member.options.service.as_str());
        let Subscriptions { router, services, routes } = tokio::select! {
            opened = Box::pin(Subscriptions::open(&kv, &options.name, proxied)) => opened?,
            () = &mut stop => return Ok(()),
        };
        let state = Arc::new(State {
            started: Instant::now(),
            phase: watch::Sender::new(Phase::Serving),
            routes: Default::default(),
            memory,
            services,
            endpoints: Endpoints::new(connector, options.threads),
            limiter: Limiter::new(fastrand::u64(..)),
            buffer_files_bytes: 0.into(),
            log_limit: Default::default(),
            spans: self.spans,
            acme: self.acme,
            sidecar: self.sidecar,
            failed_calls: Default::default(),
            supervisor: self.supervisor,
            files: self.files,
            secrets: LiveSecrets::default(),
            options,
            metrics,
            access_log,
        });
        let mut own_urls = urls(&listeners.http);
        own_urls.extend(addresses(&listeners.tcp).iter().map(|address| format!("tcp://{address}")));
        let (mut outcome, mut session) = (Ok(()), None);
        let serving = Box::pin(async {
            let first = routes.as_ref().map(|own| own.read(Clone::clone)).unwrap_or_default();
            control::load_routes(&state, &first).await;
            if let Err(why) = Box::pin(secrets::open_if_needed(&state, &kv)).await {
                state.warn(format_args!("{why}"));
            }
            let announcement = tokio::select! {
                announced = Box::pin(registration::register(&state, &kv)) => announced?,
                () = &mut stop => return Ok(()),
            };
            let stop = Box::pin(registration::keep_until(&state, &kv, announcement, stop));
            state.acme.iter().for_each(Acme::start_renewals);
            on_ready();
            let has_admin = !listeners.admin.is_empty();
            tokio::select! {
                served = Box::pin(serve(&state, listeners, stop)) => served?,
                () = control::follow_routes(&state, routes.as_ref(), first) => {}
                () = Box::pin(control::publish_status(&state, &kv, own_urls, &mut session)) => {}
                () = control::follow_snapshots(&state, routes.as_ref(), snapshots) => {}
                () = Box::pin(readiness::check_contact(&state, &kv)), if has_admin => {}
                () = control::release_unused(&state) => {}
                () = state.endpoints.follow_identity() => {}
                () = Box::pin(secrets::follow(&state, &kv)) => {}
                () = Box::pin(spans::export_periodically(&state)) => {}
            }
            Ok::<_, GatewayError>(())
        });
        let serving = async { outcome = serving.await };
        tokio::select! {
            () = Box::pin(router.run(&state.services, &state.endpoints, serving)) => {}
            () = Box::pin(state.limiter.run(&kv)), if has_routes => {}
        }
        // Without the store, the shares and the status expire.
        let leave = Box::pin(async {
            if has_routes {
                state.limiter.release(&kv).await.ok()?;
            }
            session?.close().await.ok()
        });
        let _left = timeout(LEAVE_TIMEOUT, leave).await;
        let traces = LoopStatus::new("gateway-traces");
        let _exported = timeout(LEAVE_TIMEOUT, Box::pin(spans::export(&state, &traces))).await;
        state.access_log.iter().for_each(AccessLog::flush);
        outcome
    }
}

/// Linux doubles a process's table of descriptors when it is full. If there are several threads, that blocks
/// the caller for tens of milliseconds, so it should not happen while clients connect.
fn grow_descriptor_table(socket: &impl AsFd) {
    let count = synod_net::descriptors::limit().min(PREALLOCATED_DESCRIPTORS);
    if let Err(error) = rustix::io::fcntl_dupfd_cloexec(socket, count as i32 - 1) {
        tracing::debug!("gateway: cannot allocate {count} file descriptors in advance: {error}");
    }
}

async fn serve(state: &Arc<State>, listeners: Listeners, stop: impl Future) -> io::Result<()> {
    let (Listeners { http, tcp, admin, acceptor }, options) = (listeners, &state.options);
    // One thread needs no others: it accepts and serves.
    let count = if options.threads > 1 { options.threads } else { 0 };
    let new_runtime = || Builder::new_current_thread().enable_all().build();
    let threads = NetworkThreads::start_named("gateway", count, new_runtime).await?;
    let slots = Arc::new(Semaphore::new(options.max_connections.min(Semaphore::MAX_PERMITS)));
    let ports = Ports { state: state.clone(), threads: threads.dispatcher(), slots, acceptor };
    let http = http.into_iter().map(|bound| ports.clone().listen(bound, PortKind::Http));
    let tcp = tcp.into_iter().map(|bound| ports.clone().listen(bound, PortKind::Tcp));
    // As tasks, so that a connection that opens or closes does not poll the gateway's other loops.
    let mut tasks = JoinSet::from_iter(http.chain(tcp));
    let listening = async move {
        while let Some(ended) = tasks.join_next().await {
            ended??;
        }
        Ok::<_, io::Error>(())
    };
    let admin = try_join_all(admin.into_iter().map(|bound| admin::listen(state, bound)));
    let shutdown = async {
        stop.await;
        state.phase.send_replace(Phase::Draining);
        sleep(options.shutdown_delay).await;
        state.phase.send_replace(Phase::Closing);
        sleep(options.shutdown_timeout).await;
        let open = state.metrics.connections.get();
        tracing::warn!("gateway: closing {open} connections that are still in use");
    };
    tokio::select! {
        ended = listening => ended,
        Err(error) = admin => Err(error),
        () = shutdown => Ok(()),
    }
}

#[derive(Clone)]
struct Ports {
    state: Arc<State>,
    threads: Dispatcher,
    slots: Arc<Semaphore>,
    acceptor: Option<Acceptor>,
}

impl Ports {
    async fn listen(self, bound: Bound, kind: PortKind) -> io::Result<()> {
        let (Bound { socket, is_tls }, state) = (bound.into_tokio()?, &self.state);
        let on_refused = |error| {
            state.metrics.connections_refused.inc();
            match error {
                AcceptError::CannotAccept(error) => {
                    state.warn(format_args!("cannot accept: {error}"))
                }
                AcceptError::TooMany => state.warn(format_args!("too many connections")),
            }
        };
        let serve = |socket: TcpStream| {
            let acceptor = self.acceptor.clone().filter(|_| is_tls);
            // The task that wraps it would otherwise have room for two copies.
            Box::pin(downstream::serve(state.clone(), socket, acceptor, kind))
        };
        accept_on(&self.threads, socket, self.slots.clone(), state.closing(), on_refused, serve)
            .await;
        Ok(())
    }
}

/// The kernel reduces it to `net.core.somaxconn`.
const BACKLOG: i32 = 65_535;
/// Each takes eight bytes in the kernel.
const PREALLOCATED_DESCRIPTORS: u64 = 32_768;
const LEAVE_TIMEOUT: Duration = Duration::from_secs(1);
