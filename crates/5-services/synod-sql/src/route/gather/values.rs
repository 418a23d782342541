//! Reads values as bytes that do not depend on the session, and writes them as SQL.

use synod_mysql_wire::{Cell, SqlError};

use crate::key::parse_integer;
use crate::{ColumnSchema, SqlMode, document_literal, hex_literal, quote_name, select_document};

#[derive(Clone, Copy, PartialEq, Eq)]
pub enum Encoding {
    Number,
    /// Read as a DOUBLE, because a FLOAT is printed with only six digits.
    Float,
    /// Read as a number, because labels can be ambiguous.
    Ordinal,
    /// Seconds since 1970, because a local time is ambiguous when clocks are set back.
    Timestamp,
    /// Printed and parsed by the servers.
    Printed,
    /// MySQL's JSON, with the types of its values.
    Document,
    /// In the column's character set.
    Characters,
    Bytes,
}

impl Encoding {
    pub fn of(column: &ColumnSchema) -> Encoding {
        match &*column.data_type {
            _ if column.is_integer() => Encoding::Number,
            "decimal" => Encoding::Number,
            "float" | "double" => Encoding::Float,
            "bit" | "enum" | "set" | "year" => Encoding::Ordinal,
            "json" => Encoding::Document,
            "timestamp" => Encoding::Timestamp,
            "date" | "time" | "datetime" | "uuid" | "inet4" | "inet6" => Encoding::Printed,
            _ if column.collation.is_some() => Encoding::Characters,
            _ => Encoding::Bytes,
        }
    }

    /// Appends a value for an `INSERT` that runs in UTC, with backslash escapes.
    pub fn write(self, cell: Cell<'_>, sql: &mut Vec<u8>) -> Result<(), SqlError> {
        let value = cell.unwrap_or(b"NULL");
        let (prefix, suffix) = match self {
            _ if cell.is_none() => ("", ""),
            Encoding::Number | Encoding::Ordinal => ("", ""),
            Encoding::Document => {
                return document_literal(value, SqlMode::default()).map(|it| sql.extend(it));
            }
            Encoding::Timestamp if value.iter().all(|digit| b"0.".contains(digit)) => ("", ""),
            Encoding::Timestamp => ("FROM_UNIXTIME(", ")"),
            Encoding::Float | Encoding::Printed => ("'", "'"),
            Encoding::Characters | Encoding::Bytes => ("_binary'", "'"),
        };
        sql.extend_from_slice(prefix.as_bytes());
        for part in value.split_inclusive(|byte| matches!(byte, b'\'' | b'\\')) {
            sql.extend_from_slice(part);
            sql.extend(part.last().filter(|byte| matches!(byte, b'\'' | b'\\')));
        }
        sql.extend_from_slice(suffix.as_bytes());
        Ok(())
    }
}

/// An expression for the column's value as a binary string.
pub fn selected(column: &ColumnSchema) -> String {
    selected_as(quote_name(&column.name), column)
}

/// The same for a name or call that has the column's type.
pub fn selected_as(name: String, column: &ColumnSchema) -> String {
    let value = match Encoding::of(column) {
        Encoding::Bytes => return name,
        Encoding::Document => return select_document(&name),
        Encoding::Number | Encoding::Characters => name,
        Encoding::Float => format!("{name} * 1e0"),
        Encoding::Ordinal => format!("CAST({name} AS UNSIGNED)"),
        Encoding::Timestamp => {
            format!("IF({name} IS NOT NULL, IFNULL(UNIX_TIMESTAMP({name}), 0), NULL)")
        }
        Encoding::Printed => format!("CONVERT({name} USING utf8mb4)"),
    };
    format!("CAST({value} AS BINARY)")
}

/// Whether `to` compares with a literal of a value of `from` as it does with that column.
pub fn can_look_up(from: &ColumnSchema, to: &ColumnSchema) -> bool {
    match (Encoding::of(from), Encoding::of(to)) {
        (Encoding::Number, Encoding::Number) => true,
        (Encoding::Number, Encoding::Characters) | (Encoding::Characters, Encoding::Number) => {
            from.is_integer() || to.is_integer()
        }
        (Encoding::Characters, Encoding::Characters) => {
            let is_widened = character_set(to) == "utf8mb4"
                && matches!(character_set(from), "ascii" | "latin1" | "utf8mb3");
            from.collation == to.collation || is_widened
        }
        (Encoding::Printed, Encoding::Printed) => from.data_type == to.data_type,
        (Encoding::Bytes, Encoding::Bytes) => {
            [from, to].iter().all(|column| column.data_type.ends_with("binary"))
        }
        _ => false,
    }
}

/// The literal by which `to` is searched for a value of `from`, unless servers may convert it inexactly.
pub fn key_literal(value: &[u8], from: &ColumnSchema, to: &ColumnSchema) -> Option<String> {
    match Encoding::of(from) {
        encoding if encoding != Encoding::of(to) => {
            // A string and a number may be compared as doubles.
            let number = if value.is_empty() { 0 } else { parse_integer(value)? };
            (number.abs() < 1 << 53).then(|| number.to_string())
        }
        Encoding::Number => str::from_utf8(value).ok().map(String::from),
        Encoding::Printed => {
            let text = str::from_utf8(value).ok()?;
            // Some modes reject a literal of a date with a zero part.
            let is_partial = from.data_type.starts_with("date") && text.contains("-00");
            (!is_partial).then(|| format!("'{text}'"))
        }
        _ => Some(format!("_{} {}", character_set(from), hex_literal(value))),
    }
}

/// A condition that finds the value again.
pub fn equality(column: &ColumnSchema, cell: Cell<'_>) -> String {
    let name = quote_name(&column.name);
    let Some(value) = cell else { return format!("{name} IS NULL") };
    match key_literal(value, column, column).filter(|_| can_look_up(column, column)) {
        Some(literal) => format!("{name} = {literal}"),
        None => format!("{} = {}", selected(column), hex_literal(value)),
    }
}

pub fn is_large_object(column: &ColumnSchema) -> bool {
    column.data_type.ends_with("text") || column.data_type.ends_with("blob")
}

fn character_set(column: &ColumnSchema) -> &str {
    column.collation.as_ref().and_then(|name| name.split('_').next()).unwrap_or("binary")
}
