//! The state of one client's session.

use std::collections::BTreeMap;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use synod_base::lock;
use synod_mysql_shards::{Pooled, Row};
use synod_mysql_wire::{SqlError, capability, code, status};
use synod_sql::ShardId;

use crate::Router;
use crate::client::{Client, Outcome};
use crate::connection_id::ConnectionId;
use crate::connections::Connections;
use crate::isolation::ReadState;
use crate::login::Host;
use crate::named_statements::NamedStatement;
use crate::prepared::PreparedStatement;
use crate::programs::ProgramState;
use crate::router::SessionHandle;
use crate::rowwise::WriteState;
use crate::settings::Settings;

pub(crate) struct Session<'a> {
    pub router: &'a Router,
    pub handle: &'a SessionHandle,
    pub host: &'a dyn Host,
    pub client: Client,
    pub settings: Settings,
    pub shards: Connections<'a>,
    pub statements: BTreeMap<u32, PreparedStatement>,
    pub last_statement_id: u32,
    /// Those of `PREPARE`.
    pub named_statements: BTreeMap<String, NamedStatement>,
    /// The current statement is an `EXECUTE` whose arguments have collations of their own.
    pub has_collated_arguments: bool,
    pub diagnostics: Diagnostics,
    pub reads: ReadState,
    pub writes: WriteState,
    /// The session ends after the current response.
    pub is_closing: bool,
    pub statement_started: Option<Instant>,
    /// For the current statement, by the catalog that it was planned with.
    pub may_run_stored_program: bool,
    pub programs: ProgramState,
    /// The plain reads of the open transaction. It stays empty unless it is a sample for `synod sql plan`.
    pub sample: Option<Vec<String>>,
    /// The temporary tables that the current statement reads in place of others.
    pub copies: Vec<synod_sql::TemporaryTable>,
    /// While a procedure runs, these lock the sharded tables that it reads.
    pub second_connections: Option<Box<Connections<'a>>>,
}

/// What a client can ask about its earlier statements, whose connections others may be using by then.
#[derive(Default)]
pub(crate) struct Diagnostics {
    pub connection_id: ConnectionId,
    pub last_insert_id: u64,
    pub row_count: i64,
    pub found_rows: u64,
    /// `@@in_transaction`, which does not count a transaction that the router opens for one statement.
    pub in_transaction: bool,
    /// The rows of `SHOW WARNINGS`. That of an error has its SQLSTATE as a fourth value.
    pub warnings: Vec<Row>,
    /// Including those for which a server keeps no row.
    pub warning_count: u16,
}

impl<'a> Session<'a> {
    pub fn new(
        router: &'a Router,
        handle: &'a SessionHandle,
        host: &'a dyn Host,
        mut client: Client,
        settings: Settings,
    ) -> Self {
        lock(&handle.activity).user.clone_from(&client.login.user);
        client.packets.max_payload_bytes = settings.max_allowed_packet;
        let account = router.memory.new_account();
        client.packets.set_account(Some(account.clone()));
        Session {
            router,
            handle,
            host,
            sample: None,
            shards: Connections::new(
                router,
                client.login.capabilities & capability::FOUND_ROWS,
                account,
            ),
            client,
            settings,
            statements: BTreeMap::new(),
            last_statement_id: 0,
            named_statements: BTreeMap::new(),
            diagnostics: Diagnostics::default(),
            reads: ReadState::default(),
            writes: WriteState::default(),
            is_closing: false,
            has_collated_arguments: false,
            statement_started: None,
            may_run_stored_program: false,
            programs: ProgramState::default(),
            copies: Vec::new(),
            second_connections: None,
        }
    }

    /// Returns to the state after a login.
    pub async fn reset(&mut self, settings: Settings) {
        lock(&self.handle.activity).user.clone_from(&self.client.login.user);
        self.shards.close().await;
        self.statements.clear();
        self.named_statements.clear();
        (self.settings, self.diagnostics) = (settings, Diagnostics::default());
    }

    /// The connection to the primary shard, which the session keeps from now on.
    pub async fn pin_primary(&mut self) -> Result<&mut Pooled, SqlError> {
        let catalog = self.router.cluster.store.catalog();
        self.shards.acquire(&catalog, ShardId::PRIMARY, &self.settings.variables).await?;
        self.shards.held(ShardId::PRIMARY).is_pinned = true;
        Ok(self.shards.get(ShardId::PRIMARY))
    }

    pub fn status(&self) -> u16 {
        self.settings.status()
            | self.shards.transaction.as_ref().map_or(0, |_| status::IN_TRANSACTION)
    }

    /// Writes the last packet of a result, and gives up the connections that are no longer needed.
    pub async fn respond(&mut self, result: Result<Outcome, SqlError>, has_more_results: bool) {
        self.handle.end_statement().await;
        let latency = self.statement_started.take().map(|started| started.elapsed());
        self.router.counters.api.add_one(latency, result.is_err());
        match result {
            Ok(mut outcome) => {
                let own =
                    status::IN_TRANSACTION | status::AUTOCOMMIT | status::NO_BACKSLASH_ESCAPES;
                let more = if has_more_results { status::MORE_RESULTS } else { 0 };
                outcome.ok.status = outcome.ok.status & !own | self.status() | more;
                self.client.write_end(&outcome);
            }
            Err(error) => Box::pin(self.respond_with_error(error)).await,
        }
        self.shards.release();
        self.forget_idle_connections();
        lock(&self.handle.activity).is_victim = false;
    }

    /// Precedes the router's own queries on an acquired connection, if they may wait for a table's lock.
    pub fn register_query(&mut self, shard: ShardId) {
        let id = self.shards.get(shard).greeting().connection_id;
        lock(&self.handle.activity).on_query(shard, id, false, false);
    }

    /// Tells the search for deadlocks which connections can still have locks. No query may be running.
    pub fn forget_idle_connections(&self) {
        lock(&self.handle.activity).keep_connections(|connection| {
            let second = self.second_connections.iter().flat_map(|it| &it.held);
            self.shards.held.iter().chain(second).any(|held| {
                (held.branch.is_some() || self.shards.has_table_locks)
                    && *connection == (held.shard, held.connection.greeting().connection_id)
            })
        });
    }

    async fn respond_with_error(&mut self, mut error: SqlError) {
        let counters = &self.router.counters;
        counters.errors.fetch_add(1, Relaxed);
        counters.refused.fetch_add((error.code == code::NOT_SUPPORTED).into(), Relaxed);
        // A client expects to lose its locks and variables only with its connection.
        self.is_closing |= self.shards.has_lost_session_state();
        if self.shards.has_lost_branch() {
            error = crate::transaction::rolled_back(error.message);
        }
        if error.code == code::DEADLOCK {
            self.shards.rollback().await;
        }
        let state = String::from_utf8_lossy(&error.state).into_owned();
        let cells = ["Error".into(), error.code.to_string(), error.message.clone(), state];
        self.diagnostics.warning_count = 1;
        self.diagnostics.warnings = vec![Row(cells.map(|cell| Some(cell.into_bytes())).into())];
        self.diagnostics.row_count = -1;
        self.client.packets.write(&error.encode());
    }
}
