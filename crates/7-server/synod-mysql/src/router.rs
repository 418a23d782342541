//! What the sessions of a node share.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::AtomicU64;
use std::sync::{Arc, LazyLock, Mutex};
use std::time::{Duration, Instant};

use synod_base::lock;
use synod_base::memory::MemoryBudget;
use synod_base::request_stats::RequestCounters;
use synod_mysql_jobs::Definitions;
use synod_mysql_shards::Cluster;
use synod_mysql_wire::{SqlError, code};
use synod_net::tls::Acceptor;
use synod_sql::{ShardId, TrafficLog};
use synod_sql_store::Participant;
use tokio::net::TcpStream;
use tokio::sync::{Notify, OnceCell};
use tokio::time::timeout;

use crate::ephemeral_tls::EphemeralTls;
use crate::isolation::{KnownReads, LastSample, Leaderless, LockQueue, MergeCosts, Windows};
use crate::login::{Host, KeyPair, accept};
use crate::programs::PlainNames;
use crate::schemas::SeenSchemas;
use crate::session::Session;
use crate::settings::Defaults;

/// Serves MySQL clients.
pub struct Router {
    pub counters: Counters,
    pub traffic: Mutex<TrafficLog>,
    pub(crate) cluster: Arc<Cluster>,
    pub(crate) memory: MemoryBudget,
    /// Whether every transaction takes a snapshot.
    pub(crate) has_consistent_reads: bool,
    /// What one statement may copy into temporary tables.
    pub max_gather_bytes: u64,
    pub(crate) merge_costs: Mutex<MergeCosts>,
    pub(crate) known_reads: Mutex<KnownReads>,
    pub(crate) last_sample: LastSample,
    pub(crate) windows: Windows,
    pub(crate) window_locks: LockQueue,
    pub(crate) leaderless: Arc<Leaderless>,
    pub(crate) defaults: Defaults,
    pub(crate) definitions: Definitions,
    pub(crate) schemas: SeenSchemas,
    pub(crate) plain_names: Mutex<PlainNames>,
    /// Generated for the first password that arrives without TLS.
    pub(crate) key_pair: OnceCell<Arc<KeyPair>>,
    pub(crate) ephemeral_tls: LazyLock<Option<EphemeralTls>>,
    pub(crate) started: Instant,
    pub(crate) sessions: Mutex<BTreeMap<u32, Arc<SessionHandle>>>,
}

/// Totals since the node started.
#[derive(Debug, Default)]
pub struct Counters {
    pub statements: AtomicU64,
    pub single_shard: AtomicU64,
    pub multi_shard: AtomicU64,
    /// Statements that needed temporary tables, and the rows copied into those.
    pub gathered: AtomicU64,
    pub gathered_rows: AtomicU64,
    pub refused: AtomicU64,
    /// Including refusals.
    pub errors: AtomicU64,
    /// Two-phase commits.
    pub xa_commits: AtomicU64,
    /// Results sent to clients. Only those of statements have a latency.
    pub api: Arc<RequestCounters>,
}

/// A session as `KILL` sees it.
#[derive(Default)]
pub(crate) struct SessionHandle {
    pub id: u32,
    pub activity: Mutex<Activity>,
    /// Locked during a `KILL`.
    pub killing: tokio::sync::Mutex<()>,
    closed: Notify,
}

#[derive(Default)]
pub(crate) struct Activity {
    pub user: String,
    /// The shards' IDs for the connections that run the current statement.
    pub running: Vec<(ShardId, u32)>,
    pub kill_count: u64,
    /// The search for deadlocks fills in its times.
    pub participant: Participant,
    /// Its statement has been interrupted to end a deadlock.
    pub is_victim: bool,
    /// The primary shard's ID that the session has last reported as its own.
    pub shard_id: Option<u32>,
}

struct Registration<'a> {
    router: &'a Router,
    handle: Arc<SessionHandle>,
}

impl Router {
    /// A router without sessions.
    pub fn new(
        cluster: Arc<Cluster>,
        memory: MemoryBudget,
        has_consistent_reads: bool,
        max_gather_bytes: u64,
    ) -> Arc<Self> {
        Arc::new(Router {
            counters: Counters::default(),
            traffic: Mutex::default(),
            cluster,
            memory,
            has_consistent_reads,
            max_gather_bytes,
            merge_costs: Mutex::default(),
            known_reads: Mutex::default(),
            last_sample: LastSample::default(),
            windows: Windows::default(),
            window_locks: LockQueue::default(),
            leaderless: Arc::default(),
            defaults: Defaults::default(),
            definitions: Definitions::default(),
            schemas: SeenSchemas::default(),
            plain_names: Mutex::default(),
            key_pair: OnceCell::new(),
            ephemeral_tls: LazyLock::new(EphemeralTls::generate),
            started: Instant::now(),
            sessions: Mutex::default(),
        })
    }

    /// Serves a client until it leaves. With an `acceptor`, the client must use TLS.
    pub async fn serve(&self, socket: TcpStream, acceptor: Option<&Acceptor>, host: &dyn Host) {
        let Registration { handle, .. } = &self.register();
        let login = Box::pin(accept(self, socket, acceptor, host, handle.id));
        let Ok(Some((client, settings))) = timeout(LOGIN_TIMEOUT, login).await else { return };
        let mut session = Session::new(self, handle, host, client, settings);
        tokio::select! {
            biased;
            () = Box::pin(session.run()) => {}
            () = handle.closed.notified() => {}
        }
    }

    /// IDs are random, so that a `KILL` that reaches the wrong node finds no session.
    fn register(&self) -> Registration<'_> {
        let mut sessions = lock(&self.sessions);
        let mut ids = std::iter::repeat_with(|| fastrand::u32(1 << 30..1 << 31));
        let id = ids.find(|id| !sessions.contains_key(id)).expect("the sequence is endless");
        let handle = Arc::new(SessionHandle { id, ..SessionHandle::default() });
        sessions.insert(id, handle.clone());
        Registration { router: self, handle }
    }

    /// Root may kill any session, and other users their own.
    pub(crate) async fn kill(&self, user: &str, id: u64, query_only: bool) -> Result<(), SqlError> {
        let target = id.try_into().ok().and_then(|id: u32| {
            let sessions = lock(&self.sessions);
            let by_shard = || sessions.values().find(|it| lock(&it.activity).shard_id == Some(id));
            sessions.get(&id).or_else(by_shard).cloned()
        });
        let target = target.filter(|target| user == "root" || lock(&target.activity).user == user);
        let unknown = || SqlError::new(code::NO_SUCH_THREAD, format!("Unknown thread id: {id}"));
        let target = target.ok_or_else(unknown)?;
        let _killing = target.killing.lock().await;
        lock(&target.activity).kill_count += 1;
        let running = BTreeSet::from_iter(lock(&target.activity).running.clone());
        for (shard, connection_id) in running {
            self.cluster.kill_query(shard, connection_id).await?;
        }
        if !query_only {
            target.closed.notify_one();
        }
        Ok(())
    }
}

impl Activity {
    /// A query is about to run on the shard's connection with this ID.
    pub fn on_query(&mut self, shard: ShardId, id: u32, may_lock: bool, is_procedure: bool) {
        self.participant.runs_procedure = is_procedure;
        let Participant { connections, locked, waiting_ms, .. } = &mut self.participant;
        self.running.push((shard, id));
        if !connections.contains(&(shard, id)) {
            connections.push((shard, id));
        }
        if may_lock && !locked.contains(&shard) {
            locked.push(shard);
        }
        *waiting_ms = None;
    }

    pub fn keep_connections(&mut self, has_locks: impl Fn(&(ShardId, u32)) -> bool) {
        let Participant { connections, locked, started_ms, .. } = &mut self.participant;
        connections.retain(has_locks);
        if connections.is_empty() {
            locked.clear();
            *started_ms = None;
        }
    }
}

impl SessionHandle {
    /// Afterwards no `KILL` is on its way to the statement's connections, so they can be reused.
    pub async fn end_statement(&self) {
        lock(&self.activity).running.clear();
        drop(self.killing.lock().await);
    }
}

impl Drop for Registration<'_> {
    fn drop(&mut self) {
        lock(&self.router.sessions).remove(&self.handle.id);
    }
}

const LOGIN_TIMEOUT: Duration = Duration::from_secs(30);
