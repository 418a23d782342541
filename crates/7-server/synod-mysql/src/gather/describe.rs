//! Reads what the catalog lacks: the columns of unsharded tables, and the values of user variables.
//!
//! Unlike `information_schema`, `SHOW` on the session's connection also describes its temporary tables.

use std::collections::BTreeMap;

use synod_mysql_shards::Row;
use synod_mysql_wire::{ColumnType, SqlError, code};
use synod_sql::{ColumnSchema, Gathering, Schema, ShardId, UniqueKey, quote_name};

use super::run::Run;

impl Run<'_, '_> {
    pub async fn describe_tables(
        &mut self,
        copies_all: bool,
    ) -> Result<BTreeMap<String, Schema>, SqlError> {
        let (names, mut schemas) =
            (self.request.statement.unsharded_tables(self.catalog), BTreeMap::new());
        if names.is_empty() {
            return Ok(schemas);
        }
        let database = quote_name(self.catalog.database());
        self.shard_for_router(ShardId::PRIMARY).await?;
        for name in names {
            let table = format!("{database}.{}", quote_name(&name));
            let mut second = Box::pin(
                self.session.connection_to_describe(ShardId::PRIMARY, Some(table.as_bytes())),
            )
            .await?;
            let connection = second.as_mut().unwrap_or(self.session.shards.get(ShardId::PRIMARY));
            let columns: Vec<_> =
                match connection.query(format!("SHOW FULL COLUMNS FROM {table}")).await {
                    // It is defined by `WITH`, or the statement itself will fail.
                    Err(SqlError { code: code::NO_SUCH_TABLE, .. }) => continue,
                    rows => rows?.iter().map(column).collect(),
                };
            let unique_keys =
                unique_keys(&connection.query(format!("SHOW INDEX FROM {table}")).await?);
            // A view can compute more digits than its types show, which a copy would lose.
            let may_round =
                |column: &ColumnSchema| matches!(&*column.data_type, "decimal" | "double");
            if !copies_all && unique_keys.is_empty() && columns.iter().any(may_round) {
                let (shown, _) =
                    connection.query_with_columns(format!("SHOW CREATE TABLE {table}")).await?;
                if shown.first().is_some_and(|column| column.name == b"View") {
                    continue;
                }
            }
            schemas.insert(name, Schema { columns, unique_keys, ..Schema::default() });
        }
        Ok(schemas)
    }

    pub async fn read_variables(&mut self, gathering: &mut Gathering<'_>) -> Result<(), SqlError> {
        for name in gathering.variables() {
            let sql =
                [&b"SELECT "[..], b", CAST(", b" AS BINARY), COLLATION(", b") LIMIT 1"].join(name);
            let (columns, rows) =
                self.shard(ShardId::PRIMARY).await?.query_with_columns(sql).await?;
            let (column, row) =
                columns.first().zip(rows.first()).ok_or_else(SqlError::malformed)?;
            let is_number = matches!(
                column.kind,
                ColumnType::LONG | ColumnType::LONGLONG | ColumnType::NEWDECIMAL
            );
            if let Some(value) =
                row.bytes(1).filter(|_| is_number || column.kind.fixed_size().is_none())
            {
                gathering.set_variable(name, value, (!is_number).then(|| row.text(2)));
            }
        }
        Ok(())
    }
}

fn column(row: &Row) -> ColumnSchema {
    let column_type = row.text(1);
    ColumnSchema {
        name: row.text(0),
        data_type: column_type.split(['(', ' ']).next().unwrap_or_default().into(),
        column_type,
        collation: row.bytes(2).map(|_| row.text(2)),
        is_nullable: row.text(3) == "YES",
        extra: row.text(6).to_lowercase(),
        ..ColumnSchema::default()
    }
}

fn unique_keys(rows: &[Row]) -> Vec<UniqueKey> {
    let indexes =
        rows.chunk_by(|a, b| a.bytes(2) == b.bytes(2)).filter(|parts| parts[0].text(1) == "0");
    Vec::from_iter(indexes.map(|parts| UniqueKey {
        name: parts[0].text(2),
        columns: parts.iter().map(|part| part.text(4)).collect(),
        is_partial: parts.iter().any(|part| part.bytes(4).is_none() || part.bytes(7).is_some()),
    }))
}
