//! `UPDATE` and `DELETE`, row by row: the rows are selected with locks, and then changed by their keys.

use synod_mysql_wire::{SqlError, capability};
use synod_sql::{Assignments, Origin, ReferenceAction, RowChange, RowTable, Sql, Template};

use super::steps::{Steps, Values, number};
use super::totals::counts;
use crate::capture::Captured;
use crate::transaction::rolled_back;

impl Steps<'_, '_> {
    pub async fn change(&mut self, changes: &[RowChange]) -> Result<(), SqlError> {
        let results = self.select_changed_rows(changes).await?;
        for (at, (change, mut result)) in changes.iter().zip(results).enumerate() {
            let is_stale = changes[..at].iter().any(|earlier| may_outdate(earlier, change));
            let mut previous = Sql::new();
            while let Some(batch) = self.next_batch(&mut result)? {
                let mut rows = distinct_rows(change, batch, &mut previous)?;
                if is_stale {
                    rows = Box::pin(self.read_again(change, rows)).await?;
                }
                match &change.assignments {
                    _ if rows.is_empty() => {}
                    Some(Assignments { needs_values: true, error: Some(error), .. }) => {
                        return Err(error.clone());
                    }
                    Some(Assignments { list, needs_values: true, .. }) => {
                        self.update_to_values(change, list, &rows).await?
                    }
                    _ => self.change_in_place(change, &rows).await?,
                }
            }
            if !change.returning.is_empty() && self.totals.returned.is_none() {
                self.return_row(&change.table.reference, &change.returning, b"0").await?;
            }
            if change.assignments.is_some() {
                let counts_matches =
                    self.session.client.login.capabilities & capability::FOUND_ROWS != 0;
                self.totals.affected_rows =
                    if counts_matches { self.totals.records } else { self.totals.changes };
                self.totals.labels = Some(["Rows matched", "Changed"]);
            }
        }
        Ok(())
    }

    /// Each table's query has the same join. Without gap locks, a later one may find a new row of it.
    async fn select_changed_rows(
        &mut self,
        changes: &[RowChange],
    ) -> Result<Vec<Captured>, SqlError> {
        for _ in 0..MAX_SELECTIONS {
            let mut results = Vec::<Captured>::new();
            for change in changes {
                let query = self.typed_query(&change.select).await?;
                let is_lenient =
                    change.ignores || change.assignments.is_none() && self.catalog.is_mariadb();
                results.push(self.select_for_write(&query, is_lenient).await?);
            }
            if self.session.locks_gaps()
                || results.iter().all(|it| it.row_count == results[0].row_count)
            {
                return Ok(results);
            }
        }
        Err(rolled_back("other transactions keep changing which rows the statement joins"))
    }

    /// The rows as they are now. Like a server, it loses those whose primary key has changed.
    async fn read_again(
        &mut self,
        change: &RowChange,
        rows: Vec<Values>,
    ) -> Result<Vec<Values>, SqlError> {
        let (table, mut current) = (&change.table, Vec::new());
        let key =
            table.named(&table.primary_key().ok_or_else(|| needs_primary_key(table))?.columns);
        let head =
            [b"SELECT ", &*table.selected(&change.columns), b" FROM ", &table.reference].concat();
        for mut row in rows {
            let query = [&*head, b" WHERE ", &table.condition(&key, &row), b" FOR UPDATE"];
            if let Some(values) = self.select_row(&query).await? {
                change.columns.iter().zip(values).for_each(|(at, value)| row[*at] = value);
                current.push(row);
            }
        }
        Ok(current)
    }

    /// The rows' own shards compute the new values.
    async fn change_in_place(
        &mut self,
        change: &RowChange,
        rows: &[Values],
    ) -> Result<(), SqlError> {
        let table = &change.table;
        for batch in rows.chunks(if change.batch_order.is_some() { rows.len() } else { 1 }) {
            let head = match &change.assignments {
                // With IGNORE, a foreign key could keep the row in only one copy of a table.
                None => [b"DELETE FROM ", &*table.reference].concat(),
                Some(Assignments { list, .. }) => {
                    let verb: &[u8] = if change.ignores { b"UPDATE IGNORE " } else { b"UPDATE " };
                    let list = list.fill(&batch[0][table.schema.columns.len()..]);
                    [verb, &table.reference, b" AS ", &change.alias, b" SET ", &list].concat()
                }
            };
            let condition =
                Vec::from_iter(batch.iter().map(|row| table.row_condition(row))).join(&b" OR "[..]);
            let sql = [
                &*head,
                b" WHERE ",
                &condition,
                change.batch_order.as_deref().unwrap_or(limit(change)),
            ]
            .concat();
            let result = self.execute_returning(&sql, &change.returning, Origin::Resolved).await;
            let Some(result) = self.skip_if(change.ignores, result)? else { continue };
            let (matched, changed) = counts(&result.ok).unwrap_or_default();
            if matched > batch.len() as u64 {
                return Err(needs_primary_key(table));
            }
            self.totals.affected_rows += result.ok.affected_rows;
            self.totals.records += matched;
            self.totals.changes += changed;
            self.totals.other_id = result.ok.insert_id;
        }
        Ok(())
    }

    /// One row after another, since a server checks unique keys after each.
    async fn update_to_values(
        &mut self,
        change: &RowChange,
        list: &Template,
        rows: &[Values],
    ) -> Result<(), SqlError> {
        let mut computed = self.compute_update(change, list, rows).await?;
        self.totals.records += rows.len() as u64;
        while let Some(batch) = self.next_computed(&mut computed)? {
            for (position, new) in batch {
                let settings = self.session.settings.clone();
                if change.ignores {
                    self.session.accept_stored_values();
                }
                let result = self.store(change, &rows[position][..new.len()], &new).await;
                self.session.settings = settings;
                self.totals.changes += self.skip_if(change.ignores, result)?.unwrap_or(0);
            }
        }
        Ok(())
    }

    /// Returns the number of rows that have changed.
    async fn store(
        &mut self,
        change: &RowChange,
        old: &[Sql],
        new: &Values,
    ) -> Result<u64, SqlError> {
        let table = &change.table;
        let clauses = [b" WHERE ", &*table.row_condition(old), limit(change)].concat();
        if table.shard_key().is_some_and(|at| old[at] != new[at]) {
            // Otherwise a failure undoes the whole statement.
            let unit = if change.ignores { Some(self.session.begin_unit().await?) } else { None };
            let moved = Box::pin(self.relocate(table, &clauses, old, new)).await.map(|()| 1);
            return match unit {
                Some(unit) => self.session.end_unit(unit, moved).await,
                None => moved,
            };
        }
        let list = match &table.columns_to_assign(old, new)[..] {
            // Triggers also run for a row that stays as it is.
            [] => vec![table.names(&table.columns(|column| !column.is_generated())[..1]); 2]
                .join(&b'='),
            columns => table.assignments(columns, new),
        };
        let result =
            self.execute(&[b"UPDATE ", &table.reference, b" SET ", &list, &clauses]).await?;
        if let Some(id) =
            table.automatic().filter(|at| old[*at] != new[*at]).and_then(|at| number(&new[at]))
        {
            self.session.router.cluster.store.allocate_ids(&table.name, 0, id).await?;
        }
        match counts(&result.ok).unwrap_or_default() {
            (2.., _) => Err(needs_primary_key(table)),
            (_, changed) => Ok(changed),
        }
    }
}

/// Whether a change, or its foreign keys, may alter the columns that were selected for a later one.
fn may_outdate(earlier: &RowChange, later: &RowChange) -> bool {
    let schema = &later.table.schema;
    match (&earlier.assignments, &later.assignments) {
        (Some(first), Some(second)) => {
            (first.needs_values || second.needs_values)
                && (earlier.table.name == later.table.name
                    || schema
                        .foreign_keys
                        .iter()
                        .any(|key| key.on_update != ReferenceAction::Restrict))
        }
        _ => schema.has_null_keys_anywhere,
    }
}

/// Puts each selected column at its position in the table, and drops what a join has added.
fn distinct_rows(
    change: &RowChange,
    batch: Vec<Values>,
    previous: &mut Sql,
) -> Result<Vec<Values>, SqlError> {
    let (table, mut rows) = (&change.table, Vec::new());
    for selected in batch {
        let (mut row, mut values) =
            (vec![Sql::new(); table.schema.columns.len()], selected.into_iter());
        change.columns.iter().zip(&mut values).for_each(|(at, value)| row[*at] = value);
        row.extend(values);
        if change.is_joined {
            let is_absent = change.columns.iter().all(|at| row[*at] == b"NULL");
            if is_absent && table.primary_key().is_none() {
                return Err(needs_primary_key(table));
            }
            if is_absent || std::mem::replace(previous, table.row_condition(&row)) == *previous {
                continue;
            }
        }
        rows.push(row);
    }
    Ok(rows)
}

/// Without a join, each of several equal rows has been selected on its own.
fn limit(change: &RowChange) -> &'static [u8] {
    if change.table.primary_key().is_none() && !change.is_joined { b" LIMIT 1" } else { b"" }
}

pub fn needs_primary_key(table: &RowTable) -> SqlError {
    SqlError::refused(format!(
        "rows of `{}` cannot be told apart; give it a primary key",
        table.name
    ))
}

const MAX_SELECTIONS: usize = 5;
