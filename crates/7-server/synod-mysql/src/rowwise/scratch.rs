//! Lets a server compute the values that a write stores: with their conversions, defaults, errors and
//! warnings.
//!
//! The write runs on a *scratch table*: a temporary table on the primary shard, which has the session's user
//! variables. It has the columns of the real table but not its keys, and lasts for one statement.

use std::ops::Range;

use synod_mysql_wire::{Column, Format, SqlError};
use synod_sql::{
    Origin, ROW_NUMBER, RowChange, RowInsert, RowSource, RowTable, ShardId, Sql, Template,
    quote_name,
};

use super::steps::{Steps, Values, number};
use crate::capture::Captured;
use crate::session::Session;
use crate::statement::Request;

#[derive(Clone, Default)]
pub struct Scratch {
    name: String,
    table: String,
    is_for_new_rows: bool,
    columns: Sql,
    /// The real table's `SHOW CREATE TABLE`.
    pub shown: Sql,
}

/// Rows of a scratch table, for [`Steps::next_computed`].
pub struct Computed {
    rows: Captured,
    first_number: usize,
}

impl Steps<'_, '_> {
    pub async fn scratch(
        &mut self,
        table: &RowTable,
        is_for_new_rows: bool,
    ) -> Result<Scratch, SqlError> {
        let existing = &self.session.writes.scratch_tables;
        if let Some(found) = existing
            .iter()
            .find(|it| it.table == table.name && it.is_for_new_rows == is_for_new_rows)
        {
            return Ok(found.clone());
        }
        let name = format!("_synod_write{}", existing.len());
        // Under other settings, the definition may be incomplete or be read differently.
        let settings = self.session.set_variable("sql_mode", "'ALLOW_INVALID_DATES'");
        self.session.set_variable("character_set_client", "'utf8mb4'");
        self.session.set_variable("character_set_results", "'utf8mb4'");
        let acquired = self.acquire(ShardId::PRIMARY).await;
        self.session.settings = settings;
        acquired?;
        let connection = self.session.shards.get(ShardId::PRIMARY);
        let row =
            connection.query_row(format!("SHOW CREATE TABLE {}", quote_name(&table.name))).await?;
        let shown = row.bytes(1).ok_or_else(SqlError::malformed)?.to_vec();
        let definition = table.scratch_definition(&shown, is_for_new_rows);
        connection
            .execute([b"CREATE TEMPORARY TABLE ", name.as_bytes(), &definition].concat())
            .await?;
        let scratch = Scratch {
            name,
            table: table.name.clone(),
            is_for_new_rows,
            columns: table.selected(&table.columns(|_| true)),
            shown,
        };
        self.session.writes.scratch_tables.push(scratch.clone());
        Ok(scratch)
    }

    /// The rows of an `INSERT ... SELECT`, after it has run on a temporary table.
    pub async fn select_staged(
        &mut self,
        insert: &RowInsert,
        columns: &[Column],
    ) -> Result<Captured, SqlError> {
        let name = format!("_synod_write{}", self.session.writes.scratch_tables.len());
        let staged = insert.staged(&name, columns, self.catalog)?;
        let settings = self.session.accept_stored_values();
        let acquired = self.acquire(ShardId::PRIMARY).await;
        self.session.settings = settings;
        acquired?;
        self.session.shards.get(ShardId::PRIMARY).execute(&staged.create).await?;
        self.session
            .writes
            .scratch_tables
            .push(Scratch { name: name.clone(), ..Scratch::default() });
        let request = Request { statement: &staged.fill, parameters: &[], format: Format::Text };
        let last_insert_id = self.session.diagnostics.last_insert_id;
        let filled = self.session.capture(request).await.map_err(|error| SqlError {
            message: error.message.replace(&name, &insert.table.name),
            ..error
        })?;
        self.session.diagnostics.last_insert_id = last_insert_id;
        self.totals.warnings = self.totals.warnings.saturating_add(filled.ok.warnings);
        self.select(&[&staged.read, WITHOUT_VIEW]).await
    }

    /// The rows that these lists of values become.
    pub async fn compute_insert(
        &mut self,
        insert: &RowInsert,
        tuples: &[Sql],
    ) -> Result<Computed, SqlError> {
        let scratch = self.scratch(&insert.table, true).await?;
        let (numbers, content) = self.numbered(
            &insert.table,
            &insert.columns,
            tuples,
            matches!(insert.source, RowSource::Select(_)),
        );
        let verb: &[u8] = if insert.ignores { b"INSERT IGNORE " } else { b"INSERT " };
        self.write_scratch(&scratch, &[verb, scratch.name.as_bytes(), &content]).await?;
        self.read_scratch(&scratch, numbers).await
    }

    /// The rows that the assignments make of these, each of which is followed by the values for `list`.
    pub async fn compute_update(
        &mut self,
        change: &RowChange,
        list: &Template,
        rows: &[Values],
    ) -> Result<Computed, SqlError> {
        let (table, scratch) = (&change.table, self.scratch(&change.table, false).await?);
        let (name, stored) =
            (scratch.name.as_bytes(), table.columns(|column| !column.is_generated()));
        let tuple = |row: &Values| Vec::from_iter(stored.iter().map(|at| &*row[*at])).join(&b',');
        let (numbers, content) =
            self.numbered(table, &stored, &Vec::from_iter(rows.iter().map(tuple)), false);
        self.acquire(ShardId::PRIMARY).await?;
        self.session
            .shards
            .get(ShardId::PRIMARY)
            .execute([b"INSERT IGNORE ", name, &content].concat())
            .await?;
        let verb: &[u8] = if change.ignores { b"UPDATE IGNORE " } else { b"UPDATE " };
        let step = if list.is_constant() { rows.len().max(1) } else { 1 };
        for (row, first) in rows.iter().zip(numbers.clone()).step_by(step) {
            let (list, clauses) =
                (list.fill(&row[table.schema.columns.len()..]), in_order(first..first + step));
            self.write_scratch(
                &scratch,
                &[verb, name, b" AS ", &change.alias, b" SET ", &list, clauses.as_bytes()],
            )
            .await?;
        }
        self.read_scratch(&scratch, numbers).await
    }

    /// Further rows, each with its position in the input. `IGNORE` may have left some out.
    pub fn next_computed(
        &self,
        computed: &mut Computed,
    ) -> Result<Option<Vec<(usize, Values)>>, SqlError> {
        let Some(batch) = self.next_batch(&mut computed.rows)? else { return Ok(None) };
        let split =
            |mut row: Values| Some((number(&row.pop()?)? as usize - computed.first_number, row));
        batch
            .into_iter()
            .map(split)
            .collect::<Option<_>>()
            .map(Some)
            .ok_or_else(SqlError::malformed)
    }

    /// New row numbers, and the columns and values of an `INSERT` with them.
    fn numbered(
        &mut self,
        table: &RowTable,
        columns: &[usize],
        tuples: &[Sql],
        is_selected: bool,
    ) -> (Range<usize>, Sql) {
        let first = self.session.writes.scratch_row_count;
        self.session.writes.scratch_row_count += tuples.len();
        let comma: &[u8] = if columns.is_empty() { b"" } else { b"," };
        let numbered = tuples
            .iter()
            .zip(first..)
            .map(|(tuple, number)| [tuple, comma, number.to_string().as_bytes()].concat());
        let names = [&table.names(columns), comma, ROW_NUMBER.as_bytes()].concat();
        (first..first + tuples.len(), content(&names, &Vec::from_iter(numbered), is_selected))
    }

    async fn write_scratch(&mut self, scratch: &Scratch, parts: &[&[u8]]) -> Result<(), SqlError> {
        let had_written = self
            .session
            .shards
            .held(ShardId::PRIMARY)
            .branch
            .as_ref()
            .is_some_and(|it| it.has_written);
        let result = self.route(parts, Origin::Client, Format::Text).await;
        let result = result.map_err(|error| SqlError {
            message: error.message.replace(&scratch.name, &scratch.table),
            ..error
        })?;
        if result.ok.insert_id != 0 {
            self.totals.other_id = result.ok.insert_id;
        }
        // A temporary table needs no two-phase commit.
        if let Some(branch) = &mut self.session.shards.held(ShardId::PRIMARY).branch {
            branch.has_written = had_written || self.session.may_run_stored_program;
        }
        Ok(())
    }

    async fn read_scratch(
        &mut self,
        scratch: &Scratch,
        numbers: Range<usize>,
    ) -> Result<Computed, SqlError> {
        let rest = format!(",{ROW_NUMBER} FROM {}{}", scratch.name, in_order(numbers.clone()));
        let rows =
            self.select(&[b"SELECT ", &scratch.columns, rest.as_bytes(), WITHOUT_VIEW]).await?;
        Ok(Computed { rows, first_number: numbers.start })
    }
}

impl Session<'_> {
    pub(super) async fn drop_scratch_tables(&mut self) {
        self.writes.scratch_row_count = 0;
        let names =
            Vec::from_iter(self.writes.scratch_tables.drain(..).map(|scratch| scratch.name));
        let primary = self.shards.held.iter_mut().find(|held| held.shard == ShardId::PRIMARY);
        if let Some(held) = primary.filter(|_| !names.is_empty()) {
            let sql = format!("DROP TEMPORARY TABLE {}", names.join(","));
            held.is_invalid = held.is_lost() || held.connection.execute(sql).await.is_err();
        }
    }
}

/// What follows the table's name in an `INSERT`.
pub fn content(names: &[u8], tuples: &[Sql], is_selected: bool) -> Sql {
    match tuples {
        // Without strict mode, only a single row of `VALUES` fails for a NULL that its column forbids.
        [only] if is_selected => [b" (", names, b") SELECT ", only, b" FROM DUAL "].concat(),
        _ => [b" (", names, b") VALUES (", &tuples.join(&b"),("[..]), b") "].concat(),
    }
}

fn in_order(Range { start, end }: Range<usize>) -> String {
    format!(" WHERE {ROW_NUMBER} >= {start} AND {ROW_NUMBER} < {end} ORDER BY {ROW_NUMBER}")
}

/// A plain read, even of a temporary table, would take the transaction's snapshot before the client reads.
const WITHOUT_VIEW: &[u8] = b" LOCK IN SHARE MODE";
