//! Starts a server: determines its identity, boots the node, starts the protocols, and serves.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::metrics::gauge::Gauge;
use synod_base::address::host_and_port;
use synod_base::disk::RealDisk;
use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{MemoryBudget, MemoryUse};
use synod_client::background::essential;
use synod_client::{Embedded, NodeHandle};
use synod_kafka::Broker;
use synod_kafka_server::broker_options;
use synod_net::audit::AuditLog;
use synod_net::auth::{AuthSnapshot, Authenticator, Passwords, Signer, SnapshotAuthorizer};
use synod_net::listen::Bound;
use synod_net::origin::OriginGuard;
use synod_net::port::PortOptions;
use synod_net::supervisor::Supervisor;
use synod_net::threads::{Dispatcher, NetworkThreads};
use synod_net::tls::{Acceptor, Port, PortTls, TlsOptions};
use synod_node::{LogRetention, NodeConfig, PieceSize, Readers, Request, Start, Storage, boot};
use synod_protocol::Context;
use synod_protocol::objects::Objects;
use synod_protocol::outside::{GateState, OutsideGate};
use synod_registry::View;
use synod_state::kv::{KeyRange, RangeRequest};
use synod_storage::engine::{Engine, EngineError, FjallEngine, FjallOptions};
use synod_storage::wal::WalLimits;
use tokio::net::TcpListener;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::address_change;
use crate::backup::Snapshots;
use crate::bootstrap::{Origin, find_origin};
use crate::data_folder::{DataFolder, Rebuild};
use crate::error::{OptionsError, ServerError};
use crate::extra_options::ExtraOptions;
use crate::health::NodeHealth;
use crate::listeners::Listeners;
use crate::metrics::Metrics;
use crate::node_loop::{Clock, LoopParts, NodeLoop};
use crate::options::ServerOptions;
use crate::peer::{
    AddressCheck, Capacity, Dialer, DirectReads, Directories, HELLO_TIMEOUT, Listener, Local,
    PEER_EVENTS_WAITING, Replacer, Topic, Transport, refuse_all, report_foreign_callers,
};
use crate::pki::{self, AuthGate, Authority, JoinTokens};
use crate::protocols::alerts::AlertState;
use crate::protocols::audit::AUDIT_LOG;
use crate::protocols::{self, PeerPort, ServerContext};
use crate::repair;
use crate::server::{ReadyInfo, make_runtime};
use crate::threads::poll_when_woken;
use crate::timed_engine::TimedEngine;

/// A node with its ports open, about to run.
pub(crate) struct Running {
    info: ReadyInfo,
    node: NodeHandle,
    node_loop: NodeLoop,
    storage: Storage,
    /// An error that the file scrub has found.
    failed: mpsc::Receiver<EngineError>,
    supervisor: Supervisor,
    /// The client port, and the protocols' tasks.
    protocol_tasks: JoinSet<()>,
    /// Tells them to end: when the server is to stop, and when the node has ended by itself.
    stop_protocols: watch::Sender<bool>,
    /// Turns true with the first linearizable read.
    is_ready: watch::Sender<bool>,
    auth_gate: AuthGate,
    _network: NetworkThreads,
    _peer_threads: NetworkThreads,
    /// Held until the end.
    folder: DataFolder,
}

impl Running {
    /// Boots the node. `None` if it was told to stop while it waited to join.
    pub(crate) async fn boot(
        mut options: ServerOptions,
        extra: ExtraOptions,
        folder: DataFolder,
        listeners: Listeners,
        supervisor: Supervisor,
        mut stop: watch::Receiver<bool>,
    ) -> Result<Option<Self>, ServerError> {
        let new_urls = address_change::find_new_urls(&mut options, folder.path())?;
        let prepared = Box::pin(pki::prepare(&options, &extra, client_urls(&options, &listeners)));
        let authority = tokio::select! {
            biased;
            authority = prepared => authority?,
            _ = stop.wait_for(|stop| *stop) => return Ok(None),
        };
        let client_tls = client_tls(&options.client_tls, &options, &extra, &folder)?;
        let peer_tls = peer_tls(&options, &extra, &folder)?;
        let dialer = Dialer::new(peer_tls.as_ref().map(|tls| tls.dialing.clone()));
        crate::peer::refuse_running_copy(&options, folder.path(), &dialer).await?;
        let early = peer_sockets(&listeners, peer_tls.as_ref())?;
        let (caller, called) = watch::channel(None);
        let origin = async {
            let rejoining = repair::prepare(&options, &folder, &dialer).await?;
            let options = rejoining.as_ref().unwrap_or(&options);
            find_origin(options, &extra, &folder, &listeners, &dialer, called).await
        };
        let origin = tokio::select! {
            // A restart knows its identity at once, so it refuses no peer.
            biased;
            origin = origin => origin?,
            never = refuse_all(early, caller) => match never {},
            _ = stop.wait_for(|stop| *stop) => return Ok(None),
        };
        let info = ReadyInfo {
            name: options.name.clone(),
            node: origin.identity.node,
            cluster: origin.identity.cluster,
            client_addresses: listeners.client_addresses(),
            peer_addresses: listeners.peer_addresses(),
        };
        let network = NetworkThreads::start(extra.network_thread_count(), make_runtime).await;
        let mut network = network.map_err(ServerError::Runtime)?;
        network.start_background().await.map_err(ServerError::Runtime)?;
        let peers = NetworkThreads::start_named("peer", extra.peer_thread_count(), make_runtime);
        let peer_threads = peers.await.map_err(ServerError::Runtime)?;
        let (fail, failed) = mpsc::channel(1);
        let startup = Startup {
            fail,
            supervisor: &supervisor,
            memory: extra.new_memory_budget(),
            dispatcher: network.dispatcher(),
            peer_threads: peer_threads.dispatcher(),
            options: &options,
            extra: &extra,
            folder: &folder,
            client_urls: client_urls(&options, &listeners),
            bound_peer_urls: listeners.peer_urls(),
            new_urls,
            client_tls,
            authority,
            is_ready: watch::Sender::new(false),
            stop_protocols: forward_stop(stop.clone()),
        };
        let node = startup.boot_node(origin, dialer, stop);
        let node = node.inspect_err(|error| repair::on_boot_error(&options, error))?;
        Rebuild::Repair.end(folder.path())?;
        for (socket, acceptor) in peer_sockets(&listeners, peer_tls.as_ref())? {
            tokio::spawn(essential("peer-port", node.peers.listener.clone().run(socket, acceptor)));
        }
        let protocol_tasks = startup.start_protocols(&node, listeners)?;
        let auth_gate = AuthGate::new(&extra.settings, &node.users);
        let Startup { is_ready, stop_protocols, .. } = startup;
        let BootedNode { handle: node, node_loop, storage, .. } = node;
        Ok(Some(Running {
            info,
            node,
            node_loop,
            storage,
            failed,
            supervisor,
            protocol_tasks,
            stop_protocols,
            is_ready,
            auth_gate,
            _network: network,
            _peer_threads: peer_threads,
            folder,
        }))
    }

    /// A handle on the node.
    pub(crate) fn node(&self) -> &NodeHandle {
        &self.node
    }

    /// Who it is, and where.
    pub(crate) fn info(&self) -> &ReadyInfo {
        &self.info
    }

    /// Serves until told to stop. `ready` is called after the first linearizable read.
    pub(crate) fn serve(
        mut self,
        runtime: &Runtime,
        ready: Box<dyn FnOnce(ReadyInfo) + '_>,
    ) -> Result<(), ServerError> {
        let takeover = self.node_loop.takeover();
        let (node_loop, mut failed) = (self.node_loop.run(), self.failed);
        let supervisor = self.supervisor;
        let mut node_loop = Box::pin(async move {
            tokio::select! {
                biased;
                ended = node_loop => ended,
                Some(error) = poll_when_woken(failed.recv()) => Err(error.into()),
                end = poll_when_woken(supervisor.run()) => Err(ServerError::of_task(end)),
            }
        });
        // `ready` is not `Send`, so until then the loop stays on this thread.
        let ended = runtime.block_on(async {
            let serves = async {
                first_read(&self.node).await;
                self.auth_gate.clone().opens().await
            };
            tokio::select! {
                ended = &mut node_loop => return Some(ended),
                true = serves => {}
            }
            self.is_ready.send_replace(true);
            ready(self.info);
            None
        });
        let ended = ended.unwrap_or_else(|| {
            takeover.block_on(runtime, node_loop).map_err(ServerError::Runtime)?
        });
        self.stop_protocols.send_replace(true);
        // Requests under way have been answered, by an error at worst, and these answers leave. All waits for
        // others have limits.
        runtime.block_on(async { while self.protocol_tasks.join_next().await.is_some() {} });
        ended.map_err(|error| repair::on_stop(self.folder.path(), &*self.storage.engine, error))
    }
}

/// What the steps of [`Running::boot`] share.
struct Startup<'a> {
    memory: MemoryBudget,
    dispatcher: Dispatcher,
    peer_threads: Dispatcher,
    fail: mpsc::Sender<EngineError>,
    supervisor: &'a Supervisor,
    options: &'a ServerOptions,
    extra: &'a ExtraOptions,
    folder: &'a DataFolder,
    client_urls: Vec<String>,
    bound_peer_urls: Vec<String>,
    /// The peer URLs, if the node runs at the address of its move.
    new_urls: Option<Vec<String>>,
    client_tls: Option<PortTls>,
    authority: Option<Arc<Authority>>,
    is_ready: watch::Sender<bool>,
    stop_protocols: watch::Sender<bool>,
}

/// A recovered node whose loop does not run yet.
struct BootedNode {
    node_loop: NodeLoop,
    handle: NodeHandle,
    storage: Storage,
    readers: Readers,
    reads: Arc<DirectReads>,
    metrics: Arc<Metrics>,
    users: watch::Receiver<AuthSnapshot>,
    peers: PeerPort,
    gate: watch::Sender<GateState>,
}

impl Startup<'_> {
    /// Opens the engine and the WAL, recovers the node, and connects it to its transport and loop.
    fn boot_node(
        &self,
        origin: Origin,
        dialer: Dialer,
        stop: watch::Receiver<bool>,
    ) -> Result<BootedNode, ServerError> {
        let Startup { options, extra, folder, .. } = *self;
        let identity = origin.identity;
        let directories =
            Directories::open(folder.path(), origin.start != Start::Restart, origin.directories)?;
        directories.on_format_stored(identity.format);
        let directories = Arc::new(directories);
        let clock = Clock::start();
        let metrics = Arc::new(Metrics::new());
        if origin.start == Start::Restart {
            repair::check_engine_exists(folder)?;
        }
        let engine = open_engine(folder, options, &self.memory, &metrics)?;
        folder.upgrade_format()?;
        let config = NodeConfig {
            node: identity.node,
            cluster: identity.cluster,
            name: options.name.clone(),
            client_urls: self.client_urls.clone(),
            seed: fastrand::u64(..),
            min_start_number: min_start_number(),
            timing: options.timing,
            rules: options.rules,
            log_retention: log_retention(&self.memory),
            wal_limits: WalLimits::default(),
            piece: PieceSize::default(),
        };
        let disk = Arc::new(RealDisk::new(folder.path()));
        let is_restart = origin.start == Start::Restart;
        let (mut node, mut wal) = boot(disk, engine.clone(), config, origin.start, clock.now())
            .map_err(|error| repair::name_corrupt_file(&*engine, error))?;
        wal.keep_watermark()?;
        node.set_memory(self.memory.clone());
        node.set_transfer_rate(extra.transfer_bytes_per_second);
        node.set_tuning(protocols::tuning::rules(&extra.settings));
        node.set_leader_leases(
            extra.settings.value(&protocols::tuning::LEADER_LEASES) == Some(true),
        );
        node.set_voter_policy(protocols::voters::policy(extra));
        // The first turn applies the committed log. No port may serve clients with the users from before.
        let mut effects = synod_node::Effects::default();
        node.turn(clock.now(), &mut effects);
        if let Some(wanted) = extra.consensus.filter(|own| is_restart && *own != node.protocol()) {
            tracing::warn!(
                "--consensus {wanted} has no effect, because it applies only to a new cluster; \
                 to change the protocol, run `synod consensus set {wanted}`"
            );
        }
        folder.confirm_identity()?;
        let gate = watch::Sender::new(crate::original::state_at_start(&node)?);

        let (peer_event, peer_events) = mpsc::channel(PEER_EVENTS_WAITING);
        let peer_url = identity.peer_urls.first().cloned().unwrap_or_default();
        let local = Local { cluster: identity.cluster, node: identity.node };
        let capacity = Capacity::new(self.peer_threads.clone(), self.memory.clone());
        let peers = Listener::new(local, directories.clone(), peer_event.clone(), capacity.clone());
        let mut transport = Transport::new(
            local,
            peer_url,
            dialer.clone(),
            directories.clone(),
            peer_event,
            capacity,
        );
        if let Some(urls) = self.new_urls.as_ref().filter(|_| is_restart) {
            address_change::record_new_urls(folder, &identity, urls);
            transport.set_moved_url(&urls[0]);
            node.set_peer_urls(urls.clone());
        }
        let listed_url = transport.own_url();
        for member in origin.known.iter().filter(|m| m.id != identity.node) {
            transport.learn(member.id, member.peer_urls.first().map_or("", String::as_str));
        }
        let (handle, inbox) = NodeHandle::new(MAX_WAITING_PROPOSALS);
        let handle = handle.with_memory(self.memory.clone());
        let snapshots = Snapshots::new(engine.clone(), handle.clone());
        let handle = handle.with_snapshots(Arc::new(snapshots));
        let (users, known) = watch::channel(AuthSnapshot::of(node.auth()));
        let (storage, readers) = (node.storage(), node.readers());
        let reads = DirectReads::new(readers.clone(), clock, &transport);
        peers.set_reads(reads.clone());
        let node_loop = NodeLoop::new(LoopParts {
            node,
            effects,
            wal,
            engine: engine.clone(),
            transport,
            directories: directories.clone(),
            inbox,
            peer_events,
            metrics: metrics.clone(),
            data: folder.path().to_owned(),
            disk_reserve_bytes: options.disk_reserve_bytes,
            stop,
            users,
            clock,
            partition_threads: extra.partition_thread_count(),
            network_threads: self.dispatcher.clone(),
            memory: self.memory.clone(),
        });
        let handle = handle.with_clock(node_loop.cluster_time.clock.clone());
        let handle = handle.with_summary(node_loop.summary.subscribe());
        let handle = handle.with_authorizer(Arc::new(SnapshotAuthorizer {
            users: known.clone(),
            is_ready: self.is_ready.subscribe(),
            has_leader: node_loop.has_leader(),
        }));
        let (time, kv) = (node_loop.cluster_time.clone(), Embedded::new(handle.clone()));
        let monitor = metrics.registry.with(|registry| time.monitor(kv, registry));
        tokio::spawn(essential("clock", monitor));
        tokio::spawn(essential(
            "peer-directories",
            directories.run(folder.path().into(), metrics.clone(), node_loop.has_leader()),
        ));
        let peers = PeerPort { local, dialer, listener: peers };
        self.start_address_check(&peers, &handle, &node_loop, listed_url, &metrics);
        Ok(BootedNode {
            node_loop,
            handle,
            storage,
            readers,
            reads,
            metrics,
            users: known,
            peers,
            gate,
        })
    }

    fn start_address_check(
        &self,
        peers: &PeerPort,
        node: &NodeHandle,
        node_loop: &NodeLoop,
        listed: watch::Receiver<String>,
        metrics: &Metrics,
    ) {
        let is_wildcard = |url: &String| {
            host_and_port(url).parse::<SocketAddr>().is_ok_and(|bound| bound.ip().is_unspecified())
        };
        // `--initial-cluster` may be outdated, so it counts only if the sockets do not name a host.
        let forwarded = match self.bound_peer_urls.iter().any(is_wildcard) {
            true => self.options.advertised_peer_urls(),
            false => self.options.advertise_peer.clone(),
        };
        let PeerPort { local, dialer, listener } = peers.clone();
        let (is_called, help) =
            (Gauge::default(), "1 if members of another cluster dial this node");
        metrics.with(|all| all.register("synod_peer_foreign_callers", help, is_called.clone()));
        tokio::spawn(essential(
            "foreign-callers",
            report_foreign_callers(listener.clone(), is_called),
        ));
        let check = AddressCheck {
            local,
            dialer,
            listener,
            node: node.clone(),
            has_leader: node_loop.has_leader(),
            listed,
            bound: self.bound_peer_urls.clone(),
            forwarded,
            is_unknown: Gauge::default(),
        };
        let help = "1 if this node's address in the member list does not lead to it";
        metrics
            .with(|all| all.register("synod_peer_address_unknown", help, check.is_unknown.clone()));
        tokio::spawn(essential("peer-address", check.run()));
    }

    fn start_protocols(
        &self,
        node: &BootedNode,
        listeners: Listeners,
    ) -> Result<JoinSet<()>, ServerError> {
        let PeerPort { local, dialer, listener } = &node.peers;
        let (has_leader, gossip) = (node.node_loop.has_leader(), listener.gossip(Topic::Alerts));
        let alerts = AlertState::new(&node.handle, has_leader, *local, dialer.clone(), gossip);
        let shared = self.context(node, alerts.clone())?;
        shared.extensions().insert(OutsideGate::new(node.gate.subscribe()));
        shared.extensions().insert(node.peers.clone());
        shared.extensions().insert(node.readers.clone());
        shared.extensions().insert(shared.broker.clone());
        shared.extensions().insert(shared.topics.clone());
        shared.extensions().insert(shared.file_service.clone());
        shared.extensions().insert(synod_files::Files::new(shared.file_service.clone()));
        let (kv, router) = (Embedded::new(node.handle.clone()), shared.tables.clone());
        if let Some(authority) = self.authority.clone() {
            let audit_log = shared.port_options.audit_log.clone();
            let tokens = JoinTokens { authority, kv: kv.clone(), audit_log };
            shared.extensions().insert(tokens.clone());
            listener.set_join_tokens(tokens);
        }
        let cluster_token = self.options.cluster_token.clone();
        let (dialer, adding) = (dialer.clone(), Arc::default());
        let replacer = Replacer { local: *local, cluster_token, dialer, kv, router, adding };
        let health = NodeHealth::new(&shared, self.folder).map_err(ServerError::Runtime)?;
        listener.set_health(health.clone());
        let context = ServerContext {
            shared,
            replacer: &replacer,
            health: &health,
            options: self.options,
            extra: self.extra,
            engine: &node.storage.engine,
            files: &node.storage.files,
            folder: self.folder,
            node_metrics: &node.metrics,
            alert_state: &alerts,
            gate: &node.gate,
            fail: &self.fail,
            supervisor: self.supervisor,
            is_loopback: listeners.are_loopback(),
        };
        listener.set_replacer(replacer.clone());
        protocols::start(context, &self.extra.protocols, listeners, self.open_acceptor()?)
            .map_err(ServerError::Runtime)
    }

    /// For the ports that ask for no client certificate.
    fn open_acceptor(&self) -> Result<Option<Acceptor>, ServerError> {
        let own = &self.options.client_tls;
        if !own.demands_certificates() {
            return Ok(self.client_tls.as_ref().map(|tls| tls.acceptor.clone()));
        }
        let open =
            TlsOptions { identity: own.identity.clone(), auto: own.auto, ..TlsOptions::default() };
        Ok(client_tls(&open, self.options, self.extra, self.folder)?.map(|tls| tls.acceptor))
    }

    fn context(&self, node: &BootedNode, alerts: AlertState) -> Result<Context, OptionsError> {
        let (options, BootedNode { handle, metrics, users, .. }) = (self.options, node);
        let jwt = options.jwt.as_ref().map(Signer::load).transpose();
        let jwt = jwt.map_err(|error| OptionsError::BadTokenKey(error.to_string()))?;
        let authenticator = Arc::new(
            Authenticator::new(users.clone(), options.auth_token_ttl, jwt)
                .with_clock(handle.clock().clone()),
        );
        let passwords = Passwords::new(handle.clone(), authenticator.clone(), options.bcrypt_cost)
            .with_mandatory(self.authority.is_some())
            .with_leader_status(node.node_loop.has_leader());
        let keep_deleted = protocols::keep_deleted(&self.extra.settings);
        let tables = synod_tables::Router::new(handle.clone()).with_keep_deleted(keep_deleted);
        let tables = node.reads.clone().attach(tables);
        let broker =
            broker_options(&self.extra.settings, node.peers.local.node, node.readers.clone());
        let broker = Broker::new(tables.clone(), broker);
        Ok(Context {
            settings: self.extra.settings.clone(),
            apis: metrics.apis.clone(),
            leader_changes: metrics.leader_changes.clone(),
            name: options.name.clone(),
            node_id: node.peers.local.node,
            data_directory: self.folder.path().to_owned(),
            node: handle.clone(),
            services: View::start(&Embedded::new(handle.clone()), synod_registry::keys::all()),
            file_service: synod_file_service::FileService::new(
                tables.clone(),
                synod_files_server::service_options(node.readers.clone()),
            ),
            tables,
            topics: broker.client(),
            broker,
            alerts: Arc::new(alerts),
            sql: Arc::default(),
            sites: Arc::default(),
            objects: Objects::new(handle),
            peers: Arc::new(node.peers.clone()),
            metrics: metrics.registry.clone(),
            passwords: Arc::new(passwords),
            users: users.clone(),
            client_urls: self.client_urls.clone(),
            peer_urls: options.advertised_peer_urls(),
            acceptor: self.client_tls.as_ref().map(|tls| tls.acceptor.clone()),
            tls: self.client_tls.as_ref().map(|tls| tls.dialing.clone()),
            port_options: PortOptions {
                name: "client port",
                audit_log: AuditLog::start(&options.name, self.extra.settings.value(&AUDIT_LOG)),
                max_connections: options.max_client_connections,
                first_request_timeout: options.first_request_timeout,
                origin_guard: OriginGuard::new(&self.client_urls),
                bypass: None,
                authenticator: Some(authenticator),
                needs_leader: None,
                connections: metrics.connections.clone(),
                connections_refused: metrics.connections_refused.clone(),
                bytes: metrics.etcd.client_bytes.clone(),
                dispatcher: self.dispatcher.clone(),
            },
            max_request_bytes: options.rules.max_request_bytes,
            check_commands: options.check_commands,
            has_leader: node.node_loop.has_leader(),
            tuning: node.node_loop.tuning(),
            is_ready: self.is_ready.subscribe(),
            stop: self.stop_protocols.subscribe(),
        })
    }
}

/// A signal that becomes true when `stop` does, and that can also be set directly.
fn forward_stop(mut stop: watch::Receiver<bool>) -> watch::Sender<bool> {
    let signal = watch::Sender::new(false);
    let forwarded = signal.clone();
    tokio::spawn(async move {
        if stop.wait_for(|stop| *stop).await.is_ok() {
            forwarded.send_replace(true);
        }
    });
    signal
}

/// New handles on the peer port's sockets, each with an acceptor if it uses TLS.
fn peer_sockets(
    listeners: &Listeners,
    tls: Option<&PortTls>,
) -> Result<Vec<(TcpListener, Option<Acceptor>)>, ServerError> {
    let sockets = listeners.peers_to_tokio().map_err(ServerError::Runtime)?;
    let acceptor = |is_tls| tls.filter(|_| is_tls).map(|tls| tls.acceptor.clone());
    Ok(sockets.into_iter().map(|Bound { socket, is_tls }| (socket, acceptor(is_tls))).collect())
}

fn open_engine(
    folder: &DataFolder,
    options: &ServerOptions,
    memory: &MemoryBudget,
    metrics: &Metrics,
) -> Result<Arc<dyn Engine>, ServerError> {
    let path: PathBuf = folder.engine_path();
    let defaults = FjallOptions::default();
    let sizes = FjallOptions {
        cache_bytes: memory.limit_bytes(MemoryUse::BlockCache)
            - synod_state::kv::Kv::cache_limit_bytes(memory),
        // Two of the partitions, two small ones of the coordination group, and Redis's buffers.
        memtable_bytes: (memory.limit_bytes(MemoryUse::WriteBuffers) / 6).min(MAX_MEMTABLE_BYTES),
        // The node stops taking writes before the engine stops compacting.
        reserve_bytes: defaults.reserve_bytes.min(options.disk_reserve_bytes / 4),
    };
    let seconds = metrics.etcd.commit_seconds.clone();
    Ok(Arc::new(TimedEngine { engine: FjallEngine::open(&path, sizes)?, seconds }))
}

/// The log holds up to four intervals under load, and more only while a follower catches up.
fn log_retention(memory: &MemoryBudget) -> LogRetention {
    let fitting = (memory.limit_bytes(MemoryUse::RetainedLog) / 5) as usize;
    LogRetention { compact_above_bytes: LogRetention::default().compact_above_bytes.min(fitting) }
}

fn client_urls(options: &ServerOptions, listeners: &Listeners) -> Vec<String> {
    if !listeners.paired_urls.is_empty() {
        return listeners.paired_urls.clone();
    }
    if !options.advertise_client.is_empty() {
        return options.advertise_client.clone();
    }
    listeners.client_urls()
}

/// TLS of the clients' port, if it has a certificate.
fn client_tls(
    tls: &TlsOptions,
    options: &ServerOptions,
    extra: &ExtraOptions,
    folder: &DataFolder,
) -> Result<Option<PortTls>, ServerError> {
    let mut addresses = [&options.listen_client[..], &options.advertise_client].concat();
    for listener in extra.listeners().filter(|listener| listener.uses_client_tls()) {
        addresses.extend(listener.listen_urls(&extra.settings));
        addresses.extend(listener.advertised_urls(&extra.settings));
    }
    let (rules, timeout) = (&options.tls_rules, options.first_request_timeout);
    Ok(PortTls::open(Port::Client, tls, rules, folder.path(), &addresses, timeout)?)
}

/// TLS of the peers' port, if it has a certificate.
fn peer_tls(
    options: &ServerOptions,
    extra: &ExtraOptions,
    folder: &DataFolder,
) -> Result<Option<PortTls>, ServerError> {
    let addresses = [&options.listen_peer[..], &options.advertised_peer_urls()].concat();
    let (tls, rules) = (&options.peer_tls, &options.tls_rules);
    match PortTls::open(Port::Peer, tls, rules, folder.path(), &addresses, HELLO_TIMEOUT)? {
        // A node with a join token has no certificate yet.
        Some(PortTls { acceptor, dialing }) if pki::is_secure(&extra.settings) => {
            Ok(Some(PortTls { acceptor: acceptor.admitting_anonymous(tls, rules)?, dialing }))
        }
        port => Ok(port),
    }
}

/// Returns when the node has answered a linearizable read.
async fn first_read(node: &NodeHandle) {
    loop {
        let request = Request::Range {
            request: RangeRequest { range: KeyRange::one("ready"), ..RangeRequest::default() },
            linearizable: true,
        };
        if node.request(request).await.is_ok() {
            return;
        }
        tokio::time::sleep(FIRST_READ_PAUSE).await;
    }
}

/// The seconds since 2026. The limit leaves room for further starts after a clock was far ahead.
fn min_start_number() -> u32 {
    const START_OF_2026: u64 = 1_767_225_600;
    synod_client::system_time().as_secs().saturating_sub(START_OF_2026).min(1 << 30) as u32
}

/// A larger one would rarely fill, because each truncation of the log flushes it.
const MAX_MEMTABLE_BYTES: u64 = 64 * 1024 * 1024;

/// Between attempts at the first read.
const FIRST_READ_PAUSE: Duration = Duration::from_millis(20);
