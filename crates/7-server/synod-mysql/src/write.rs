//! Runs a statement that changes distributed tables, on all its shards or on none.

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use synod_mysql_shards::{Head, Row};
use synod_mysql_wire::{Column, OkPacket, SqlError, code};
use synod_sql::{Catalog, Query, ShardId, UniqueCheck, Write};

use crate::client::Outcome;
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
}

impl Session<'_> {
    pub async fn write(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        write: &Write<'_>,
    ) -> Result<Outcome, SqlError> {
        let mut outcome = match (&write.queries[..], &write.unique_checks[..]) {
            ([query], []) if write.guard.is_none() => {
                self.send(request, query).await?;
                let outcome = self.relay(catalog, query.shard).await?;
                self.end_part(query.shard, outcome.rows.is_some()).await?;
                self.save_last_insert_id(request, write).await?;
                outcome
            }
            _ => Box::pin(self.write_atomically(request, write)).await?,
        };
        if let Some(id) = write.generated_id.filter(|id| has_inserted(&outcome, *id)) {
            (outcome.ok.insert_id, self.diagnostics.last_insert_id) = (id, id);
        }
        Ok(outcome)
    }

    async fn write_atomically(
        &mut self,
        request: Request<'_>,
        write: &Write<'_>,
    ) -> Result<Outcome, SqlError> {
        let mut variables = self.settings.variables.clone();
        if write.is_copied && !variables.contains_key("timestamp") {
            let time = self.router.cluster.store.kv().node().clock().get();
            let now =
                time.or(std::time::UNIX_EPOCH.elapsed().ok()).unwrap_or_default().as_secs_f64();
            Arc::make_mut(&mut variables).insert("timestamp".into(), format!("{now:.6}"));
        }
        if self.shards.has_table_locks {
            // The only way to start a transaction that keeps the locks.
            Arc::make_mut(&mut variables).insert("autocommit".into(), "0".into());
        }
        for query in &write.queries {
            self.shards.get(query.shard).set_variables(&variables).await?;
        }
        let mut parts = if self.shards.transaction.is_some() {
            self.shards.set_savepoint(STATEMENT_SAVEPOINT).await?;
            let parts = self.write_parts(request, write).await;
            if parts.as_ref().is_err_and(|error| error.code != code::DEADLOCK)
                && !self.shards.has_lost_branch()
            {
                self.shards.end_savepoint(STATEMENT_SAVEPOINT, true).await?;
            }
            parts?
        } else {
            self.shards.begin();
            let parts = self.write_parts(request, write).await;
            self.handle.end_statement().await;
            match parts {
                Ok(_) => self.shards.commit().await?,
                Err(_) => self.shards.rollback().await,
            }
            parts?
        };
        if write.is_copied {
            parts.truncate(1);
        }
        self.write_combined(parts, &write.row_order).await
    }

    /// One shard after another, so that two statements take their locks in the same order.
    async fn write_parts(
        &mut self,
        request: Request<'_>,
        write: &Write<'_>,
    ) -> Result<Vec<Part>, SqlError> {
        if let Some(guard) = &write.guard {
            for query in &guard.queries {
                if !self.read_rows(request, query).await?.is_empty() {
                    return Err(guard.error.clone());
                }
            }
        }
        let mut parts = Vec::new();
        for query in &write.queries {
            parts.push(self.run_part(request, query).await?);
        }
        self.save_last_insert_id(request, write).await?;
        if parts.iter().any(|part| part.ok.affected_rows > 0 || !part.rows.is_empty()) {
            for check in &write.unique_checks {
                self.check_unique(request, check).await?;
            }
        }
        Ok(parts)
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

    /// Distributed tables have no triggers, so a shard that reports no row has changed nothing.
    async fn end_part(&mut self, shard: ShardId, has_rows: bool) -> Result<(), SqlError> {
        let held = self.shards.held(shard);
        if let Some(branch) = &mut held.branch {
            branch.has_written |= has_rows || held.connection.last_ok().affected_rows > 0;
        }
        self.save_warnings(shard).await.map(drop)
    }

    /// Two transactions that write the same value wait here for each other's rows, so one of them fails.
    async fn check_unique(
        &mut self,
        request: Request<'_>,
        check: &UniqueCheck<'_>,
    ) -> Result<(), SqlError> {
        let mut owners = BTreeMap::new();
        for query in &check.queries {
            for row in self.read_rows(request, query).await? {
                if *owners.entry(row.clone()).or_insert(query.shard) != query.shard {
                    let message =
                        format!("Duplicate entry '{}' for key '{}'", row.text(0), check.key_name);
                    return Err(SqlError::new(code::DUPLICATE_ENTRY, message));
                }
            }
        }
        Ok(())
    }

    async fn read_rows(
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

const STATEMENT_SAVEPOINT: &str = "_synod_statement";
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
