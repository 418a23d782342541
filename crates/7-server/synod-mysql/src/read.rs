//! Sends queries to shards, and streams their results to the client: unchanged from one shard, or merged.

use std::collections::BTreeMap;

use synod_base::lock;
use synod_mysql_shards::Head;
use synod_mysql_wire::{Column, Format, OkPacket, SqlError, code, status};
use synod_sql::{
    Catalog, Gather, Kind, Merge, Merger, ProgramNeed, Query, SessionUse, ShardId, Step,
};

use crate::client::Outcome;
use crate::cursor::{CursorWriter, FULL};
use crate::isolation::OVERLAPPED;
use crate::isolation::wait_for_window_lock;
use crate::memory::BufferMemory;
use crate::program_counts::restore_counts;
use crate::session::Session;
use crate::statement::Request;
use crate::transaction::rolled_back;

impl Session<'_> {
    /// Starts a query on an acquired connection, inside the session's transaction.
    pub async fn send(&mut self, request: Request<'_>, query: &Query<'_>) -> Result<(), SqlError> {
        let bound = match request.format {
            _ if !self.has_collated_arguments => None,
            Format::Text => request
                .statement
                .bind_collated_arguments(&query.sql, &self.router.cluster.store.catalog())?,
            Format::Binary => request.statement.check_collated_arguments().map(|()| None)?,
        };
        if self.reads.shards.as_ref().is_some_and(|shards| !shards.contains(&query.shard)) {
            return Err(rolled_back("a shard was unavailable when the statement began"));
        }
        let (statement, is_open) = (request.statement, self.shards.transaction.is_some());
        let may_commit = if is_open {
            self.shards.join(query.shard).await?;
            (statement.session_use().is_program || matches!(statement.kind(), Kind::Set(_)))
                && !self.shards.uses_xa(query.shard)
        } else {
            *statement.kind() == Kind::Write || self.may_run_stored_program
        };
        if may_commit && (!self.router.windows.is_empty() || self.router.shares_windows()) {
            let catalog = self.router.cluster.store.catalog();
            if is_open
                || *statement.kind() == Kind::Write
                || statement.has_writing_program(&catalog)
            {
                let tables = if is_open { u64::MAX } else { statement.table_bits(&catalog) };
                Box::pin(self.router.windows.wait(tables)).await;
                if self.router.shares_windows() {
                    Box::pin(wait_for_window_lock(self.shards.get(query.shard))).await?;
                }
            }
        }
        let needs = self.session_use(request, query.shard);
        let held = self.shards.held(query.shard);
        held.is_pinned |= needs.pins_connection;
        let connection = &mut held.connection;
        if self.may_run_stored_program {
            connection.reserve().await?;
        }
        if needs.last_insert_id || needs.pins_connection {
            connection.set_last_insert_id(self.diagnostics.last_insert_id).await?;
            connection.forget_last_insert_id();
        } else if *request.statement.kind() == Kind::Write {
            connection.set_last_insert_id(0).await?;
        }
        if !self.programs.needs.is_empty() && query.shard == ShardId::PRIMARY {
            Box::pin(self.enter_programs(request, query)).await?;
        }
        let may_lock = request.statement.may_lock_rows()
            || self.writes.unit_depth > 0
            || self.shards.transaction.is_some() && self.isolation() == Some("SERIALIZABLE");
        let connection = self.shards.get(query.shard);
        connection.check_settings_for(&query.sql)?;
        connection.count_statement();
        let id = connection.greeting().connection_id;
        lock(&self.handle.activity).on_query(query.shard, id, may_lock, needs.is_program);
        match (request.format, &query.parameters) {
            (Format::Text, _) => {
                connection.send_query(bound.as_deref().unwrap_or(&query.sql)).await
            }
            (Format::Binary, None) => connection.send_execute(&query.sql, request.parameters).await,
            (Format::Binary, Some(positions)) => {
                let parameters = Vec::from_iter(positions.iter().map(|at| request.parameters[*at]));
                connection.send_execute(&query.sql, &parameters).await
            }
        }
    }

    /// Gives the query's programs the session's values, or refuses it.
    async fn enter_programs(
        &mut self,
        request: Request<'_>,
        query: &Query<'_>,
    ) -> Result<(), SqlError> {
        let needs = request.statement.program_needs(&self.router.cluster.store.catalog());
        let (connection, own) = (self.shards.get(query.shard), &self.diagnostics);
        let row_count = needs.contains(&ProgramNeed::RowCount).then_some(own.row_count);
        let found_rows = needs.contains(&ProgramNeed::FoundRows).then_some(own.found_rows);
        if row_count.is_some() || found_rows.is_some() {
            if request.format == Format::Binary {
                connection.prepare(&query.sql).await?;
            }
            restore_counts(connection, row_count, found_rows).await?;
        }
        let is_open = connection.is_in_transaction();
        if needs.contains(&ProgramNeed::InTransaction) && is_open && !own.in_transaction {
            return Err(SqlError::refused(
                "its program reads @@in_transaction, and would see a transaction that the router needs \
                 for this statement; run it after BEGIN",
            ));
        }
        Ok(())
    }

    /// Includes what the statement's stored programs need.
    pub fn session_use(&self, request: Request<'_>, shard: ShardId) -> SessionUse {
        let mut needs = request.statement.session_use();
        needs.pins_connection |= self.programs.is_checked
            && shard == ShardId::PRIMARY
            && request.statement.has_stateful_program(&self.router.cluster.store.catalog());
        needs
    }

    /// Runs anything but a write to a distributed table.
    pub async fn run_single(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        query: &Query<'_>,
    ) -> Result<Outcome, SqlError> {
        let (kind, needs) = (request.statement.kind(), self.session_use(request, query.shard));
        self.send(request, query).await?;
        let result = match needs.loads_file {
            true => Box::pin(self.relay_file(request.statement, catalog, query.shard)).await,
            false => self.relay(catalog, query.shard).await,
        };
        let held = self.shards.held(query.shard);
        if let Some(branch) = &mut held.branch {
            branch.has_written |= *kind == Kind::Write
                || self.may_run_stored_program && request.statement.has_writing_program(catalog);
        }
        // An OK packet has the same field for an explicit ID, which does not count.
        let has_no_id = |outcome: &Outcome| outcome.ok.insert_id == 0 && outcome.rows.is_none();
        let is_passed = needs.last_insert_id || needs.pins_connection;
        let may_have_id =
            is_passed || (*kind == Kind::Write && !result.as_ref().is_ok_and(has_no_id));
        let may_have_id = may_have_id || needs.loads_file;
        if may_have_id {
            held.connection.forget_last_insert_id();
        }
        if result.is_ok() {
            self.save_warnings(query.shard).await?;
        }
        let outcome = result?;
        let has_query = needs.is_program && self.programs.needs.contains(&ProgramNeed::Query);
        if needs.calculates_found_rows || has_query || request.statement.may_skip_rows() {
            Box::pin(self.save_found_rows(std::slice::from_ref(query))).await?;
        }
        if may_have_id {
            let id = Box::pin(self.shards.get(query.shard).take_last_insert_id()).await?;
            if is_passed || id != 0 {
                self.diagnostics.last_insert_id = id;
            }
        }
        if let Kind::Set(names) = kind {
            let connection = self.shards.get(query.shard);
            if !request.statement.next_transaction().is_empty() {
                // It makes the shard forget them. The session applies them to its next connections.
                Box::pin(connection.execute("COMMIT")).await?;
            }
            self.settings = Box::pin(self.settings.after_set(connection, names)).await?;
        }
        Ok(outcome)
    }

    /// Copies a shard's response to the client, except for its last packet.
    pub async fn relay(&mut self, catalog: &Catalog, shard: ShardId) -> Result<Outcome, SqlError> {
        let (connection, client) = (self.shards.get(shard), &mut self.client);
        let is_renamed = catalog.shards[&shard].database != catalog.database();
        loop {
            let (count, mut rows) = (connection.read_column_count().await?, 0);
            if count > 0 {
                client.write_column_count(count);
                for _ in 0..count {
                    let definition = connection.read_definition().await?;
                    if is_renamed || !self.copies.is_empty() {
                        let mut column = Column::decode(definition)?;
                        rename_database(&mut column, catalog, shard);
                        self.copies.iter().for_each(|table| table.restore(&mut column));
                        client.write_head_packet(&column.encode());
                    } else {
                        client.write_head_packet(definition);
                    }
                }
                client.write_head_packet(&connection.read_end_of_definitions().await?);
                while let Some(row) = connection.read_row().await? {
                    if let Err(error) = client.write_row(row).await {
                        if client.cursor.is_some() {
                            Box::pin(connection.skip_response(true)).await?;
                        }
                        return Err(error);
                    }
                    rows += 1;
                }
            }
            let outcome =
                Outcome { ok: connection.last_ok().clone(), rows: (count > 0).then_some(rows) };
            if outcome.ok.status & status::MORE_RESULTS == 0 {
                return Ok(outcome);
            }
            client.write_end(&outcome);
        }
    }

    /// A merge that is refused before the client has a row must be gathered instead.
    pub async fn try_scatter(
        &mut self,
        request: Request<'_>,
        catalog: &Catalog,
        queries: &[Query<'_>],
        merge: Merge,
    ) -> Result<Result<Outcome, Gather>, SqlError> {
        let (mut heads, mut sent, mut has_answered) = (Vec::new(), 0, false);
        let mut result = async {
            // Locks that are taken in the order of shards cannot deadlock with each other.
            let is_locking = request.statement.has_locking_read();
            for batch in queries.chunks(if is_locking { 1 } else { usize::MAX }) {
                for query in batch {
                    self.send(request, query).await?;
                    sent += 1;
                }
                for query in batch {
                    let Head::Columns(mut columns) =
                        self.shards.get(query.shard).read_head().await?
                    else {
                        return Err(SqlError::malformed());
                    };
                    for column in &mut columns {
                        rename_database(column, catalog, query.shard);
                        self.copies.iter().for_each(|table| table.restore(column));
                    }
                    heads.push(columns);
                }
            }
            let mut merger = Merger::new(merge, request.format, &heads)?;
            let rows = self.merge(&mut merger, queries, &mut has_answered).await?;
            if request.statement.may_skip_rows() {
                self.diagnostics.found_rows = merger.skipped_count() + rows;
            }
            Ok(rows)
        }
        .await;
        let has_table_locks = self.shards.has_table_locks;
        for (index, query) in queries[..sent].iter().enumerate() {
            let held = self.shards.held(query.shard);
            // After an error it is faster to close a connection, if the session can do without it.
            let goes_on = result
                .as_ref()
                .err()
                .is_none_or(|error| matches!(error.code, OVERLAPPED | code::DEADLOCK));
            if goes_on || held.branch.is_some() || held.is_pinned || has_table_locks {
                let skipped = held.connection.skip_response(index < heads.len()).await;
                // The first error must not hide a deadlock, which has rolled its branch back.
                if skipped
                    .as_ref()
                    .is_err_and(|error| result.is_ok() || error.code == code::DEADLOCK)
                {
                    result = skipped.map(|()| 0);
                }
            }
        }
        let (rows, mut ok) = match result {
            Ok(rows) => (Some(rows), OkPacket::default()),
            Err(error)
                if error.code == FULL || error.code == code::NOT_SUPPORTED && !has_answered =>
            {
                // The statement goes on, and cannot use the connections that have unread rows.
                self.shards.held.retain_mut(|held| {
                    held.branch.is_some() || held.is_pinned || has_table_locks || !held.is_lost()
                });
                if !request.statement.can_be_gathered() {
                    return Err(error);
                }
                return Gather::instead_of(error).map(Err);
            }
            Err(error) => return Err(error),
        };
        for query in queries {
            ok.warnings = ok.warnings.saturating_add(self.save_warnings(query.shard).await?);
        }
        if request.statement.session_use().calculates_found_rows {
            self.save_found_rows(queries).await?;
        }
        Ok(Ok(Outcome { ok, rows }))
    }

    /// The first rows are held back while a refusal is likely.
    async fn merge(
        &mut self,
        merger: &mut Merger,
        queries: &[Query<'_>],
        has_answered: &mut bool,
    ) -> Result<u64, SqlError> {
        // A shard has opened its read view by the time that it sends a row.
        let ahead = &mut BTreeMap::new();
        if let Some(check) = self.reads.check.take() {
            for (index, query) in queries.iter().enumerate() {
                let row = self.shards.get(query.shard).read_row().await;
                let row = row.map(|row| row.map(<[u8]>::to_vec));
                if row.is_err() {
                    // As on a server, such an error follows the columns.
                    *has_answered = true;
                    self.client.write_head(merger.columns(), self.status());
                }
                ahead.insert(index, row?);
            }
            self.finish_check(&check).await?;
        }
        let (mut first, mut rows, mut memory) = (CursorWriter::new(), 0, BufferMemory::default());
        let (mut next, mut size_bytes) =
            (self.next_merged(merger, queries, ahead, &mut memory).await, 0);
        while let Ok(Some(row)) = &next
            && size_bytes
                < if merger.has_untried_key() { UNTRIED_BYTES_MAX } else { HELD_BYTES_MAX }
        {
            first.write_row(row)?;
            (rows, size_bytes) = (rows + 1, size_bytes + size_of::<usize>() + row.len());
            next = self.next_merged(merger, queries, ahead, &mut memory).await;
        }
        if next.as_ref().is_err_and(|error| error.code == code::NOT_SUPPORTED) {
            return next.map(|_| 0);
        }
        *has_answered = true;
        self.client.write_head(merger.columns(), self.status());
        first.finish(rows)?.fetch(&mut self.client, rows).await?;
        while let Some(row) = next? {
            self.client.write_row(&row).await?;
            rows += 1;
            next = self.next_merged(merger, queries, ahead, &mut memory).await;
        }
        Ok(rows)
    }

    async fn next_merged(
        &mut self,
        merger: &mut Merger,
        queries: &[Query<'_>],
        ahead: &mut BTreeMap<usize, Option<Vec<u8>>>,
        memory: &mut BufferMemory,
    ) -> Result<Option<Vec<u8>>, SqlError> {
        loop {
            memory.grow_to(&self.shards.account, merger.buffer_bytes())?;
            match merger.step()? {
                Step::Need(index) => match ahead.remove(&index) {
                    Some(row) => merger.feed(index, row.as_deref())?,
                    None => merger
                        .feed(index, self.shards.get(queries[index].shard).read_row().await?)?,
                },
                Step::Row(row) => return Ok(Some(row)),
                Step::Done => return Ok(None),
            }
        }
    }

    /// Keeps the warnings of the shard's last result for `SHOW WARNINGS`, and returns their number.
    pub async fn save_warnings(&mut self, shard: ShardId) -> Result<u16, SqlError> {
        let connection = self.shards.get(shard);
        let count = connection.last_ok().warnings;
        if count > 0 {
            self.diagnostics.warnings.extend(Box::pin(connection.query("SHOW WARNINGS")).await?);
        }
        Ok(count)
    }

    async fn save_found_rows(&mut self, queries: &[Query<'_>]) -> Result<(), SqlError> {
        self.diagnostics.found_rows = 0;
        for query in queries {
            let row = self.shards.get(query.shard).query_row("SELECT FOUND_ROWS() LIMIT 1").await?;
            self.diagnostics.found_rows += row.number(0).ok_or_else(SqlError::malformed)?;
        }
        Ok(())
    }
}

fn rename_database(column: &mut Column, catalog: &Catalog, shard: ShardId) {
    if column.database == catalog.shards[&shard].database.as_bytes() {
        column.database = catalog.database().into();
    }
}

/// The held rows stay in memory.
const HELD_BYTES_MAX: usize = 48 << 10;
/// These go to a temporary file.
const UNTRIED_BYTES_MAX: usize = 16 << 20;
