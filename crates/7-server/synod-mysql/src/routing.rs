//! Plans a statement with a catalog that is current, and gets all its connections before any of it runs.

use std::slice;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_base::lock;
use synod_mysql_jobs::run_ddl;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Context, Ddl, Kind, Plan, Query, Statement, TextKeys};
use tokio::time::{Instant, timeout_at};

use crate::client::Outcome;
use crate::cursor::QUERY_INTERRUPTED;
use crate::isolation::Read;
use crate::schemas::is_stale;
use crate::session::Session;
use crate::statement::Request;
use crate::transaction::rolled_back;

impl Session<'_> {
    pub async fn route(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let mut has_fixed_time = false;
        let mut result = self.plan_and_run(request, &mut has_fixed_time).await;
        if result.as_ref().is_err_and(|error| self.is_deadlock_victim(error)) {
            result = Box::pin(self.repeat_after_deadlock(request, &mut has_fixed_time)).await;
        }
        if result.as_ref().is_err_and(is_stale) && self.writes.unit_depth == 0 {
            result = match Box::pin(self.update_schemas(request.statement)).await {
                Ok(()) => Box::pin(self.plan_and_run(request, &mut has_fixed_time)).await,
                Err(error) => Err(error),
            };
        }
        if has_fixed_time {
            Arc::make_mut(&mut self.settings.variables).remove("timestamp");
        }
        result
    }

    fn is_deadlock_victim(&self, error: &SqlError) -> bool {
        error.code == QUERY_INTERRUPTED
            && std::mem::take(&mut lock(&self.handle.activity).is_victim)
    }

    /// A write that was a transaction of its own has been undone, and the client has seen nothing of it.
    async fn repeat_after_deadlock(
        &mut self,
        request: Request<'_>,
        has_fixed_time: &mut bool,
    ) -> Result<Outcome, SqlError> {
        for _ in 0..MAX_DEADLOCKS {
            self.handle.end_statement().await;
            if self.shards.transaction.is_some()
                || *request.statement.kind() != Kind::Write
                || self.shards.held.iter().any(|held| held.is_pinned)
            {
                break;
            }
            match self.plan_and_run(request, has_fixed_time).await {
                Err(error) if self.is_deadlock_victim(&error) => {}
                result => return result,
            }
        }
        Err(rolled_back("Deadlock found across shards when trying to get lock"))
    }

    async fn plan_and_run(
        &mut self,
        request: Request<'_>,
        has_fixed_time: &mut bool,
    ) -> Result<Outcome, SqlError> {
        let (store, mut first_id) = (&self.router.cluster.store, None);
        let text_keys = TextKeys::default();
        for _ in 0..MAX_PLANS {
            let (catalog, version) = self.wait_for_tables(request.statement).await?;
            let context = Context {
                catalog: &catalog,
                mode: self.settings.mode,
                parameters: request.parameters,
                connection_id: self.connection_id(),
                in_transaction: self.diagnostics.in_transaction,
                last_insert_id: self.diagnostics.last_insert_id,
                row_count: self.diagnostics.row_count,
                found_rows: self.diagnostics.found_rows,
                select_limit: self.settings.select_limit,
                snapshot_mode: self
                    .settings
                    .snapshot_mode
                    .unwrap_or_else(|| catalog.snapshots.of(&self.client.login.user)),
                first_id: first_id.take(),
                text_keys: Some(&text_keys),
                parents: None,
            };
            self.may_run_stored_program = request.statement.may_run_stored_program(&catalog);
            if self.has_unchecked_names(request.statement, &catalog) {
                return Box::pin(self.route_checked(request)).await;
            }
            let mut plan = request.statement.plan(&context);
            if text_keys.has_missing() {
                plan = Box::pin(self.plan_with_weights(request.statement, &context)).await;
            }
            if let Some(checks) = self.schema_checks(request.statement, &catalog, &plan)
                && Box::pin(self.finds_other_schema(&catalog, checks)).await?
            {
                continue;
            }
            let plan = plan?;
            if matches!(plan, Plan::Write(_) | Plan::RowByRow | Plan::NeedsParents(..))
                && Box::pin(self.finds_other_triggers(request.statement, &catalog, &plan)).await?
            {
                continue;
            }
            if uses_several_clocks(&plan)
                && matches!(request.statement.kind(), Kind::Read | Kind::Write)
                && !request.statement.session_use().is_program
                && !self.settings.variables.contains_key("timestamp")
                && request.statement.reads_clock(&catalog)
                && self.router.cluster.can_set_timestamp()
            {
                let now = self.timestamp();
                Arc::make_mut(&mut self.settings.variables).insert("timestamp".into(), now);
                *has_fixed_time = true;
            }
            let query = match plan {
                Plan::NeedsIds { table, count, above } => {
                    let ids = self.settings.mode.ids;
                    let start =
                        Box::pin(store.allocate_ids(&table, ids.width(count), above)).await?;
                    first_id = Some(ids.first_from(start));
                    self.writes.id_count = count;
                    continue;
                }
                Plan::Ddl(ddl) => return Box::pin(self.change_schema(ddl, catalog.version)).await,
                Plan::InlinesViews => return Box::pin(self.route_inlined(request, &catalog)).await,
                Plan::AwaitsPrograms => {
                    Box::pin(self.wait_for_programs(request.statement)).await?;
                    continue;
                }
                Plan::CreateSelect(steps) => {
                    return Box::pin(self.create_select(request, &steps)).await;
                }
                Plan::Single(query) => query,
                Plan::AnyOf(queries) => {
                    Box::pin(self.shards.acquire_any(&catalog, queries, &self.settings.variables))
                        .await?
                }
                Plan::Scatter(queries, merge)
                    if self.connect(&catalog, version, &[&queries]).await? =>
                {
                    self.begin_if_needed(request, queries.len());
                    let read = Read::Scatter(&queries, &merge, version);
                    match self.read_isolated(request, &context, read).await? {
                        Some(outcome) => return Ok(outcome),
                        None => continue,
                    }
                }
                Plan::Gather(gather) => {
                    self.begin_if_needed(request, catalog.shards.len());
                    match self.read_isolated(request, &context, Read::Gather(&gather)).await? {
                        Some(outcome) => return Ok(outcome),
                        None => continue,
                    }
                }
                Plan::Broadcast(queries)
                    if self.connect(&catalog, version, &[&queries]).await? =>
                {
                    self.begin_if_needed(request, queries.len());
                    return Box::pin(self.broadcast(request, &queries)).await;
                }
                Plan::Write(write) => {
                    let checks = write.unique_checks.iter().map(|check| &check.queries[..]);
                    let checks = checks.chain([&write.guards[..]]);
                    let all = Vec::from_iter([&write.queries[..]].into_iter().chain(checks));
                    if !self.connect(&catalog, version, &all).await? {
                        continue;
                    }
                    self.begin_if_needed(request, all.iter().map(|queries| queries.len()).sum());
                    return Box::pin(self.write(request, &context, version, &write)).await;
                }
                Plan::NeedsParents(parent, keys) => {
                    self.begin_if_needed(request, catalog.shards.len());
                    let insert = self.insert_children(request, &context, version, &parent, keys);
                    return Box::pin(insert).await;
                }
                Plan::RowByRow => {
                    self.begin_if_needed(request, catalog.shards.len());
                    return Box::pin(self.write_rows(request, &context, version)).await;
                }
                Plan::Scatter(..) | Plan::Broadcast(_) => continue,
            };
            if self.connect(&catalog, version, &[slice::from_ref(&query)]).await? {
                self.begin_if_needed(request, 1);
                if self.reads_view(request.statement, &catalog) {
                    if self.opens_view_itself(request.statement, &catalog)
                        && !Box::pin(self.locks_before_views(request, &context, query.shard))
                            .await?
                    {
                        Box::pin(self.defer_views(&catalog, query.shard)).await?;
                    } else {
                        Box::pin(self.use_views(request.statement, &catalog, &[query.shard]))
                            .await?;
                    }
                } else if self.may_read_copies_in_trigger(request.statement, &catalog) {
                    Box::pin(self.watch_trigger_reads(request.statement, &catalog)).await?;
                }
                return self.run_single(request, &catalog, &query).await;
            }
        }
        Err(rolled_back("a shard is fenced against this node's shard map"))
    }

    /// Waits while a table of the statement is paused. Returns the catalog to plan with, and the version
    /// that must pass the shards' fences.
    pub async fn wait_for_tables(
        &mut self,
        statement: &Statement,
    ) -> Result<(Arc<Catalog>, u64), SqlError> {
        let (store, mut deadline) = (&self.router.cluster.store, None);
        loop {
            let has_snapshot = self.shards.has_snapshot(self.settings.repeats_reads);
            let usage = self.shards.usage.get_or_insert_with(|| store.enter());
            let (catalog, entered_at) = (store.catalog(), usage.catalog().version);
            let names = statement.tables(&catalog);
            // Rows may have moved between reading the catalog and recording the use.
            if names.iter().all(|name| usage.touch(name))
                && store.catalog().version == catalog.version
            {
                let mut version = catalog.version;
                for (name, table) in
                    names.iter().filter_map(|name| catalog.tables.get_key_value(*name))
                {
                    if has_snapshot && table.moved_at > entered_at {
                        return Err(rolled_back(format!("{name} was resharded meanwhile")));
                    }
                    if table.is_paused {
                        version = entered_at;
                    }
                }
                return Ok((catalog, version));
            }
            self.shards.release();
            let deadline = *deadline.get_or_insert_with(|| Instant::now() + MAX_PAUSE);
            if Box::pin(timeout_at(deadline, store.wait_for_newer(catalog.version))).await.is_err()
            {
                let message = "the table is paused by a job; see `synod sql status`";
                return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, message));
            }
        }
    }

    /// False if a shard is fenced against `version`. The catalog has then been read again.
    pub async fn connect(
        &mut self,
        catalog: &Catalog,
        version: u64,
        queries: &[&[Query<'_>]],
    ) -> Result<bool, SqlError> {
        for group in queries {
            for query in *group {
                let connection =
                    self.shards.acquire(catalog, query.shard, &self.settings.variables).await?;
                if connection.min_catalog_version() > version {
                    self.shards.release();
                    Box::pin(self.router.cluster.store.refresh()).await?;
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Counts the statement, and starts the transaction that it implies without `autocommit`.
    fn begin_if_needed(&mut self, request: Request<'_>, query_count: usize) {
        let counters = &self.router.counters;
        let counter = if query_count > 1 { &counters.multi_shard } else { &counters.single_shard };
        counter.fetch_add((!request.statement.is_fetch()).into(), Relaxed);
        let (kind, has_tables) =
            (request.statement.kind(), request.statement.session_use().has_tables);
        let is_transactional = match kind {
            Kind::ImplicitCommit => false,
            Kind::Set(names) if names.iter().any(|name| name == "autocommit") => false,
            _ if !has_tables && !self.may_run_stored_program => false,
            // Even without a table, it may call a function that writes.
            _ => true,
        };
        if is_transactional && !self.settings.autocommit {
            self.shards.begin().is_started = true;
        }
    }

    async fn change_schema(&mut self, ddl: Ddl, planned_at: u64) -> Result<Outcome, SqlError> {
        if self.shards.has_table_locks {
            return Err(SqlError::refused(
                "a distributed table cannot be altered under LOCK TABLES",
            ));
        }
        // The job may pause the table, and would wait for this session.
        self.shards.release();
        let variables = (*self.settings.variables).clone();
        let ok = run_ddl(&self.router.cluster, ddl, planned_at, variables).await?;
        Ok(Outcome { ok, rows: None })
    }
}

/// One server has one value of `NOW()` for a whole statement.
fn uses_several_clocks(plan: &Plan<'_>) -> bool {
    match plan {
        Plan::Scatter(..) | Plan::Gather(_) => true,
        Plan::NeedsParents(_, keys) => keys.len() > 1,
        Plan::Write(write) => write.queries.len() > 1,
        _ => false,
    }
}

/// A statement is planned again for its IDs, and after each fence or changed table that it meets.
const MAX_PLANS: usize = 12;
const MAX_DEADLOCKS: usize = 10;
const MAX_PAUSE: Duration = Duration::from_secs(30);
