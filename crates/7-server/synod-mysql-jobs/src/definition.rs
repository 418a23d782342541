//! Reads a table's definition from a server.

use std::collections::BTreeSet;

use memchr::memmem;
use synod_mysql_shards::Connection;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{ColumnSchema, Schema, UniqueKey, quote_name, quote_text};
use xxhash_rust::xxh3::xxh3_64;

use crate::foreign_keys::read_keys_of;
use crate::link::{Link, qualified};

/// The result of `SHOW CREATE TABLE`.
#[derive(Debug, PartialEq, Eq)]
pub struct Definition {
    /// From the table's name on, and without the `AUTO_INCREMENT` option, which every insert changes.
    pub body: Vec<u8>,
    pub next_id: u64,
}

impl Definition {
    /// `None` if the shard has no such table.
    pub async fn read(link: &mut Link, table: &str) -> Result<Option<Self>, SqlError> {
        Definition::read_in(link.database.clone(), link, table).await
    }

    pub async fn read_in(
        database: String,
        link: &mut Link,
        table: &str,
    ) -> Result<Option<Self>, SqlError> {
        match link.query(format!("SHOW CREATE TABLE {}", qualified(&database, table))).await {
            Ok(rows) => Ok(rows.first().and_then(|row| row.bytes(1)).map(Definition::parse)),
            Err(SqlError { code: code::NO_SUCH_TABLE | code::UNKNOWN_DATABASE, .. }) => Ok(None),
            Err(error) => Err(error),
        }
    }

    fn parse(statement: &[u8]) -> Definition {
        let mut body = statement.strip_prefix(b"CREATE TABLE ").unwrap_or(statement).to_vec();
        let find = |from: usize, part: &[u8]| {
            Some(from + body[from..].windows(part.len()).position(|window| window == part)?)
        };
        // Line breaks in comments and defaults are escaped, so this is where the options start.
        let option = find(0, b"\n) ").and_then(|options| {
            let start = find(options, COUNTER)?;
            (!body[options..start].contains(&b'\'')).then_some(start)
        });
        let Some(start) = option else { return Definition { body, next_id: 1 } };
        let digits = body[start + COUNTER.len()..].iter().take_while(|byte| byte.is_ascii_digit());
        let digits: String = digits.map(|digit| char::from(*digit)).collect();
        body.drain(start..start + COUNTER.len() + digits.len());
        Definition { body, next_id: digits.parse().unwrap_or(1) }
    }

    /// Leaves out the name and the columns, because MySQL prints a collation only if it was named.
    pub fn lines(&self) -> BTreeSet<String> {
        let text = String::from_utf8_lossy(&self.body);
        let lines =
            text.lines().map(|line| line.trim_start_matches([' ', ')']).trim_end_matches(','));
        lines.filter(|line| !line.starts_with('`')).map(str::to_owned).collect()
    }

    /// The statement that creates an empty copy.
    pub fn create_in(&self, database: &str) -> Vec<u8> {
        [b"CREATE TABLE ", quote_name(database).as_bytes(), b".", &self.body].concat()
    }
}

/// Identifies a result of `SHOW CREATE TABLE`, whatever its `AUTO_INCREMENT` option is.
pub fn definition_hash(statement: &[u8]) -> u64 {
    xxh3_64(&Definition::parse(statement).body)
}

/// A result of `SHOW CREATE TABLE` whose `AUTO_INCREMENT` option is at least `next_id`. `None` if it needs
/// no change, or is shown without options.
pub fn with_next_id(statement: &[u8], next_id: u64) -> Option<Vec<u8>> {
    const ENGINE: &[u8] = b"=InnoDB";
    let Definition { body, next_id: shown } = Definition::parse(statement);
    let options = memmem::find(&body, b"\n) ")?;
    let end = options + memmem::find(&body[options..], ENGINE)? + ENGINE.len();
    let digits = next_id.to_string();
    (next_id > shown).then(|| {
        [b"CREATE TABLE ", &body[..end], COUNTER, digits.as_bytes(), &body[end..]].concat()
    })
}

/// `None` if the shard has no such table.
pub async fn read_schema(link: &mut Link, table: &str) -> Result<Option<Schema>, SqlError> {
    read_schema_in(link.database.clone(), link, table).await
}

pub async fn read_schema_in(
    database: String,
    link: &mut Link,
    table: &str,
) -> Result<Option<Schema>, SqlError> {
    let found = query_schema(&mut link.connection, &database, table).await;
    found.map_err(|error| link.attribute(error))
}

/// `None` if there is no such table. The connection must use UTF-8 and UTC, and not limit its results.
pub async fn query_schema(
    connection: &mut Connection,
    database: &str,
    table: &str,
) -> Result<Option<Schema>, SqlError> {
    let is_mariadb = connection.greeting().version.contains("MariaDB");
    // Unlike `information_schema`, this fails on a locked table instead of leaving it out.
    let keys =
        match connection.query(format!("SHOW INDEX FROM {}", qualified(database, table))).await {
            Err(SqlError { code: code::NO_SUCH_TABLE, .. }) => return Ok(None),
            keys => keys?,
        };
    let mut schema = Schema::default();
    let unique: Vec<_> = keys.iter().filter(|part| part.text(1) == "0").collect();
    for parts in unique.chunk_by(|left, right| left.bytes(2) == right.bytes(2)) {
        let named = parts.iter().filter(|part| part.bytes(4).is_some());
        schema.unique_keys.push(UniqueKey {
            name: parts[0].text(2),
            columns: named.map(|part| part.text(4)).collect(),
            is_partial: parts.iter().any(|part| part.bytes(4).is_none() || part.bytes(7).is_some()),
        });
    }
    schema.unique_keys.sort_by_key(|key| (key.name != "PRIMARY", key.name.clone()));
    let columns = format!(
        "SELECT COLUMN_NAME, DATA_TYPE, COLUMN_TYPE, COLLATION_NAME, IS_NULLABLE, COLUMN_DEFAULT, EXTRA \
         FROM information_schema.COLUMNS WHERE {} ORDER BY ORDINAL_POSITION",
        is_table(database, table)
    );
    for row in connection.query_completely(columns).await? {
        let optional = |index| row.bytes(index).map(|_| row.text(index));
        schema.columns.push(ColumnSchema {
            name: row.text(0),
            data_type: row.text(1).to_lowercase(),
            column_type: row.text(2),
            collation: optional(3),
            is_nullable: row.text(4) == "YES",
            // MariaDB gives an expression, and MySQL a value.
            default: optional(5).filter(|default| !is_mariadb || default != "NULL"),
            extra: row.text(6).to_lowercase(),
        });
    }
    if schema.columns.is_empty() {
        return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, format!("`{table}` is being changed")));
    }
    schema.foreign_keys = read_keys_of(connection, database, table).await?;
    Ok(Some(schema))
}

/// A condition on the tables of `information_schema`.
pub fn is_table(database: &str, table: &str) -> String {
    format!("TABLE_SCHEMA = {} AND TABLE_NAME = {}", quote_text(database), quote_text(table))
}

const COUNTER: &[u8] = b" AUTO_INCREMENT=";

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_counter_is_not_part_of_a_definition_and_a_comment_is_not_the_counter() {
        let parse = |counter: &str| {
            let comment = "COMMENT ' AUTO_INCREMENT=5'";
            let sql =
                format!("CREATE TABLE `t` (\n a int {comment}\n) ENGINE=x{counter} {comment}");
            Definition::parse(sql.as_bytes())
        };
        assert_eq!(parse("").next_id, 1);
        assert_eq!(parse(" AUTO_INCREMENT=42"), Definition { next_id: 42, ..parse("") });
    }
}
