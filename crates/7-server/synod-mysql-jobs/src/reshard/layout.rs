//! How a table's rows are selected, written as SQL and summed up, so that every value stays exact.

use synod_mysql_wire::{Cell, SqlError};
use synod_sql::{
    AsciiWeights, ColumnSchema, Distribution, KeyCollation, Schema, ShardId, SqlMode,
    document_literal, hex_literal, quote_name, select_document,
};

use super::alteration::{comparable, has_same_type};
use super::following::Following;
use super::key::PrimaryKey;
use super::record::Move;
use super::watch::Watch;
use crate::error::{JobError, Result};
use crate::link::Link;

pub struct Layout {
    pub name: String,
    pub key: PrimaryKey,
    pub sources: Vec<ShardId>,
    pub targets: Vec<ShardId>,
    pub to: Distribution,
    /// Expressions for the checksum of a row, in a source and in a target.
    pub checksums: [String; 2],
    /// The names that `columns` have in a target.
    pub insert_list: String,
    /// The targets have another definition.
    pub is_altered: bool,
    /// A row's target is its source.
    pub is_in_place: bool,
    /// For the tables that its changes cascade to.
    pub watches: Vec<Watch>,
    /// If the table is to follow another.
    pub following: Option<Following>,
    /// Those of the primary key, and then all others that are not generated.
    columns: Vec<(ColumnSchema, Encoding)>,
    /// The position of the new shard key in `columns`.
    shard_key: Option<usize>,
    /// For a text shard key: an expression for its weights, which is selected after `columns`.
    weights: Option<(String, AsciiWeights)>,
}

impl Layout {
    pub fn new(table: &Move, schema: &Schema) -> Result<Layout> {
        table.to.check(schema)?;
        let key = PrimaryKey::of(schema).map_err(JobError::permanent)?;
        let first: Vec<usize> = key.0.iter().map(|part| part.ordinal).collect();
        let others = (0..schema.columns.len()).filter(|ordinal| !first.contains(ordinal));
        let (mut columns, mut names, is_altered) =
            (Vec::new(), Vec::new(), table.alteration.is_some());
        let mut sums: [Vec<String>; 2] = Default::default();
        for column in first.iter().copied().chain(others).map(|ordinal| &schema.columns[ordinal]) {
            let ColumnSchema { name, column_type, .. } = column;
            let encoding = Encoding::of(column).ok_or_else(|| {
                JobError::permanent(format!(
                    "the type of `{name}`, {column_type}, is not supported"
                ))
            })?;
            let target = table.alteration.as_ref().map_or(Some(column), |it| it.target(column));
            let Some(target) = target.filter(|it| !is_altered || !it.is_generated()) else {
                continue;
            };
            let is_converted = !has_same_type(column, target);
            for (sums, side) in sums.iter_mut().zip([column, target]) {
                if is_converted {
                    sums.push(format!("IFNULL(CRC32({}), 'N')", comparable(side, target)));
                } else if !column.extra.contains("virtual generated") {
                    sums.push(encoding.checksum(side));
                }
            }
            if !column.is_generated() {
                let encoding = match encoding {
                    Encoding::Number if is_converted && target.collation.is_some() => {
                        Encoding::Text
                    }
                    _ if is_converted && column.collation.is_some() => Encoding::Characters,
                    _ => encoding,
                };
                columns.push((column.clone(), encoding));
                names.push(quote_name(&target.name));
            }
        }
        let shard_key = match &table.to {
            Distribution::Sharded { column: name, .. } if !table.is_in_place => {
                columns.iter().position(|(column, _)| Some(column) == schema.column(name))
            }
            _ => None,
        };
        Ok(Layout {
            name: table.name.clone(),
            key,
            sources: table.sources(),
            targets: table.to.shards(),
            to: table.to.clone(),
            checksums: sums.map(|sums| format!("CRC32(CONCAT_WS(',', {}))", sums.join(", "))),
            insert_list: names.join(", "),
            is_altered,
            is_in_place: table.is_in_place,
            columns,
            shard_key,
            watches: Vec::new(),
            following: None,
            weights: None,
        })
    }

    /// Lets [`owner`](Self::owner) place text keys beyond printable ASCII.
    pub async fn load_weights(&mut self, link: &mut Link) -> Result<(), SqlError> {
        let Some((column, _)) = self.shard_key.map(|index| &self.columns[index]) else {
            return Ok(());
        };
        let Some(collation) = KeyCollation::of(column).filter(|_| self.following.is_none()) else {
            return Ok(());
        };
        let rows = link.query(format!("SELECT {}", collation.ascii_weights())).await?;
        let ascii = rows.first().and_then(|row| row.bytes(0)).ok_or_else(SqlError::malformed)?;
        self.weights =
            Some((collation.weights(&quote_name(&column.name)), AsciiWeights::new(ascii)?));
        Ok(())
    }

    pub fn has_weights(&self) -> bool {
        self.weights.is_some()
    }

    pub fn select_list(&self) -> String {
        let weights = self.weights.iter().map(|(expression, _)| expression.clone());
        self.selected().chain(weights).collect::<Vec<_>>().join(", ")
    }

    pub fn key_select_list(&self) -> String {
        self.selected().take(self.key.0.len()).collect::<Vec<_>>().join(", ")
    }

    /// The value of the row's shard key.
    pub fn key_of<'r>(&self, row: &[Cell<'r>]) -> Cell<'r> {
        row[self.shard_key?]
    }

    /// For a table without `following`. `None` if the row belongs on every target.
    pub fn owner(&self, row: &[Cell<'_>], source: ShardId) -> Result<Option<ShardId>, SqlError> {
        if self.is_in_place {
            return Ok(Some(source));
        }
        let (Distribution::Sharded { map, .. }, Some(index)) = (&self.to, self.shard_key) else {
            return Ok(None);
        };
        if let (Some((_, ascii)), Some(Some(weights))) = (&self.weights, row.last()) {
            return Ok(Some(ascii.shard_of(map, weights)));
        }
        match row[index] {
            Some(value) => map.shard_of(&self.columns[index].0, value).map(Some),
            None => Ok(Some(map.shard_of_null())),
        }
    }

    /// Appends the row's values, in parentheses.
    pub fn write_row(&self, row: &[Cell<'_>], sql: &mut Vec<u8>) -> Result<(), SqlError> {
        for (index, (cell, (column, encoding))) in row.iter().zip(&self.columns).enumerate() {
            sql.push(if index == 0 { b'(' } else { b',' });
            match (cell, encoding) {
                (None, _) => sql.extend_from_slice(b"NULL"),
                (Some(value), Encoding::Number | Encoding::Bits) => sql.extend_from_slice(value),
                (Some(value), Encoding::Float | Encoding::Text) => write_string(value, sql),
                (Some(value), Encoding::Document) => {
                    sql.extend(document_literal(value, SqlMode::default())?)
                }
                (Some(value), Encoding::Characters) => {
                    let set = column.collation.as_deref().and_then(|name| name.split('_').next());
                    sql.extend(
                        format!("_{} {}", set.unwrap_or("binary"), hex_literal(value)).bytes(),
                    );
                }
                (Some(value), Encoding::Bytes) => {
                    sql.extend_from_slice(b"_binary");
                    write_string(value, sql);
                }
            }
        }
        sql.push(b')');
        Ok(())
    }

    fn selected(&self) -> impl Iterator<Item = String> {
        self.columns.iter().map(|(column, encoding)| encoding.select(column))
    }
}

#[derive(Clone, Copy)]
enum Encoding {
    Number,
    /// Read as a DOUBLE, because a FLOAT is printed with only six digits.
    Float,
    /// Read as a number, because labels can be ambiguous.
    Bits,
    /// Printed and parsed by the servers.
    Text,
    /// MySQL's JSON, with the types of its values.
    Document,
    /// As stored, without a conversion between character sets.
    Bytes,
    /// With the name of its character set, so that the target converts it.
    Characters,
}

impl Encoding {
    fn of(column: &ColumnSchema) -> Option<Encoding> {
        Some(match &*column.data_type {
            "bit" | "enum" | "set" => Encoding::Bits,
            // MariaDB's compressed columns and its temporal types from before 10.1 differ in the binlog.
            _ if column.column_type.contains("/*") => return None,
            "tinyint" | "smallint" | "mediumint" | "int" | "bigint" | "decimal" | "year" => {
                Encoding::Number
            }
            "json" => Encoding::Document,
            "float" | "double" => Encoding::Float,
            "date" | "time" | "datetime" | "timestamp" | "uuid" | "inet4" | "inet6" => {
                Encoding::Text
            }
            _ => Encoding::Bytes,
        })
    }

    fn select(self, column: &ColumnSchema) -> String {
        let name = quote_name(&column.name);
        match self {
            Encoding::Float => format!("{name} * 1e0"),
            Encoding::Bits => format!("CAST({name} AS UNSIGNED)"),
            Encoding::Document => select_document(&name),
            _ => name,
        }
    }

    fn checksum(self, column: &ColumnSchema) -> String {
        let value = match self {
            Encoding::Number | Encoding::Float => self.select(column),
            Encoding::Document => format!("CRC32({})", self.select(column)),
            _ => format!("CRC32({})", quote_name(&column.name)),
        };
        if column.is_nullable { format!("IFNULL({value}, 'N')") } else { value }
    }
}

fn write_string(mut value: &[u8], sql: &mut Vec<u8>) {
    sql.push(b'\'');
    while let Some(index) = memchr::memchr2(b'\'', b'\\', value) {
        sql.extend_from_slice(&value[..index]);
        sql.extend_from_slice(&[b'\\', value[index]]);
        value = &value[index + 1..];
    }
    sql.extend_from_slice(value);
    sql.push(b'\'');
}
