//! Splits rows into cells, and joins them.

use crate::{Column, ColumnType, Reader, SqlError, put_bytes};

/// A value in the format of its row, without its length; `None` is NULL.
pub type Cell<'a> = Option<&'a [u8]>;

/// The encoding of rows.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Format {
    Text,
    /// That of prepared statements.
    Binary,
}

impl Format {
    /// One cell for each column.
    pub fn split<'a>(self, columns: &[Column], row: &'a [u8]) -> Result<Vec<Cell<'a>>, SqlError> {
        let mut reader = Reader(row);
        let header = reader.take(self.header_size(columns))?;
        let cell = |(index, column): (usize, &Column)| match self {
            Format::Text if reader.0.first() == Some(&NULL) => reader.take(1).map(|_| None),
            Format::Text => reader.bytes().map(Some),
            Format::Binary if is_set(header, FIRST_NULL_BIT + index) => Ok(None),
            Format::Binary => read_binary(&mut reader, column.kind).map(Some),
        };
        columns.iter().enumerate().map(cell).collect()
    }

    /// The payload of a row. Cells beyond the last column are left out.
    pub fn join(self, columns: &[Column], cells: &[Cell<'_>]) -> Vec<u8> {
        let mut out = vec![0; self.header_size(columns)];
        for (index, (column, cell)) in columns.iter().zip(cells).enumerate() {
            match (self, cell) {
                (Format::Text, None) => out.push(NULL),
                (Format::Text, Some(value)) => put_bytes(&mut out, value),
                (Format::Binary, None) => set(&mut out, FIRST_NULL_BIT + index),
                (Format::Binary, Some(value)) => put_binary(&mut out, column.kind, value),
            }
        }
        out
    }

    fn header_size(self, columns: &[Column]) -> usize {
        match self {
            Format::Text => 0,
            Format::Binary => (FIRST_NULL_BIT + columns.len()).div_ceil(8),
        }
    }
}

pub(crate) fn read_binary<'a>(
    from: &mut Reader<'a>,
    kind: ColumnType,
) -> Result<&'a [u8], SqlError> {
    match kind.fixed_size() {
        Some(size) => from.take(size),
        None => from.bytes(),
    }
}

pub(crate) fn put_binary(out: &mut Vec<u8>, kind: ColumnType, value: &[u8]) {
    match kind.fixed_size() {
        Some(_) => out.extend_from_slice(value),
        None => put_bytes(out, value),
    }
}

pub(crate) fn is_set(bitmap: &[u8], bit: usize) -> bool {
    bitmap[bit / 8] >> (bit % 8) & 1 == 1
}

pub(crate) fn set(bitmap: &mut [u8], bit: usize) {
    bitmap[bit / 8] |= 1 << (bit % 8);
}

const NULL: u8 = 0xfb;
/// A binary row starts with a zero byte, and its NULL bitmap with two unused bits.
const FIRST_NULL_BIT: usize = 10;
