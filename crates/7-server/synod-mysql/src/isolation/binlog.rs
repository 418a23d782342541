//! Tells from the shards' binlogs whether some tables may have been written during a statement.

use synod_mysql_shards::{Cluster, Row};
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Changes, ShardId};

#[derive(PartialEq, Eq)]
pub(super) struct Position {
    shard: ShardId,
    file: String,
    offset: u64,
}

impl Position {
    /// `None` if the shard has no binlog that the account may read.
    pub async fn current(cluster: &Cluster, shard: ShardId) -> Result<Option<Self>, SqlError> {
        // MySQL 8.4 knows only the second.
        let rows = match query(cluster, shard, "SHOW MASTER STATUS").await {
            Err(error) if error.code == code::PARSE => {
                query(cluster, shard, "SHOW BINARY LOG STATUS").await?
            }
            rows => rows?,
        };
        Ok(rows
            .first()
            .and_then(|row| Some(Position { shard, file: row.text(0), offset: row.number(1)? })))
    }

    /// False only if no later event changes a table with one of these bits.
    pub async fn may_precede_write(
        &self,
        cluster: &Cluster,
        tables: u64,
    ) -> Result<bool, SqlError> {
        let Position { shard, file, offset } = self;
        match Position::current(cluster, *shard).await? {
            Some(current) if current == *self => return Ok(false),
            Some(current) if current.file == *file => {}
            _ => return Ok(true),
        }
        let file = file.replace('\'', "''");
        let sql = format!("SHOW BINLOG EVENTS IN '{file}' FROM {offset} LIMIT {MAX_EVENTS}");
        let events = query(cluster, *shard, &sql).await?;
        Ok(!(1..MAX_EVENTS).contains(&events.len())
            || events.iter().any(|event| may_write(&event.text(2), &event.text(5), tables)))
    }
}

fn may_write(kind: &str, description: &str, tables: u64) -> bool {
    if kind.to_ascii_lowercase().starts_with("query") || kind == "Execute_load_query" {
        return !CONTROL_STATEMENTS.iter().any(|start| description.starts_with(start));
    }
    // It ends with `(DATABASE.TABLE)`, and both names may have dots.
    let names = description.strip_suffix(')').unwrap_or(description);
    kind == "Table_map"
        && names
            .match_indices('.')
            .any(|(at, _)| Changes::bit(&names.as_bytes()[at + 1..]) & tables != 0)
}

async fn query(cluster: &Cluster, shard: ShardId, sql: &str) -> Result<Vec<Row>, SqlError> {
    match Box::pin(cluster.query(shard, sql)).await {
        Err(error) if error.code == PRIVILEGE_MISSING => Ok(Vec::new()),
        rows => rows,
    }
}

const CONTROL_STATEMENTS: [&str; 5] = ["BEGIN", "COMMIT", "ROLLBACK", "SAVEPOINT ", "XA "];
const MAX_EVENTS: usize = 2_000;
const PRIVILEGE_MISSING: u16 = 1227;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn rows_of_the_tables_and_unknown_statements_count_as_writes() {
        let orders = Changes::bit(b"orders");
        assert!(may_write("Table_map", "table_id: 7 (my.shop.Orders)", orders));
        assert!(!may_write("Table_map", "table_id: 7 (shop.orders)", !orders));
        assert!(may_write("Query", "use `shop`; UPDATE a SET b = 1", orders));
        assert!(!may_write("Query", "XA END X'01',X'',1", orders));
    }
}
