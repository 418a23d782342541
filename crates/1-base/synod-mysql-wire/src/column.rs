//! Column definitions.

use crate::{Reader, SqlError, put_bytes};

/// The definition of a result's column.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Column {
    pub database: Vec<u8>,
    pub table: Vec<u8>,
    pub original_table: Vec<u8>,
    pub name: Vec<u8>,
    pub original_name: Vec<u8>,
    /// Of the bytes that are sent, not of the stored column.
    pub collation: u16,
    pub length: u32,
    pub kind: ColumnType,
    pub flags: u16,
    pub decimals: u8,
}

/// The type of a column or a parameter.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub struct ColumnType(pub u8);

macro_rules! types {
    ($($name:ident = $code:literal,)*) => {
        $(#[doc = concat!("`MYSQL_TYPE_", stringify!($name), "`.")] pub const $name: Self = Self($code);)*
    };
}

impl ColumnType {
    types! {
        DECIMAL = 0, TINY = 1, SHORT = 2, LONG = 3, FLOAT = 4, DOUBLE = 5, NULL = 6, TIMESTAMP = 7,
        LONGLONG = 8, INT24 = 9, DATE = 10, TIME = 11, DATETIME = 12, YEAR = 13, VARCHAR = 15,
        BIT = 16, JSON = 245, NEWDECIMAL = 246, ENUM = 247, SET = 248, TINY_BLOB = 249,
        MEDIUM_BLOB = 250, LONG_BLOB = 251, BLOB = 252, VAR_STRING = 253, STRING = 254,
        GEOMETRY = 255,
    }

    /// The size of a value in the binary format; `None` if values start with their length.
    pub fn fixed_size(self) -> Option<usize> {
        match self {
            Self::NULL => Some(0),
            Self::TINY => Some(1),
            Self::SHORT | Self::YEAR => Some(2),
            Self::LONG | Self::INT24 | Self::FLOAT => Some(4),
            Self::LONGLONG | Self::DOUBLE => Some(8),
            _ => None,
        }
    }

    /// Decodes a value in the binary format; `None` unless this is an integer type of that size.
    pub fn binary_integer(self, value: &[u8], is_unsigned: bool) -> Option<i128> {
        if matches!(self, Self::NULL | Self::FLOAT | Self::DOUBLE) {
            return None;
        }
        let size = self.fixed_size().filter(|size| *size == value.len())?;
        let (bits, unused) = (Reader(value).fixed(size).ok()?, 64 - 8 * size);
        Some(if is_unsigned { bits.into() } else { ((bits << unused) as i64 >> unused).into() })
    }
}

impl Column {
    /// The flag of unsigned numbers.
    pub const UNSIGNED: u16 = 32;

    /// Reads a column definition packet.
    pub fn decode(payload: &[u8]) -> Result<Self, SqlError> {
        let mut reader = Reader(payload);
        let mut text = || reader.bytes().map(<[u8]>::to_vec);
        let (_catalog, database, table) = (text()?, text()?, text()?);
        let (original_table, name, original_name) = (text()?, text()?, text()?);
        let mut fields = Reader(reader.bytes()?);
        Ok(Column {
            database,
            table,
            original_table,
            name,
            original_name,
            collation: fields.fixed(2)? as u16,
            length: fields.fixed(4)? as u32,
            kind: ColumnType(fields.fixed(1)? as u8),
            flags: fields.fixed(2)? as u16,
            decimals: fields.fixed(1)? as u8,
        })
    }

    /// The payload of its packet.
    pub fn encode(&self) -> Vec<u8> {
        let mut out = b"\x03def".to_vec();
        let Column { database, table, original_table, name, original_name, .. } = self;
        for text in [database, table, original_table, name, original_name] {
            put_bytes(&mut out, text);
        }
        out.push(12);
        out.extend(self.collation.to_le_bytes());
        out.extend(self.length.to_le_bytes());
        out.push(self.kind.0);
        out.extend(self.flags.to_le_bytes());
        out.extend([self.decimals, 0, 0]);
        out
    }
}
