//! Reads foreign keys from a server.

use synod_mysql_shards::Connection;
use synod_mysql_wire::SqlError;
use synod_sql::{ForeignKey, ReferenceAction, quote_text};

use crate::link::Link;

/// The keys of one table, sorted by name.
pub async fn read_keys_of(
    connection: &mut Connection,
    database: &str,
    table: &str,
) -> Result<Vec<ForeignKey>, SqlError> {
    let filter = format!("= {} AND TABLE_NAME = {}", quote_text(database), quote_text(table));
    read(connection, database, &filter, &filter).await
}

/// The keys of the shard's tables, and those of other databases that refer to them.
pub async fn read_all_keys(link: &mut Link) -> Result<Vec<ForeignKey>, SqlError> {
    let (database, name) = (link.database.clone(), quote_text(&link.database));
    let filter = |parent| format!("= {name} OR {parent}_SCHEMA = {name}");
    let (keys, columns) = (filter("UNIQUE_CONSTRAINT"), filter("REFERENCED_TABLE"));
    let found = read(&mut link.connection, &database, &keys, &columns).await;
    found.map_err(|error| link.attribute(error))
}

/// Each filter continues a condition on the child's database.
async fn read(
    connection: &mut Connection,
    database: &str,
    key_filter: &str,
    column_filter: &str,
) -> Result<Vec<ForeignKey>, SqlError> {
    let select = format!(
        "SELECT CONSTRAINT_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, UNIQUE_CONSTRAINT_SCHEMA, \
         REFERENCED_TABLE_NAME, DELETE_RULE, UPDATE_RULE \
         FROM information_schema.REFERENTIAL_CONSTRAINTS WHERE CONSTRAINT_SCHEMA {key_filter}"
    );
    let rows = connection.query_completely(select).await?;
    if rows.is_empty() {
        return Ok(Vec::new());
    }
    let select = format!(
        "SELECT TABLE_SCHEMA, TABLE_NAME, CONSTRAINT_NAME, COLUMN_NAME, REFERENCED_COLUMN_NAME \
         FROM information_schema.KEY_COLUMN_USAGE WHERE (TABLE_SCHEMA {column_filter}) \
         AND REFERENCED_COLUMN_NAME IS NOT NULL ORDER BY ORDINAL_POSITION"
    );
    let parts = connection.query_completely(select).await?;
    let ignores_case =
        connection.query_row("SELECT @@lower_case_table_names").await?.number(0) != Some(0);
    let folded = |name: String| if ignores_case { name.to_lowercase() } else { name };
    let mut keys = Vec::new();
    for row in &rows {
        let table = |at: usize| match folded(row.text(at)) {
            own if own == folded(database.to_owned()) => folded(row.text(at + 1)),
            other => format!("{other}.{}", row.text(at + 1)),
        };
        let action = |at: usize| match &*row.text(at) {
            "CASCADE" => ReferenceAction::Cascade,
            "SET NULL" => ReferenceAction::SetNull,
            _ => ReferenceAction::Restrict,
        };
        let own = parts.iter().filter(|part| part.0[..3] == row.0[..3]);
        let (columns, parent_columns) = own.map(|part| (part.text(3), part.text(4))).unzip();
        keys.push(ForeignKey {
            name: row.text(2),
            child: table(0),
            columns,
            parent: table(3),
            parent_columns,
            on_delete: action(5),
            on_update: action(6),
        });
    }
    keys.sort_by(|a, b| (&a.child, &a.name).cmp(&(&b.child, &b.name)));
    Ok(keys)
}
