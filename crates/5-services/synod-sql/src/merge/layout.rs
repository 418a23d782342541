//! The columns that the shards agree on, and how to read sort keys from their rows.

use synod_mysql_wire::{Cell, Column, ColumnType, Format, SqlError, code};

use super::{Padding, Slot, SortKey, Value};

pub const BINARY_COLLATION: u16 = 63;
const NOT_NULL: u16 = 1;
/// Strings that do not sort as their text: ENUM, SET, and MariaDB's UUID and INET, which are "unsigned".
const NOT_TEXT: u16 = 256 | 2048 | Column::UNSIGNED;
/// A longer weight of a space has several levels, each of which is padded on its own.
const PADDING_BYTES_MAX: usize = 3;

/// Types among which a server chooses by its query plan.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Class {
    Integer,
    Decimal,
    Float,
    Double,
    Date,
    Time,
    String,
    Other(ColumnType),
}

impl Class {
    pub fn of(kind: ColumnType) -> Class {
        use ColumnType as T;
        match kind {
            T::TINY | T::SHORT | T::INT24 | T::LONG | T::LONGLONG | T::YEAR => Class::Integer,
            T::DECIMAL | T::NEWDECIMAL => Class::Decimal,
            T::FLOAT => Class::Float,
            T::DOUBLE => Class::Double,
            T::DATE | T::DATETIME | T::TIMESTAMP => Class::Date,
            T::TIME => Class::Time,
            T::VARCHAR | T::VAR_STRING | T::STRING => Class::String,
            T::TINY_BLOB | T::BLOB | T::MEDIUM_BLOB | T::LONG_BLOB => Class::String,
            other => Class::Other(other),
        }
    }
}

pub fn is_string(kind: ColumnType) -> bool {
    Class::of(kind) == Class::String
}

#[derive(Debug)]
pub struct Layout {
    pub format: Format,
    columns: Vec<Column>,
    visible_count: usize,
    /// For each query, its own columns if its binary integers are narrower than the common ones.
    narrower: Vec<Option<Vec<Column>>>,
}

impl Layout {
    pub fn new(
        format: Format,
        all: &[Vec<Column>],
        hidden_count: usize,
    ) -> Result<Layout, SqlError> {
        let mut columns = all.first().ok_or_else(SqlError::malformed)?.clone();
        let visible_count =
            columns.len().checked_sub(hidden_count).ok_or_else(SqlError::malformed)?;
        for own in &all[1..] {
            if own.len() != columns.len() || !own.iter().zip(&columns).all(|(a, b)| agree(a, b)) {
                return Err(SqlError::new(
                    code::UNKNOWN,
                    "The shards returned different columns; retry when the schema change has reached all",
                ));
            }
            for (common, own) in columns.iter_mut().zip(own) {
                if own.kind.fixed_size() > common.kind.fixed_size() {
                    common.kind = own.kind;
                }
                common.length = common.length.max(own.length);
                common.flags &= own.flags | !NOT_NULL;
            }
        }
        let narrower = all.iter().map(|own| {
            let differs =
                own.iter().zip(&columns).any(|(a, b)| a.kind.fixed_size() != b.kind.fixed_size());
            (differs && format == Format::Binary).then(|| own.clone())
        });
        Ok(Layout { format, narrower: narrower.collect(), columns, visible_count })
    }

    pub fn visible(&self) -> &[Column] {
        &self.columns[..self.visible_count]
    }

    /// A query's row in the common columns.
    pub fn adopt(&self, query: usize, row: &[u8]) -> Result<Vec<u8>, SqlError> {
        let Some(own) = &self.narrower[query] else { return Ok(row.to_vec()) };
        let mut cells = Vec::new();
        for ((cell, own), common) in
            self.format.split(own, row)?.into_iter().zip(own).zip(&self.columns)
        {
            let integer = cell.filter(|_| Class::of(own.kind) == Class::Integer);
            cells.push(match integer.and_then(|bytes| Value::decode(bytes, own, self.format)) {
                Some(value) => value.encode(common, self.format)?,
                None => cell.map(<[u8]>::to_vec),
            });
        }
        Ok(self.format.join(&self.columns, &Vec::from_iter(cells.iter().map(Option::as_deref))))
    }

    pub fn split<'r>(&self, row: &'r [u8]) -> Result<Vec<Cell<'r>>, SqlError> {
        self.format.split(&self.columns, row)
    }

    pub fn without_hidden(&self, row: Vec<u8>) -> Result<Vec<u8>, SqlError> {
        if self.visible_count == self.columns.len() {
            return Ok(row);
        }
        Ok(self.format.join(self.visible(), &self.split(&row)?))
    }

    fn position(&self, slot: Slot) -> usize {
        match slot {
            Slot::Visible(position) => position,
            Slot::Hidden(position) => self.visible_count + position,
        }
    }

    /// NULL if `cells` is empty, as for a group without rows.
    pub fn cell<'r>(&self, cells: &[Cell<'r>], slot: Slot) -> Cell<'r> {
        *cells.get(self.position(slot))?
    }

    pub fn number(&self, cells: &[Cell<'_>], slot: Slot) -> Result<Value, SqlError> {
        let Some(bytes) = self.cell(cells, slot) else { return Ok(Value::Null) };
        let column = &self.columns[self.position(slot)];
        let is_number = !matches!(Class::of(column.kind), Class::Date | Class::Time);
        Value::decode(bytes, column, self.format).filter(|_| is_number).ok_or_else(|| {
            SqlError::refused(
                "across shards, aggregates can be combined only with integers, DECIMAL and DOUBLE; CAST the \
                 other operand",
            )
        })
    }

    pub fn key(&self, cells: &[Cell<'_>], key: &SortKey) -> Result<Value, SqlError> {
        let Some(bytes) = self.cell(cells, key.value) else { return Ok(Value::Null) };
        let column = &self.columns[self.position(key.value)];
        let value = match key.weight {
            _ if !is_string(column.kind) => Value::decode(bytes, column, self.format),
            _ if column.flags & NOT_TEXT != 0 => None,
            None => (column.collation == BINARY_COLLATION)
                .then(|| Value::Weight(bytes.into(), Vec::new())),
            Some((weight, padding)) => {
                let padding = match padding {
                    Padding::Known(bytes) => Some(bytes),
                    Padding::Column(slot) => self.cell(cells, slot),
                };
                let padding = padding.filter(|bytes| bytes.len() <= PADDING_BYTES_MAX);
                self.cell(cells, weight)
                    .zip(padding)
                    .map(|(weight, padding)| Value::Weight(weight.into(), padding.into()))
            }
        };
        value.ok_or_else(|| {
            SqlError::refused(
                "the router cannot reproduce the order of a sorted or grouped value's type or collation; \
                 CAST it to DOUBLE or CHAR, or COLLATE it with a _bin or _ci collation",
            )
        })
    }
}

fn agree(a: &Column, b: &Column) -> bool {
    let class = Class::of(a.kind);
    a.name == b.name
        && class == Class::of(b.kind)
        && match class {
            Class::Integer => {
                (a.flags ^ b.flags) & Column::UNSIGNED == 0
                    || a.original_name.is_empty()
                    || b.original_name.is_empty()
            }
            Class::Decimal => a.decimals == b.decimals,
            Class::Date => (a.kind == ColumnType::DATE) == (b.kind == ColumnType::DATE),
            Class::String => a.collation == b.collation,
            _ => true,
        }
}
