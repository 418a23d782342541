//! Record batches of format 2: a header of 61 bytes, and records that may be compressed.
//!
//! The checksum does not cover the first 17 bytes, so a broker can set the base offset without it.

use std::borrow::Cow;
use std::collections::BTreeSet;

use bytes::{Buf, BufMut, Bytes};
use synod_base::checksum::crc32c;
use synod_base::{Encoder, wire};
use thiserror::Error;

use crate::messages::AbortedTransaction;
use crate::{Compression, ErrorCode, KafkaError, Record, RecordRef, Records};

/// The bytes before the records.
pub const HEADER_BYTES: usize = 61;

/// The largest batch, whatever a topic's `max.message.bytes`: a record of 10 MiB, and its overhead.
pub const MAX_BATCH_BYTES: usize = 10 * 1024 * 1024 + 64 * 1024;

/// An idempotent or transactional producer. A higher epoch fences a lower one.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Producer {
    pub id: i64,
    pub epoch: i16,
}

impl Producer {
    /// In the batches of other producers.
    pub const NONE: Producer = Producer { id: -1, epoch: -1 };
}

wire!(struct Producer { id, epoch });

/// Why a batch is refused.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum BatchError {
    #[error("the record batch is truncated, or does not match its checksum")]
    Corrupt,
    #[error("the record batch is invalid: {0}")]
    Invalid(&'static str),
    #[error("the record batch is larger than 64 MiB after decompression")]
    TooLarge,
}

impl From<BatchError> for KafkaError {
    fn from(error: BatchError) -> Self {
        let code = match error {
            BatchError::Corrupt => ErrorCode::CORRUPT_MESSAGE,
            BatchError::Invalid(_) => ErrorCode::INVALID_RECORD,
            BatchError::TooLarge => ErrorCode::MESSAGE_TOO_LARGE,
        };
        code.because(error.to_string())
    }
}

/// The header of a batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct BatchHeader {
    pub base_offset: i64,
    /// Of the whole batch.
    pub size_bytes: usize,
    attributes: i16,
    /// Compaction does not change it.
    pub last_offset_delta: i32,
    pub base_timestamp: i64,
    pub max_timestamp: i64,
    pub producer: Producer,
    pub base_sequence: i32,
    pub record_count: i32,
}

impl BatchHeader {
    /// Reads the header at the start of `bytes`. The records need not follow.
    pub fn parse(bytes: &[u8]) -> Result<Self, BatchError> {
        if bytes.get(MAGIC_AT).is_some_and(|magic| *magic != MAGIC) {
            return Err(BatchError::Invalid("only format 2 (Kafka 0.11 or later) is supported"));
        }
        let mut input = bytes.get(..HEADER_BYTES).ok_or(BatchError::Corrupt)?;
        let (base_offset, size_bytes) = (input.get_i64(), LENGTH_END + input.get_u32() as usize);
        input.advance(CHECKED_FROM - LENGTH_END);
        let header = BatchHeader {
            base_offset,
            size_bytes,
            attributes: input.get_i16(),
            last_offset_delta: input.get_i32(),
            base_timestamp: input.get_i64(),
            max_timestamp: input.get_i64(),
            producer: Producer { id: input.get_i64(), epoch: input.get_i16() },
            base_sequence: input.get_i32(),
            record_count: input.get_i32(),
        };
        let is_valid = size_bytes >= HEADER_BYTES && header.last_offset_delta >= 0;
        is_valid.then_some(header).ok_or(BatchError::Corrupt)
    }

    /// The offset after its last record.
    #[must_use]
    pub fn end_offset(&self) -> i64 {
        self.base_offset.saturating_add(i64::from(self.last_offset_delta) + 1)
    }

    /// The codec of its records.
    pub fn compression(&self) -> Result<Compression, BatchError> {
        let codec = Compression::ALL.get((self.attributes & CODEC) as usize);
        codec.copied().ok_or(BatchError::Invalid("its compression codec is unknown"))
    }

    /// Whether it belongs to a transaction. Markers do.
    #[must_use]
    pub fn is_transactional(&self) -> bool {
        self.attributes & TRANSACTIONAL != 0
    }

    /// Whether it is the marker that ends a transaction.
    #[must_use]
    pub fn is_control(&self) -> bool {
        self.attributes & CONTROL != 0
    }

    /// Whether `max_timestamp` is the broker's time, and applies to all records.
    #[must_use]
    pub fn has_log_append_time(&self) -> bool {
        self.attributes & LOG_APPEND_TIME != 0
    }

    /// The records in the result of [`Batch::decompress`].
    #[must_use]
    pub fn records(self, uncompressed: &[u8]) -> Records<'_> {
        Records { header: self, rest: uncompressed }
    }

    /// The batch with another codec. It takes the result of [`Batch::decompress`].
    #[must_use]
    pub fn with_codec(self, codec: Compression, level: i32, uncompressed: &[u8]) -> Bytes {
        let attributes = self.attributes & !CODEC | codec as i16;
        BatchHeader { attributes, ..self }.seal_at_level(codec, level, uncompressed)
    }

    /// A batch with this header and a new length and checksum. `codec` is applied to `records`.
    fn seal(&self, codec: Compression, records: &[u8]) -> Bytes {
        self.seal_at_level(codec, 0, records)
    }

    fn seal_at_level(&self, codec: Compression, level: i32, records: &[u8]) -> Bytes {
        let mut out = Vec::with_capacity(HEADER_BYTES + records.len());
        out.put_i64(self.base_offset);
        // The leader epoch stays -1.
        out.resize(CHECKED_FROM, 0xff);
        out.put_i16(self.attributes);
        out.put_i32(self.last_offset_delta);
        out.put_i64(self.base_timestamp);
        out.put_i64(self.max_timestamp);
        out.put_i64(self.producer.id);
        out.put_i16(self.producer.epoch);
        out.put_i32(self.base_sequence);
        out.put_i32(self.record_count);
        codec.compress(level, records, &mut out).expect("writing to memory does not fail");
        let (length, checksum) = ((out.len() - LENGTH_END) as u32, crc32c(&out[CHECKED_FROM..]));
        out[8..LENGTH_END].copy_from_slice(&length.to_be_bytes());
        out[MAGIC_AT] = MAGIC;
        out[MAGIC_AT + 1..CHECKED_FROM].copy_from_slice(&checksum.to_be_bytes());
        out.into()
    }
}

/// A whole batch.
#[derive(Clone, Copy, Debug)]
pub struct Batch<'a> {
    pub header: BatchHeader,
    pub bytes: &'a [u8],
}

impl<'a> Batch<'a> {
    /// The batch at the start of `bytes`. The checksum is not verified.
    pub fn parse(bytes: &'a [u8]) -> Result<Self, BatchError> {
        let header = BatchHeader::parse(bytes)?;
        Ok(Batch { header, bytes: bytes.get(..header.size_bytes).ok_or(BatchError::Corrupt)? })
    }

    /// The consecutive batches in `bytes`. It ends after the first error.
    pub fn all(mut bytes: &'a [u8]) -> impl Iterator<Item = Result<Self, BatchError>> {
        std::iter::from_fn(move || {
            let input = Some(std::mem::take(&mut bytes)).filter(|rest| !rest.is_empty())?;
            Some(Batch::parse(input).inspect(|batch| bytes = &input[batch.bytes.len()..]))
        })
    }

    /// Verifies the checksum.
    pub fn verify(&self) -> Result<(), BatchError> {
        let checksum = crc32c(&self.bytes[CHECKED_FROM..]).to_be_bytes();
        let matches = self.bytes[MAGIC_AT + 1..CHECKED_FROM] == checksum;
        matches.then_some(()).ok_or(BatchError::Corrupt)
    }

    /// The input of [`BatchHeader::records`].
    pub fn decompress(&self) -> Result<Cow<'a, [u8]>, BatchError> {
        self.header.compression()?.decompress(&self.bytes[HEADER_BYTES..])
    }

    /// A copy with another largest timestamp.
    #[must_use]
    pub fn with_timestamp(&self, max_timestamp: i64, is_log_append_time: bool) -> Bytes {
        let flag = if is_log_append_time { LOG_APPEND_TIME } else { 0 };
        let attributes = self.header.attributes & !LOG_APPEND_TIME | flag;
        let header = BatchHeader { attributes, max_timestamp, ..self.header };
        header.seal(Compression::None, &self.bytes[HEADER_BYTES..])
    }

    /// A copy that also covers the offsets up to `end_offset`, as if their records had been removed from it.
    #[must_use]
    pub fn extended_to(&self, end_offset: i64) -> Option<Bytes> {
        let last_offset_delta = (end_offset - 1 - self.header.base_offset).try_into().ok()?;
        let header = BatchHeader { last_offset_delta, ..self.header };
        Some(header.seal(Compression::None, &self.bytes[HEADER_BYTES..]))
    }

    /// A copy with only some records, at their old offsets. `None` if none is left.
    pub fn retain(
        &self,
        mut keep: impl FnMut(&RecordRef<'_>) -> bool,
    ) -> Result<Option<Bytes>, BatchError> {
        let mut header = BatchHeader { record_count: 0, max_timestamp: -1, ..self.header };
        let (uncompressed, mut kept) = (self.decompress()?, Vec::new());
        for record in self.header.records(&uncompressed) {
            let record = record?;
            if keep(&record) {
                kept.extend_from_slice(record.encoded);
                header.record_count += 1;
                header.max_timestamp = header.max_timestamp.max(record.timestamp);
            }
        }
        Ok(match header.record_count {
            0 => None,
            count if count == self.header.record_count => Some(Bytes::copy_from_slice(self.bytes)),
            _ => Some(header.seal(header.compression()?, &kept)),
        })
    }

    /// A batch without records or producer that covers the same offsets, so that consumers pass them.
    #[must_use]
    pub fn placeholder(&self) -> Bytes {
        let header = BatchHeader {
            attributes: 0,
            max_timestamp: -1,
            producer: Producer::NONE,
            base_sequence: -1,
            record_count: 0,
            ..self.header
        };
        header.seal(Compression::None, &[])
    }
}

/// Encodes new batches. The default has no producer and no compression.
#[derive(Clone, Copy, Debug)]
pub struct BatchEncoder {
    pub producer: Producer,
    pub base_sequence: i32,
    pub is_transactional: bool,
    pub compression: Compression,
}

impl Default for BatchEncoder {
    fn default() -> Self {
        BatchEncoder {
            producer: Producer::NONE,
            base_sequence: -1,
            is_transactional: false,
            compression: Compression::None,
        }
    }
}

impl BatchEncoder {
    /// A batch of at least one record. Their offsets are ignored.
    #[must_use]
    pub fn encode(&self, records: &[Record]) -> Bytes {
        self.encode_with(if self.is_transactional { TRANSACTIONAL } else { 0 }, records)
    }

    /// The control batch that commits or aborts a transaction.
    #[must_use]
    pub fn marker(producer: Producer, commit: bool, timestamp: i64) -> Bytes {
        let (key, value) = (vec![0, 0, 0, u8::from(commit)].into(), vec![0; 6].into());
        let record = Record { timestamp, key: Some(key), value: Some(value), ..Record::default() };
        BatchEncoder { producer, ..Self::default() }.encode_with(TRANSACTIONAL | CONTROL, &[record])
    }

    fn encode_with(&self, flags: i16, records: &[Record]) -> Bytes {
        let mut encoded = EncodedRecords::default();
        records.iter().for_each(|record| encoded.push(record));
        self.finish(flags, encoded)
    }

    pub(crate) fn finish(&self, flags: i16, records: EncodedRecords) -> Bytes {
        let EncodedRecords { bytes, count, timestamps } = records;
        let (base_timestamp, max_timestamp) = timestamps.expect("a batch has a record");
        let header = BatchHeader {
            base_offset: 0,
            size_bytes: 0,
            attributes: flags | self.compression as i16,
            last_offset_delta: count as i32 - 1,
            base_timestamp,
            max_timestamp,
            producer: self.producer,
            base_sequence: self.base_sequence,
            record_count: count as i32,
        };
        header.seal(self.compression, &bytes.into_vec())
    }
}

/// The records of a new batch.
#[derive(Default)]
pub(crate) struct EncodedRecords {
    bytes: Encoder,
    pub count: usize,
    /// The first and the largest.
    timestamps: Option<(i64, i64)>,
}

impl EncodedRecords {
    pub fn push(&mut self, record: &Record) {
        let (base, max) = self.timestamps.get_or_insert((record.timestamp, record.timestamp));
        *max = record.timestamp.max(*max);
        record.encode(*base, self.count, &mut self.bytes);
        self.count += 1;
    }
}

/// Finds the batches of aborted transactions in one fetch response.
pub struct AbortedFilter {
    /// The transactions that have not started yet, last first.
    upcoming: Vec<AbortedTransaction>,
    producers: BTreeSet<i64>,
}

impl AbortedFilter {
    /// Takes the list of the response.
    #[must_use]
    pub fn new(mut upcoming: Vec<AbortedTransaction>) -> Self {
        upcoming.sort_by_key(|txn| std::cmp::Reverse(txn.first_offset));
        AbortedFilter { upcoming, producers: BTreeSet::new() }
    }

    /// Call it for every batch in order, including the markers, for which it returns false.
    pub fn is_aborted(&mut self, batch: &BatchHeader) -> bool {
        while let Some(txn) = self.upcoming.pop_if(|txn| txn.first_offset < batch.end_offset()) {
            self.producers.insert(txn.producer_id);
        }
        if batch.is_control() {
            self.producers.remove(&batch.producer.id);
        }
        batch.is_transactional() && self.producers.contains(&batch.producer.id)
    }
}

const LENGTH_END: usize = 12;
pub(crate) const MAGIC_AT: usize = 16;
const CHECKED_FROM: usize = 21;
const MAGIC: u8 = 2;

const CODEC: i16 = 0b111;
const LOG_APPEND_TIME: i16 = 1 << 3;
const TRANSACTIONAL: i16 = 1 << 4;
const CONTROL: i16 = 1 << 5;
