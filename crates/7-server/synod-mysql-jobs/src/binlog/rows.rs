//! Takes the primary keys and the watched values out of row events.

use std::fmt::Display;
use std::sync::Arc;

use mysql_common::Value;
use mysql_common::binlog::BinlogCtx;
use mysql_common::binlog::consts::BinlogVersion;
use mysql_common::binlog::events::{FormatDescriptionEvent, TableMapEvent};
use mysql_common::binlog::value::BinlogValue;
use mysql_common::constants::ColumnType;
use mysql_common::io::ParseBuf;
use synod_mysql_wire::Reader;

use super::RowKey;
use super::decoder::TABLE_MAP;
use crate::error::{JobError, Result};
use crate::reshard::{Image, KeyColumn, KeyType, Layout};

/// How the rows of a table are encoded, according to a table map event.
pub struct RowFormat {
    table: usize,
    layout: Arc<Layout>,
    /// The type and its metadata, such as a maximum length.
    columns: Vec<(ColumnType, Vec<u8>)>,
}

impl RowFormat {
    pub fn new(table: usize, layout: Arc<Layout>, event: &[u8]) -> Result<Self> {
        let description = FormatDescriptionEvent::new(BinlogVersion::Version4);
        let context = BinlogCtx::new(event.len(), &description, TABLE_MAP);
        let map: TableMapEvent<'_> = ParseBuf(event).parse(context).map_err(unreadable)?;
        let column = |index| {
            Some((map.get_column_type(index).ok()??, map.get_column_metadata(index)?.to_vec()))
        };
        let columns: Option<_> = (0..map.columns_count() as usize).map(column).collect();
        Ok(RowFormat { table, layout, columns: columns.ok_or_else(|| unreadable("unknown type"))? })
    }

    /// The keys before and after each change. `body` starts at the number of columns, and `has_image` says
    /// whether the event has rows from before and from after.
    pub fn keys(&self, mut body: Reader<'_>, has_image: [bool; 2]) -> Result<Vec<RowKey>> {
        let count = body.integer()? as usize;
        let mut present = [None, None];
        for side in (0..2).filter(|side| has_image[*side]) {
            let bitmap = body.take(count.div_ceil(8))?;
            let ordinals: Vec<usize> = (0..count).filter(|index| is_set(bitmap, *index)).collect();
            if !self.parts().all(|part| ordinals.contains(&part.ordinal))
                || count != self.columns.len()
            {
                return Err(unreadable("binlog_row_image must be FULL in all sessions"));
            }
            present[side] = Some(ordinals);
        }
        let mut keys = Vec::new();
        while !body.0.is_empty() {
            let mut read = |side: usize| {
                present[side].as_ref().map(|it| self.image(&mut body, it)).transpose()
            };
            let (before, after) = (read(0)?, read(1)?);
            for image in before.iter().chain(&after) {
                let key: Option<_> = self
                    .layout
                    .key
                    .0
                    .iter()
                    .map(|part| image.get(&part.ordinal).cloned())
                    .collect();
                keys.push((self.table, key.ok_or_else(|| unreadable("a key is NULL"))?));
            }
            for watch in &self.layout.watches {
                let values = watch.values(before.as_ref(), after.as_ref());
                keys.extend(values.into_iter().flatten().map(|value| (watch.id, value)));
            }
        }
        keys.dedup();
        Ok(keys)
    }

    fn image(&self, body: &mut Reader<'_>, present: &[usize]) -> Result<Image> {
        let (nulls, mut image) = (body.take(present.len().div_ceil(8))?, Image::new());
        for (_, ordinal) in present.iter().enumerate().filter(|(bit, _)| !is_set(nulls, *bit)) {
            let (kind, metadata) = &self.columns[*ordinal];
            let value = read_value(body, *kind, metadata)?;
            if let Some(part) = self.parts().find(|part| part.ordinal == *ordinal) {
                let literal = value.and_then(|value| literal(part, value));
                image.insert(
                    *ordinal,
                    literal.ok_or_else(|| unreadable("a key of an unexpected type"))?,
                );
            }
        }
        Ok(image)
    }

    /// The columns whose values are needed.
    fn parts(&self) -> impl Iterator<Item = &KeyColumn> {
        let watched = self.layout.watches.iter().flat_map(|watch| &watch.parent_columns.0);
        self.layout.key.0.iter().chain(watched)
    }
}

/// Integers are read as unsigned. `None` for the types that are only skipped.
fn read_value(body: &mut Reader<'_>, kind: ColumnType, metadata: &[u8]) -> Result<Option<Value>> {
    Ok(match (kind, metadata) {
        (ColumnType::MYSQL_TYPE_JSON, _) => {
            let size = body.fixed(4)?;
            body.take(size as usize)?;
            None
        }
        (ColumnType::MYSQL_TYPE_TIME2, [digits @ 0..=6]) => {
            Some(time(body.take(3 + usize::from(digits.div_ceil(2)))?))
        }
        _ => {
            let mut buffer = ParseBuf(body.0);
            let value: BinlogValue<'_> =
                buffer.parse((kind, metadata, true, false)).map_err(unreadable)?;
            body.take(body.0.len() - buffer.len())?;
            value.try_into().ok()
        }
    })
}

/// `mysql_common` overflows on some negative times. The bytes are one number, offset by half of its range:
/// three for the hours, minutes and seconds, and one for every two digits of the fraction.
fn time(bytes: &[u8]) -> Value {
    let fraction_bytes = bytes.len() as u32 - 3;
    let signed = big_endian(bytes.iter()) as i64 - (1_i64 << (8 * bytes.len() - 1));
    let (size, unit) = (signed.unsigned_abs(), 1_u64 << (8 * fraction_bytes));
    let (whole, micros) =
        ((size / unit) as u32, (size % unit) as u32 * 100_u32.pow(3 - fraction_bytes));
    let (hours, minutes, seconds) = (whole >> 12, (whole >> 6) % 64, whole % 64);
    Value::Time(signed < 0, hours / 24, (hours % 24) as u8, minutes as u8, seconds as u8, micros)
}

fn big_endian<'a>(bytes: impl Iterator<Item = &'a u8>) -> u64 {
    bytes.fold(0, |number, byte| (number << 8) | u64::from(*byte))
}

fn literal(column: &KeyColumn, value: Value) -> Option<String> {
    let integer = |bits: u64| match column.kind {
        KeyType::Signed { unused_bits } => {
            ((bits << unused_bits) as i64 >> unused_bits).to_string()
        }
        _ => bits.to_string(),
    };
    Some(match (&column.kind, value) {
        (KeyType::Signed { .. } | KeyType::Number, Value::Int(bits)) => integer(bits as u64),
        (KeyType::Signed { .. } | KeyType::Number, Value::UInt(bits)) => integer(bits),
        (KeyType::Float, Value::Float(number)) => format!("{:e}", f64::from(number)),
        (KeyType::Float, Value::Double(number)) => format!("{number:e}"),
        (KeyType::Bits, Value::Bytes(bytes)) => big_endian(bytes.iter()).to_string(),
        (KeyType::Labels { .. }, Value::Int(number)) => number.to_string(),
        (KeyType::Labels { .. }, Value::Bytes(bytes)) => big_endian(bytes.iter().rev()).to_string(),
        (KeyType::Date, Value::Time(is_negative, days, hours, minute, second, micros)) => {
            let (sign, hours) = (if is_negative { "-" } else { "" }, days * 24 + u32::from(hours));
            format!("'{sign}{hours:02}:{minute:02}:{second:02}.{micros:06}'")
        }
        (KeyType::Year, Value::Bytes(year)) if year == b"1900" => "0".to_owned(),
        (KeyType::Number | KeyType::Year | KeyType::Text { .. }, Value::Bytes(bytes)) => {
            column.literal(&bytes)
        }
        // The binlog leaves out trailing zeros.
        (KeyType::Binary { size } | KeyType::Printed { size }, Value::Bytes(mut bytes)) => {
            bytes.resize(bytes.len().max(*size), 0);
            synod_sql::hex_literal(&bytes)
        }
        (KeyType::Date, Value::Date(year, month, day, hour, minute, second, micros)) => {
            format!("'{year:04}-{month:02}-{day:02} {hour:02}:{minute:02}:{second:02}.{micros:06}'")
        }
        (KeyType::Date, Value::Bytes(seconds)) if seconds == b"0" => "'0000-00-00'".to_owned(),
        (KeyType::Date, Value::Bytes(seconds)) if !seconds.starts_with(b"-") => {
            format!("FROM_UNIXTIME({})", seconds.escape_ascii())
        }
        _ => return None,
    })
}

fn is_set(bitmap: &[u8], bit: usize) -> bool {
    bitmap[bit / 8] >> (bit % 8) & 1 == 1
}

fn unreadable(cause: impl Display) -> JobError {
    JobError::permanent(format_args!("cannot read a row in the binlog: {cause}"))
}
