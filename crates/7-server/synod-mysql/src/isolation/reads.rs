//! Chooses how a merged or gathered query gets the isolation of one statement.

use std::collections::BTreeMap;
use std::mem::replace;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use futures_util::future::BoxFuture;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{
    Catalog, Changes, Context, Gather, Kind, Merge, ProgramNeed, Query, Routines, ShardId,
};
use tokio::time::{Instant, timeout};

use super::binlog::Position;
use super::locked_copies::{AfterCopying, Copying};
use super::overlap::not_isolated;
use super::rereads::Rereads;
use super::{Attempts, Check, MAX_DELAY, OVERLAPPED};
use crate::client::Outcome;
use crate::cursor::CursorWriter;
use crate::session::Session;
use crate::snapshot::REPEATABLE_READ;
use crate::statement::Request;
use crate::unique::SECOND_CONNECTION_TIMEOUT;

#[derive(Clone, Copy)]
pub(crate) enum Read<'r> {
    /// With the catalog version that must pass the shards' fences.
    Scatter(&'r [Query<'r>], &'r Merge, u64),
    Gather(&'r Gather),
}

#[derive(Default)]
pub(crate) struct ReadState {
    /// While a query runs: the shards on which its steps are isolated.
    pub shards: Option<Vec<ShardId>>,
    /// For the next merge to finish, once every shard has begun to read.
    pub check: Option<Box<Check>>,
    /// The check that the copies for a routine must pass before it runs.
    pub(super) after_copying: Option<AfterCopying>,
    /// By table, the conditions for the rows of those copies.
    pub copy_filters: BTreeMap<String, String>,
    /// A procedure that only reads runs in the transaction that has made its copies.
    shares_snapshot: bool,
    /// The current step is followed by the opening of the views, so it must not open one itself.
    pub precedes_views: bool,
    /// The open transaction ends with the current query.
    pub(super) has_own_transaction: bool,
    pub(super) rereads: Rereads,
}

/// What a query comes to, unless it fails.
pub(super) enum Answer {
    /// `None` if it must be planned again.
    Done(Option<Outcome>),
    MustGather(Gather),
}

pub(super) struct Run<'s, 'a> {
    pub session: &'s mut Session<'a>,
    pub request: Request<'s>,
    context: &'s Context<'s>,
    pub catalog: &'s Catalog,
    read: Read<'s>,
    tables: u64,
    copying: Copying,
    /// It is empty unless routines need copies of sharded tables.
    pub routines: Routines<'s>,
}

impl Session<'_> {
    /// `None` if the statement must be planned again.
    pub fn read_isolated<'s>(
        &'s mut self,
        request: Request<'s>,
        context: &'s Context<'s>,
        read: Read<'s>,
    ) -> BoxFuture<'s, Result<Option<Outcome>, SqlError>> {
        Box::pin(async move {
            let (catalog, tables) =
                (context.catalog, request.statement.table_bits(context.catalog));
            let (copying, routines) = (Copying::Plain, Vec::new());
            let mut run =
                Run { session: self, request, context, catalog, read, tables, copying, routines };
            match run.choose().await? {
                Answer::Done(outcome) => Ok(outcome),
                Answer::MustGather(gather) => {
                    self.read_isolated(request, context, Read::Gather(&gather)).await
                }
            }
        })
    }

    /// Precedes a procedure. With `autocommit`, each of its statements must be a transaction of its own.
    pub async fn end_own_transaction(&mut self) -> Result<(), SqlError> {
        match !self.reads.shares_snapshot && std::mem::take(&mut self.reads.has_own_transaction) {
            true => self.shards.commit().await,
            false => Ok(()),
        }
    }

    /// Follows the copying for a routine. Fails with [`OVERLAPPED`] unless the copies are of one moment.
    pub async fn check_program_copies(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
    ) -> Result<(), SqlError> {
        match self.reads.after_copying.take() {
            None | Some(AfterCopying::Nothing) => Ok(()),
            Some(AfterCopying::CompareWithSnapshot) => {
                self.reads.rereads.stop_locking();
                self.reread(request, catalog).await
            }
            Some(AfterCopying::Finish(check)) => {
                self.reread(request, catalog).await?;
                self.finish_check(&check).await
            }
        }
    }
}

impl Run<'_, '_> {
    async fn choose(&mut self) -> Result<Answer, SqlError> {
        let (statement, session) = (self.request.statement, &mut *self.session);
        let (is_alone, locks) =
            (session.shards.transaction.is_none(), statement.has_locking_read());
        if session.reads.shards.is_some()
            || session.shards.has_table_locks
            || *statement.kind() == Kind::ImplicitCommit
        {
            return self.execute().await;
        }
        if matches!(self.read, Read::Gather(gather) if !gather.whole_tables.is_empty()) {
            self.routines = Box::pin(session.router.read_routines(statement, self.catalog)).await?;
            let needs = statement.copy_needs(self.catalog, &self.routines);
            self.copying = Box::pin(session.choose_copying(statement, self.catalog, needs)).await?;
        }
        if !locks
            && self.copying == Copying::Plain
            && !session.router.has_consistent_reads
            && session.isolation() == Some("READ-UNCOMMITTED")
        {
            return self.execute().await;
        }
        let needs_views = !locks && (is_alone || !session.locks_gaps());
        if let Copying::Locked { must_match_snapshot } = self.copying
            && statement.session_use().is_program
        {
            return Box::pin(self.on_locked_copies(must_match_snapshot)).await;
        }
        if needs_views
            && matches!(self.read, Read::Scatter(..))
            && self.is_repeatable()
            && let Some(answer) = self.without_views().await?
        {
            return Ok(answer);
        }
        // Its program would notice a transaction.
        if is_alone && self.session.programs.needs.contains(&ProgramNeed::InTransaction) {
            let shards = self.shards();
            let shards = self.session.acquire_available(self.catalog, &shards).await?;
            return Box::pin(self.until_undisturbed(&shards)).await;
        }
        if is_alone {
            return Box::pin(self.in_own_transaction()).await;
        }
        if needs_views
            && !self.needs_own_connections()
            && let Some(answer) = Box::pin(self.beside_transaction()).await?
        {
            return Ok(answer);
        }
        Box::pin(self.in_transaction()).await
    }

    /// Each shard has one view for its one query. `None` if a commit comes between them, or is likely to.
    async fn without_views(&mut self) -> Result<Option<Answer>, SqlError> {
        let router = self.session.router;
        let cost = router.merge_cost(self.request.statement);
        if let Some(count) = cost.merges_with_views.load(Relaxed).checked_sub(1) {
            cost.merges_with_views.store(count, Relaxed);
            return Ok(None);
        }
        let mut check = self.session.start_check(Changes::writes(self.tables), false).await?;
        let shards = self.shards();
        check.window =
            Some((router.open_window(&shards, Some(self.tables), MERGE_DELAY).await, shards));
        self.session.reads.check = Some(Box::new(check));
        let result = self.execute().await;
        self.session.reads.check = None;
        if result.as_ref().is_err_and(|error| error.code == OVERLAPPED) {
            cost.merges_with_views.store(MERGES_WITH_VIEWS, Relaxed);
            return Ok(None);
        }
        result.map(Some)
    }

    /// Its views or its locks then last until all steps are done.
    async fn in_own_transaction(&mut self) -> Result<Answer, SqlError> {
        let level = (!self.request.statement.has_locking_read()).then_some(REPEATABLE_READ);
        let (statement, is_repeatable) = (self.request.statement, self.is_repeatable());
        let session = &mut *self.session;
        session.shards.begin().may_take_snapshot = false;
        if level.is_some() && session.isolation() != level {
            session.shards.begin().characteristics.isolation = level;
        }
        // A read-only transaction could create no temporary table.
        if session.settings.variables.keys().any(|name| name.ends_with("_read_only"))
            && is_repeatable
            && !statement.has_locking_read()
        {
            session.shards.begin().characteristics.read_only = Some(false);
        }
        session.reads.has_own_transaction = true;
        session.reads.shares_snapshot = self.copying == Copying::SharedSnapshot;
        let result = Box::pin(self.in_transaction()).await;
        let is_open = std::mem::take(&mut self.session.reads.has_own_transaction);
        self.session.handle.end_statement().await;
        match result {
            _ if !is_open && statement.session_use().is_program => {}
            Ok(_) => self.session.shards.commit().await?,
            Err(_) => self.session.shards.rollback().await,
        }
        result
    }

    /// A `READ COMMITTED` transaction keeps no view from one step to the next, so other connections read.
    /// `None` if those would have to wait, possibly for the transaction itself.
    async fn beside_transaction(&mut self) -> Result<Option<Answer>, SqlError> {
        let (shards, session) = (self.shards(), &mut *self.session);
        let mut other = session.shards.sibling();
        other.usage = session.shards.usage.take();
        session.handle.end_statement().await;
        session.shards.release();
        let (own, variables) =
            (replace(&mut session.shards, other), session.settings.variables.clone());
        Arc::make_mut(&mut session.settings.variables)
            .insert("lock_wait_timeout".into(), "2".into());
        let acquire = Box::pin(session.acquire_available(self.catalog, &shards));
        let acquired = timeout(SECOND_CONNECTION_TIMEOUT, acquire).await;
        let result = match acquired {
            Ok(Ok(_)) => Box::pin(self.in_own_transaction()).await.map(Some),
            Ok(Err(error)) => Err(error),
            Err(_) => Ok(None),
        };
        let mut other = replace(&mut self.session.shards, own);
        (self.session.shards.usage, self.session.settings.variables) =
            (other.usage.take(), variables);
        other.release();
        self.session.forget_idle_connections();
        match result {
            Err(error) if error.code == code::LOCK_WAIT_TIMEOUT => Ok(None),
            result => result,
        }
    }

    async fn in_transaction(&mut self) -> Result<Answer, SqlError> {
        if let Copying::Locked { must_match_snapshot } = self.copying {
            return Box::pin(self.on_locked_copies(must_match_snapshot)).await;
        }
        let (shards, session) = (self.shards(), &mut *self.session);
        let shards = session.acquire_available(self.catalog, &shards).await?;
        if !session.locks_gaps() {
            return Box::pin(self.until_undisturbed(&shards)).await;
        }
        // Without a transaction or another wait, a snapshot gives the same result as locks.
        let statement = self.request.statement;
        let locks_subqueries = self.routines.is_empty()
            && statement.has_implicit_locks(self.catalog)
            && (!session.reads.has_own_transaction || statement.may_wait(self.catalog));
        let locks_all = locks_subqueries
            && matches!(statement.kind(), Kind::Set(_))
            && !statement.names_program(self.catalog)
            && !statement.reads_system_table(self.catalog);
        // Locking reads lock the gaps too, so no row can move past them.
        if !locks_all
            && statement.has_plain_read(self.catalog)
            && session.isolation() == Some(REPEATABLE_READ)
        {
            if statement.has_locking_read() && !session.shards.begin().views.may_be_open() {
                Box::pin(session.lock_named_rows(self.request, self.context, false)).await?;
            }
            Box::pin(session.use_views(statement, self.catalog, &shards)).await?;
        }
        if locks_subqueries {
            session.reads.rereads = Rereads::with_locks(false);
        }
        let result = self.execute_on(&shards).await;
        self.session.reads.rereads = Rereads::default();
        result
    }

    /// Without views and gap locks, the result is held back until it is known to be valid.
    async fn until_undisturbed(&mut self, shards: &[ShardId]) -> Result<Answer, SqlError> {
        let (statement, mut attempts) = (self.request.statement, Attempts::default());
        if statement.session_use().is_program {
            return Box::pin(self.on_checked_copies(shards)).await;
        }
        let has_plain_read = statement.has_plain_read(self.catalog);
        let relevant = match (has_plain_read, statement.skips_locked()) {
            (true, _) => Changes::writes(self.tables),
            (false, false) => Changes::moves(self.tables),
            // A row that is being moved is locked.
            (false, true) => return self.execute_on(shards).await,
        };
        let warning_count = self.session.diagnostics.warnings.len();
        let cost = self.session.router.merge_cost(statement);
        loop {
            let is_final = !self.is_repeatable();
            let mut check = self.session.start_check(relevant, is_final).await?;
            // With locks or writes, it could wait for a commit that waits for its window.
            if matches!(self.read, Read::Scatter(..))
                && !statement.has_locking_read()
                && !statement.has_writing_program(self.catalog)
            {
                let is_slow = cost.is_slow.load(Relaxed);
                self.order_commits(&mut check, shards, is_slow, attempts.failure_count).await?;
            }
            let started = Instant::now();
            if has_plain_read && matches!(self.read, Read::Gather(_)) {
                let is_last_resort =
                    !self.is_repeatable() || attempts.failure_count >= ATTEMPTS_WITHOUT_LOCKS;
                self.session.start_rereads(statement, self.catalog, shards, is_last_resort).await?;
            }
            let outer = self.session.client.cursor.replace(CursorWriter::new());
            self.session.reads.shards = Some(shards.to_vec());
            let result: Result<Answer, SqlError> = async {
                let answer = self.execute().await;
                if matches!(
                    answer,
                    Ok(Answer::Done(Some(_))) | Err(SqlError { code: SEVERAL_ROWS, .. })
                ) {
                    self.session.reread(self.request, self.catalog).await?;
                    self.session.finish_check(&check).await?;
                }
                answer
            }
            .await;
            self.session.reads.shards = None;
            self.session.reads.rereads = Rereads::default();
            cost.is_slow.store(started.elapsed() >= SHORT_DELAY, Relaxed);
            let held = replace(&mut self.session.client.cursor, outer);
            match (result, held) {
                (Err(error), _) if error.code == OVERLAPPED => {}
                (Ok(Answer::Done(Some(outcome))), Some(held)) => {
                    attempts.end_hold();
                    held.pass_on(&mut self.session.client, outcome.rows.unwrap_or(0)).await?;
                    return Ok(Answer::Done(Some(outcome)));
                }
                (result, _) => return result,
            }
            if !self.is_repeatable() {
                return Err(not_isolated());
            }
            self.session.diagnostics.warnings.truncate(warning_count);
            attempts.repeat(self.session.router)?;
        }
    }

    /// A procedure may commit, and may have several results. So only its copying is checked and repeated.
    async fn on_checked_copies(&mut self, shards: &[ShardId]) -> Result<Answer, SqlError> {
        let (statement, mut attempts) = (self.request.statement, Attempts::default());
        loop {
            let check = self.session.start_check(Changes::writes(self.tables), false).await?;
            let is_last_resort = attempts.failure_count >= ATTEMPTS_WITHOUT_LOCKS;
            self.session.start_rereads(statement, self.catalog, shards, is_last_resort).await?;
            self.session.reads.after_copying = Some(AfterCopying::Finish(Box::new(check)));
            let result = self.execute_on(shards).await;
            self.session.reads.after_copying = None;
            self.session.reads.rereads = Rereads::default();
            match result {
                Err(error) if error.code == OVERLAPPED => attempts.repeat(self.session.router)?,
                result => return result,
            }
        }
    }

    /// A shared window delays the commits to all tables, so a slow merge first tries to do without one.
    async fn order_commits(
        &mut self,
        check: &mut Check,
        shards: &[ShardId],
        is_slow: bool,
        failure_count: u32,
    ) -> Result<(), SqlError> {
        let router = self.session.router;
        let is_optimistic = router.shares_windows() && self.is_repeatable() && failure_count < 2;
        let is_short = is_optimistic && !is_slow;
        if router.shares_windows() && !is_short {
            let mut positions = Vec::new();
            for shard in shards {
                positions.push(Position::current(&router.cluster, *shard).await?);
            }
            check.positions = Option::from_iter(positions).unwrap_or_default();
        }
        if !is_optimistic || check.positions.is_empty() {
            let max_delay = if is_short { SHORT_DELAY } else { MAX_DELAY };
            let window = router.open_window(shards, Some(self.tables), max_delay).await;
            check.window = Some((window, shards.to_vec()));
        }
        Ok(())
    }

    pub async fn execute_on(&mut self, shards: &[ShardId]) -> Result<Answer, SqlError> {
        self.session.reads.shards = Some(shards.to_vec());
        let result = self.execute().await;
        self.session.reads.shards = None;
        result
    }

    async fn execute(&mut self) -> Result<Answer, SqlError> {
        let (request, session) = (self.request, &mut *self.session);
        match self.read {
            Read::Gather(gather) => {
                Box::pin(session.gather(request, self.context, gather)).await.map(Answer::Done)
            }
            Read::Scatter(queries, merge, version) => {
                if !session.connect(self.catalog, version, &[queries]).await? {
                    return Ok(Answer::Done(None));
                }
                let merged =
                    Box::pin(session.try_scatter(request, self.catalog, queries, merge.clone()));
                Ok(merged.await?.map_or_else(Answer::MustGather, |it| Answer::Done(Some(it))))
            }
        }
    }

    pub fn shards(&self) -> Vec<ShardId> {
        match self.read {
            Read::Scatter(queries, ..) => queries.iter().map(|query| query.shard).collect(),
            Read::Gather(_) => self.request.statement.possible_shards(self.catalog),
        }
    }

    /// Whether running it has no effect but its locks.
    fn is_repeatable(&self) -> bool {
        *self.request.statement.kind() == Kind::Read
            && !self.session.session_use(self.request, ShardId::PRIMARY).pins_connection
            && !self.request.statement.has_writing_program(self.catalog)
    }

    /// Whether it may read what the transaction has written, or other state of the session.
    fn needs_own_connections(&self) -> bool {
        let reads_others = self.request.statement.may_run_stored_program(self.catalog);
        !self.is_repeatable()
            || !self.session.programs.needs.is_empty()
            || self.session.shards.held.iter().any(|held| {
                let branch = held.branch.as_ref();
                let has_state = held.is_pinned || branch.is_some_and(|it| it.has_written);
                branch.is_some_and(|it| it.tables.written & self.tables != 0)
                    || reads_others && held.shard == ShardId::PRIMARY && has_state
            })
    }
}

/// How long a merge without views may delay commits.
const MERGE_DELAY: Duration = Duration::from_millis(5);
/// The same for one that cannot open views instead.
const SHORT_DELAY: Duration = Duration::from_millis(100);
const MERGES_WITH_VIEWS: u32 = 8;
const ATTEMPTS_WITHOUT_LOCKS: u32 = 3;
/// A subquery may have seen a moving row on two shards.
const SEVERAL_ROWS: u16 = 1242;
