//! Runs a statement that changes distributed tables, on all its shards or on none.

use std::collections::{BTreeSet, VecDeque};

use synod_mysql_shards::{Head, Row};
use synod_mysql_wire::{Column, OkPacket, SqlError, code};
use synod_sql::{Catalog, Context, Origin, Query, ShardId, Write};

use crate::client::Outcome;
use crate::insert_id::has_inserted_all;
use crate::isolation::{Attempts, OVERLAPPED, WriteCheck};
use crate::memory::BufferMemory;
use crate::session::Session;
use crate::statement::Request;

/// One shard's result. The rows of `RETURNING` wait here until the whole statement has succeeded.
#[derive(Default)]
struct Part {
    ok: OkPacket,
    columns: Vec<Column>,
    rows: VecDeque<Vec<u8>>,
    memory: BufferMemory,
    /// The result of [`Write::first_inserted`].
    first_id: Option<u64>,
}

impl Part {
    fn counts(&self) -> (u64, usize, &[u8]) {
        (self.ok.affected_rows, self.rows.len(), &self.ok.info)
    }
}

impl Session<'_> {
    pub async fn write(
        &mut self,
        request: Request<'_>,
        context: &Context<'_>,
        version: u64,
        write: &Write<'_>,
    ) -> Result<Outcome, SqlError> {
        let (catalog, is_alone) = (context.catalog, self.shards.transaction.is_none());
        if self.moved_followers().is_some() {
            Box::pin(self.check_matched_keys(request, context, write)).await?;
        }
        if self.may_read_copies_in_trigger(request.statement, catalog) {
            Box::pin(self.watch_trigger_reads(request.statement, catalog)).await?;
        }
        let mut outcome = match (&write.queries[..], &write.unique_checks[..]) {
            ([query], []) if write.guards.is_empty() && write.first_inserted.is_none() => {
                self.send(request, query).await?;
                let outcome = self.relay(catalog, query.shard).await?;
                self.record_tables(request, catalog, write, query.shard);
                self.end_part(query.shard, outcome.rows.is_some()).await?;
                self.save_last_insert_id(request, write).await?;
                outcome
            }
            _ => match Box::pin(self.write_in_turn(request, catalog, write)).await {
                Err(error)
                    if request.statement.origin() == Origin::Client
                        && (error.code == code::NOT_SUPPORTED
                            || ONE_ROW_ERRORS.contains(&error.code)
                                && write.last_part.is_some()
                                && write.queries.len() > 1
                            || error.code == code::DEADLOCK
                                && is_alone
                                && write.resolves_conflicts) =>
                {
                    return Box::pin(self.write_rows(request, context, version)).await;
                }
                result => result?,
            },
        };
        if let Some(id) = write
            .generated_id
            .filter(|id| write.first_inserted.is_none() && has_inserted(&outcome, *id))
        {
            (outcome.ok.insert_id, self.diagnostics.last_insert_id) = (id, id);
        }
        Ok(outcome)
    }

    async fn write_in_turn(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        write: &Write<'_>,
    ) -> Result<Outcome, SqlError> {
        let mut locks = Vec::new();
        let result = async {
            if write.resolves_conflicts
                && self.diagnostics.in_transaction
                && !self.shards.has_table_locks
            {
                self.lock_upsert(request, catalog, write, &mut locks).await?;
            }
            self.write_atomically(request, catalog, write).await
        }
        .await;
        self.unlock_upsert(&mut locks).await;
        result
    }

    /// A refusal means that it has changed nothing, and must run row by row.
    async fn write_atomically(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        write: &Write<'_>,
    ) -> Result<Outcome, SqlError> {
        let (variables, mut waits) = (self.unit_variables(write.is_copied), 0);
        for query in &write.queries {
            self.shards.get(query.shard).set_variables(&variables).await?;
        }
        if write.resolves_conflicts {
            self.require_no_conflict(
                request,
                catalog,
                &write.unique_checks,
                write.required_rows.is_some(),
            )
            .await?;
        }
        let mut attempts = Attempts::default();
        let mut parts = loop {
            let (unit, mut blocked) = (self.begin_unit().await?, None);
            let result = self.write_parts(request, catalog, write, &mut blocked).await;
            if !result.as_ref().is_err_and(|error| error.code == OVERLAPPED) {
                attempts.end_hold();
            }
            match (self.end_unit(unit, result).await, blocked) {
                (Err(error), _) if error.code == OVERLAPPED => attempts.repeat(self.router)?,
                (Err(error), Some(read))
                    if error.code == code::LOCK_WAIT_TIMEOUT && waits < MAX_WAITS =>
                {
                    waits += 1;
                    self.read_rows(request, &read).await?;
                }
                (result, _) => break result?,
            }
        };
        if write.is_copied {
            parts.truncate(1);
        }
        let last =
            write.last_part.filter(|_| write.generated_id.is_none()).and_then(|at| parts.get(at));
        let last_id = last.map(|part| part.ok.insert_id).filter(|id| *id != 0);
        let first_id = parts.iter().filter_map(|part| part.first_id).min();
        self.diagnostics.last_insert_id = first_id.unwrap_or(self.diagnostics.last_insert_id);
        let mut outcome = self.write_combined(parts, &write.row_order).await?;
        outcome.ok.insert_id = first_id.or(last_id).unwrap_or(outcome.ok.insert_id);
        Ok(outcome)
    }

    /// One shard after another, so that two statements take their locks in the same order.
    async fn write_parts(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        write: &Write<'_>,
        blocked: &mut Option<Query<'static>>,
    ) -> Result<Vec<Part>, SqlError> {
        let check = self.start_write_check(request.statement, catalog, write).await?;
        for query in &write.guards {
            if !self.read_rows(request, query).await?.is_empty() {
                return Err(SqlError::refused("it moves a row"));
            }
        }
        let (mut parts, mut written, mut row_count) = (Vec::new(), BTreeSet::new(), 0);
        for query in &write.queries {
            let part = self.run_part(request, query).await?;
            let count = part.ok.affected_rows + part.rows.len() as u64;
            if count > 0 {
                written.insert(query.shard);
                self.record_tables(request, catalog, write, query.shard);
            }
            row_count += count;
            // The other copies then have at least the rows that it has matched in the first.
            if let Some(WriteCheck { check, compares_copies: true }) = &check
                && parts.is_empty()
            {
                Box::pin(self.wait_for_decided(check)).await?;
            }
            parts.push(part);
        }
        if let Some(WriteCheck { check, compares_copies }) = &check
            && (!compares_copies || parts.iter().any(|part| part.counts() != parts[0].counts()))
        {
            Box::pin(self.finish_check(check)).await?;
        }
        self.save_last_insert_id(request, write).await?;
        if write.required_rows.is_some_and(|required| required != row_count) {
            return Err(SqlError::refused("its rows have conflicts among them"));
        }
        if write.resolves_conflicts {
            self.require_no_conflict(request, catalog, &write.unique_checks, false).await?;
        } else {
            for check in &write.unique_checks {
                self.check_unique(request, catalog, check, &written, blocked).await?;
            }
        }
        if let Some(sql) = &write.first_inserted {
            let is_complete = parts.iter().all(|part| has_inserted_all(&part.ok));
            for (part, query) in parts.iter_mut().zip(&write.queries) {
                if is_complete {
                    part.first_id = write.generated_id;
                } else if written.contains(&query.shard) {
                    part.first_id =
                        Box::pin(self.read_inserted_id(catalog, query.shard, sql)).await?;
                }
            }
        }
        if !written.is_empty() && self.moved_followers().is_some() {
            Box::pin(self.check_assigned_keys(request, catalog, write)).await?;
        }
        Ok(parts)
    }

    fn record_tables(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        write: &Write<'_>,
        shard: ShardId,
    ) {
        self.writes.last_shard = Some(shard);
        let Some(branch) = &mut self.shards.held(shard).branch else { return };
        let (statement, bits) = (request.statement, request.statement.table_bits(catalog));
        branch.tables.written |= bits;
        // A new primary key frees the old one, as a deletion does.
        let changes_key = !statement.inserts_rows()
            && write.unique_checks.iter().any(|check| check.key_name == "PRIMARY");
        if !write.is_copied && (statement.inserts_rows() || changes_key) {
            branch.tables.inserted |= statement.own_bits(catalog);
        }
        if !write.is_copied && (statement.deletes_rows() || changes_key) {
            branch.tables.deleted |= statement.cascade_bits(catalog);
        }
        if let Some(moves) = self.moved_followers() {
            moves.record_write(bits);
        }
    }

    /// For `LAST_INSERT_ID(expression)`.
    async fn save_last_insert_id(
        &mut self,
        request: Request<'_>,
        write: &Write<'_>,
    ) -> Result<(), SqlError> {
        if let [first, others @ ..] = &write.queries[..]
            && (others.is_empty() || write.is_copied)
            && request.statement.session_use().last_insert_id
        {
            self.diagnostics.last_insert_id =
                self.shards.get(first.shard).take_last_insert_id().await?;
        }
        Ok(())
    }

    pub async fn broadcast(
        &mut self,
        request: Request<'_>,
        queries: &[Query<'_>],
    ) -> Result<Outcome, SqlError> {
        let mut parts = Vec::new();
        for query in queries {
            parts.push(self.run_part(request, query).await?);
        }
        self.write_combined(parts, &[]).await
    }

    async fn run_part(
        &mut self,
        request: Request<'_>,
        query: &Query<'_>,
    ) -> Result<Part, SqlError> {
        self.send(request, query).await?;
        let (account, mut reserved) = (self.shards.account.clone(), Ok(()));
        let (connection, mut part, mut bytes) = (self.shards.get(query.shard), Part::default(), 0);
        if let Head::Columns(columns) = connection.read_head().await? {
            part.columns = columns;
            while let Some(row) = connection.read_row().await? {
                bytes += row.len() + size_of::<Vec<u8>>();
                if bytes <= MAX_RETURNING_BYTES && reserved.is_ok() {
                    reserved = part.memory.grow_to(&account, bytes);
                    part.rows.push_back(row.to_vec());
                }
            }
        }
        reserved?;
        if bytes > MAX_RETURNING_BYTES {
            let limit = MAX_RETURNING_BYTES >> 20;
            return Err(SqlError::refused(format!(
                "it returns over {limit} MiB from one of several shards"
            )));
        }
        part.ok = connection.last_ok().clone();
        self.end_part(query.shard, !part.rows.is_empty()).await?;
        Ok(part)
    }

    /// Without a trigger that writes other tables, a shard that reports no row has changed nothing.
    async fn end_part(&mut self, shard: ShardId, has_rows: bool) -> Result<(), SqlError> {
        let held = self.shards.held(shard);
        if let Some(branch) = &mut held.branch {
            branch.has_written |= has_rows
                || held.connection.last_ok().affected_rows > 0
                || self.may_run_stored_program
                    && shard == ShardId::PRIMARY
                    && !self.router.cluster.store.catalog().programs.0.is_empty();
        }
        self.save_warnings(shard).await.map(drop)
    }

    pub async fn read_rows(
        &mut self,
        request: Request<'_>,
        query: &Query<'_>,
    ) -> Result<Vec<Row>, SqlError> {
        self.send(request, query).await?;
        Ok(self.shards.get(query.shard).read_result(request.format).await?.1)
    }

    async fn write_combined(
        &mut self,
        mut parts: Vec<Part>,
        row_order: &[usize],
    ) -> Result<Outcome, SqlError> {
        let ok = parts.iter().map(|part| part.ok.clone()).reduce(add).unwrap_or_default();
        let Some(first) = parts.first().filter(|first| !first.columns.is_empty()) else {
            return Ok(Outcome { ok, rows: None });
        };
        self.client.write_head(&first.columns, self.status());
        let mut rows = Vec::from_iter(
            row_order.iter().filter_map(|index| parts.get_mut(*index)?.rows.pop_front()),
        );
        rows.extend(parts.iter_mut().flat_map(|part| part.rows.drain(..)));
        for row in &rows {
            self.client.write_row(row).await?;
        }
        Ok(Outcome { ok, rows: Some(rows.len() as u64) })
    }
}

/// Whether a row with a generated ID was stored, rather than ignored or turned into an update.
/// A shard reports the ID of the last row that it wrote.
fn has_inserted(outcome: &Outcome, first_id: u64) -> bool {
    let OkPacket { affected_rows, insert_id, info, .. } = &outcome.ok;
    let has_no_duplicates = String::from_utf8_lossy(info).contains("Duplicates: 0 ");
    outcome
        .rows
        .map_or(*affected_rows > 0 && (*insert_id >= first_id || has_no_duplicates), |rows| {
            rows > 0
        })
}

fn add(first: OkPacket, second: OkPacket) -> OkPacket {
    let [left, right] = [&first, &second].map(|ok| String::from_utf8_lossy(&ok.info));
    let word = |(left, right): (&str, &str)| match (left.parse::<u64>(), right.parse::<u64>()) {
        (Ok(left), Ok(right)) => Some((left + right).to_string()),
        _ => (left == right).then(|| left.to_owned()),
    };
    let info: Option<Vec<String>> = left.split(' ').zip(right.split(' ')).map(word).collect();
    OkPacket {
        affected_rows: first.affected_rows + second.affected_rows,
        insert_id: first.insert_id.max(second.insert_id),
        status: 0,
        warnings: first.warnings.saturating_add(second.warnings),
        info: info.unwrap_or_default().join(" ").into(),
    }
}

/// How often a statement is undone and repeated for other writers of its unique values.
const MAX_WAITS: usize = 50;
/// A forbidden NULL, and MariaDB's failed `CHECK`. Where these are warnings for an `INSERT` of several rows,
/// they are still errors for a shard that gets only one of them.
pub(crate) const ONE_ROW_ERRORS: [u16; 2] = [1048, 4025];
const MAX_RETURNING_BYTES: usize = 64 << 20;

#[cfg(test)]
mod tests {
    use super::*;

    fn ok(affected_rows: u64, insert_id: u64, info: &str) -> OkPacket {
        OkPacket { affected_rows, insert_id, info: info.into(), ..OkPacket::default() }
    }

    #[test]
    fn the_results_of_shards_add_up_unless_their_texts_differ() {
        let first = ok(1, 9, "Rows matched: 2  Changed: 1");
        let sum = add(first.clone(), ok(9, 4, "Rows matched: 9  Changed: 9"));
        assert_eq!(sum, ok(10, 9, "Rows matched: 11  Changed: 10"));
        assert_eq!(add(first, ok(1, 0, "")), ok(2, 9, ""));
    }

    #[test]
    fn a_generated_id_counts_only_if_its_row_was_inserted() {
        let results =
            [ok(1, 7, ""), ok(0, 0, ""), ok(2, 3, ""), ok(2, 3, "Duplicates: 0  Warnings: 0")];
        let inserted = results.map(|ok| has_inserted(&Outcome { ok, rows: None }, 7));
        assert_eq!(inserted, [true, false, false, true]);
    }
}
