//! Runs the statements that use or define views, stored routines and triggers.
//!
//! The catalog's records lag behind a program that was created directly on the server. So the first use of a
//! name on a node asks the server what it is. After that, it asks once in each period of `Definitions`.
//! The definition of a recorded program is compared with the server before and after each statement.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use synod_base::lock;
use synod_mysql_jobs::{Definitions, Lookup, change_programs, refresh_programs};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Kind, Plan, ProgramNeed, ProgramNeeds, ShardId, Statement, quote_text};
use tokio::time::{Instant, sleep, timeout_at};

use crate::client::Outcome;
use crate::connections::Connections;
use crate::session::Session;
use crate::statement::Request;

/// Names that statements have used with success, and that were not those of programs.
#[derive(Default)]
pub(crate) struct PlainNames(BTreeSet<Box<[u8]>>);

impl PlainNames {
    fn add(&mut self, statement: &Statement, catalog: &Catalog, limit: usize) {
        for name in statement.object_names().filter(|name| name.len() <= MAX_NAME_BYTES) {
            if self.0.len() >= limit {
                self.0.clear();
            }
            if catalog.programs.named(&name).iter().all(|program| program.table.is_some()) {
                self.0.insert(name.into());
            }
        }
    }
}

#[derive(Default)]
pub(crate) struct ProgramState {
    /// A part of the router's, which needs no lock.
    names: PlainNames,
    /// Set within `route_checked`.
    pub is_checked: bool,
    /// The records have just been compared with the server for the client's statement.
    pub is_current: bool,
    /// Of the client's statement.
    pub needs: ProgramNeeds,
    /// The current procedure may roll back the filling of its temporary tables, and then read them.
    pub may_undo_copies: bool,
    /// The hashes of the names that were looked up in `period`.
    looked_up: BTreeSet<u64>,
    period: u128,
}

impl Connections<'_> {
    /// False if the shard has other definitions. Without a quick answer, the lookup is deferred.
    async fn look_up_or_defer(&mut self, catalog: &Catalog, lookup: Lookup) -> bool {
        let (cluster, definitions) = (&self.router.cluster, &self.router.definitions);
        if !self.deferred_lookups.contains(&lookup) {
            match definitions.try_lookup(cluster, catalog, &lookup).await {
                Some(is_recorded) => return is_recorded,
                None => self.deferred_lookups.push(lookup),
            }
        }
        true
    }

    /// Fails unless the shard confirms the definitions with which the statement was planned.
    pub async fn finish_lookups(
        &mut self,
        catalog: &Catalog,
        shard: ShardId,
    ) -> Result<(), SqlError> {
        let (cluster, definitions) = (&self.router.cluster, &self.router.definitions);
        for lookup in &self.deferred_lookups {
            if lookup.shard() == shard
                && !definitions.are_recorded(cluster, catalog, lookup).await?
            {
                let message = "a view, routine or trigger of the statement has changed; try again";
                return Err(SqlError::new(DEFINITION_CHANGED, message));
            }
        }
        self.deferred_lookups.retain(|lookup| lookup.shard() != shard);
        Ok(())
    }
}

impl Session<'_> {
    /// Whether the statement must go through [`Self::route_checked`].
    pub fn has_unchecked_names(&self, statement: &Statement, catalog: &Catalog) -> bool {
        let is_plain =
            || statement.object_names().all(|name| self.programs.names.0.contains(&*name));
        (self.may_run_stored_program || *statement.kind() == Kind::Write)
            && !self.programs.is_checked
            && (self.may_run_stored_program && !is_plain() || statement.names_program(catalog))
    }

    /// False if a client's statement is known to run no program.
    pub fn must_look_up_programs(&mut self, statement: &Statement) -> bool {
        let catalog = self.router.cluster.store.catalog();
        self.may_run_stored_program = statement.may_run_stored_program(&catalog);
        if !self.may_run_stored_program && *statement.kind() != Kind::Write {
            return false;
        }
        let period = self.router.definitions.period(Instant::now());
        if std::mem::replace(&mut self.programs.period, period) != period {
            self.programs.looked_up.clear();
        }
        statement.session_use().is_program
            || !self.programs.looked_up.contains(&statement.hash_of_names())
            || self.has_unchecked_names(statement, &catalog)
    }

    /// Brings the records of its programs up to date, and notes what these need.
    pub async fn look_up_programs(&mut self, statement: &Statement) -> Result<(), SqlError> {
        let store = &self.router.cluster.store;
        if self.has_unchecked_names(statement, &store.catalog()) {
            self.discover_programs(statement).await?;
        }
        self.update_records(statement).await?;
        if self.shards.deferred_lookups.is_empty() {
            self.programs.looked_up.insert(statement.hash_of_names());
        }
        self.programs.needs = statement.program_needs(&store.catalog());
        self.programs.is_current = true;
        Ok(())
    }

    /// Whether a write would meet triggers that were changed directly on a shard. They are then recorded.
    pub async fn finds_other_triggers(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        plan: &Plan<'_>,
    ) -> Result<bool, SqlError> {
        let cluster = &self.router.cluster;
        if self.writes.unit_depth > 0 {
            return Ok(false);
        }
        let is_written = |shard: ShardId| match plan {
            Plan::Write(write) => write.queries.iter().any(|query| query.shard == shard),
            _ => true,
        };
        for table in statement.tables(catalog) {
            for shard in catalog.tables[table].distribution.shards() {
                if shard != ShardId::PRIMARY
                    && is_written(shard)
                    && !self
                        .shards
                        .look_up_or_defer(catalog, Lookup::Triggers(shard, table.into()))
                        .await
                {
                    self.shards.release();
                    Box::pin(refresh_programs(cluster)).await?;
                    return Ok(true);
                }
            }
        }
        Ok(false)
    }

    async fn update_records(&mut self, statement: &Statement) -> Result<(), SqlError> {
        if self.are_recorded(statement).await? {
            return Ok(());
        }
        // A job or another session may be making the change.
        self.wait_for_programs(statement).await?;
        if !self.are_recorded(statement).await? {
            self.shards.release();
            Box::pin(refresh_programs(&self.router.cluster)).await?;
        }
        Ok(())
    }

    /// False if the primary shard has other definitions. While it is down, the lookup is deferred.
    async fn are_recorded(&mut self, statement: &Statement) -> Result<bool, SqlError> {
        let (cluster, definitions) = (&self.router.cluster, &self.router.definitions);
        let catalog = cluster.store.catalog();
        let Some(lookup) = definitions.lookup_for(&catalog, statement) else { return Ok(true) };
        // A statement without programs must not wait for a shard that it may not use.
        if !statement.names_program(&catalog) || !cluster.is_healthy(&catalog, ShardId::PRIMARY) {
            return Ok(self.shards.look_up_or_defer(&catalog, lookup).await);
        }
        match definitions.are_recorded(cluster, &catalog, &lookup).await {
            Err(error) if error.code == code::SHARD_UNAVAILABLE => {
                self.shards.deferred_lookups.push(lookup);
                Ok(true)
            }
            result => result,
        }
    }

    /// After the statement: whether nothing has changed on the primary shard, or it was not used.
    async fn are_still_recorded(&mut self, statement: &Statement, before: &Catalog) -> bool {
        self.are_recorded(statement).await == Ok(true)
            && (!self.shards.holds(ShardId::PRIMARY)
                || self.shards.finish_lookups(before, ShardId::PRIMARY).await.is_ok())
    }

    /// Fails if a definition has overtaken the statement, which was planned with `before`.
    async fn check_not_redefined(
        &mut self,
        statement: &Statement,
        before: &Catalog,
    ) -> Result<(), SqlError> {
        let cluster = &self.router.cluster;
        let is_known = before.tables.is_empty()
            || !statement.names_program(before)
            || self.are_still_recorded(statement, before).await
            || Box::pin(refresh_programs(cluster)).await.is_ok();
        let after = cluster.store.catalog();
        let is_harmless = after.version == before.version
            || after.programs == before.programs
            || statement.partial_tables(&after).is_subset(&statement.partial_tables(before));
        match is_known && is_harmless {
            true => Ok(()),
            false => Err(SqlError::new(DEFINITION_CHANGED, REDEFINED)),
        }
    }

    /// Makes sure that the records of the statement's programs are current before it, and after it.
    pub async fn route_checked(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let (statement, store) = (request.statement, &self.router.cluster.store);
        if !std::mem::take(&mut self.programs.is_current) {
            self.discover_programs(statement).await?;
            if statement.names_program(&store.catalog()) {
                self.update_records(statement).await?;
            }
        }
        self.programs.is_checked = true;
        let routed = async {
            let catalog = self.wait_for_programs(statement).await?;
            Ok::<_, SqlError>((catalog, Box::pin(self.route(request)).await?))
        };
        let result = routed.await;
        self.programs.is_checked = false;
        let (before, outcome) =
            result.map_err(|error| explain_reopening(error, statement, &store.catalog()))?;
        self.check_not_redefined(statement, &before).await?;
        let after = store.catalog();
        if *statement.kind() != Kind::Write && statement.has_writing_program(&after) {
            self.shards.remember_autocommits().await?;
        }
        if *statement.kind() != Kind::ImplicitCommit {
            lock(&self.router.plain_names).add(statement, &after, MAX_ROUTER_NAMES);
            self.programs.names.add(statement, &after, MAX_SESSION_NAMES);
        }
        Ok(outcome)
    }

    async fn discover_programs(&mut self, statement: &Statement) -> Result<(), SqlError> {
        let cluster = &self.router.cluster;
        let catalog = cluster.store.catalog();
        let is_new = |name: &[u8]| {
            catalog.programs.named(name).is_empty()
                && !lock(&self.router.plain_names).0.contains(name)
        };
        let names: BTreeSet<String> = (statement.object_names().filter(|name| is_new(name)))
            .map(|name| quote_text(&String::from_utf8_lossy(&name)))
            .collect();
        if names.is_empty() {
            return Ok(());
        }
        let names = Vec::from_iter(names).join(", ");
        let select = format!(
            "SELECT 1 FROM information_schema.VIEWS WHERE TABLE_SCHEMA = DATABASE() AND TABLE_NAME IN ({names}) \
             UNION SELECT 1 FROM information_schema.ROUTINES \
             WHERE ROUTINE_SCHEMA <> 'sys' AND ROUTINE_NAME IN ({names})"
        );
        if cluster.is_healthy(&catalog, ShardId::PRIMARY)
            && let Ok(rows) = cluster.query(ShardId::PRIMARY, &select).await
        {
            if !rows.is_empty() {
                self.shards.release();
                refresh_programs(cluster).await?;
            }
        } else {
            let lookup = self.router.definitions.lookup_for(&catalog, statement);
            self.shards.deferred_lookups.extend(lookup);
        }
        Ok(())
    }

    /// Returns a catalog in which none of the statement's tables is paused, and no program pending.
    pub async fn wait_for_programs(
        &mut self,
        statement: &Statement,
    ) -> Result<Arc<Catalog>, SqlError> {
        let deadline = Instant::now() + MAX_WAIT;
        loop {
            let (catalog, _) = self.wait_for_tables(statement).await?;
            if !statement.has_pending_program(&catalog) {
                return Ok(catalog);
            }
            self.shards.release();
            let newer = self.router.cluster.store.wait_for_newer(catalog.version);
            if timeout_at(deadline, newer).await.is_err() {
                let message =
                    "a view, routine or trigger of the statement is being changed; try again";
                return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, message));
            }
        }
    }

    pub async fn route_inlined(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
    ) -> Result<Outcome, SqlError> {
        let own = self.settings.variables.clone();
        let [character_set, session] = ["character_set_client", "collation_connection"]
            .map(|name| own.get(name).map_or("", |literal| literal.trim_matches('\'')));
        let collation = request.statement.collation_for_views(catalog, session)?;
        let statement = &request.statement.inline_views(catalog, character_set, collation)?;
        if collation != session {
            Arc::make_mut(&mut self.settings.variables)
                .insert("collation_connection".into(), quote_text(collation));
        }
        let result = Box::pin(self.route(Request { statement, ..request })).await;
        if collation != session {
            self.settings.variables = own;
        }
        result
    }

    /// Runs DDL, and records what it does to programs.
    pub async fn route_definition(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let cluster = &self.router.cluster;
        let catalog = cluster.store.catalog();
        let Some(defined) = request.statement.changed_programs(&catalog) else {
            return self.route(request).await;
        };
        // Sessions must know of such a program before they first use it.
        let reads_id =
            defined.iter().any(|one| one.effects.needs.contains(&ProgramNeed::ConnectionId));
        if catalog.tables.is_empty() && !reads_id {
            let outcome = self.route(request).await?;
            if !defined.is_empty() {
                // Afterwards every node looks its name up again.
                sleep(Definitions::PERIOD).await;
            }
            return Ok(outcome);
        }
        self.shards.release();
        self.programs.is_checked = true;
        let statement = async {
            let result = Box::pin(self.route(request)).await;
            // A switch must not wait for this session while it waits for the routers.
            self.shards.usage.take_if(|_| !self.shards.has_table_locks);
            result
        };
        let result = Box::pin(change_programs(cluster, defined, statement)).await;
        self.programs.is_checked = false;
        result
    }
}

/// MySQL's error names a temporary table of which the client does not know.
fn explain_reopening(error: SqlError, statement: &Statement, catalog: &Catalog) -> SqlError {
    if error.code != CANNOT_REOPEN_TABLE || statement.partial_tables(catalog).is_empty() {
        return error;
    }
    SqlError::refused(format_args!(
        "its routines read a sharded table twice, but MySQL opens the temporary copy only once ({}); call \
         them in separate statements",
        error.message
    ))
}

const CANNOT_REOPEN_TABLE: u16 = 1137;
const DEFINITION_CHANGED: u16 = 1412;
const REDEFINED: &str = "a view, routine or trigger was redefined while the statement ran, which may have \
    used only one shard; discard its result, and check what it has written";
const MAX_WAIT: Duration = Duration::from_secs(30);
/// 64 characters of three bytes.
const MAX_NAME_BYTES: usize = 192;
const MAX_SESSION_NAMES: usize = 256;
const MAX_ROUTER_NAMES: usize = 65_536;
