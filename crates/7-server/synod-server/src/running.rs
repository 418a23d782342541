//! From options, folder and sockets to a running node: whose folder is it, which kind of start is
//! this, boot, wire everything together, serve.

use std::path::PathBuf;
use std::sync::Arc;
use std::time::Duration;

use synod_base::ClusterId;
use synod_base::disk::RealDisk;
use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_client::{Embedded, NodeHandle};
use synod_net::auth::{AuthSnapshot, Authenticator, Passwords, Signer};
use synod_net::listen::Bound;
use synod_net::port::{ClientPort, NeedsLeader, PortOptions};
use synod_net::tls::{Port, PortTls};
use synod_node::{
    LogRetention, Member, NodeConfig, PieceSize, Request, Start, boot, member::host_and_port,
};
use synod_registry::View;
use synod_state::kv::{KeyRange, RangeRequest};
use synod_storage::engine::{Engine, FjallEngine, FjallOptions};
use synod_storage::wal::WalLimits;
use tokio::runtime::Runtime;
use tokio::sync::{mpsc, watch};
use tokio::task::JoinSet;

use crate::backup::Snapshots;
use crate::cluster_naming::{cluster_id, first_members};
use crate::data_folder::{DataFolder, Identity, Stage};
use crate::engine_watch::WatchedEngine;
use crate::error::{OptionsError, ServerError};
use crate::extra_options::ExtraOptions;
use crate::faces;
use crate::listeners::Listeners;
use crate::metrics::Metrics;
use crate::node_loop::{Clock, LoopParts, NodeLoop};
use crate::options::{InitialState, ServerOptions};
use crate::peer::{
    Dialer, Directories, HELLO_TIMEOUT, Listener, Local, PEER_EVENTS_WAITING, Topic, Transport,
    check_founder, join_cluster, refuse_all,
};
use crate::server::ReadyInfo;

/// A node with its ports open, about to run.
pub(crate) struct Running {
    info: ReadyInfo,
    node: NodeHandle,
    node_loop: NodeLoop,
    /// The client port, and what the faces run beside it.
    faces: JoinSet<()>,
    /// Tells them to end: when the server is to stop, and when the node has ended by itself.
    end_faces: watch::Sender<bool>,
    /// Turns true with the first linearizable read.
    is_ready: watch::Sender<bool>,
    /// Held until the end.
    _folder: DataFolder,
}

/// What the folder, or the first start, says.
pub(crate) struct Origin {
    pub(crate) identity: Identity,
    pub(crate) start: Start,
    /// Members that are known before the node knows any.
    pub(crate) known: Vec<Member>,
}

impl Running {
    /// Boots the node. `None` if it was told to stop while it waited to join. `on_stuck` is called, in
    /// another thread, if the store takes a write and does not come back.
    pub(crate) async fn boot(
        options: ServerOptions,
        extra: ExtraOptions,
        folder: DataFolder,
        mut listeners: Listeners,
        mut stop: watch::Receiver<bool>,
        on_stuck: fn(),
    ) -> Result<Option<Self>, ServerError> {
        let client_tls = client_tls(&options, &folder)?;
        let peer_tls = peer_tls(&options, &folder)?;
        let acceptor_of = |tls: &Option<PortTls>, is_tls| {
            tls.as_ref().filter(|_| is_tls).map(|tls| tls.acceptor.clone())
        };
        let dialer = Dialer::new(peer_tls.as_ref().map(|tls| tls.dialing.clone()));
        let early = listeners.peers_to_tokio().map_err(ServerError::Runtime)?;
        let early =
            early.into_iter().map(|b| (b.socket, acceptor_of(&peer_tls, b.is_tls))).collect();
        let origin = tokio::select! {
            // A restart has nobody to ask: then no peer meets the early port.
            biased;
            origin = find_origin(&options, &folder, &listeners, &dialer) => origin?,
            never = refuse_all(early) => match never {},
            _ = stop.wait_for(|stop| *stop) => return Ok(None),
        };
        let identity = origin.identity;
        let directories = Directories::open(folder.path(), origin.start != Start::Restart)?;
        let directories = Arc::new(directories);
        let info = ReadyInfo {
            name: options.name.clone(),
            node: identity.node,
            cluster: identity.cluster,
            client_addresses: listeners.client_addresses(),
            peer_addresses: listeners.peer_addresses(),
        };
        let clock = Clock::start();
        let metrics = Arc::new(Metrics::new());
        let engine = open_engine(&folder, &options, &metrics, on_stuck)?;
        let urls = client_urls(&options, &listeners);
        let config = NodeConfig {
            node: identity.node,
            cluster: identity.cluster,
            name: options.name.clone(),
            client_urls: urls.clone(),
            seed: fastrand::u64(..),
            timing: options.timing,
            rules: options.rules,
            log_retention: LogRetention::default(),
            wal_limits: WalLimits::default(),
            piece: PieceSize::default(),
        };
        let disk = Arc::new(RealDisk::new(folder.path()));
        let (node, wal) = boot(disk, engine.clone(), config, origin.start, clock.now())?;
        if identity.stage != Stage::Started {
            folder.store(&Identity { stage: Stage::Started, ..identity.clone() })?;
        }

        let is_loopback = listeners.are_loopback();
        let metrics_sockets = listeners.metrics_to_tokio().map_err(ServerError::Runtime)?;
        let consul_sockets = listeners.consul_to_tokio().map_err(ServerError::Runtime)?;
        let redis_sockets = listeners.redis_to_tokio().map_err(ServerError::Runtime)?;
        let dns_ports = listeners.take_dns();
        let (client_sockets, peer_sockets) =
            listeners.into_tokio().map_err(ServerError::Runtime)?;
        let (peer_event, peer_events) = mpsc::channel(PEER_EVENTS_WAITING);
        let peer_url = identity.peer_urls.first().cloned().unwrap_or_default();
        let local = Local { cluster: identity.cluster, node: identity.node };
        let peers = Listener::new(local, directories.clone(), peer_event.clone());
        let mut transport =
            Transport::new(local, peer_url, dialer.clone(), directories.clone(), peer_event);
        for member in origin.known.iter().filter(|m| m.id != identity.node) {
            transport.learn(member.id, member.peer_urls.first().map_or("", String::as_str));
        }
        let (handle, inbox) = NodeHandle::new(MAX_WAITING_PROPOSALS);
        let snapshots = Snapshots::new(engine.clone(), handle.clone());
        let handle = handle.with_snapshots(Arc::new(snapshots));
        let (end_faces, end) = watch::channel(false);
        let (mut stopped, ends) = (stop.clone(), end_faces.clone());
        tokio::spawn(async move {
            if stopped.wait_for(|stop| *stop).await.is_ok() {
                ends.send_replace(true);
            }
        });
        let (users, known) = watch::channel(AuthSnapshot::of(node.auth()));
        let jwt = options.jwt.as_ref().map(Signer::load).transpose();
        let jwt = jwt.map_err(OptionsError::BadTokenKey)?;
        let authenticator = Arc::new(Authenticator::new(known, options.auth_token_ttl, jwt));
        let passwords = Passwords::new(handle.clone(), authenticator.clone(), options.bcrypt_cost);
        let passwords = Arc::new(passwords);
        let services = View::start(&Embedded::new(handle.clone()), synod_registry::keys::all());
        let context = faces::Context {
            options: &options,
            node: &handle,
            services: &services,
            tables: &synod_tables::Router::new(handle.clone()),
            alerts: &faces::alerts::Lookout::new(
                &handle,
                local,
                dialer.clone(),
                peers.gossip(Topic::Alerts),
            ),
            objects: &faces::Objects::new(&handle),
            metrics: &metrics,
            passwords: &passwords,
            folder: &folder,
            client_urls: &urls,
            tls: client_tls.as_ref().map(|tls| &tls.dialing),
            is_loopback,
            stop: &end,
        };
        let mut faces = JoinSet::new();
        let routes = faces::start(&context, &mut faces);
        let metrics_routes = faces::for_metrics(&context);
        let node_loop = NodeLoop::new(LoopParts {
            node,
            wal,
            engine,
            transport,
            inbox,
            peer_events,
            metrics: metrics.clone(),
            data: folder.path().to_owned(),
            disk_reserve_bytes: options.disk_reserve_bytes,
            stop,
            users,
            clock,
            partition_threads: crate::threads::core_count(),
        });
        tokio::spawn(directories.run(
            folder.path().into(),
            metrics.clone(),
            node_loop.has_leader(),
        ));
        let election_timeout = options.timing.election_timeout();
        let port = PortOptions {
            name: "client port",
            max_connections: options.max_client_connections,
            first_request_timeout: options.first_request_timeout,
            bypass: None,
            authenticator: Some(authenticator.clone()),
            needs_leader: Some(NeedsLeader::new(node_loop.has_leader(), election_timeout)),
            connections: metrics.connections.clone(),
            connections_refused: metrics.connections_refused.clone(),
            bytes: metrics.etcd.client_bytes.clone(),
        };
        let only_metrics = PortOptions { name: "metrics port", needs_leader: None, ..port.clone() };
        let readers = ClientPort::new(metrics_routes, only_metrics, end.clone());
        for Bound { socket, is_tls } in metrics_sockets {
            faces.spawn(readers.clone().run(socket, acceptor_of(&client_tls, is_tls)));
        }
        for dns_port in dns_ports {
            let dns = faces::dns::serve(&context, dns_port, extra.datacenter.clone());
            faces.spawn(dns.map_err(ServerError::Runtime)?);
        }
        let consul = faces::consul::face(&context, node_loop.has_leader(), extra.datacenter);
        faces.spawn(consul.task);
        let only_consul = PortOptions { name: "Consul port", needs_leader: None, ..port.clone() };
        let agent = ClientPort::new(consul.routes.clone(), only_consul, end.clone());
        for Bound { socket, is_tls } in consul_sockets {
            faces.spawn(agent.clone().run(socket, acceptor_of(&client_tls, is_tls)));
        }
        let is_ready = watch::Sender::new(false);
        let redis = faces::redis::Parts {
            sockets: redis_sockets,
            mode: extra.redis_mode,
            acceptor: acceptor_of(&client_tls, true),
            users: authenticator.known(),
            is_ready: is_ready.subscribe(),
            local,
            dialer,
            notes: peers.gossip(Topic::Redis),
        };
        faces::redis::start(&context, redis, &mut faces).map_err(ServerError::Runtime)?;
        let port = PortOptions { bypass: Some(faces::etcd::bypass(&context)), ..port };
        let clients = ClientPort::new(routes.merge(consul.routes), port, end);
        for Bound { socket, is_tls } in peer_sockets {
            tokio::spawn(peers.clone().run(socket, acceptor_of(&peer_tls, is_tls)));
        }
        for Bound { socket, is_tls } in client_sockets {
            faces.spawn(clients.clone().run(socket, acceptor_of(&client_tls, is_tls)));
        }
        Ok(Some(Running {
            info,
            node: handle,
            node_loop,
            faces,
            end_faces,
            is_ready,
            _folder: folder,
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
        ready: impl FnOnce(ReadyInfo),
    ) -> Result<(), ServerError> {
        let takeover = self.node_loop.takeover();
        let mut node_loop = Box::pin(self.node_loop.run());
        // `ready` is not `Send`, so until then the loop stays on this thread.
        let ended = runtime.block_on(async {
            tokio::select! {
                ended = &mut node_loop => return Some(ended),
                () = first_read(&self.node) => {}
            }
            self.is_ready.send_replace(true);
            ready(self.info);
            None
        });
        let ended = ended.unwrap_or_else(|| {
            takeover.block_on(runtime, node_loop).map_err(ServerError::Runtime)?
        });
        self.end_faces.send_replace(true);
        // Requests under way have been answered, by an error at worst, and these answers leave. All waits for
        // others have limits.
        runtime.block_on(async { while self.faces.join_next().await.is_some() {} });
        ended
    }
}

/// Whose folder is it? A new one gets an identity, worked out or asked for.
async fn find_origin(
    options: &ServerOptions,
    folder: &DataFolder,
    listeners: &Listeners,
    dialer: &Dialer,
) -> Result<Origin, ServerError> {
    if let Some(identity) = folder.identity()? {
        identity.check(folder.path(), &options.name, &options.cluster_token)?;
        return Ok(Origin { identity, start: Start::Restart, known: Vec::new() });
    }
    let mut own_urls = options.told_peer_urls();
    if own_urls.is_empty() {
        own_urls = listeners.peer_urls();
    }
    let others: Vec<String> = options
        .initial_cluster
        .iter()
        .filter(|(name, _)| *name != options.name)
        .map(|(_, url)| url.clone())
        .filter(|url| own_urls.iter().all(|u| host_and_port(u) != host_and_port(url)))
        .collect();
    let origin = match options.initial_state {
        InitialState::New => {
            let origin = found_cluster(options, own_urls);
            check_founder(origin.identity.cluster, origin.identity.node, &others, dialer).await?;
            origin
        }
        InitialState::Existing => {
            let patience = options.join_timeout;
            let (answer, member) = join_cluster(&own_urls, &others, dialer, patience).await?;
            let identity = Identity {
                cluster: answer.cluster,
                cluster_token: options.cluster_token.clone(),
                node: member.id,
                name: options.name.clone(),
                peer_urls: own_urls,
                stage: Stage::Starting,
            };
            Origin { identity, start: Start::Join, known: answer.members }
        }
    };
    folder.store(&origin.identity)?;
    Ok(origin)
}

/// The cluster that these options found, and this member of it.
pub(crate) fn found_cluster(options: &ServerOptions, own_urls: Vec<String>) -> Origin {
    let mut initial = options.initial_cluster.clone();
    if initial.is_empty() {
        initial = own_urls.iter().map(|url| (options.name.clone(), url.clone())).collect();
    }
    let members = first_members(&options.cluster_token, &initial);
    let own = members
        .iter()
        .find(|member| member.name == options.name)
        .expect("checked options name this member");
    let cluster = match &members[..] {
        // Nobody else has to work it out, and a later cluster with these flags is another one: members
        // that were added to this one must not take its founder back if it lost its folder, since it
        // would have nobody to ask.
        [_] => ClusterId(fastrand::u64(1..)),
        _ => cluster_id(&options.cluster_token, &members),
    };
    let identity = Identity {
        cluster,
        cluster_token: options.cluster_token.clone(),
        node: own.id,
        name: options.name.clone(),
        peer_urls: own_urls,
        stage: Stage::Starting,
    };
    Origin {
        identity,
        start: Start::Bootstrap(members.clone(), synod_base::ConsensusProtocol::Raft),
        known: members,
    }
}

fn open_engine(
    folder: &DataFolder,
    options: &ServerOptions,
    metrics: &Metrics,
    on_stuck: fn(),
) -> Result<Arc<dyn Engine>, ServerError> {
    let path: PathBuf = folder.engine_path();
    let defaults = FjallOptions::default();
    // The node stops taking writes before the store has to.
    let reserve_bytes = defaults.reserve_bytes.min(options.disk_reserve_bytes / 4);
    let engine = FjallEngine::open(&path, FjallOptions { reserve_bytes, ..defaults })?;
    let commits = metrics.etcd.commit_seconds.clone();
    let watched = WatchedEngine::new(Arc::new(engine), STUCK_AFTER, commits, on_stuck);
    Ok(Arc::new(watched.map_err(ServerError::Runtime)?))
}

fn client_urls(options: &ServerOptions, listeners: &Listeners) -> Vec<String> {
    if !options.advertise_client.is_empty() {
        return options.advertise_client.clone();
    }
    listeners.client_urls()
}

/// TLS of the clients' port, if it has a certificate.
fn client_tls(
    options: &ServerOptions,
    folder: &DataFolder,
) -> Result<Option<PortTls>, ServerError> {
    let addresses = [
        &options.listen_client[..],
        &options.advertise_client,
        &options.listen_consul,
        &options.listen_redis,
        options.advertise_redis.as_slice(),
    ]
    .concat();
    let (tls, rules) = (&options.client_tls, &options.tls_rules);
    let patience = options.first_request_timeout;
    Ok(PortTls::open(Port::Client, tls, rules, folder.path(), &addresses, patience)?)
}

/// TLS of the peers' port, if it has a certificate.
fn peer_tls(options: &ServerOptions, folder: &DataFolder) -> Result<Option<PortTls>, ServerError> {
    let addresses = [&options.listen_peer[..], &options.told_peer_urls()].concat();
    let (tls, rules) = (&options.peer_tls, &options.tls_rules);
    Ok(PortTls::open(Port::Peer, tls, rules, folder.path(), &addresses, HELLO_TIMEOUT)?)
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

/// The store makes a write wait while it merges what came before; on a slow disk that may take a while.
const STUCK_AFTER: Duration = Duration::from_mins(1);

/// Between attempts at the first read.
const FIRST_READ_PAUSE: Duration = Duration::from_millis(20);
