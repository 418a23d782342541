//! Gives the values that `INSERT ... SELECT` has read the form in which one server would store them.

use synod_mysql_wire::{Column, ColumnType, SqlError};
use synod_sql::{RowInsert, ShardId, wrong_value_count};

use super::steps::{Steps, Values};
use crate::capture::Captured;

#[derive(Default)]
pub struct Conversions {
    /// The positions of each quotient, and of the same with all digits.
    quotients: Vec<(usize, usize)>,
    /// Of the texts that go into binary columns.
    character_sets: Vec<(usize, String)>,
}

impl Conversions {
    pub fn apply(&self, row: &mut Values) {
        self.quotients.iter().for_each(|(rounded, exact)| row.swap(*rounded, *exact));
        for (at, name) in &self.character_sets {
            row[*at] = [b"CONVERT(", &*row[*at], b" USING ", name.as_bytes(), b")"].concat();
        }
    }
}

impl Steps<'_, '_> {
    /// Runs the query. If its result would lose something, a server converts the values instead.
    pub async fn select_source(
        &mut self,
        insert: &RowInsert,
        query: &[u8],
    ) -> Result<(Captured, Conversions), SqlError> {
        let columns = self.describe(query).await?;
        let width = insert.columns.len() + insert.upsert_clause.value_count();
        if columns.len() != width + insert.quotients.len() {
            return Err(wrong_value_count());
        }
        match self.with_typed_documents(query, &columns)? {
            Some(typed) if !insert.needs_staging(&columns) => {
                let conversions = self.conversions(insert, query, &columns).await?;
                Ok((self.select_for_write(&typed, insert.ignores).await?, conversions))
            }
            _ => Ok((self.select_staged(insert, &columns[..width]).await?, Conversions::default())),
        }
    }

    /// `columns` are those of the query's result.
    async fn conversions(
        &mut self,
        insert: &RowInsert,
        query: &[u8],
        columns: &[Column],
    ) -> Result<Conversions, SqlError> {
        let pairs = insert.quotients.iter().copied().zip(columns.len() - insert.quotients.len()..);
        let quotients =
            pairs.filter(|(at, _)| columns[*at].kind == ColumnType::NEWDECIMAL).collect();
        let texts = Vec::from_iter((0..insert.columns.len()).filter(|at| {
            insert.table.schema.columns[insert.columns[*at]].is_binary()
                && columns[*at].collation != BINARY_COLLATION
                && columns[*at].kind != ColumnType::JSON
        }));
        let mut character_sets = Vec::new();
        if !texts.is_empty() {
            // Only then does a server report the values' own collations.
            let settings = self.session.set_variable("character_set_results", "NULL");
            let acquired = self.acquire(ShardId::PRIMARY).await;
            self.session.settings = settings;
            acquired?;
            let own = self.session.shards.get(ShardId::PRIMARY).prepare(query).await?.columns;
            for at in texts {
                let collation = own.get(at).ok_or_else(SqlError::malformed)?.collation;
                character_sets.push((at, self.character_set(collation).await?));
            }
        }
        Ok(Conversions { quotients, character_sets })
    }

    async fn character_set(&mut self, collation: u16) -> Result<String, SqlError> {
        let mut second =
            Box::pin(self.session.connection_to_describe(ShardId::PRIMARY, None)).await?;
        let connection = second.as_mut().unwrap_or(self.session.shards.get(ShardId::PRIMARY));
        // MariaDB numbers its newer collations only in the second table.
        for table in ["COLLATIONS", "COLLATION_CHARACTER_SET_APPLICABILITY"] {
            let sql = format!(
                "SELECT CHARACTER_SET_NAME FROM information_schema.{table} WHERE ID = {collation}"
            );
            if let Some(row) = connection.query(sql).await?.first() {
                return Ok(row.text(0));
            }
        }
        Err(SqlError::malformed())
    }
}

const BINARY_COLLATION: u16 = 63;
