//! The steps of a gathered statement, and the connection on which it runs.

use std::mem::{replace, take};
use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;

use synod_base::lock;
use synod_mysql_shards::{Pooled, Variables};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{
    Catalog, Characteristics, Context, Gather, GatherOptions, Gathering, Query, ShardId,
};

use super::broadcast::Broadcast;
use super::fetch::Copies;
use crate::client::Outcome;
use crate::connections::Connections;
use crate::session::Session;
use crate::statement::Request;

/// One execution.
pub(super) struct Run<'s, 'a> {
    pub session: &'s mut Session<'a>,
    pub request: Request<'s>,
    pub catalog: &'s Catalog,
    pub reason: &'s str,
    /// The session's count of `KILL QUERY` at the start.
    kill_count: u64,
}

/// The session's own state, while it uses connections outside of its transaction.
pub(super) struct Suspended<'a>(Connections<'a>, Arc<Variables>, bool);

impl Session<'_> {
    /// `None` if a table has moved, and the statement must be planned again.
    pub async fn gather(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        gather: &Gather,
    ) -> Result<Option<Outcome>, SqlError> {
        self.router.counters.gathered.fetch_add((!request.statement.is_fetch()).into(), Relaxed);
        Run::new(self, request, context, &gather.reason).run(context, gather).await
    }
}

impl<'s, 'a> Run<'s, 'a> {
    pub fn new(
        session: &'s mut Session<'a>,
        request: Request<'s>,
        context: &Context<'s>,
        reason: &'s str,
    ) -> Self {
        let kill_count = lock(&session.handle.activity).kill_count;
        Run { session, request, catalog: context.catalog, reason, kill_count }
    }

    async fn run(
        &mut self,
        context: &Context<'_>,
        gather: &Gather,
    ) -> Result<Option<Outcome>, SqlError> {
        let (statement, is_outside) = (self.request.statement, self.is_read_only());
        if is_outside && self.session.session_use(self.request, ShardId::PRIMARY).pins_connection {
            return Err(SqlError::refused(
                "with user variables or named locks it needs temporary tables on the session's own connection, \
                 which a READ ONLY transaction cannot create; use READ WRITE",
            ));
        }
        if is_outside
            && self.session.locks_gaps()
            && let Some(table) = statement.uncopied_routine_table(self.catalog)
        {
            return Err(SqlError::refused(format_args!(
                "in a READ ONLY transaction, its function would read {table} outside of the snapshot; use \
                 READ WRITE or READ COMMITTED"
            )));
        }
        if !statement.is_parsed() {
            // The server reports a syntax error before anything is copied.
            self.shard(ShardId::PRIMARY).await?.prepare(statement.sql()).await?;
        }
        let options = GatherOptions {
            schemas: self.describe_tables(is_outside).await?,
            copies_all: is_outside,
            has_fixed_time: self.session.settings.variables.contains_key("timestamp"),
            copy_filters: take(&mut self.session.reads.copy_filters),
        };
        let mut gathering = Gathering::new(statement, context, gather, &options)?;
        self.read_variables(&mut gathering).await?;
        loop {
            let mut copies = Copies::default();
            while let Some(other) = self.fetch_all(&mut gathering, &mut copies).await? {
                match Box::pin(self.broadcast(other)).await? {
                    Broadcast::Answered(outcome) => return Ok(Some(outcome)),
                    Broadcast::Moved => return Ok(None),
                    Broadcast::Refused => gathering.forbid_broadcast(),
                }
            }
            if !statement.is_fetch() && !gather.whole_tables.is_empty() {
                Box::pin(self.session.check_program_copies(self.request, self.catalog)).await?;
            }
            let (query, tables) = gathering.rewrite()?;
            if !self.connect(slice::from_ref(&query)).await? {
                return Ok(None);
            }
            let suspended = is_outside.then(|| self.leave_transaction(None));
            let result = self.run_on_copies(&mut gathering, &query, tables, copies).await;
            self.resume(suspended).await;
            match result? {
                None => gathering.restart(),
                outcome => return Ok(outcome),
            }
        }
    }

    /// False if a table has moved.
    pub async fn connect(&mut self, queries: &[Query<'_>]) -> Result<bool, SqlError> {
        let statement = self.request.statement;
        let (current, version) = self.session.wait_for_tables(statement).await?;
        let moved_at =
            |catalog: &Catalog, name| catalog.tables.get(name).map_or(0, |table| table.moved_at);
        let mut names = statement.tables(&current).into_iter();
        if names.any(|name| moved_at(&current, name) != moved_at(self.catalog, name)) {
            return Ok(false);
        }
        self.session.connect(&current, version, &[queries]).await
    }

    /// Servers create no temporary table in such a transaction.
    fn is_read_only(&self) -> bool {
        let Some(open) = &self.session.shards.transaction else { return false };
        let mut variables = self
            .session
            .settings
            .variables
            .iter()
            .filter(|(name, _)| Characteristics::is_variable(name));
        let of_session = variables
            .find_map(|(name, value)| Characteristics::from_variable(name, value)?.read_only);
        open.characteristics.read_only.or(of_session) == Some(true)
    }

    /// The session's connection to a shard, in its transaction.
    pub async fn shard(&mut self, shard: ShardId) -> Result<&mut Pooled, SqlError> {
        let Session { shards, settings, .. } = &mut *self.session;
        shards.acquire(self.catalog, shard, &settings.variables).await?;
        shards.join(shard).await?;
        self.session.register_query(shard);
        Ok(self.session.shards.get(shard))
    }

    /// The same with the variables for the router's own statements.
    pub async fn shard_for_router(&mut self, shard: ShardId) -> Result<&mut Pooled, SqlError> {
        let mut variables = (*self.session.settings.variables).clone();
        variables.extend(VARIABLES.map(|(name, value)| (name.to_owned(), value.to_owned())));
        variables
            .retain(|name, _| !name.ends_with("_read_only") && name != "sql_quote_show_create");
        let connection = self.shard(shard).await?;
        connection.set_variables(&Arc::new(variables)).await?;
        Ok(connection)
    }

    /// Until [`Self::resume`], statements run on other connections, with `autocommit`.
    pub fn leave_transaction(&mut self, isolation: Option<&'static str>) -> Suspended<'a> {
        let Session { shards, settings, .. } = &mut *self.session;
        let (mut other, own) = (shards.sibling(), settings.variables.clone());
        other.usage = shards.usage.take();
        let variables = Arc::make_mut(&mut settings.variables);
        variables.insert("autocommit".into(), "1".into());
        // They may queue behind a schema change that waits for the transaction. No server sees that cycle.
        variables.insert("lock_wait_timeout".into(), "2".into());
        variables.extend(
            Characteristics { isolation, read_only: None }.variables(self.catalog.is_mariadb()),
        );
        Suspended(replace(shards, other), own, replace(&mut settings.autocommit, true))
    }

    pub async fn resume(&mut self, suspended: Option<Suspended<'a>>) {
        let Some(Suspended(own, variables, autocommit)) = suspended else { return };
        let Session { shards, settings, handle, .. } = &mut *self.session;
        handle.end_statement().await;
        let mut other = replace(shards, own);
        shards.usage = take(&mut other.usage);
        other.release();
        (settings.variables, settings.autocommit) = (variables, autocommit);
        self.session.forget_idle_connections();
    }

    /// A `KILL QUERY` between two steps finds no running statement on the shards.
    pub fn check_killed(&self) -> Result<(), SqlError> {
        if lock(&self.session.handle.activity).kill_count == self.kill_count {
            return Ok(());
        }
        Err(SqlError {
            code: QUERY_INTERRUPTED,
            state: *b"70100",
            message: "Query execution was interrupted".into(),
        })
    }
}

/// `None` for an error after which the statement can go on without this step.
pub(super) fn optional<T>(result: Result<T, SqlError>) -> Result<Option<T>, SqlError> {
    match result {
        Err(error)
            if matches!(
                error.code,
                code::DEADLOCK | code::SHARD_UNAVAILABLE | QUERY_INTERRUPTED
            ) =>
        {
            Err(error)
        }
        result => Ok(result.ok()),
    }
}

const QUERY_INTERRUPTED: u16 = 1317;
/// Under these, a column accepts every value that its original can hold.
const VARIABLES: [(&str, &str); 6] = [
    ("character_set_client", "'utf8mb4'"),
    ("character_set_results", "'utf8mb4'"),
    ("collation_connection", "'utf8mb4_general_ci'"),
    ("sql_mode", "'NO_AUTO_VALUE_ON_ZERO,ALLOW_INVALID_DATES'"),
    ("sql_select_limit", "18446744073709551615"),
    ("time_zone", "'+00:00'"),
];
