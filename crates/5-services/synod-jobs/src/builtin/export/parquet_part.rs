//! Writes one part file as Parquet with Snappy compression. Only the current row group is in memory.

use super::column_type::{ColumnType, Value};
use crate::sink::Sink;
use parquet::basic::{Compression, LogicalType, Repetition, TimeUnit, Type as PhysicalType};
use parquet::column::writer::ColumnWriter;
use parquet::data_type::ByteArray;
use parquet::errors::Result;
use parquet::file::properties::{EnabledStatistics, WriterProperties};
use parquet::file::writer::SerializedFileWriter;
use parquet::schema::types::Type;
use std::io::{self, Write};
use std::sync::{Arc, Mutex};
use synod_base::lock;

pub(super) struct ParquetPart {
    writer: SerializedFileWriter<Encoded>,
    encoded: Encoded,
    columns: Vec<Column>,
    buffered_bytes: usize,
}

/// What the writer has produced. It moves to the sink after each row group.
#[derive(Clone, Default)]
struct Encoded(Arc<Mutex<Vec<u8>>>);

/// Only the values of the column's type are used.
#[derive(Default)]
struct Column {
    /// Definition levels: 0 for null, and 1 for a value.
    levels: Vec<i16>,
    booleans: Vec<bool>,
    integers: Vec<i64>,
    doubles: Vec<f64>,
    text: Vec<u8>,
    text_lengths: Vec<usize>,
}

impl ParquetPart {
    pub fn new(names: &[String], types: &[ColumnType]) -> Result<Self> {
        let fields = names.iter().zip(types).map(|(name, own)| field(name, *own).map(Arc::new));
        let schema = Type::group_type_builder("row").with_fields(fields.collect::<Result<_>>()?);
        let mut properties = WriterProperties::builder().set_compression(Compression::SNAPPY);
        // A text's minimum and maximum would stay in memory until the footer, however long they are.
        for (name, _) in names.iter().zip(types).filter(|(_, own)| **own == ColumnType::String) {
            properties = properties
                .set_column_statistics_enabled(name.clone().into(), EnabledStatistics::None);
        }
        let (schema, properties) = (schema.build()?.into(), properties.build().into());
        let encoded = Encoded::default();
        Ok(ParquetPart {
            writer: SerializedFileWriter::new(encoded.clone(), schema, properties)?,
            encoded,
            columns: types.iter().map(|_| Column::default()).collect(),
            buffered_bytes: 0,
        })
    }

    pub fn add(&mut self, row: Vec<Value<'_>>, sink: &mut Sink) -> Result<()> {
        for (column, value) in self.columns.iter_mut().zip(row) {
            column.levels.push(i16::from(!matches!(value, Value::Null)));
            self.buffered_bytes += size_of::<i16>() + size_of::<i64>();
            match value {
                Value::Null => {}
                Value::Boolean(value) => column.booleans.push(value),
                Value::Integer(value) => column.integers.push(value),
                Value::Double(value) => column.doubles.push(value),
                Value::Text(text) => {
                    column.text.extend_from_slice(text.as_bytes());
                    column.text_lengths.push(text.len());
                    self.buffered_bytes += text.len();
                }
            }
        }
        if self.buffered_bytes >= ROW_GROUP_BYTES {
            self.write_row_group()?;
            self.encoded.move_to(sink);
        }
        Ok(())
    }

    pub fn finish(mut self, sink: &mut Sink) -> Result<()> {
        if self.buffered_bytes > 0 {
            self.write_row_group()?;
        }
        self.writer.into_inner()?.move_to(sink);
        Ok(())
    }

    fn write_row_group(&mut self) -> Result<()> {
        let mut group = self.writer.next_row_group()?;
        for column in self.columns.iter_mut().map(std::mem::take) {
            let mut writer = group.next_column()?.expect("the schema has a field for each column");
            column.write(writer.untyped())?;
            writer.close()?;
        }
        self.buffered_bytes = 0;
        group.close().map(drop)
    }
}

impl Encoded {
    fn move_to(&self, sink: &mut Sink) {
        sink.bytes(&std::mem::take(&mut *lock(&self.0)));
    }
}

impl Write for Encoded {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        lock(&self.0).write(bytes)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl Column {
    fn write(self, writer: &mut ColumnWriter<'_>) -> Result<usize> {
        let levels = Some(&self.levels[..]);
        match writer {
            ColumnWriter::BoolColumnWriter(to) => to.write_batch(&self.booleans, levels, None),
            ColumnWriter::Int64ColumnWriter(to) => to.write_batch(&self.integers, levels, None),
            ColumnWriter::DoubleColumnWriter(to) => to.write_batch(&self.doubles, levels, None),
            ColumnWriter::ByteArrayColumnWriter(to) => {
                let mut rest = &self.text[..];
                let texts = self.text_lengths.iter().flat_map(|length| rest.split_off(..*length));
                let values = texts.map(|text| ByteArray::from(text.to_vec()));
                to.write_batch(&Vec::from_iter(values), levels, None)
            }
            _ => unreachable!("`field` uses no other physical type"),
        }
    }
}

fn field(name: &str, column_type: ColumnType) -> Result<Type> {
    let (physical, logical) = match column_type {
        ColumnType::Boolean => (PhysicalType::BOOLEAN, None),
        ColumnType::Int64 => (PhysicalType::INT64, None),
        ColumnType::Uint64 => (PhysicalType::INT64, Some(LogicalType::integer(64, false))),
        ColumnType::Double => (PhysicalType::DOUBLE, None),
        ColumnType::Timestamp => {
            (PhysicalType::INT64, Some(LogicalType::timestamp(true, TimeUnit::MICROS)))
        }
        ColumnType::String => (PhysicalType::BYTE_ARRAY, Some(LogicalType::String)),
    };
    let builder = Type::primitive_type_builder(name, physical).with_logical_type(logical);
    builder.with_repetition(Repetition::OPTIONAL).build()
}

const ROW_GROUP_BYTES: usize = 8 << 20;
