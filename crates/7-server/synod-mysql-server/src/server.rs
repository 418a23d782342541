//! Accepts MySQL connections, and runs the background work. Nodes without a listener run that too.

use std::hash::{BuildHasher, RandomState};
use std::io;
use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_alerts::Alerts;
use synod_base::thread_times::{ThreadKind, counted};
use synod_client::Embedded;
use synod_client::background::{LoopStatus, essential_thread, fail_essential};
use synod_mysql::Router;
use synod_mysql_jobs::{job_stage, run_jobs};
use synod_mysql_shards::Cluster;
use synod_mysql_wire::{SqlError, code};
use synod_net::auth::logins::Logins;
use synod_net::auth::{AuthSnapshot, Passwords};
use synod_net::expiry::CertificateMonitor;
use synod_net::listen::Bound;
use synod_net::threads::NetworkThreads;
use synod_net::tls::Acceptor;
use synod_protocol::outside::{GateState, OriginalDetector, OutsideGate};
use synod_protocol::{ApiGuard, Context, Service, Sockets, TcpPort};
use synod_sql_store::Store;
use tokio::io::AsyncWriteExt;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::{OnceCell, oneshot, watch};
use tokio::time::{sleep, timeout};

use crate::client::Client;
use crate::protocol::{
    DEFAULT_MAX_GATHER_BYTES, LISTENER, SQL_CONSISTENT_READS, SQL_MAX_GATHER_BYTES,
};
use crate::secrets::{GatedSecrets, SecretsTable, admit};
use crate::verifiers::Verifiers;
use crate::{api, metrics};

/// What the clients and the administration API share.
pub(crate) struct SqlServer {
    pub cluster: Arc<Cluster>,
    pub router: Arc<Router>,
    pub guard: ApiGuard,
    pub outside: OutsideGate,
    pub logins: Logins,
    pub passwords: Arc<Passwords>,
    pub verifiers: Verifiers,
    pub users: watch::Receiver<AuthSnapshot>,
    pub port: TcpPort,
    /// The listed replicas that could not take over at their last check.
    pub unready_replicas: AtomicUsize,
    job_runtime: OnceCell<Handle>,
}

pub(crate) fn start(context: &Context, sockets: &mut Sockets) -> io::Result<Service> {
    // `RandomState` is seeded by the operating system.
    let router_id = RandomState::new().hash_one(context.node_id);
    let store = Store::start(Embedded::new(context.node.clone()), router_id);
    let secrets =
        GatedSecrets { table: SecretsTable(context.tables.clone()), outside: context.outside() };
    let cluster = Cluster::new(store, Arc::new(secrets), job_stage);
    context.extensions().push(original_detector(cluster.clone(), context.tables.clone()));
    let has_consistent_reads = context.settings.value(&SQL_CONSISTENT_READS).unwrap_or(false);
    let max_gather_bytes =
        context.settings.value(&SQL_MAX_GATHER_BYTES).unwrap_or(DEFAULT_MAX_GATHER_BYTES);
    let server = Arc::new(SqlServer {
        router: Router::new(
            cluster.clone(),
            context.node.memory().clone(),
            has_consistent_reads,
            max_gather_bytes,
        ),
        cluster,
        guard: ApiGuard::new(context),
        outside: context.outside(),
        logins: Logins::new(context.passwords.clone()),
        passwords: context.passwords.clone(),
        verifiers: Verifiers::new(context),
        users: context.users.clone(),
        port: TcpPort::new("MySQL", context),
        unready_replicas: AtomicUsize::new(0),
        job_runtime: OnceCell::new(),
    });
    context.apis.register("mysql", server.router.counters.api.clone());
    context.metrics.with(|registry| metrics::register(registry, &server));
    // The cluster's loops refer to the supervisor, which owns the monitor.
    let cluster = Arc::downgrade(&server.cluster);
    let certificates = move || cluster.upgrade().map(|own| own.certificates()).unwrap_or_default();
    context.extensions().get::<CertificateMonitor>()?.add(certificates);
    context.sql.get_or_init(|| server.clone());
    context.extensions().insert(server.clone());
    crate::console::section().register(context);
    crate::doctor::register(context, server.clone());
    let service = Service::new(api::routes(server.clone()))
        .with_internal_loop(context, "sql", server.clone().follow_users())
        .with_loop(context, "sql", server.clone().maintain())
        .with_loop(context, "sql-deadlocks", server.clone().end_deadlocks())
        .with_loop(context, "sql-read-locks", server.clone().lock_windows())
        .with_named_task("sql-shutdown", server.clone().close_when_stopped());
    // With one thread, all sessions wait whenever it is preempted, and other cores stay idle.
    let min_threads = synod_net::cores::core_count().get().min(2);
    let thread_count = context.port_options.dispatcher.thread_count().max(min_threads);
    let listen = |socket| server.clone().listen(socket, thread_count);
    Ok(sockets
        .take_tcp(&LISTENER)
        .into_iter()
        .map(listen)
        .fold(service, |all, task| all.with_named_task("mysql-port", task)))
}

fn original_detector(cluster: Arc<Cluster>, tables: synod_tables::Router) -> OriginalDetector {
    OriginalDetector(Arc::new(move || {
        let (cluster, secrets) = (cluster.clone(), SecretsTable(tables.clone()));
        Box::pin(async move {
            let shard = cluster.find_shard_in_use(&secrets).await.map_err(|error| error.message)?;
            Ok(shard.map(|name| format!("another cluster is using the MySQL {name}")))
        })
    }))
}

impl SqlServer {
    /// Sessions have their own threads, so that parsing a large statement delays neither consensus nor other
    /// ports.
    async fn listen(self: Arc<Self>, bound: Bound, thread_count: usize) {
        let serve = |socket, acceptor| self.clone().serve(socket, acceptor);
        match NetworkThreads::start_named("sql", thread_count, new_runtime).await {
            Ok(threads) => self.port.listen(bound, threads.dispatcher(), serve).await,
            Err(error) => fail_essential("mysql-port", format!("cannot start threads: {error}")),
        }
    }

    async fn serve(self: Arc<Self>, mut socket: TcpStream, acceptor: Option<Acceptor>) {
        let why = "this Synod node has not caught up with its cluster yet";
        let admitted = match self.port.wait_until_ready().await {
            true => admit(&self.outside).await,
            false => Err(SqlError::new(code::UNKNOWN, why)),
        };
        let Err(refusal) = admitted else {
            return self.router.serve(socket, acceptor.as_ref(), &Client::new(&self)).await;
        };
        let payload = refusal.encode();
        // It replaces the greeting, so the header's last byte, the sequence number, is 0.
        let header = (payload.len() as u32).to_le_bytes();
        drop(socket.write_all(&[&header[..], &payload].concat()).await);
    }

    async fn maintain(self: Arc<Self>) {
        tokio::join!(self.cluster.run(), self.supervise_jobs(), self.watch_replicas());
    }

    async fn watch_replicas(&self) {
        let (store, mut status, mut has_rule) = (&self.cluster.store, None, false);
        loop {
            let catalog = store.catalog();
            if catalog.shards.is_empty() || self.outside.state() == GateState::Copy {
                self.unready_replicas.store(0, Relaxed);
                sleep(REPLICA_INTERVAL).await;
                continue;
            }
            let check = async {
                let replicas =
                    self.cluster.replica_status().await.map_err(|error| error.message)?;
                self.unready_replicas
                    .store(replicas.iter().filter(|it| it.error.is_some()).count(), Relaxed);
                if !has_rule && !replicas.is_empty() {
                    let (name, rule) = REPLICA_RULE;
                    Alerts::new(store.kv())
                        .add_default_rule(name, rule)
                        .await
                        .map_err(|error| error.to_string())?;
                    has_rule = true;
                }
                Ok::<_, String>(())
            };
            let result = Box::pin(check).await;
            status.get_or_insert_with(|| LoopStatus::new("sql-replicas")).record(result);
            sleep(REPLICA_INTERVAL).await;
        }
    }

    async fn follow_users(self: Arc<Self>) {
        self.verifiers.run(&self).await;
    }

    async fn end_deadlocks(self: Arc<Self>) {
        let status = LoopStatus::new("sql-deadlocks");
        self.router.end_deadlocks(|result| _ = status.record(result)).await;
    }

    async fn lock_windows(self: Arc<Self>) {
        let status = LoopStatus::new("sql-read-locks");
        self.router.lock_windows(|result| _ = status.record(result)).await;
    }

    async fn close_when_stopped(self: Arc<Self>) {
        self.port.stopped().await;
        // If the node stops first, the registration expires with its lease.
        let _ = timeout(CLOSE_TIMEOUT, self.cluster.store.close()).await;
    }

    async fn supervise_jobs(self: &Arc<Self>) {
        loop {
            let catalog = self.cluster.store.catalog();
            if catalog.shards.is_empty() {
                self.cluster.store.wait_for_newer(catalog.version).await;
            } else if let Err(error) = self.on_job_thread(run_jobs(self.cluster.clone())).await {
                let status = LoopStatus::new("sql-jobs");
                status
                    .fail_now(format!("they have stopped on this node, and will restart: {error}"));
                sleep(RESTART_DELAY).await;
            }
        }
    }

    /// Resharding takes too much processor time for a shared thread. `work` and the tasks that it spawns
    /// continue if the caller is dropped, until the server stops.
    pub async fn on_job_thread<T: Send + 'static>(
        self: &Arc<Self>,
        work: impl Future<Output = T> + Send + 'static,
    ) -> io::Result<T> {
        let runtime = self.job_runtime.get_or_try_init(|| self.clone().start_job_thread()).await?;
        Ok(runtime.spawn(work).await?)
    }

    async fn start_job_thread(self: Arc<Self>) -> io::Result<Handle> {
        let (started, handle) = oneshot::channel();
        let run = move || match new_runtime() {
            Ok(runtime) => {
                if started.send(Ok(runtime.handle().clone())).is_ok() {
                    runtime.block_on(self.port.stopped());
                }
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let run = counted(ThreadKind::Sql, essential_thread("sql-jobs", run));
        std::thread::Builder::new().name("sql-jobs".into()).stack_size(STACK_BYTES).spawn(run)?;
        handle.await.map_err(io::Error::other)?
    }
}

fn new_runtime() -> io::Result<Runtime> {
    Builder::new_current_thread().enable_all().thread_stack_size(STACK_BYTES).build()
}

/// As for sessions, which run the same code for DDL.
const STACK_BYTES: usize = 8 * 1024 * 1024;
const CLOSE_TIMEOUT: Duration = Duration::from_millis(500);
const RESTART_DELAY: Duration = Duration::from_secs(10);
const REPLICA_INTERVAL: Duration = Duration::from_secs(2);
const REPLICA_RULE: (&str, &str) = ("sql-replica", "synod_sql_replicas_unready over 0 for 1m");
