//! `INSERT` and `REPLACE`, row by row.
//!
//! Rows are inserted in batches. Where they may meet rows of other shards, each one's conflict is looked up,
//! and the row is skipped, or the other one is deleted or updated.

use std::slice;

use synod_mysql_wire::{Format, OkPacket, SqlError, code};
use synod_sql::{Distribution, Origin, Query, RowInsert, RowSource, RowTable, Sql, UniqueKey};

use super::ids::Ids;
use super::scratch::content;
use super::steps::{BATCH_ROWS, Steps, Values, number};
use super::totals::counts;
use crate::statement::Request;
use crate::write::ONE_ROW_ERRORS;

impl Steps<'_, '_> {
    /// `first_id` starts the IDs that were taken for a direct plan.
    pub async fn insert(
        &mut self,
        mut insert: RowInsert,
        first_id: Option<u64>,
    ) -> Result<(), SqlError> {
        let mut ids = Ids { count: 1, ..Ids::default() };
        if insert.table.distribution != Distribution::Unsharded {
            let scratch = self.scratch(&insert.table, true).await?;
            insert.table.order_keys(&scratch.shown);
            ids.may_skip_rows =
                insert.ignores && String::from_utf8_lossy(&scratch.shown).contains(" CHECK (");
        }
        if let Some(first) = first_id {
            ids.add(self.session, first, self.session.writes.id_count);
        }
        self.totals.labels = (!insert.is_one_row()).then_some(["Records", "Duplicates"]);
        match &insert.source {
            RowSource::Values(rows) => {
                ids.count = rows.len() as u64;
                // A server gives the rows of one statement consecutive IDs.
                let is_whole = insert.table.distribution == Distribution::Unsharded;
                for batch in rows.chunks(if is_whole { usize::MAX } else { BATCH_ROWS }) {
                    let mut tuples = Vec::new();
                    for (template, query) in batch {
                        tuples.push(template.fill(&match query {
                            Some(query) => {
                                let query = self.typed_query(query).await?;
                                let mut result =
                                    self.select_for_write(&query, insert.ignores).await?;
                                let rows = self.next_batch(&mut result)?;
                                rows.into_iter().flatten().next().ok_or_else(SqlError::malformed)?
                            }
                            None => Vec::new(),
                        }));
                    }
                    self.insert_batch(&insert, &tuples, &vec![Vec::new(); batch.len()], &mut ids)
                        .await?;
                }
            }
            RowSource::Select(query) => {
                let (mut result, conversions) =
                    Box::pin(self.select_source(&insert, query)).await?;
                let width = insert.columns.len();
                let end = width + insert.upsert_clause.value_count();
                while let Some(mut batch) = self.next_batch(&mut result)? {
                    batch.iter_mut().for_each(|row| conversions.apply(row));
                    self.check_generated(&insert, &batch)?;
                    let tuples = Vec::from_iter(batch.iter().map(|row| row[..width].join(&b',')));
                    let further = Vec::from_iter(batch.iter().map(|row| row[width..end].to_vec()));
                    self.insert_batch(&insert, &tuples, &further, &mut ids).await?;
                }
                // For such a statement, servers report only an ID that was generated or set.
                if insert.update.is_some() && !insert.uses_last_insert_id {
                    self.totals.other_id = 0;
                }
            }
        }
        if !insert.returning.is_empty() && self.totals.returned.is_none() {
            self.return_row(&insert.table.reference, &insert.returning, b"0").await?;
        }
        Ok(())
    }

    /// Fails as MariaDB does if a selected value is meant for a generated column.
    fn check_generated(&self, insert: &RowInsert, rows: &[Values]) -> Result<(), SqlError> {
        let is_strict = self.session.settings.mode.is_strict && !insert.ignores;
        for (position, at) in insert.columns.iter().enumerate() {
            let column = &insert.table.schema.columns[*at];
            if is_strict && column.is_generated() && rows.iter().any(|row| row[position] != b"NULL")
            {
                return Err(insert.table.generated_value(column));
            }
        }
        Ok(())
    }

    /// `further` has each row's values for `ON DUPLICATE KEY UPDATE`.
    async fn insert_batch(
        &mut self,
        insert: &RowInsert,
        tuples: &[Sql],
        further: &[Values],
        ids: &mut Ids,
    ) -> Result<(), SqlError> {
        self.totals.records += tuples.len() as u64;
        if insert.table.distribution == Distribution::Unsharded {
            return self.insert_on_primary(insert, tuples, further).await;
        }
        let mut computed = self.compute_insert(insert, tuples).await?;
        while let Some(batch) = self.next_computed(&mut computed)? {
            if !self.insert_together(insert, &batch, ids).await? {
                for (position, row) in batch {
                    self.upsert(insert, row, &further[position], ids).await?;
                }
            }
        }
        Ok(())
    }

    async fn insert_on_primary(
        &mut self,
        insert: &RowInsert,
        tuples: &[Sql],
        further: &[Values],
    ) -> Result<(), SqlError> {
        let (table, step) =
            (&insert.table, if insert.upsert_clause.is_constant() { tuples.len() } else { 1 });
        for (tuples, further) in tuples.chunks(step).zip(further) {
            let content = content(
                &table.names(&insert.columns),
                tuples,
                matches!(insert.source, RowSource::Select(_)),
            );
            let sql = [
                verb(insert),
                b" INTO ",
                &table.reference,
                &content,
                &insert.upsert_clause.fill(further),
            ]
            .concat();
            let earlier = self.session.diagnostics.last_insert_id;
            let ok = self.execute_returning(&sql, &insert.returning, Origin::Batch).await?.ok;
            let id = Some(self.session.diagnostics.last_insert_id).filter(|id| *id != earlier);
            self.count_inserted(&ok, tuples.len(), id);
        }
        Ok(())
    }

    /// False if nothing was done, because the rows must be handled one by one.
    async fn insert_together(
        &mut self,
        insert: &RowInsert,
        batch: &[(usize, Values)],
        ids: &mut Ids,
    ) -> Result<bool, SqlError> {
        let resolves = insert.ignores || insert.replaces || insert.update.is_some();
        let keys = self.keys_set_by_triggers(&insert.table, resolves)?;
        if resolves && (batch.len() < MIN_UPSERT_BATCH_ROWS || !insert.upsert_clause.is_constant())
        {
            return Ok(false);
        }
        let (mut rows, mut taken, above) =
            (Vec::from_iter(batch.iter().map(|(_, row)| row.clone())), Vec::new(), ids.above);
        for row in &mut rows {
            taken.extend(self.assign_id(&insert.table, row, ids).await?);
        }
        // The result of a batch does not tell which row was the first to be inserted.
        if !resolves || taken.is_empty() || self.totals.generated_id.is_some() {
            let sql =
                [verb(insert), &insert.table.insertion(&rows), &insert.upsert_clause.fill(&[])]
                    .concat();
            match self.execute_returning(&sql, &insert.returning, Origin::Batch).await {
                Err(error) if resolves && error.code == code::NOT_SUPPORTED => {}
                Err(error) if insert.ignores && ONE_ROW_ERRORS.contains(&error.code) => {}
                result => {
                    self.count_inserted(&result?.ok, rows.len(), taken.first().copied());
                    for key in keys {
                        for row in &rows {
                            Box::pin(self.check_stored_key(&insert.table, key, row)).await?;
                        }
                    }
                    return Ok(true);
                }
            }
        }
        taken.into_iter().rev().for_each(|id| ids.put_back(id));
        ids.above = above;
        Ok(false)
    }

    /// Returns the ID if it is a generated one.
    async fn assign_id(
        &mut self,
        table: &RowTable,
        row: &mut Values,
        ids: &mut Ids,
    ) -> Result<Option<u64>, SqlError> {
        let Some(value) = table.automatic().map(|at| &mut row[at]) else { return Ok(None) };
        if value != b"NULL" && (value != b"0" || self.session.settings.mode.no_auto_value_on_zero) {
            ids.add_explicit(number(value).unwrap_or(0))?;
            return Ok(None);
        }
        let id = ids.next(self.session, &table.name).await?;
        table.check_id(id)?;
        *value = id.to_string().into();
        Ok(Some(id))
    }

    fn count_inserted(&mut self, ok: &OkPacket, row_count: usize, generated_id: Option<u64>) {
        let totals = &mut self.totals;
        totals.affected_rows += ok.affected_rows;
        totals.changes += counts(ok)
            .map_or(ok.affected_rows.abs_diff(row_count as u64), |(_, duplicates)| duplicates);
        totals.generated_id = totals.generated_id.or(generated_id);
        if ok.insert_id != 0 {
            totals.other_id = ok.insert_id;
        }
    }

    async fn upsert(
        &mut self,
        insert: &RowInsert,
        mut row: Values,
        further: &[Sql],
        ids: &mut Ids,
    ) -> Result<(), SqlError> {
        let (table, mut failures) = (&insert.table, 0);
        let id = self.assign_id(table, &mut row, ids).await?;
        let may_be_misplaced = table.schema.has_null_keys_anywhere
            && table.shard_key().is_some_and(|at| row[at] == b"NULL");
        let is_inserted = loop {
            match self.find_conflict(table, &row, id.and(table.automatic())).await? {
                None => match self.insert_row(insert, &row, further, id).await {
                    // Another transaction has stored the value since the lookup.
                    Err(error) if error.code == code::DUPLICATE_ENTRY && failures < MAX_RACES => {
                        failures += 1
                    }
                    Err(error)
                        if insert.ignores
                            && !insert.is_one_row()
                            && ONE_ROW_ERRORS.contains(&error.code) =>
                    {
                        self.warn(error);
                        break false;
                    }
                    result => break result?,
                },
                // Its own shard replaces it, and counts as a server does.
                Some((_, old)) if insert.replaces && old == row && !may_be_misplaced => {
                    break self.insert_row(insert, &row, further, id).await?;
                }
                Some((_, old)) if insert.replaces => {
                    let condition = table.row_condition(&old);
                    let deleted = self
                        .execute(&[b"DELETE FROM ", &table.reference, b" WHERE ", &condition])
                        .await?;
                    if deleted.ok.affected_rows == 0 {
                        return Err(SqlError::refused(
                            "the row to replace is not on the shard of its key",
                        ));
                    }
                    // A server overwrites a row at its last unique key, and counts only a change.
                    let count = u64::from(old != row || table.schema.unique_keys.len() > 1);
                    self.totals.affected_rows += count;
                    self.totals.changes += count;
                }
                Some((key, old)) => {
                    self.resolve(insert, key, &old, &row, further).await?;
                    break false;
                }
            }
        };
        if let Some(id) = id.filter(|_| !is_inserted) {
            ids.put_back(id);
        }
        Ok(())
    }

    /// Returns whether the row was stored with the generated `id`. Its shard resolves the conflicts that no
    /// lookup finds, such as those of a prefix.
    async fn insert_row(
        &mut self,
        insert: &RowInsert,
        row: &Values,
        further: &[Sql],
        id: Option<u64>,
    ) -> Result<bool, SqlError> {
        let plain = [verb(insert), &insert.table.insertion(slice::from_ref(row))].concat();
        let upsert = [&*plain, &insert.upsert_clause.fill(further)].concat();
        let result =
            match self.execute_returning(&upsert, &insert.returning, Origin::Resolved).await {
                Err(error) if error.code == code::NOT_SUPPORTED => {
                    self.execute_returning(&plain, &insert.returning, Origin::Resolved).await?
                }
                result => result?,
            };
        let id = id.filter(|id| result.ok.insert_id == *id || result.row_count > 0);
        self.count_inserted(&result.ok, 1, id);
        Ok(id.is_some())
    }

    /// Locks the first row that has a unique value of `row`. No row has the value of the `fresh` column.
    async fn find_conflict<'t>(
        &mut self,
        table: &'t RowTable,
        row: &Values,
        fresh: Option<usize>,
    ) -> Result<Option<(&'t UniqueKey, Values)>, SqlError> {
        let request = Request { format: Format::Text, ..self.request };
        let name = table.mode.quote_name(&table.name);
        for key in &table.schema.unique_keys {
            let columns = table.named(&key.columns);
            if key.is_partial || columns.iter().any(|at| row[*at] == b"NULL" || fresh == Some(*at))
            {
                continue;
            }
            let condition = table.condition(&columns, row);
            for shard in table.shards_with(&columns, row) {
                self.acquire(shard).await?;
                let sql = [b"SELECT 1 FROM ", &name[..], b" WHERE ", &condition].concat().into();
                if !self
                    .session
                    .probe(request, self.catalog, &Query { shard, sql, parameters: None })
                    .await?
                {
                    continue;
                }
                let all = table.selected(&table.columns(|_| true));
                let sql = [
                    b"SELECT ",
                    &*all,
                    b" FROM ",
                    &name[..],
                    b" WHERE ",
                    &condition,
                    b" FOR UPDATE",
                ];
                if let Some(old) = self.select_row_on(shard, sql.concat()).await? {
                    return Ok(Some((key, old)));
                }
            }
        }
        Ok(None)
    }

    /// Updates the `old` row in place of inserting the `new` one, or skips that.
    async fn resolve(
        &mut self,
        insert: &RowInsert,
        key: &UniqueKey,
        old: &Values,
        new: &Values,
        further: &[Sql],
    ) -> Result<(), SqlError> {
        let (table, columns) = (&insert.table, insert.table.named(&key.columns));
        let Some(update) = &insert.update else {
            let text = |at: &usize| {
                String::from_utf8_lossy(
                    new[*at].split(|byte| *byte == b'\'').nth(1).unwrap_or(&new[*at]),
                )
            };
            let value = Vec::from_iter(columns.iter().map(text)).join("-");
            self.warn(SqlError::new(
                code::DUPLICATE_ENTRY,
                format!("Duplicate entry '{value}' for key '{}'", key.name),
            ));
            if let Some(at) = table.automatic().filter(|_| self.totals.affected_rows > 0) {
                self.totals.other_id = reported_id(&new[at]);
            }
            self.totals.changes += 1;
            return Ok(());
        };
        if self.catalog.triggers(&table.name).any(|trigger| trigger.is_on_insert) {
            return Err(SqlError::refused(format_args!(
                "`{}` has triggers, which would not see the insertion of this upsert; use UPDATE",
                table.name
            )));
        }
        let verb: &[u8] = if insert.ignores { b"UPDATE IGNORE " } else { b"UPDATE " };
        let (list, condition) = (update.fill(&[further, new].concat()), table.row_condition(old));
        let parts = [verb, &table.reference, b" SET ", &list, b" WHERE ", &condition];
        let ok = self.route(&parts, Origin::Client, Format::Text).await?.ok;
        let changed = counts(&ok).map_or(0, |(_, changed)| changed);
        self.totals.affected_rows += ok.affected_rows + changed;
        self.totals.changes += ok.affected_rows;
        match table.automatic() {
            _ if ok.insert_id != 0 => self.totals.other_id = ok.insert_id,
            Some(at) if changed > 0 || self.totals.other_id != 0 => {
                self.totals.other_id = reported_id(&old[at])
            }
            _ => {}
        }
        if insert.returning.is_empty() {
            return Ok(());
        }
        for condition in [condition, table.condition(&columns, new)] {
            if self.return_row(&table.reference, &insert.returning, &condition).await? {
                return Ok(());
            }
        }
        Err(SqlError::refused(
            "RETURNING cannot find a row of which the upsert has changed all keys",
        ))
    }
}

/// The protocol has no negative IDs.
fn reported_id(literal: &[u8]) -> u64 {
    String::from_utf8_lossy(literal).parse::<i128>().unwrap_or(0) as u64
}

fn verb(insert: &RowInsert) -> &'static [u8] {
    match (insert.replaces, insert.ignores) {
        (true, _) => b"REPLACE",
        (_, true) => b"INSERT IGNORE",
        _ => b"INSERT",
    }
}

/// Fewer rows are here mostly because the same attempt has already met a conflict.
const MIN_UPSERT_BATCH_ROWS: usize = 50;
const MAX_RACES: usize = 10;
