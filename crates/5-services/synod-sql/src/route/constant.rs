//! The values that are known before a statement runs, and what a column makes of them.

use std::borrow::Cow;

use synod_mysql_wire::{ColumnType, Parameter, SqlError};

use super::Planner;
use super::planner::Result;
use crate::key::{KeyType, parse_integer};
use crate::rowwise::quoted;
use crate::syntax::{Expr, Op, Operator, TokenKind};
use crate::text_keys::TextKey;
use crate::{ColumnSchema, Context, KeyCollation, ShardId, ShardMap, SqlMode, hex_literal};

/// From here on, several integers are equal to one double.
const EXACT_DOUBLE_END: i128 = 1 << 53;
const INCORRECT_VALUE: u16 = 1366;
/// The parser takes a string after one of these, with `_` before it, for a literal.
const INTRODUCERS: [&str; 5] = ["binary", "latin1", "utf8", "utf8mb3", "utf8mb4"];

#[derive(Clone, Debug, PartialEq)]
pub enum Constant<'v> {
    Null,
    Integer(i128),
    Double(f64),
    Text(Cow<'v, [u8]>),
    /// A hexadecimal literal, which is a number or a string depending on its place and the server.
    Hex(Vec<u8>),
    /// Text beyond ASCII in the named character set, whichever the client uses.
    Encoded(&'static str, Cow<'v, [u8]>),
}

impl Constant<'_> {
    /// What an integer column of unlimited size stores, if no rounding is involved.
    pub fn integer(&self) -> Option<i128> {
        match self {
            Constant::Integer(value) => Some(*value),
            Constant::Double(value) => (value.fract() == 0.0
                && value.abs() < EXACT_DOUBLE_END as f64)
                .then_some(*value as i128),
            Constant::Text(text) => parse_integer(text),
            Constant::Null | Constant::Hex(_) | Constant::Encoded(..) => None,
        }
    }

    /// The only integer that is equal to it. Strings may be compared as doubles.
    pub fn compared_integer(&self) -> Option<i128> {
        let is_exact = matches!(self, Constant::Integer(_));
        self.integer().filter(|value| is_exact || value.abs() < EXACT_DOUBLE_END)
    }

    pub fn is_large_integer(&self) -> bool {
        matches!(self, Constant::Integer(value) if value.abs() >= EXACT_DOUBLE_END)
    }

    pub fn bytes(&self) -> Option<&[u8]> {
        match self {
            Constant::Text(bytes) | Constant::Encoded(_, bytes) => Some(bytes),
            Constant::Hex(bytes) => Some(bytes),
            _ => None,
        }
    }

    /// The shard of a row that gets it as its key, unless the column would convert it.
    pub fn stored_on(
        &self,
        map: &ShardMap,
        column: &ColumnSchema,
        context: &Context<'_>,
    ) -> Result<Option<ShardId>> {
        let bytes = match (self, self.bytes()) {
            (Constant::Null, _) => return Ok(Some(map.shard_of_null())),
            _ if map.parent().is_some() => return Ok(None),
            _ if column.is_integer() => {
                return Ok(self.integer().and_then(|key| map.shard_of_integer(key)));
            }
            (_, None) => return Ok(None),
            (_, Some(bytes)) => bytes,
        };
        let shard = map.shard_of(column, bytes).or_else(|refusal| {
            let (keys, key) = context.text_keys.zip(self.text_key(column)).ok_or(refusal)?;
            let max_characters = column.size().parse().ok().filter(|size| bytes.len() > *size);
            keys.shard_of(map, TextKey { max_characters, ..key }).ok_or_else(|| {
                let (value, name) = (bytes.escape_ascii().to_string(), &column.name);
                let message =
                    format!("Incorrect string value: '{value:.64}' for the shard key `{name}`");
                SqlError::new(INCORRECT_VALUE, message)
            })
        });
        shard.map(Some)
    }

    /// A literal of what the column stores, unless the column would convert it.
    pub(super) fn literal(&self, column: &ColumnSchema, mode: SqlMode) -> Option<Vec<u8>> {
        if column.is_integer() {
            return Some(self.integer()?.to_string().into());
        }
        let bytes = without_dropped_spaces(self.bytes()?, column);
        let literal = match self {
            Constant::Text(_) => quoted("", bytes, mode),
            Constant::Encoded(name, _) => format!("_{name} {}", hex_literal(bytes)).into(),
            _ => hex_literal(bytes).into(),
        };
        Some(match &*column.data_type {
            // The column pads with zeros, which count in a comparison.
            "binary" => {
                [b"CAST(", &*literal, format!(" AS BINARY({}))", column.size()).as_bytes()].concat()
            }
            _ => literal,
        })
    }

    /// `None` unless it is a string, and the column a text key.
    pub(super) fn text_key(&self, column: &ColumnSchema) -> Option<TextKey> {
        let character_set = match self {
            Constant::Text(_) => None,
            Constant::Encoded(name, _) => Some(*name),
            _ => Some("binary"),
        };
        let (collation, bytes) = (KeyCollation::of(column)?, self.bytes()?.to_vec());
        Some(TextKey { collation, character_set, bytes, max_characters: None })
    }

    /// Whether the column stores it without clamping or truncating. Strict mode makes those errors.
    pub fn fits(&self, column: &ColumnSchema) -> bool {
        match (self, KeyType::of(column)) {
            (Constant::Null, _) => column.is_nullable,
            (_, Some(KeyType::Integer { bits, is_unsigned })) => {
                let start = if is_unsigned { 0 } else { -1 << (bits - 1) };
                self.integer().is_some_and(|value| (start..start + (1 << bits)).contains(&value))
            }
            (_, Some(KeyType::Uuid)) => true,
            _ => self.bytes().is_some_and(|bytes| {
                let size = column.size().parse().unwrap_or(usize::from(u8::MAX));
                let counts_characters = column.data_type.ends_with("char");
                let text = str::from_utf8(bytes).ok().filter(|_| counts_characters);
                text.map_or(bytes.len(), |text| text.chars().count()) <= size
            }),
        }
    }
}

impl<'a: 'c, 'c> Planner<'a, 'c> {
    pub(super) fn constant(self, expr: &Expr) -> Option<Constant<'c>> {
        let value = self.bare_constant(expr)?;
        if let (Op::Literal(_, span), Some(bytes)) = (&expr.op, value.bytes())
            && let Some(name) =
                self.sql.get(expr.span.start as usize..span.start as usize).and_then(introducer)
            && !bytes.is_ascii()
        {
            return Some(Constant::Encoded(name, bytes.to_vec().into()));
        }
        Some(value)
    }

    fn bare_constant(self, expr: &Expr) -> Option<Constant<'c>> {
        Some(match expr.op {
            Op::Null => Constant::Null,
            Op::Boolean(value) => Constant::Integer(value.into()),
            Op::Literal(TokenKind::Number, span) => {
                Constant::Integer(whole_number(span.of(self.sql))?)
            }
            Op::Literal(TokenKind::Text, span) => {
                Constant::Text(span.unquote(self.sql, !self.statement.mode.no_backslash_escapes))
            }
            Op::Literal(TokenKind::Hex, span) => Constant::Hex(span.hex_bytes(self.sql)?),
            Op::Parameter(position) => parameter(self.context.parameters.get(position as usize)?)?,
            Op::LastInsertId if !self.statement.features.is_sequential => {
                Constant::Integer(self.context.last_insert_id.into())
            }
            Op::Scalar(Operator::Negate) => match self.constant(&expr.args[0])? {
                Constant::Integer(value) => Constant::Integer(-value),
                _ => return None,
            },
            _ => return None,
        })
    }
}

/// `CHAR` drops all trailing spaces, and `VARCHAR` those that do not fit. They count in a `NO PAD` collation.
fn without_dropped_spaces<'v>(bytes: &'v [u8], column: &ColumnSchema) -> &'v [u8] {
    let spaces = bytes.iter().rev().take_while(|byte| **byte == b' ').count();
    let dropped = match (&*column.data_type, column.size().parse()) {
        ("char", _) => spaces,
        ("varchar", Ok(size)) => {
            let length = str::from_utf8(bytes).map_or(bytes.len(), |text| text.chars().count());
            spaces.min(length.saturating_sub(size))
        }
        _ => 0,
    };
    &bytes[..bytes.len() - dropped]
}

/// The character set that is named in what precedes a literal within its expression.
fn introducer(prefix: &[u8]) -> Option<&'static str> {
    let words = prefix.rsplit(|byte| !byte.is_ascii_alphanumeric() && *byte != b'_');
    words.filter_map(|word| word.strip_prefix(b"_")).find_map(|word| {
        INTRODUCERS.into_iter().find(|name| word.eq_ignore_ascii_case(name.as_bytes()))
    })
}

fn parameter<'v>(Parameter { declared, value }: &Parameter<'v>) -> Option<Constant<'v>> {
    let Some(value) = *value else { return Some(Constant::Null) };
    Some(match declared.kind {
        ColumnType::DOUBLE => Constant::Double(f64::from_le_bytes(value.try_into().ok()?)),
        ColumnType::DECIMAL | ColumnType::NEWDECIMAL => Constant::Integer(whole_number(value)?),
        ColumnType::TINY_BLOB
        | ColumnType::BLOB
        | ColumnType::MEDIUM_BLOB
        | ColumnType::LONG_BLOB
            if !value.is_ascii() =>
        {
            Constant::Encoded("binary", value.into())
        }
        kind if crate::merge::is_string(kind) => Constant::Text(value.into()),
        kind => Constant::Integer(kind.binary_integer(value, declared.is_unsigned)?),
    })
}

/// `3` or `3.00`.
fn whole_number(text: &[u8]) -> Option<i128> {
    let mut parts = text.splitn(2, |byte| *byte == b'.');
    let value = parse_integer(parts.next()?)?;
    parts.flatten().all(|digit| *digit == b'0').then_some(value)
}
