//! Checks a gathered query that must see the writes of its own `READ COMMITTED` transaction.
//!
//! InnoDB gives each of its steps a new view. So the rows are read again after the last step: if they are
//! the same, they were current when that step ran, unless they were changed and changed back. The second
//! of such commits would be in a binlog. If the tables keep being written, shared locks rule it out instead.

use std::sync::Arc;

use synod_mysql_wire::{Format, SqlError};
use synod_sql::{Catalog, Changes, Fetch, ShardId, Statement};

use super::binlog::Position;
use super::overlap::overlapped;
use crate::capture::Captured;
use crate::cursor::{CursorWriter, FULL};
use crate::session::Session;
use crate::statement::Request;

#[derive(Default)]
pub(super) struct Rereads {
    /// The steps so far, each with the digest of its rows. `None` unless they must be checked.
    steps: Option<Vec<(Fetch, u64)>>,
    takes_locks: bool,
    /// The locks also apply to volatile steps, and under `READ UNCOMMITTED`.
    locks_every_step: bool,
    /// From before the first step.
    positions: Vec<Position>,
}

impl Rereads {
    /// Makes the steps take shared locks. With `is_checked`, they are recorded for a second reading.
    pub(super) fn with_locks(is_checked: bool) -> Self {
        let steps = is_checked.then(Vec::new);
        Rereads { steps, takes_locks: true, locks_every_step: true, positions: Vec::new() }
    }

    pub(super) fn stop_locking(&mut self) {
        self.takes_locks = false;
    }
}

impl Session<'_> {
    pub(super) async fn start_rereads(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        shards: &[ShardId],
        is_last_resort: bool,
    ) -> Result<(), SqlError> {
        // A function may change the rows itself. A procedure runs only after the second reading.
        let writes = statement.has_writing_program(catalog) && !statement.session_use().is_program;
        let mut rereads = Rereads { steps: (!writes).then(Vec::new), ..Rereads::default() };
        // `SKIP LOCKED` must not wait, and gives no consistent view on one server either.
        if !statement.skips_locked() {
            let locks = is_last_resort && self.shards.transaction.is_some();
            for shard in if locks { &[] } else { shards } {
                rereads.positions.extend(Position::current(&self.router.cluster, *shard).await?);
            }
            rereads.takes_locks = rereads.positions.len() < shards.len();
        }
        self.reads.rereads = rereads;
        Ok(())
    }

    /// Runs a step of the gathered statement in `request`.
    pub async fn run_fetch(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        fetch: &Fetch,
        max_bytes: u64,
    ) -> Result<Captured, SqlError> {
        let mut statement = fetch.parse(catalog)?;
        let is_checked = statement.is_plain_fetch() && self.isolation() != Some("READ-UNCOMMITTED");
        let Rereads { takes_locks, locks_every_step, .. } = self.reads.rereads;
        let is_checked = is_checked || locks_every_step && statement.is_unlocked_fetch();
        // Without locks, an `EXPLAIN` that looks up a unique key would take the transaction's snapshot.
        if takes_locks && (is_checked || locks_every_step && !statement.has_locking_read()) {
            statement = fetch.with_shared_locks().parse(catalog)?;
        }
        let parameters =
            Vec::from_iter(fetch.parameters().iter().map(|at| request.parameters[*at]));
        let format = if parameters.is_empty() { Format::Text } else { Format::Binary };
        let request = Request { statement: &statement, parameters: &parameters, format };
        // The step may be gathered in turn, with other parameters.
        let mut steps = self.reads.rereads.steps.take();
        let warnings = std::mem::take(&mut self.diagnostics.warnings);
        let variables = self.settings.variables.clone();
        if fetch.has_loose_columns {
            let modes = variables["sql_mode"].trim_matches('\'').split(',');
            // On MySQL, `ANSI` implies it. The other modes that it stands for are in the list.
            let modes = modes.filter(|mode| !matches!(*mode, "ONLY_FULL_GROUP_BY" | "ANSI"));
            let modes = format!("'{}'", Vec::from_iter(modes).join(","));
            Arc::make_mut(&mut self.settings.variables).insert("sql_mode".into(), modes);
        }
        let is_beside = self.reads.rereads.takes_locks && self.swap_second_connections();
        let captured = self.capture_into(request, CursorWriter::with_limit(max_bytes)).await;
        if is_beside {
            self.swap_second_connections();
        }
        (self.diagnostics.warnings, self.settings.variables) = (warnings, variables);
        let captured = captured.and_then(|mut captured| {
            if let Some(steps) = steps.as_mut().filter(|_| is_checked) {
                steps.push((fetch.clone(), captured.rows.digest()?));
            }
            Ok(captured)
        });
        self.reads.rereads.steps = steps;
        captured
    }

    pub(super) async fn reread(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
    ) -> Result<(), SqlError> {
        let mut tables = 0;
        for (fetch, digest) in self.reads.rereads.steps.take().unwrap_or_default() {
            let max_bytes = self.router.max_gather_bytes;
            let is_same = match self.run_fetch(request, catalog, &fetch, max_bytes).await {
                Err(error) if error.code == FULL => false,
                captured => captured?.rows.digest()? == digest,
            };
            if !is_same {
                return Err(overlapped());
            }
            let statement = fetch.parse(catalog)?;
            tables |= statement.table_bits(catalog);
            statement.object_names().for_each(|name| tables |= Changes::bit(&name));
        }
        let Rereads { positions, takes_locks, .. } = std::mem::take(&mut self.reads.rereads);
        for position in positions {
            if !takes_locks && position.may_precede_write(&self.router.cluster, tables).await? {
                return Err(overlapped());
            }
        }
        Ok(())
    }
}
