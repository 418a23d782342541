//! The start and the end of a write that runs row by row: its plan, its unit and its result.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, ColumnSchema, Context, RowWrite, Schema, ShardId, Statement, UniqueKey};

use super::scratch::Scratch;
use super::steps::Steps;
use super::totals::Totals;
use crate::client::Outcome;
use crate::schemas::is_stale;
use crate::session::Session;
use crate::statement::Request;
use crate::transaction::rolled_back;

/// What the writes of one statement share. An upsert or a cascade runs further writes inside its own.
#[derive(Default)]
pub(crate) struct WriteState {
    pub unit_depth: usize,
    /// The number of IDs that were taken for the last plan.
    pub id_count: u64,
    /// The tables in which a row has got a new shard key.
    pub relocated: BTreeSet<String>,
    /// The shard of the latest write.
    pub last_shard: Option<ShardId>,
    depth: usize,
    pub(super) scratch_tables: Vec<Scratch>,
    pub(super) scratch_row_count: usize,
}

impl Session<'_> {
    /// `version` must pass the shards' fences.
    pub async fn write_rows(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        version: u64,
    ) -> Result<Outcome, SqlError> {
        if self.writes.depth >= MAX_DEPTH {
            return Err(SqlError::refused(format!("it cascades through over {MAX_DEPTH} tables")));
        }
        let (settings, is_alone) = (self.settings.clone(), self.shards.transaction.is_none());
        let variables = self.unit_variables(self.router.cluster.can_set_timestamp());
        (self.settings.variables, self.settings.select_limit) = (variables, None);
        self.set_variable("sql_select_limit", &u64::MAX.to_string());
        self.writes.depth += 1;
        let mut result = self.attempt_rows(request, context, version).await;
        // Its statements take more locks than one server would, which must not fail the client's.
        let is_deadlock = |result: &Result<_, SqlError>| {
            result.as_ref().is_err_and(|it| it.code == code::DEADLOCK)
        };
        let may_repeat = is_alone && !request.statement.session_use().pins_connection;
        for _ in 1..MAX_ATTEMPTS {
            if may_repeat && is_deadlock(&result) {
                result = self
                    .attempt_rows(request, &Context { first_id: None, ..*context }, version)
                    .await;
            }
        }
        self.writes.depth -= 1;
        if self.writes.depth == 0 {
            if is_deadlock(&result) {
                self.shards.rollback().await;
            }
            self.writes.relocated.clear();
            self.drop_scratch_tables().await;
        }
        self.settings = settings;
        self.write_totals(result?).await
    }

    async fn attempt_rows(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        version: u64,
    ) -> Result<Totals, SqlError> {
        let (catalog, is_alone) = (context.catalog, self.shards.transaction.is_none());
        let kill_count = lock(&self.handle.activity).kill_count;
        self.acquire_fenced(catalog, ShardId::PRIMARY, version).await?;
        // Without `autocommit`, MySQL starts a transaction to describe a table, and then refuses `XA START`.
        self.shards.join(ShardId::PRIMARY).await?;
        self.register_query(ShardId::PRIMARY);
        let plan = self.plan_rows(request, context).await?;
        let unit = self.begin_unit().await?;
        if is_alone && !self.shards.has_table_locks && !plan.reads_tables() {
            // It reads no ranges, and gap locks would make concurrent upserts wait for each other.
            self.shards.begin().characteristics.isolation = Some("READ-COMMITTED");
        }
        let result = async {
            // The branch keeps the connection with the scratch tables.
            self.shards.join(ShardId::PRIMARY).await?;
            let (plain, _) = Statement::parse(b"SELECT 1", catalog, context.mode)?;
            let request = Request { statement: &plain, parameters: &[], ..request };
            let mut steps = Steps {
                session: self,
                kill_count,
                request,
                catalog,
                version,
                totals: Totals::default(),
            };
            match plan {
                RowWrite::Insert(insert) => {
                    Box::pin(steps.insert(*insert, context.first_id)).await?
                }
                RowWrite::Change(changes) => Box::pin(steps.change(&changes)).await?,
            }
            Ok(steps.totals)
        };
        let mut result: Result<Totals, SqlError> = result.await;
        if !result
            .as_ref()
            .is_err_and(|error| matches!(error.code, code::DEADLOCK | code::SHARD_UNAVAILABLE))
        {
            result = match Box::pin(self.confirm_schemas(request.statement, catalog)).await {
                // The write's own error may be a consequence.
                Err(error) if result.is_ok() || is_stale(&error) => Err(error),
                _ => result,
            };
        }
        self.end_unit(unit, result).await
    }

    pub async fn acquire_fenced(
        &mut self,
        catalog: &Catalog,
        shard: ShardId,
        version: u64,
    ) -> Result<(), SqlError> {
        if self
            .shards
            .acquire(catalog, shard, &self.settings.variables)
            .await?
            .min_catalog_version()
            > version
        {
            self.router.cluster.store.refresh().await?;
            return Err(rolled_back("a shard is fenced against this node's shard map"));
        }
        Ok(())
    }

    async fn plan_rows(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
    ) -> Result<RowWrite, SqlError> {
        let (sql, mode) = request.statement.for_rows(request.parameters, self.locks_gaps())?;
        if mode.no_backslash_escapes != context.mode.no_backslash_escapes {
            return Err(SqlError::refused(
                "NO_BACKSLASH_ESCAPES has changed; prepare the statement again",
            ));
        }
        let (statement, _) = Statement::parse(&sql, context.catalog, mode)?;
        // No server runs the statement as a whole, so one checks its syntax and its names.
        self.shards.get(ShardId::PRIMARY).prepare(request.statement.sql()).await?;
        let mut schemas = BTreeMap::new();
        let settings = self.set_variable("character_set_results", "'utf8mb4'");
        let variables = std::mem::replace(&mut self.settings, settings).variables;
        for table in statement.undistributed_tables(context) {
            self.shards.get(ShardId::PRIMARY).set_variables(&variables).await?;
            match self.describe_target(&table).await {
                // It is a name of `WITH`.
                Err(error) if error.code == code::NO_SUCH_TABLE => {}
                schema => _ = schemas.insert(table, schema?),
            }
        }
        let plan = statement.plan_rows(context, &schemas)?;
        if self.settings.variables.get("sql_safe_updates").is_some_and(|value| value != "0") {
            self.check_safe_update(&sql, &plan).await?;
            self.set_variable("sql_safe_updates", "0");
        }
        Ok(plan)
    }

    /// Unlike `information_schema`, this also knows temporary tables.
    async fn describe_target(&mut self, table: &[u8]) -> Result<Schema, SqlError> {
        let mut schema = Schema::default();
        let mut key = UniqueKey { name: "PRIMARY".into(), ..UniqueKey::default() };
        let mut second =
            Box::pin(self.connection_to_describe(ShardId::PRIMARY, Some(table))).await?;
        let connection = second.as_mut().unwrap_or(self.shards.get(ShardId::PRIMARY));
        for row in connection.query([b"SHOW FULL COLUMNS FROM ", table].concat()).await? {
            let name = row.text(0);
            key.columns.extend((row.text(4) == "PRI").then(|| name.clone()));
            schema.columns.push(ColumnSchema {
                name,
                data_type: row.text(1).chars().take_while(char::is_ascii_alphanumeric).collect(),
                column_type: row.text(1),
                collation: row.bytes(2).map(|_| row.text(2)),
                extra: row.text(6).to_lowercase(),
                ..ColumnSchema::default()
            });
        }
        schema.unique_keys.extend((!key.columns.is_empty()).then_some(key));
        Ok(schema)
    }

    /// `sql_safe_updates` demands a `LIMIT`, or an index for each table that changes.
    async fn check_safe_update(&mut self, sql: &[u8], plan: &RowWrite) -> Result<(), SqlError> {
        let RowWrite::Change(changes) = plan else { return Ok(()) };
        let (explain, mut shown) = ([b"EXPLAIN FORMAT=TRADITIONAL ", sql].concat(), None);
        if let Some(mut second) =
            Box::pin(self.connection_to_describe(ShardId::PRIMARY, None)).await?
        {
            // It fails for a temporary table. Any other error comes again below.
            shown = second.query_with_columns(&explain).await.ok();
        }
        let (columns, rows) = match shown {
            Some(shown) => shown,
            None => self.shards.get(ShardId::PRIMARY).query_with_columns(explain).await?,
        };
        let [table, keys] = [&b"table"[..], b"possible_keys"]
            .map(|name| columns.iter().position(|column| column.name == name).unwrap_or(0));
        let is_unsafe = |alias: &[u8]| {
            let alias = String::from_utf8_lossy(alias);
            rows.iter().any(|row| {
                row.text(table) == alias.trim_matches(['`', '"']) && row.bytes(keys).is_none()
            })
        };
        if changes.iter().any(|change| !change.has_limit && is_unsafe(&change.alias)) {
            return Err(SqlError::new(
                UNSAFE_UPDATE,
                "sql_safe_updates is on, and the statement has neither a LIMIT nor a condition on a key",
            ));
        }
        Ok(())
    }
}

/// InnoDB's limit on cascades.
const MAX_DEPTH: usize = 15;
const MAX_ATTEMPTS: usize = 10;
const UNSAFE_UPDATE: u16 = 1175;
