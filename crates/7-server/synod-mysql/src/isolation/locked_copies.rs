//! Keeps the rows of sharded tables that a routine reads from changing while it runs.
//!
//! Their temporary copies are made before the routine starts. A routine that waits for a lock, or that sees
//! newer rows of other tables, would otherwise find the copies without a commit that it has seen elsewhere.
//! Locks make the copies current until the routine ends.
//!
//! A procedure may commit, which would release such locks. So second connections hold them, except in a
//! transaction that it cannot end, and that has or needs such locks itself.

use std::collections::BTreeMap;
use std::mem::{swap, take};

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Argument, Catalog, Changes, CopyNeeds, Kind, ProgramNeed, ShardId, Statement};

use super::reads::{Answer, Run};
use super::rereads::Rereads;
use super::views::is_plain_query;
use super::{Check, OVERLAPPED};
use crate::session::Session;
use crate::snapshot::REPEATABLE_READ;
use crate::transaction::rolled_back;

/// How the tables of a statement's routines are read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Copying {
    /// They are read like the tables of any other query.
    Plain,
    /// They are read from a snapshot, from which the routine must also read its other tables.
    SharedSnapshot,
    /// They are read with locks. If the routine reads both an earlier snapshot and the latest rows,
    /// one copy serves only if these are equal.
    Locked { must_match_snapshot: bool },
}

/// The step between the copying and the routine.
pub(super) enum AfterCopying {
    Nothing,
    CompareWithSnapshot,
    Finish(Box<Check>),
}

impl Session<'_> {
    pub(super) async fn choose_copying(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        needs: CopyNeeds,
    ) -> Result<Copying, SqlError> {
        // `SKIP LOCKED` must not wait, and gives no consistent view on one server either.
        if copied_bits(statement, catalog) == 0 || statement.skips_locked() {
            return Ok(Copying::Plain);
        }
        let reads = self.router.program_reads(statement, catalog).await?;
        let (open, is_call) =
            (self.shards.transaction.as_ref(), statement.session_use().is_program);
        let repeats_reads = self.isolation() == Some(REPEATABLE_READ);
        let has_snapshot = is_plain_query(statement) || open.is_some_and(|it| it.views.are_open());
        let may_have_snapshot = has_snapshot || open.is_some_and(|it| it.views.may_be_open());
        // The router computes the values of a write with a query of its own.
        let is_query = *statement.kind() == Kind::Read && self.writes.unit_depth == 0;
        let has_implicit_locks = statement.has_implicit_locks(catalog);
        let is_query = is_query && !has_implicit_locks;
        let reads_latest = needs.reads_latest && !is_query || has_implicit_locks;
        if needs.accepts_old_rows
            || !statement.sees_more_than_copies(catalog)
                && !(reads_latest && repeats_reads && open.is_some())
        {
            return Ok(Copying::Plain);
        }
        let leaves_snapshot = is_call
            && match open {
                Some(_) => reads.starts_transaction && !self.shards.uses_xa(ShardId::PRIMARY),
                None => {
                    reads.starts_transaction
                        || self.programs.needs.contains(&ProgramNeed::InTransaction)
                }
            };
        let (takes_locks, unchecked) =
            (statement.may_wait(catalog), Copying::Locked { must_match_snapshot: false });
        Ok(match self.isolation() {
            Some("READ-UNCOMMITTED") if takes_locks => unchecked,
            Some("READ-UNCOMMITTED") => Copying::Plain,
            _ if open.is_none() || repeats_reads => {
                let may_wait = takes_locks || needs.has_subquery && !is_query;
                if leaves_snapshot || reads_latest || may_wait && !has_snapshot {
                    let reads_snapshot = needs.reads_snapshot || is_query;
                    Copying::Locked { must_match_snapshot: may_have_snapshot && reads_snapshot }
                } else {
                    Copying::SharedSnapshot
                }
            }
            // That level locks all reads, until the procedure commits.
            Some("SERIALIZABLE") if leaves_snapshot => unchecked,
            Some("SERIALIZABLE") => Copying::Plain,
            // A function that changes nothing is checked after it has run.
            _ if is_call || statement.has_writing_program(catalog) => unchecked,
            _ => Copying::Plain,
        })
    }

    /// Exchanges the session's connections with its second ones. False if it has none.
    pub(super) fn swap_second_connections(&mut self) -> bool {
        let Some(second) = &mut self.second_connections else { return false };
        second.usage = self.shards.usage.take();
        swap(&mut self.shards, second);
        true
    }

    fn start_second_transaction(&mut self) {
        let mut second = Box::new(self.shards.sibling());
        let open = second.begin();
        (open.characteristics.isolation, open.may_take_snapshot) = (Some(REPEATABLE_READ), false);
        lock(&self.handle.activity).participant.has_second_connections = true;
        self.second_connections = Some(second);
    }

    /// Fails if its locks may have ended earlier.
    async fn end_second_transaction(&mut self) -> Result<(), SqlError> {
        let Some(mut second) = self.second_connections.take() else { return Ok(()) };
        self.handle.end_statement().await;
        lock(&self.handle.activity).participant.has_second_connections = false;
        let result = second.commit().await;
        second.close().await;
        self.forget_idle_connections();
        result.map_err(|_| {
            const LOST: &str =
                "a lost connection has released the locks on the rows that the procedure read";
            match self.shards.transaction.is_some() && self.shards.uses_xa(ShardId::PRIMARY) {
                true => rolled_back(LOST),
                false => {
                    SqlError::new(code::DURING_COMMIT, format!("{LOST}; it has run to its end"))
                }
            }
        })
    }

    fn may_have_locked(&self, tables: u64) -> bool {
        let mut branches = self.shards.held.iter().filter_map(|held| held.branch.as_ref());
        self.shards.transaction.as_ref().is_some_and(|open| open.locked_tables & tables != 0)
            || branches.any(|branch| branch.tables.written & tables != 0)
    }
}

impl Run<'_, '_> {
    pub async fn on_locked_copies(
        &mut self,
        must_match_snapshot: bool,
    ) -> Result<Answer, SqlError> {
        let filters = self.copy_filters().await?;
        let (statement, catalog, session) = (self.request.statement, self.catalog, &*self.session);
        let (tables, is_call) =
            (copied_bits(statement, catalog), statement.session_use().is_program);
        let cannot_end =
            session.shards.transaction.is_some() && session.shards.uses_xa(ShardId::PRIMARY);
        // One server keeps the locks of a subquery until the transaction ends.
        let has_own_locks = cannot_end
            && session.locks_gaps()
            && statement.copy_needs(catalog, &self.routines).reads_latest;
        let is_beside = is_call && !has_own_locks && !session.may_have_locked(tables);
        let mut attempts_left = if session.shards.transaction.is_none() { MAX_ATTEMPTS } else { 1 };
        loop {
            if is_beside {
                self.session.start_second_transaction();
            }
            self.session.reads.copy_filters = filters.clone();
            let result = self.lock_and_run(must_match_snapshot).await;
            let reads = &mut self.session.reads;
            let is_still_copying = take(&mut reads.after_copying).is_some();
            reads.rereads = Rereads::default();
            reads.copy_filters.clear();
            let ended = self.session.end_second_transaction().await;
            attempts_left -= 1;
            match result {
                Err(error)
                    if error.code == code::DEADLOCK && is_still_copying && attempts_left > 0 => {}
                Err(error) if error.code == OVERLAPPED => {
                    return Err(rolled_back(if must_match_snapshot { CHANGED } else { GROWN }));
                }
                Ok(Answer::Done(Some(_))) => return ended.and(result),
                result => return result,
            }
        }
    }

    async fn lock_and_run(&mut self, must_match_snapshot: bool) -> Result<Answer, SqlError> {
        let (statement, catalog) = (self.request.statement, self.catalog);
        let (mut shards, session) = (self.shards(), &mut *self.session);
        if must_match_snapshot {
            shards = session.acquire_available(catalog, &shards).await?;
            Box::pin(session.use_views(statement, catalog, &shards)).await?;
        }
        // Without gap locks, only a second reading shows whether rows have been added.
        let may_gain_rows = session.second_connections.is_none() && !session.locks_gaps();
        session.reads.rereads = Rereads::with_locks(must_match_snapshot || may_gain_rows);
        session.reads.after_copying = Some(match must_match_snapshot {
            true => AfterCopying::CompareWithSnapshot,
            false => AfterCopying::Nothing,
        });
        let result = self.execute_on(&shards).await;
        let session = &mut *self.session;
        // The routine's own error may also come from a missing row.
        if may_gain_rows
            && session.reads.after_copying.is_none()
            && session.shards.transaction.is_some()
            && !session.shards.has_lost_branch()
        {
            let outer = session.reads.shards.replace(shards);
            let checked = session.reread(self.request, catalog).await;
            session.reads.shards = outer;
            checked.map_err(|error| match error.code {
                OVERLAPPED => error,
                _ => rolled_back(error.message),
            })?;
        }
        result
    }

    /// By table, the conditions for the rows that the calls' arguments select.
    async fn copy_filters(&mut self) -> Result<BTreeMap<String, String>, SqlError> {
        let (statement, catalog) = (self.request.statement, self.catalog);
        let Session { shards, settings, .. } = &mut *self.session;
        let mut calls = statement.routine_calls(catalog, self.request.parameters);
        for argument in calls.iter_mut().flat_map(|call| &mut call.arguments) {
            let Argument::Variable(name) = argument else { continue };
            let sql = [&b"SELECT CAST("[..], name, b" AS BINARY) LIMIT 1"].concat();
            shards.acquire(catalog, ShardId::PRIMARY, &settings.variables).await?;
            shards.join(ShardId::PRIMARY).await?;
            let row = shards.get(ShardId::PRIMARY).query_row(sql).await?;
            *argument = Argument::Value(row.text(0));
        }
        Ok(statement.copy_filters(catalog, &self.routines, &calls))
    }
}

fn copied_bits(statement: &Statement, catalog: &Catalog) -> u64 {
    let names = statement.partial_tables(catalog).into_iter();
    names.fold(0, |bits, name| bits | Changes::bit(name.as_bytes()))
}

/// The copying can deadlock with a write. Outside a transaction it is then repeated.
const MAX_ATTEMPTS: u32 = 10;
const CHANGED: &str = "a sharded table has changed since the snapshot, and the routine reads both its \
    snapshot and its latest rows; call it before the transaction's first read";
const GROWN: &str = "a sharded table that the routine reads has gained rows while it ran";
