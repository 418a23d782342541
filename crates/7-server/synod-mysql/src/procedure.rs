//! Runs `CALL` and compound statements, and takes over the transaction and the variables that they leave.
//!
//! A server lets no program end an XA branch. One that may do so gets a plain transaction on the primary
//! shard, if the open transaction can be ended first without a visible effect.

use std::collections::BTreeSet;

use synod_mysql_wire::{SqlError, code};
use synod_sql::{ProgramNeed, ShardId, SnapshotMode, TransactionControl, quote_text};

use crate::client::Outcome;
use crate::session::Session;
use crate::statement::Request;
use crate::transaction::rolled_back;

impl Session<'_> {
    pub async fn run_program(&mut self, request: Request<'_>) -> Result<Outcome, SqlError> {
        let is_in_transaction = self.shards.transaction.is_some() || !self.settings.autocommit;
        let modes = [self.shards.snapshot_mode(), self.shards.next_snapshot_mode];
        let mut may_end = false;
        if is_in_transaction && self.shards.uses_xa(ShardId::PRIMARY) {
            may_end = self.shards.client_xa.is_none()
                && self.leave_xa_for(request.statement.sql()).await?;
        } else if self.shards.transaction.is_some()
            && !self.shards.has_table_locks
            && !self.shards.defers_start
            && !self.router.cluster.store.catalog().tables.is_empty()
        {
            may_end = self.transaction_control(request.statement.sql()).await?.may_end;
        }
        let has_other_writes = self.shards.held.iter().any(|held| {
            held.shard != ShardId::PRIMARY && held.branch.as_ref().is_some_and(|it| it.has_written)
        });
        if may_end && has_other_writes {
            self.shards.rollback().await;
            return Err(rolled_back("a procedure cannot commit the writes to other shards"));
        }
        // The program may leave this transaction or the next one, and the global mode is right for both.
        if may_end && modes.contains(&SnapshotMode::Global) {
            self.shards.begin().snapshot_mode = SnapshotMode::Global;
        }
        // The program's savepoints and the router's would delete each other.
        let catalog = self.router.cluster.store.catalog();
        let is_marked = may_end
            && !Box::pin(self.router.program_reads(request.statement, &catalog))
                .await?
                .uses_savepoints;
        if is_marked {
            self.shards.join(ShardId::PRIMARY).await?;
            self.shards.get(ShardId::PRIMARY).execute(CALL_SAVEPOINT).await?;
        }
        let result = self.run_session_statement(request).await;
        self.programs.may_undo_copies = false;
        if result.as_ref().is_err_and(|error| error.code == code::DEADLOCK) {
            self.shards.rollback().await;
        }
        let mut adopted = self.adopt_state().await;
        let has_views =
            self.shards.transaction.as_ref().is_some_and(|open| open.views.may_be_open());
        if adopted.is_ok() && is_marked && has_views {
            adopted = self.drop_views_if_restarted().await;
        } else if may_end && has_views {
            self.shards.begin().views.invalidate_others();
        }
        result.and_then(|outcome| adopted.map(|()| outcome))
    }

    /// The views of the other shards are too old for a transaction that the program has started.
    async fn drop_views_if_restarted(&mut self) -> Result<(), SqlError> {
        let release = format!("RELEASE {CALL_SAVEPOINT}");
        match self.shards.execute_on(|held| held.shard == ShardId::PRIMARY, &release).await {
            Err(error) if error.code == code::DOES_NOT_EXIST => {
                self.shards.keep_only_primary().await
            }
            released => released,
        }
    }

    /// True if it has left XA.
    async fn leave_xa_for(&mut self, sql: &[u8]) -> Result<bool, SqlError> {
        let has_snapshot = self.diagnostics.in_transaction
            && self.shards.has_snapshot(self.settings.repeats_reads);
        let control = self.transaction_control(sql).await?;
        let needs_snapshot = has_snapshot
            && (control.has_branches || self.programs.needs.contains(&ProgramNeed::Query));
        let is_serializable =
            self.settings.variables.values().any(|value| value == "'SERIALIZABLE'");
        let open = self.shards.begin();
        let characteristics = open.characteristics;
        let reads_lock =
            characteristics.isolation.map_or(is_serializable, |level| level == "SERIALIZABLE");
        let has_locks = open.may_have_locks || reads_lock && open.is_started;
        if control.commits_first || control.may_end && !has_locks && !needs_snapshot {
            let savepoints = open.savepoints.clone();
            self.shards.commit().await?;
            let new = self.shards.begin();
            (new.characteristics, new.savepoints, new.is_plain) =
                (characteristics, savepoints, true);
            (new.is_started, new.may_take_snapshot) = (true, false);
            return Ok(true);
        }
        Ok(false)
    }

    /// Includes the procedures that the statement calls, at any depth.
    async fn transaction_control(&mut self, sql: &[u8]) -> Result<TransactionControl, SqlError> {
        let (catalog, mode) = (self.router.cluster.store.catalog(), self.settings.mode);
        let (mut control, mut seen) =
            (TransactionControl::of(sql, &catalog, mode), BTreeSet::new());
        let is_call = !sql.contains(&b';');
        self.shards.acquire(&catalog, ShardId::PRIMARY, &self.settings.variables).await?;
        // Without `autocommit`, the query could otherwise start a transaction of its own.
        self.shards.begin();
        self.shards.join(ShardId::PRIMARY).await?;
        let mut second = Box::pin(self.connection_to_describe(ShardId::PRIMARY, None)).await?;
        let connection = second.as_mut().unwrap_or(self.shards.get(ShardId::PRIMARY));
        let mut reads_after_rollback = control.rollbacks.may_precede_read;
        while let Some(name) = control.calls.pop() {
            let query = format!(
                "SELECT ROUTINE_DEFINITION FROM information_schema.ROUTINES WHERE ROUTINE_TYPE = 'PROCEDURE' \
                 AND ROUTINE_SCHEMA = {} AND ROUTINE_NAME = {} LIMIT 1",
                quote_text(catalog.database()),
                quote_text(&name)
            );
            if seen.insert(name)
                && let Some(row) = connection.query(query).await?.pop()
            {
                let called =
                    TransactionControl::of(row.bytes(0).unwrap_or_default(), &catalog, mode);
                let is_outermost = is_call && seen.len() == 1;
                control.commits_first |= called.commits_first && is_outermost;
                control.has_branches |= called.has_branches && !control.may_end;
                control.may_end |= called.may_end;
                control.calls.extend(called.calls);
                reads_after_rollback |=
                    called.rollbacks.may_precede_read || called.rollbacks.has_any && !is_outermost;
            }
        }
        self.programs.may_undo_copies = reads_after_rollback && !control.commits_first;
        Ok(control)
    }

    async fn adopt_state(&mut self) -> Result<(), SqlError> {
        let is_plain = !self.shards.uses_xa(ShardId::PRIMARY);
        let Some(held) = self.shards.held.iter_mut().find(|held| held.shard == ShardId::PRIMARY)
        else {
            return Ok(());
        };
        if held.is_lost() {
            return Ok(());
        }
        // The router's own changes, such as for `SET TRANSACTION`, must not count as the program's.
        held.connection.set_variables(&self.settings.variables).await?;
        let settings = self.settings.after_program(&mut held.connection).await;
        let is_open = held.connection.is_in_transaction();
        if let Some(branch) = held.branch.as_mut().filter(|_| is_plain) {
            // The program may have ended it.
            branch.is_open = is_open;
        }
        match (is_open, held.branch.is_some()) {
            (true, false) => self.shards.adopt_transaction(),
            (false, true) if !self.shards.defers_start => self.shards.commit().await?,
            _ => {}
        }
        self.settings = settings?;
        Ok(())
    }
}

/// It is gone if the program has ended the transaction.
const CALL_SAVEPOINT: &str = "SAVEPOINT _synod_call";
