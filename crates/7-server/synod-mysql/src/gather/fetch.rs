//! Reads the rows of the copies into temporary files, up to the size limit.

use std::collections::BTreeMap;

use synod_mysql_wire::SqlError;
use synod_sql::{Fetch, Gathering};

use super::run::{Run, optional};
use crate::capture::Captured;
use crate::cursor::{CursorWriter, FULL, ROW_BYTES};
use crate::memory::BufferMemory;

/// The rows of one copy, each as SQL.
pub(super) struct Rows {
    pub file: CursorWriter,
    pub count: u64,
    /// What is left of the statement's limit.
    pub free_bytes: u64,
}

/// The copies that have been read.
#[derive(Default)]
pub(super) struct Copies {
    /// By their references.
    pub rows: BTreeMap<usize, Rows>,
    size_bytes: u64,
    key_memory: BufferMemory,
}

impl Run<'_, '_> {
    /// Reads the remaining copies. Stops at a large table that can stay on its shards, and returns the
    /// gathering for that.
    pub async fn fetch_all<'c>(
        &mut self,
        gathering: &mut Gathering<'c>,
        copies: &mut Copies,
    ) -> Result<Option<Gathering<'c>>, SqlError> {
        let max_bytes = self.session.router.max_gather_bytes;
        let few_rows = FEW_ROWS_MAX.min(max_bytes / LIMIT_BYTES_PER_FEW_ROW);
        loop {
            let candidates = gathering.candidates();
            for at in &candidates {
                if candidates.len() > 1 || gathering.is_whole(*at) {
                    self.estimate(gathering, *at).await?;
                }
            }
            let Some(at) = gathering.cheapest(&candidates) else { return Ok(None) };
            if gathering.has_alternative(at) {
                let expected_rows = gathering.expected_rows(at);
                if expected_rows <= few_rows && self.copy(gathering, at, few_rows, copies).await? {
                    continue;
                }
                if let Some(mut other) = gathering.without(at) {
                    let sent_rows = self.rows_to_send(&mut other).await?;
                    if sent_rows > few_rows
                        && (gathering.summarize(at) || sent_rows > expected_rows)
                        && self.copy(gathering, at, sent_rows, copies).await?
                    {
                        continue;
                    }
                    return Ok(Some(other));
                }
                gathering.summarize(at);
            }
            let max_rows = gathering.max_rows(at);
            if self.copy(gathering, at, max_rows, copies).await? {
                continue;
            }
            if gathering.is_required(at) {
                return Err(SqlError::refused(format_args!(
                    "with the rows of `{}` it would copy more than {max_bytes} bytes into temporary tables; \
                     {}, or raise --sql-max-gather-bytes. It needs these tables because {}",
                    gathering.table(at),
                    gathering.remedy(at),
                    self.reason
                )));
            }
            gathering.finish(at, false);
        }
    }

    /// About how many rows all shards together would get.
    async fn rows_to_send(&mut self, gathering: &mut Gathering<'_>) -> Result<u64, SqlError> {
        for at in gathering.required() {
            self.estimate(gathering, at).await?;
        }
        Ok(gathering.examined_rows().saturating_mul(self.catalog.shards.len() as u64))
    }

    /// Reads a reference and finishes it. False if it has more rows, or does not fit the size limit.
    async fn copy(
        &mut self,
        gathering: &mut Gathering<'_>,
        at: usize,
        max_rows: u64,
        copies: &mut Copies,
    ) -> Result<bool, SqlError> {
        // A copy that only provides keys leaves room for the others.
        let share = if gathering.is_required(at) { 1 } else { 2 };
        let free_bytes = (self.session.router.max_gather_bytes - copies.size_bytes) / share;
        let mut rows = Rows { file: CursorWriter::new(), count: 0, free_bytes };
        let fits = match self.fetch_rows(gathering, at, max_rows, &mut rows).await {
            Err(SqlError { code: FULL, .. }) => false,
            result => result?,
        };
        copies.key_memory.grow_to(&self.session.shards.account, gathering.size_bytes())?;
        if fits {
            copies.size_bytes += free_bytes - rows.free_bytes;
            copies.rows.insert(at, rows);
            gathering.finish(at, true);
        } else {
            gathering.discard(at);
        }
        Ok(fits)
    }

    /// False if they are too many.
    async fn fetch_rows(
        &mut self,
        gathering: &mut Gathering<'_>,
        at: usize,
        max_rows: u64,
        rows: &mut Rows,
    ) -> Result<bool, SqlError> {
        if let Some(count) = gathering.rows_to_lock(at) {
            return self.lock_first_rows(gathering, at, count, rows).await.map(|()| true);
        }
        let max_rows = max_rows.min(rows.free_bytes / ROW_BYTES);
        if gathering.min_rows(at) > max_rows {
            return Ok(false);
        }
        for fetch in gathering.fetches(at, max_rows + 1) {
            let captured = self.fetch(&fetch, rows.free_bytes).await?;
            if rows.count + captured.row_count > max_rows {
                return Ok(false);
            }
            rows.add(captured, gathering, at).await?;
        }
        Ok(true)
    }

    async fn estimate(&mut self, gathering: &mut Gathering<'_>, at: usize) -> Result<(), SqlError> {
        let Some(fetch) = gathering.estimate_query(at) else { return Ok(()) };
        let plans = self.explain(&fetch).await;
        let is_outside = self.session.describing_opens_view();
        let plans = if is_outside { optional(plans)? } else { Some(plans?) };
        let Some(mut plans) = plans else { return Ok(()) };
        let column =
            plans.columns.iter().cloned().enumerate().find(|(_, column)| column.name == b"rows");
        let (position, column) = column.ok_or_else(SqlError::malformed)?;
        let (mut row_count, mut sorts) = (0u64, false);
        while let Some(plan) = plans.next_row()? {
            let rows =
                plan[position].and_then(|cell| match column.kind.binary_integer(cell, true) {
                    Some(rows) if !fetch.parameters().is_empty() => rows.try_into().ok(),
                    _ => str::from_utf8(cell).ok()?.split(' ').next()?.parse().ok(),
                });
            row_count = row_count.saturating_add(rows.unwrap_or(0));
            sorts |=
                plan.last().copied().flatten().is_some_and(|extra| extra.ends_with(b"filesort"));
        }
        gathering.set_estimate(at, row_count, sorts);
        Ok(())
    }

    /// Runs an `EXPLAIN`, on other connections if it would take the transaction's snapshot. Those connections
    /// do not see the session's temporary tables.
    pub async fn explain(&mut self, fetch: &Fetch) -> Result<Captured, SqlError> {
        if !self.session.describing_opens_view() {
            return self.fetch(fetch, u64::MAX).await;
        }
        let suspended = Box::new(self.leave_transaction(None));
        let plans = self.fetch(fetch, u64::MAX).await;
        Box::pin(self.resume(Some(*suspended))).await;
        plans
    }

    pub async fn fetch(&mut self, fetch: &Fetch, max_bytes: u64) -> Result<Captured, SqlError> {
        self.check_killed()?;
        self.session.run_fetch(self.request, self.catalog, fetch, max_bytes).await
    }
}

impl Rows {
    pub async fn add(
        &mut self,
        mut captured: Captured,
        gathering: &mut Gathering<'_>,
        at: usize,
    ) -> Result<(), SqlError> {
        let mut values = Vec::new();
        while let Some(row) = captured.next_row()? {
            let size_bytes =
                row.iter().flatten().map(|cell| cell.len() as u64).sum::<u64>() + ROW_BYTES;
            self.free_bytes = self.free_bytes.saturating_sub(size_bytes);
            values.clear();
            gathering.add_row(at, &row, &mut values)?;
            self.file.write_row(&values)?;
            self.count += 1;
            if self.count.is_multiple_of(ROWS_PER_TURN) {
                tokio::task::yield_now().await;
            }
        }
        Ok(())
    }
}

/// Copying this many rows takes about as long as creating a few tables on each shard.
const FEW_ROWS_MAX: u64 = 1000;
/// Under a low size limit, fewer rows count as few.
const LIMIT_BYTES_PER_FEW_ROW: u64 = 16 << 10;
/// Other sessions share the thread.
const ROWS_PER_TURN: u64 = 1024;
