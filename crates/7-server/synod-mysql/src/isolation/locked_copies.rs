//! Keeps the sharded tables that a routine reads from changing while it runs.
//!
//! Their temporary copies are made before the routine starts. A routine that waits for a lock, or that sees
//! newer rows of other tables, would otherwise find the copies without a commit that it has seen elsewhere.
//! Shared locks on all their rows make the copies current until the routine ends.
//!
//! A procedure may commit, which would release such locks. So second connections hold them, unless they
//! would wait for the session's own transaction. A procedure cannot end a transaction that has such locks.

use std::mem::swap;

use synod_base::lock;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Changes, Kind, ShardId, SnapshotMode, Statement};

use super::reads::{Answer, Run};
use super::rereads::Rereads;
use super::views::is_plain_query;
use super::{Check, OVERLAPPED};
use crate::session::Session;
use crate::snapshot::REPEATABLE_READ;
use crate::statement::Request;
use crate::transaction::rolled_back;

/// How the tables of a statement's routines are read.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Copying {
    /// They are read like the tables of any other query.
    Plain,
    /// They are read from a snapshot, from which the routine must also read its other tables.
    SharedSnapshot,
    /// They are read with shared locks.
    Locked(Snapshot),
}

/// What a routine with locked copies has to do with its transaction's snapshot.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Snapshot {
    Unused,
    /// The routine takes the snapshot, so the other shards open their views before the locks end.
    Taken,
    /// The routine reads both an earlier snapshot and the latest rows. One copy serves both if they agree.
    MustMatch,
}

/// The step between the copying and the routine.
pub(super) enum AfterCopying {
    Locked(Snapshot),
    Finish(Box<Check>),
}

impl Session<'_> {
    pub(super) async fn choose_copying(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<Copying, SqlError> {
        let tables = copied_bits(statement, catalog);
        if tables == 0 || !statement.sees_more_than_copies(catalog) {
            return Ok(Copying::Plain);
        }
        let reads = self.router.program_reads(statement, catalog).await?;
        let (open, is_call) =
            (self.shards.transaction.as_ref(), statement.session_use().is_program);
        let can_end = open.is_none() || !self.shards.uses_xa(ShardId::PRIMARY);
        let may_restart = is_call && reads.starts_transaction && can_end;
        if open.is_some() && self.isolation() != Some(REPEATABLE_READ) {
            // `SERIALIZABLE` locks all reads. Below, a function that only reads is checked after it has run.
            let writes = statement.has_writing_program(catalog);
            let needs_locks = if self.locks_gaps() { may_restart } else { is_call || writes };
            return Ok(if needs_locks {
                Copying::Locked(Snapshot::Unused)
            } else {
                Copying::Plain
            });
        }
        // The router computes the values of a write with a query of its own.
        let is_in_write = self.writes.unit_depth > 0;
        let is_query = *statement.kind() == Kind::Read && !is_in_write;
        let may_wait = statement.has_waiting_program(catalog)
            || statement.has_locking_read()
            || *statement.kind() == Kind::Write && !is_call;
        let has_snapshot =
            is_plain_query(statement) || open.is_some_and(|open| open.views.may_be_open());
        // Within a query, all reads of its functions use the snapshot.
        let reads_latest = may_wait && !is_query && reads.latest_tables & tables != 0;
        if !may_restart && !reads_latest && (has_snapshot || !may_wait) {
            return Ok(Copying::SharedSnapshot);
        }
        let reads_snapshot =
            is_query || is_plain_query(statement) || reads.snapshot_tables & tables != 0;
        let keeps_snapshot = !can_end
            && (self.diagnostics.in_transaction || !self.settings.autocommit)
            && self.shards.snapshot_mode() == SnapshotMode::Global;
        Ok(Copying::Locked(match has_snapshot {
            true if reads_snapshot => Snapshot::MustMatch,
            false if keeps_snapshot && (reads_snapshot || is_in_write) => Snapshot::Taken,
            _ => Snapshot::Unused,
        }))
    }

    /// Fails with [`OVERLAPPED`] if the locked rows must match the snapshot, and do not.
    pub(super) async fn after_locking(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        snapshot: Snapshot,
    ) -> Result<(), SqlError> {
        match snapshot {
            Snapshot::Unused => {}
            Snapshot::Taken => self.reads.sample = Some(self.router.sample().await),
            Snapshot::MustMatch => {
                self.reads.rereads.stop_locking();
                self.reread(request, catalog).await?;
            }
        }
        Ok(())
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

    async fn end_second_transaction(&mut self) {
        let Some(mut second) = self.second_connections.take() else { return };
        self.handle.end_statement().await;
        lock(&self.handle.activity).participant.has_second_connections = false;
        second.close().await;
        self.forget_idle_connections();
    }

    fn may_have_locked(&self, tables: u64) -> bool {
        let mut branches = self.shards.held.iter().filter_map(|held| held.branch.as_ref());
        self.shards.transaction.as_ref().is_some_and(|open| open.locked_tables & tables != 0)
            || branches.any(|branch| branch.tables.written & tables != 0)
    }
}

impl Run<'_, '_> {
    pub async fn on_locked_copies(&mut self, snapshot: Snapshot) -> Result<Answer, SqlError> {
        let (statement, session) = (self.request.statement, &*self.session);
        let is_beside = statement.session_use().is_program
            && !session.may_have_locked(copied_bits(statement, self.catalog));
        let mut attempts_left = if session.shards.transaction.is_none() { MAX_ATTEMPTS } else { 1 };
        loop {
            if is_beside {
                self.session.start_second_transaction();
            }
            let result = self.lock_and_run(snapshot).await;
            let reads = &mut self.session.reads;
            let has_run = reads.after_copying.take().is_none();
            (reads.rereads, reads.sample) = (Rereads::default(), None);
            self.session.end_second_transaction().await;
            attempts_left -= 1;
            match result {
                Err(error) if error.code == code::DEADLOCK && !has_run && attempts_left > 0 => {}
                Err(error) if error.code == OVERLAPPED => {
                    return Err(rolled_back(match snapshot {
                        Snapshot::MustMatch => {
                            "a sharded table has changed since the snapshot, and the routine reads both its \
                             snapshot and its latest rows; call it before the transaction's first read"
                        }
                        _ => "a sharded table that the routine reads has gained rows while it ran",
                    }));
                }
                result => return result,
            }
        }
    }

    async fn lock_and_run(&mut self, snapshot: Snapshot) -> Result<Answer, SqlError> {
        let (statement, catalog) = (self.request.statement, self.catalog);
        let (mut shards, session) = (self.shards(), &mut *self.session);
        if snapshot == Snapshot::MustMatch {
            shards = session.acquire_available(catalog, &shards).await?;
            Box::pin(session.use_views(statement, catalog, &shards)).await?;
        }
        // Without gap locks, only a second reading shows whether rows have been added.
        let may_gain_rows = session.second_connections.is_none() && !session.locks_gaps();
        session.reads.rereads =
            Rereads::with_locks(snapshot == Snapshot::MustMatch || may_gain_rows);
        session.reads.after_copying = Some(AfterCopying::Locked(snapshot));
        let result = self.execute_on(&shards).await;
        let session = &mut *self.session;
        if may_gain_rows && matches!(result, Ok(Answer::Done(Some(_)))) {
            let outer = session.reads.shards.replace(shards);
            let checked = session.reread(self.request, catalog).await;
            session.reads.shards = outer;
            checked?;
        }
        if let Some(sample) = session.reads.sample.take()
            && result.is_ok()
        {
            session.record_early_view(sample);
            Box::pin(session.use_views(statement, catalog, &[ShardId::PRIMARY])).await?;
        }
        result
    }
}

fn copied_bits(statement: &Statement, catalog: &Catalog) -> u64 {
    let names = statement.partial_tables(catalog).into_iter();
    names.fold(0, |bits, name| bits | Changes::bit(name.as_bytes()))
}

/// The copying can deadlock with a write. Outside a transaction it is then repeated.
const MAX_ATTEMPTS: u32 = 10;
