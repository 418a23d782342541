//! Creates and fills the temporary tables, runs the statement, and drops them.

use std::sync::atomic::Ordering::Relaxed;

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Gathering, Query, ShardId, TemporaryTable};

use super::fetch::{Copies, Rows};
use super::run::{Run, optional};
use crate::client::Outcome;

/// A table as a shard names it.
type Placed = (ShardId, TemporaryTable);

impl Run<'_, '_> {
    /// `None` if a check has shown that more rows are needed.
    pub async fn run_on_copies(
        &mut self,
        gathering: &mut Gathering<'_>,
        query: &Query<'_>,
        mut tables: Vec<TemporaryTable>,
        copies: Copies,
    ) -> Result<Option<Outcome>, SqlError> {
        let result = async {
            self.load(&[ShardId::PRIMARY], &mut tables, copies).await?;
            if !self.has_enough_rows(gathering).await? {
                return Ok(None);
            }
            self.check_killed()?;
            if self.request.statement.session_use().is_program {
                self.session.end_own_transaction().await?;
            }
            self.session.run_single(self.request, self.catalog, query).await.map(Some)
        }
        .await;
        self.unload(&[ShardId::PRIMARY], &tables, result.as_ref().err()).await;
        result
    }

    /// Puts the copies on the shards. [`Self::unload`] must follow, also after an error.
    pub async fn load(
        &mut self,
        shards: &[ShardId],
        tables: &mut [TemporaryTable],
        mut copies: Copies,
    ) -> Result<(), SqlError> {
        self.shard_for_router(ShardId::PRIMARY).await?;
        for shard in shards {
            self.shard_for_router(*shard).await?;
        }
        for table in &mut *tables {
            if self.session.programs.may_undo_copies
                && self.request.statement.session_use().is_program
            {
                table.use_engine_without_transactions(self.catalog.is_mariadb());
            }
            let shown = self.describe_original(table).await?;
            let placed = Vec::from_iter(shards.iter().map(|it| (*it, self.placed(table, *it))));
            let mut is_created = false;
            if shards == [ShardId::PRIMARY] && !table.original_columns.is_empty() {
                // It fails if a default refers to a column that is not copied.
                let created = self.on_each(&placed, &|it| it.create(true, &shown), b"").await;
                is_created = optional(created)?.is_some();
            }
            if !is_created {
                self.on_each(&placed, &|it| it.create(false, &shown), b"").await?;
            }
            let rows = copies.rows.remove(&table.reference).expect("each copy has been read");
            self.fill(&placed, rows).await?;
        }
        for shard in shards {
            self.shard(*shard).await?;
        }
        self.session.copies = tables.to_vec();
        Ok(())
    }

    pub async fn unload(
        &mut self,
        shards: &[ShardId],
        tables: &[TemporaryTable],
        error: Option<&SqlError>,
    ) {
        self.session.copies = Vec::new();
        if error.is_some_and(|error| error.code == code::DEADLOCK) {
            // The branch accepts no other statement.
            self.session.shards.rollback().await;
        }
        // No `KILL QUERY` may interrupt the `DROP`.
        self.session.handle.end_statement().await;
        for &shard in shards {
            let names = Vec::from_iter(tables.iter().flat_map(|it| self.placed(it, shard).names));
            if !names.is_empty()
                && self.session.shards.holds(shard)
                && self.drop_tables(shard, &names, error.is_some()).await.is_none()
            {
                let held = self.session.shards.held(shard);
                held.is_invalid = true;
                held.connection.close();
            }
        }
    }

    fn placed(&self, table: &TemporaryTable, shard: ShardId) -> TemporaryTable {
        table.in_database(&self.catalog.shards[&shard].database)
    }

    /// Reads the original's columns. Returns its `SHOW CREATE TABLE` if that is needed.
    async fn describe_original(&mut self, table: &mut TemporaryTable) -> Result<String, SqlError> {
        let connection = self.session.shards.get(ShardId::PRIMARY);
        // Outside of the session's transaction, its own temporary tables are out of reach.
        if let Some((columns, _)) = optional(connection.query_with_columns(table.select()).await)? {
            table.original_columns = columns;
            if self.catalog.is_mariadb() && table.may_have_json() {
                let sql = format!("SHOW CREATE TABLE {}", table.original);
                return Ok(connection.query_row(sql).await?.text(1));
            }
        }
        Ok(String::new())
    }

    async fn fill(&mut self, placed: &[Placed], rows: Rows) -> Result<(), SqlError> {
        let (mut file, mut row, mut values) =
            (rows.file.finish(rows.count)?, Vec::new(), Vec::new());
        let head_bytes = placed.iter().map(|(_, table)| table.insert().len()).max().unwrap_or(0);
        let max_bytes = self.session.settings.max_allowed_packet.saturating_sub(2 + head_bytes);
        loop {
            let has_row = file.read_row(&mut row)?;
            if !values.is_empty()
                && (!has_row || values.len() + row.len() > INSERT_BYTES.min(max_bytes))
            {
                self.check_killed()?;
                values.pop();
                self.on_each(placed, &TemporaryTable::insert, &values).await?;
                values.clear();
            }
            if !has_row {
                break;
            }
            if row.len() > max_bytes {
                return Err(SqlError::refused(format_args!(
                    "a row of {} is too large to copy into a temporary table; raise max_allowed_packet",
                    placed[0].1.original
                )));
            }
            values.extend_from_slice(&row);
            values.push(b',');
        }
        self.session.router.counters.gathered_rows.fetch_add(rows.count, Relaxed);
        for (shard, table) in placed {
            for sql in table.repeats() {
                self.session.shards.get(*shard).execute(sql).await?;
            }
        }
        Ok(())
    }

    /// Runs a statement for the table on all its shards at the same time.
    async fn on_each(
        &mut self,
        placed: &[Placed],
        head: &(dyn Fn(&TemporaryTable) -> String + Sync),
        tail: &[u8],
    ) -> Result<(), SqlError> {
        let (mut result, mut sent) = (Ok(()), Vec::new());
        for (shard, table) in placed {
            let sql = [head(table).as_bytes(), tail].concat();
            match self.session.shards.get(*shard).send_query(sql).await {
                Ok(()) => sent.push(*shard),
                Err(error) => result = Err(error),
            }
        }
        for shard in sent {
            result = result.and(self.session.shards.get(shard).read_ok().await.map(drop));
        }
        result
    }

    async fn has_enough_rows(&mut self, gathering: &mut Gathering<'_>) -> Result<bool, SqlError> {
        let mut has_enough = true;
        for (at, query) in gathering.checks()? {
            self.session.send(self.request, &query).await?;
            let (connection, mut row_count) = (self.session.shards.get(ShardId::PRIMARY), 0);
            connection.read_head().await?;
            while connection.read_row().await?.is_some() {
                row_count += 1;
            }
            has_enough &= gathering.passes(at, row_count);
        }
        Ok(has_enough)
    }

    async fn drop_tables(
        &mut self,
        shard: ShardId,
        names: &[String],
        has_failed: bool,
    ) -> Option<()> {
        self.session.shards.get(shard).is_usable().then_some(())?;
        // An error packet has no status.
        let has_ended = !has_failed
            && self.request.statement.session_use().is_program
            && !self.session.shards.get(shard).is_in_transaction();
        let sql = format!("DROP TEMPORARY TABLE IF EXISTS {}", names.join(", "));
        if !sql.is_ascii()
            || self.session.settings.variables.keys().any(|name| name.ends_with("_read_only"))
        {
            self.shard_for_router(shard).await.ok()?;
            self.session.handle.end_statement().await;
        }
        let connection = self.session.shards.get(shard);
        connection.execute(sql).await.ok()?;
        // Without `autocommit`, the `DROP` starts a transaction on MySQL. It is not the procedure's.
        if has_ended && connection.is_in_transaction() {
            connection.execute("COMMIT").await.ok()?;
        }
        Some(())
    }
}

const INSERT_BYTES: usize = 256 * 1024;
