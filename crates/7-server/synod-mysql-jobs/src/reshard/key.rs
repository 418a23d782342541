//! Primary keys as SQL literals and conditions. Only the servers compare keys: they know the collations.

use serde::{Deserialize, Serialize};
use synod_sql::{ColumnSchema, Schema, hex_literal, quote_name};

/// A literal for each column of the primary key. One row's key may have several spellings.
pub type Key = Vec<String>;

/// A place in the order of the primary key.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub enum Cursor {
    Start,
    After(Key),
    End,
}

/// Also the columns of a foreign key.
#[derive(Clone)]
pub struct PrimaryKey(pub Vec<KeyColumn>);

impl PrimaryKey {
    /// The error says why the table cannot be read in chunks.
    pub fn of(schema: &Schema) -> Result<PrimaryKey, String> {
        let key = schema.unique_keys.iter().find(|key| key.name == "PRIMARY");
        let key = key.ok_or("it has no primary key")?;
        if key.is_partial {
            return Err("its primary key has a prefix of a column".to_owned());
        }
        let part = |index: usize, name: &String| {
            let ordinal = schema.columns.iter().position(|column| column.name == *name)?;
            let column = &schema.columns[ordinal];
            // Each chunk would scan the whole table.
            let lacks_ranges = |kind: &KeyType| {
                index == 0 && matches!(kind, KeyType::Labels { max } if *max > MAX_LISTED_VALUE)
            };
            let kind =
                KeyType::of(column).filter(|kind| !column.is_generated() && !lacks_ranges(kind))?;
            Some(KeyColumn { name: quote_name(name), ordinal, kind })
        };
        let parts = key.columns.iter().enumerate().map(|(index, name)| {
            let reason = || format!("the type of `{name}` is not supported in its primary key");
            part(index, name).ok_or_else(reason)
        });
        parts.collect::<Result<_, _>>().map(PrimaryKey)
    }

    /// `None` if a column is missing, or has a type that keys cannot have.
    pub fn of_columns<'a>(
        schema: &Schema,
        names: impl Iterator<Item = &'a String>,
    ) -> Option<Self> {
        let part = |name: &String| {
            let column = schema.column(name)?;
            let ordinal = schema.columns.iter().position(|other| other == column)?;
            Some(KeyColumn { name: quote_name(name), ordinal, kind: KeyType::of(column)? })
        };
        names.map(part).collect::<Option<_>>().map(PrimaryKey)
    }

    /// For [`of_row`](Self::of_row), which needs labels as numbers, and all digits of a FLOAT.
    pub fn select_list(&self) -> String {
        let select = |KeyColumn { name, kind, .. }: &KeyColumn| match kind {
            KeyType::Number => format!("{name} + 0"),
            KeyType::Float => format!("{name} * 1e0"),
            KeyType::Bits | KeyType::Labels { .. } => format!("CAST({name} AS UNSIGNED)"),
            _ => name.clone(),
        };
        self.0.iter().map(select).collect::<Vec<_>>().join(", ")
    }

    /// The key of a row that starts with the key's columns.
    pub fn of_row<'a>(&self, cells: impl Iterator<Item = Option<&'a [u8]>>) -> Key {
        self.0
            .iter()
            .zip(cells)
            .map(|(part, cell)| part.literal(cell.unwrap_or_default()))
            .collect()
    }

    pub fn names(&self) -> String {
        self.0.iter().map(|part| &*part.name).collect::<Vec<_>>().join(", ")
    }

    pub fn is_between(&self, start: &Cursor, end: &Cursor) -> String {
        match (start, end) {
            (Cursor::End, _) | (_, Cursor::Start) => "FALSE".to_owned(),
            (Cursor::Start, Cursor::End) => "TRUE".to_owned(),
            (Cursor::After(start), Cursor::End) => self.compare(start, ">", ">"),
            (Cursor::Start, Cursor::After(end)) => self.compare(end, "<", "<="),
            (Cursor::After(start), Cursor::After(end)) => {
                format!("{} AND {}", self.compare(start, ">", ">"), self.compare(end, "<", "<="))
            }
        }
    }

    pub fn is_one_of<'a>(&self, keys: impl Iterator<Item = &'a Key>) -> String {
        if let [only] = &self.0[..] {
            let values: Vec<&str> = keys.map(|key| &*key[0]).collect();
            return format!("{} IN ({})", only.name, values.join(","));
        }
        let equals = |key: &Key| {
            let parts =
                self.0.iter().zip(key).map(|(part, value)| format!("{}={value}", part.name));
            parts.collect::<Vec<_>>().join(" AND ")
        };
        format!("({})", keys.map(equals).collect::<Vec<_>>().join(" OR "))
    }

    /// Spelled out, because the servers use no index for `(a, b) > (1, 2)`.
    fn compare(&self, key: &Key, strict: &str, last: &str) -> String {
        self.0.iter().zip(key).rfold(String::new(), |rest, (part, value)| match &*rest {
            "" => part.compare(last, value),
            _ => format!("({} OR {} = {value} AND {rest})", part.compare(strict, value), part.name),
        })
    }
}

#[derive(Clone)]
pub struct KeyColumn {
    /// Quoted.
    name: String,
    /// Its position in the table, from 0.
    pub ordinal: usize,
    pub kind: KeyType,
}

impl KeyColumn {
    /// `value` is as the text protocol gives it, in the column's character set.
    pub fn literal(&self, value: &[u8]) -> String {
        match &self.kind {
            KeyType::Text { character_set } => format!("_{character_set} {}", hex_literal(value)),
            KeyType::Binary { .. } => hex_literal(value),
            KeyType::Date | KeyType::Printed { .. } => format!("'{}'", value.escape_ascii()),
            // Without an exponent it is a DECIMAL, which a `FLOAT(M,D)` is compared with only roughly.
            KeyType::Float if !value.contains(&b'e') => format!("{}e0", value.escape_ascii()),
            _ => value.escape_ascii().to_string(),
        }
    }

    /// The servers use an index for a list of labels, but not for a range of them.
    fn compare(&self, operator: &str, value: &str) -> String {
        let numbers = match (&self.kind, value.parse::<u64>()) {
            (KeyType::Labels { max }, Ok(number)) if *max <= MAX_LISTED_VALUE => match operator {
                "<" => 0..number,
                "<=" => 0..number + 1,
                _ => number + 1..max + 1,
            },
            _ => return format!("{} {operator} {value}", self.name),
        };
        let list = Vec::from_iter(numbers.map(|number| number.to_string())).join(",");
        if list.is_empty() { "FALSE".to_owned() } else { format!("{} IN ({list})", self.name) }
    }
}

#[derive(Clone)]
pub enum KeyType {
    /// An integer that is this many bits shorter than 64.
    Signed {
        unused_bits: u32,
    },
    Number,
    Float,
    Bits,
    /// An ENUM or a SET, as a number up to `max`.
    Labels {
        max: u64,
    },
    Year,
    /// Also a TIME.
    Date,
    Text {
        character_set: String,
    },
    /// Padded with zeros to this many bytes.
    Binary {
        size: usize,
    },
    /// Binary in the binlog, and text in results.
    Printed {
        size: usize,
    },
}

impl KeyType {
    fn of(column: &ColumnSchema) -> Option<KeyType> {
        let integer = |bits: u32| match column.column_type.contains("unsigned") {
            true => KeyType::Number,
            false => KeyType::Signed { unused_bits: 64 - bits },
        };
        let label_count = column.column_type.split("','").count() as u64;
        Some(match &*column.data_type {
            "tinyint" => integer(8),
            "smallint" => integer(16),
            "mediumint" => integer(24),
            "int" => integer(32),
            "bigint" => integer(64),
            "decimal" => KeyType::Number,
            "float" | "double" => KeyType::Float,
            "bit" => KeyType::Bits,
            "enum" => KeyType::Labels { max: label_count },
            // The servers compare it with a number as a DOUBLE, which has 53 bits.
            "set" if label_count <= 53 => KeyType::Labels { max: (1 << label_count) - 1 },
            "year" => KeyType::Year,
            "date" | "time" | "datetime" | "timestamp" => KeyType::Date,
            "char" | "varchar" => {
                let (character_set, _) = column.collation.as_ref()?.split_once('_')?;
                KeyType::Text { character_set: character_set.to_owned() }
            }
            "varbinary" => KeyType::Binary { size: 0 },
            "binary" => {
                KeyType::Binary { size: column.column_type.split(['(', ')']).nth(1)?.parse().ok()? }
            }
            "uuid" | "inet6" => KeyType::Printed { size: 16 },
            "inet4" => KeyType::Printed { size: 4 },
            _ => return None,
        })
    }
}

/// Keeps a list below 1,000 values, from which MariaDB turns it into a subquery.
const MAX_LISTED_VALUE: u64 = 511;
