//! Runs a statement by its kind. Those about the session itself are answered here.

use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Instant;

use futures_util::future::BoxFuture;
use synod_mysql_wire::{Format, Parameter, SqlError, code};
use synod_sql::{
    CharacterSet, Characteristics, Command, Kind, ProgramNeed, ProgramNeeds, ShardId, SnapshotMode,
    Statement,
};

use crate::client::Outcome;
use crate::login::check_database;
use crate::session::Session;
use crate::settings::Settings;
use crate::transaction::{ROLLED_BACK, rolled_back};

/// One execution of a statement.
#[derive(Clone, Copy)]
pub(crate) struct Request<'a> {
    pub statement: &'a Statement,
    pub parameters: &'a [Parameter<'a>],
    pub format: Format,
}

impl Session<'_> {
    pub async fn run_statement(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        self.router.counters.statements.fetch_add(1, Relaxed);
        self.statement_started = Some(Instant::now());
        if self.shards.has_lost_session_state() {
            let message =
                "the connection to a shard was lost, with this session's variables or locks";
            return Err(SqlError::new(code::SHARD_UNAVAILABLE, message));
        }
        let change = crate::audit::begin(request.statement);
        self.shards.next_snapshot_mode = self.snapshot_mode();
        let mut result = self.run_by_kind(request).await;
        if self.shards.may_lack_branch() {
            result = Box::pin(self.end_if_rolled_back(result)).await;
        }
        if let Some(change) = change {
            crate::audit::finish(*change, result.as_ref().err());
        }
        if self.shards.transaction.is_none()
            || matches!(request.statement.kind(), Kind::Begin { .. })
        {
            self.end_sample();
        }
        self.shards.deferred_lookups.clear();
        result.map_err(CharacterSet::explain)
    }

    /// Rolls all branches back if a server has done that with one.
    async fn end_if_rolled_back(
        &mut self,
        result: Result<Outcome, SqlError>,
    ) -> Result<Outcome, SqlError> {
        self.handle.end_statement().await;
        if self.shards.has_lost_branch()
            || result.as_ref().is_err_and(|it| it.code == code::DEADLOCK)
        {
            // The response or the commit does that.
            return result;
        }
        let Some(shard) = self.shards.find_rolled_back().await else { return result };
        self.shards.rollback().await;
        Err(match result {
            // The client sees the settings of this shard only, and knows from them what its errors mean.
            Err(error) if shard == ShardId::PRIMARY => error,
            Err(error) => rolled_back(error.message),
            Ok(_) => rolled_back(ROLLED_BACK),
        })
    }

    /// The snapshot mode of the next transaction.
    pub fn snapshot_mode(&self) -> SnapshotMode {
        let of_user = || self.router.cluster.store.catalog().snapshots.of(&self.client.login.user);
        self.settings.snapshot_mode.unwrap_or_else(of_user)
    }

    /// Reads a statement that the client has written, and fails if it could change the router's tables.
    pub fn parse_for_client<'s>(&self, sql: &'s [u8]) -> Result<(Statement, &'s [u8]), SqlError> {
        let catalog = self.router.cluster.store.catalog();
        let (statement, rest) = Statement::parse(sql, &catalog, self.settings.mode)?;
        statement.check_router_tables(&catalog, || self.host.is_root())?;
        Ok((statement, rest))
    }

    /// Runs a text that stands for the client's statement, with its parameters.
    pub fn run_rewritten<'s>(
        &'s mut self,
        sql: &'s [u8],
        request: Request<'s>,
    ) -> BoxFuture<'s, Result<Outcome, SqlError>> {
        Box::pin(async move {
            let (statement, _) =
                Statement::parse(sql, &self.router.cluster.store.catalog(), self.settings.mode)?;
            self.run_by_kind(Request { statement: &statement, ..request }).await
        })
    }

    async fn run_by_kind(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let (kind, needs) = (request.statement.kind(), request.statement.session_use());
        if self.shards.client_xa.is_some() {
            self.check_xa_state(request.statement)?;
        }
        if let Kind::Command(command) = kind {
            return Box::pin(self.run_command(request, command)).await;
        }
        if needs.counts_warnings
            && let Some(sql) = self.with_warning_counts(request.statement)
        {
            return Box::pin(self.run_diagnostic(&sql, request)).await;
        }
        let statement = request.statement;
        let forces_key_checks = self.forces_key_checks(statement);
        if matches!(kind, Kind::Write | Kind::ImplicitCommit) && !forces_key_checks {
            self.check_followers(statement).await?;
        }
        if statement.names_router_tables() && self.reads_with_locks() {
            return Err(SqlError::refused(
                "under SERIALIZABLE, it would lock the router's own tables",
            ));
        }
        self.diagnostics.warnings.clear();
        self.observe(request);
        let is_routed = matches!(kind, Kind::Read | Kind::Write | Kind::Set(_));
        (self.programs.needs, self.programs.is_current) = (ProgramNeeds::new(), false);
        if is_routed && self.must_look_up_programs(statement) {
            Box::pin(self.look_up_programs(statement)).await?;
        }
        if statement.reads_connection_id()
            || statement.lists_variables()
            || self.programs.needs.contains(&ProgramNeed::ConnectionId)
        {
            Box::pin(self.choose_connection_id(statement)).await?;
        }
        let variables = match self.programs.needs.contains(&ProgramNeed::Variables) {
            true => Some(Box::pin(self.list_variables()).await?),
            false => None,
        };
        let is_open = self.shards.transaction.is_some();
        let may_start = is_routed && !is_open && !self.settings.autocommit;
        let uses_rows = !may_start || self.prepare_implicit_start(statement);
        self.diagnostics.in_transaction = is_open || may_start && uses_rows && !needs.is_program;
        let mut snapshot = match self.router.has_consistent_reads && uses_rows {
            true => Box::pin(self.snapshot_at_first_use(request)).await,
            false => Ok(()),
        };
        let mut sample = None;
        if is_routed && snapshot.is_ok() && self.may_need_sample(statement) {
            snapshot = Box::pin(self.sample_before(statement)).await.map(|taken| sample = taken);
        }
        let unchecked = forces_key_checks.then(|| self.settings.variables.clone());
        if forces_key_checks {
            Arc::make_mut(&mut self.settings.variables)
                .insert("foreign_key_checks".into(), "1".into());
        }
        let mut result = match kind {
            _ if snapshot.is_err() => snapshot.map(|()| Outcome::default()),
            _ if needs.is_program => Box::pin(self.run_program(request)).await,
            _ if needs.loads_file => Box::pin(self.load(request)).await,
            _ if needs.reads_own_variables => Box::pin(self.run_with_own_variables(request)).await,
            _ if statement.is_description()
                && statement.shows_next_ids(&self.router.cluster.store.catalog()) =>
            {
                Box::pin(self.show_next_ids(request)).await
            }
            Kind::Read | Kind::Write if !self.has_statement_characteristics() => {
                self.route(request).await
            }
            _ => Box::pin(self.run_session_statement(request)).await,
        };
        if let Some(unchecked) = unchecked {
            self.settings.variables = unchecked;
        }
        if let Some(open) = self.shards.transaction.as_mut().filter(|_| statement.may_lock_rows()) {
            open.may_have_locks = true;
            // Only procedures need this, and they can neither write nor lock such a table.
            let catalog = self.router.cluster.store.catalog();
            if !needs.is_program && !catalog.programs.0.is_empty() {
                open.locked_tables |= statement.cascade_bits(&catalog);
            }
        }
        self.programs.is_current = false;
        if may_start {
            let error = result.as_ref().err().map(|error| error.code);
            let finished = Box::pin(self.finish_implicit_start(statement, uses_rows, error)).await;
            result = result.and_then(|outcome| finished.map(|()| outcome));
        }
        if let Some(before) = variables {
            if result.as_ref().is_err_and(|error| error.code == code::DEADLOCK) {
                // The branch accepts no other statement.
                Box::pin(self.shards.rollback()).await;
            }
            let adopted = Box::pin(self.adopt_variables(before)).await;
            result = result.and_then(|outcome| adopted.map(|()| outcome));
        }
        if let Some(sample) = sample {
            self.record_early_view(sample);
        }
        if self.shards.transaction.as_ref().is_some_and(|open| open.views.pending.is_some())
            && !result.as_ref().is_err_and(|error| error.code == code::DEADLOCK)
        {
            Box::pin(self.open_pending_views(statement)).await?;
        }
        let outcome = result?;
        if matches!(kind, Kind::Write | Kind::ImplicitCommit) {
            self.shards.remember_autocommits().await?;
        }
        self.record_counts(statement, &outcome);
        Ok(outcome)
    }

    fn record_counts(&mut self, statement: &Statement, outcome: &Outcome) {
        self.diagnostics.warning_count = outcome.ok.warnings;
        self.diagnostics.row_count = outcome.rows.map_or(outcome.ok.affected_rows as i64, |_| -1);
        if let Some(rows) = outcome.rows.filter(|_| {
            *statement.kind() == Kind::Read
                && !statement.session_use().calculates_found_rows
                && !statement.may_skip_rows()
        }) {
            self.diagnostics.found_rows = rows;
        }
    }

    async fn run_command(
        &mut self,
        request: Request<'_>,
        command: &Command,
    ) -> Result<Outcome, SqlError> {
        match command {
            Command::ShowWarnings { errors_only, offset, limit } => {
                self.show_warnings(*errors_only, *offset, *limit, request.format).await
            }
            Command::CountWarnings { errors_only } => {
                let sql = format!(
                    "SELECT @@session.{}_count",
                    if *errors_only { "error" } else { "warning" }
                );
                self.run_rewritten(sql.as_bytes(), request).await
            }
            Command::GetDiagnostics { condition, items } => {
                self.get_diagnostics(request, condition.as_slice(), items).await
            }
            Command::Prepare { name, text } => self.prepare_named(name, text).await,
            Command::Execute { name, arguments } => {
                self.execute_named(request, name, arguments).await
            }
            Command::ExecuteImmediate { text, arguments } => {
                self.execute_immediate(request, text, arguments).await
            }
            Command::Deallocate { name } => self.deallocate(name).await,
            Command::Xa { verb, id } => self.run_xa(request, *verb, id).await,
        }
    }

    async fn run_with_own_variables(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        self.settings.show_own_variables();
        let result = match request.statement.shows_variables() {
            true => self.show_variables(request).await,
            false => self.run_session_statement(request).await,
        };
        self.restore_shard_timeouts().await;
        result
    }

    /// Runs a statement of any kind but [`Kind::Command`].
    pub async fn run_session_statement(
        &mut self,
        request: Request<'_>,
    ) -> Result<Outcome, SqlError> {
        let catalog = self.router.cluster.store.catalog();
        match request.statement.kind() {
            Kind::Begin { read_only, with_snapshot } => {
                self.shards.end_unless_started().await?;
                self.shards.commit().await?;
                if self.shards.has_table_locks {
                    self.shards.unlock_tables().await?;
                }
                self.set_next_transaction(Characteristics {
                    read_only: *read_only,
                    isolation: None,
                });
                self.shards.begin().is_started = true;
                if *with_snapshot {
                    self.snapshot_transaction().await?;
                }
            }
            kind @ (Kind::Commit { chain } | Kind::Rollback { chain }) => {
                let open = self.shards.transaction.as_ref();
                let kept =
                    open.map_or(self.shards.next_characteristics, |open| open.characteristics);
                self.shards.next_characteristics =
                    if *chain { kept } else { Characteristics::default() };
                match kind {
                    Kind::Commit { .. } => self.shards.commit().await?,
                    _ => self.shards.rollback().await,
                }
                self.is_closing |= request.statement.session_use().ends_session;
                if *chain {
                    self.shards.begin().is_started = true;
                }
            }
            Kind::Savepoint(_) if self.settings.autocommit && self.shards.transaction.is_none() => {
            }
            kind @ (Kind::Savepoint(name)
            | Kind::RollbackTo(name)
            | Kind::ReleaseSavepoint(name)) => {
                let is_open = self.shards.transaction.is_some();
                self.shards.begin().is_started = is_open;
                let result = match kind {
                    Kind::Savepoint(_) => self.shards.set_savepoint(name).await,
                    _ => self.shards.end_savepoint(name, matches!(kind, Kind::RollbackTo(_))).await,
                };
                result.and(self.shards.end_unless_started().await)?;
            }
            Kind::SetNextTransaction => {
                self.check_between_transactions().await?;
                self.set_next_transaction(request.statement.next_transaction());
            }
            Kind::Set(names) => return self.set(request, names).await,
            Kind::Use(name) => check_database(&catalog, name)?,
            Kind::Kill { connection_id, query_only } => {
                self.router.kill(&self.client.login.user, *connection_id, *query_only).await?;
            }
            Kind::LockTables => {
                self.commit_before(request.statement).await?;
                self.shards.unlock_tables().await?;
                self.shards.has_table_locks = true;
                if let Err(error) = self.route(request).await {
                    self.shards.rollback().await;
                    return self.shards.unlock_tables().await.and(Err(error));
                }
            }
            Kind::UnlockTables => self.shards.unlock_tables().await?,
            Kind::ImplicitCommit => {
                self.commit_before(request.statement).await?;
                return Box::pin(self.run_migration(request)).await;
            }
            Kind::Read | Kind::Write if self.has_statement_characteristics() => {
                return self.route_with_characteristics(request).await;
            }
            Kind::Read | Kind::Write | Kind::Command(_) => return self.route(request).await,
        }
        Ok(Outcome::default())
    }

    /// A server commits before such a statement only if it can parse it.
    async fn commit_before(&mut self, statement: &Statement) -> Result<(), SqlError> {
        if self.shards.transaction.is_some() {
            let catalog = self.router.cluster.store.catalog();
            let primary = self.shards.acquire(&catalog, ShardId::PRIMARY, &self.settings.variables);
            match primary.await?.prepare(statement.sql()).await {
                Err(error) if error.code == code::PARSE => return Err(error),
                // A server would report any other error after the commit, and so will the statement.
                _ => {}
            }
        }
        self.shards.next_characteristics = Characteristics::default();
        self.shards.commit().await
    }

    fn reads_with_locks(&self) -> bool {
        let is_open = self.shards.transaction.is_some();
        let for_next = self.shards.next_characteristics.isolation.filter(|_| !is_open);
        for_next.or(self.isolation()) == Some("SERIALIZABLE")
            && (is_open || !self.settings.autocommit)
    }

    async fn set(&mut self, request: Request<'_>, names: &[String]) -> Result<Outcome, SqlError> {
        Settings::check_names(names)?;
        let snapshot_mode = request.statement.assigned_snapshot_mode()?;
        let has = |suffix| names.iter().any(|name| name.ends_with(suffix));
        let for_next = request.statement.next_transaction();
        if !for_next.is_empty() {
            self.check_between_transactions().await?;
        } else if names.is_empty() && self.has_statement_characteristics() {
            return self.route_with_characteristics(request).await;
        }
        let for_session =
            Vec::from_iter(names.iter().filter(|name| Characteristics::is_variable(name)));
        for name in &for_session {
            self.keep_for_open_transaction(name).await?;
        }
        let had_autocommit = self.settings.autocommit;
        let mut result = self.route(request).await;
        // Turning it on commits, which a shard refuses inside an XA branch.
        if result.as_ref().is_err_and(|error| error.code == code::XA_WRONG_STATE)
            && has("autocommit")
            && self.shards.client_xa.is_none()
        {
            self.shards.commit().await?;
            result = self.route(request).await;
        }
        if result.is_err() {
            // Some of its assignments may have been made, and some of its names may not exist.
            let known = names.iter().filter(|name| self.settings.variables.contains_key(*name));
            for held in &mut self.shards.held {
                held.connection.forget_variables(known.clone().map(String::as_str));
                held.is_invalid = held.is_lost() || held.connection.reserve().await.is_err();
            }
        }
        let outcome = result?;
        self.settings.snapshot_mode = snapshot_mode.unwrap_or(self.settings.snapshot_mode);
        for name in for_session {
            self.forget_for_next_transaction(name);
        }
        self.set_next_transaction(for_next);
        if self.settings.autocommit && !had_autocommit && self.shards.client_xa.is_none() {
            self.shards.commit().await?;
        }
        Ok(outcome)
    }
}
