//! Message sets: record formats 0 and 1, of Produce before version 3 and Fetch before version 4.
//!
//! Only batches are stored, so a broker converts in both directions. A message has its offset, its length,
//! a CRC-32 of the rest, its format, attributes, from format 1 a timestamp, a key and a value. The value of a
//! compressed message is another set.

use bytes::{Buf, BufMut, Bytes};

use crate::batch::{Batch, BatchEncoder, BatchError, EncodedRecords, MAGIC_AT};
use crate::{Compression, MAX_UNCOMPRESSED_BYTES, Record, RecordRef};

/// Whether these records start with a message, and not with a batch.
#[must_use]
pub fn is_message_set(records: &[u8]) -> bool {
    matches!(records.get(MAGIC_AT), Some(0 | 1))
}

/// One batch with all messages of the set, and with its codec. It adds what it decompresses to `read_bytes`.
pub fn to_batch(mut set: &[u8], read_bytes: &mut usize) -> Result<Bytes, BatchError> {
    let (mut records, mut encoder) = (EncodedRecords::default(), BatchEncoder::default());
    let max_read_bytes = *read_bytes + MAX_UNCOMPRESSED_BYTES;
    while !set.is_empty() {
        let (codec, record) = take_message(&mut set)?;
        if codec == Compression::None {
            records.push(&record);
            continue;
        }
        encoder.compression = codec;
        let inner = codec.decompress(record.value.as_deref().unwrap_or_default());
        *read_bytes += inner.as_ref().map_or(MAX_UNCOMPRESSED_BYTES, |inner| inner.len());
        let mut inner = &inner?[..];
        if *read_bytes > max_read_bytes {
            return Err(BatchError::TooLarge);
        }
        while !inner.is_empty() {
            match take_message(&mut inner)? {
                (Compression::None, record) => records.push(&record),
                _ => return Err(BatchError::Invalid("a message is compressed twice")),
            }
        }
    }
    match records.count {
        0 => Err(BatchError::Invalid("it has no messages")),
        _ => Ok(encoder.finish(0, records)),
    }
}

fn take_message(set: &mut &[u8]) -> Result<(Compression, Record), BatchError> {
    let _offset = set.try_get_i64().map_err(corrupt)?;
    let mut message = take_bytes(set)?.ok_or(BatchError::Corrupt)?;
    if message.try_get_u32().map_err(corrupt)? != crc32(message) {
        return Err(BatchError::Corrupt);
    }
    let [format, attributes] = message.try_get_u16().map_err(corrupt)?.to_be_bytes();
    let timestamp = match format {
        0 => -1,
        1 => message.try_get_i64().map_err(corrupt)?,
        _ => return Err(BatchError::Invalid("it mixes messages and batches")),
    };
    let codec = Compression::ALL.get(usize::from(attributes & CODEC));
    let codec = codec.ok_or(BatchError::Invalid("its compression codec is unknown"))?;
    let key = take_bytes(&mut message)?.map(Bytes::copy_from_slice);
    let value = take_bytes(&mut message)?.map(Bytes::copy_from_slice);
    let record = Record { timestamp, key, value, ..Record::default() };
    message.is_empty().then_some((*codec, record)).ok_or(BatchError::Corrupt)
}

fn take_bytes<'a>(input: &mut &'a [u8]) -> Result<Option<&'a [u8]>, BatchError> {
    let Ok(length) = usize::try_from(input.try_get_i32().map_err(corrupt)?) else {
        return Ok(None);
    };
    input.split_off(..length).map(Some).ok_or(BatchError::Corrupt)
}

fn corrupt<E>(_: E) -> BatchError {
    BatchError::Corrupt
}

/// Converts the batches of one fetch response to uncompressed messages, which have no headers.
pub struct Converter {
    /// Whether it writes format 1.
    pub has_timestamps: bool,
    /// What it may still decompress and write. It finishes the batch that exceeds this.
    pub room_bytes: usize,
}

impl Converter {
    /// The messages from `offset` on, and the offset at which it stopped. Only the first message can exceed
    /// `max_bytes`. Transaction markers are left out.
    pub fn convert(
        &mut self,
        batches: &[u8],
        mut offset: i64,
        max_bytes: usize,
    ) -> Result<(Bytes, i64), BatchError> {
        let (mut set, max_bytes) = (Vec::new(), max_bytes.min(self.room_bytes));
        'batches: for batch in Batch::all(batches) {
            let batch = batch?;
            if self.room_bytes == 0 {
                break;
            }
            let records = batch.decompress()?;
            self.room_bytes = self.room_bytes.saturating_sub(records.len());
            for record in batch.header.records(&records).filter(|_| !batch.header.is_control()) {
                let (record, start) = (record?, set.len());
                if record.offset >= offset {
                    self.put_message(&record, batch.header.has_log_append_time(), &mut set);
                    if start > 0 && set.len() > max_bytes {
                        set.truncate(start);
                        offset = record.offset;
                        break 'batches;
                    }
                }
            }
            offset = batch.header.end_offset();
        }
        self.room_bytes = self.room_bytes.saturating_sub(set.len());
        Ok((set.into(), offset))
    }

    fn put_message(&self, record: &RecordRef<'_>, has_log_append_time: bool, set: &mut Vec<u8>) {
        set.put_i64(record.offset);
        let length_at = set.len();
        // The length and the checksum are filled in below.
        set.put_u64(0);
        let checked_from = set.len();
        if self.has_timestamps {
            set.put_slice(&[1, if has_log_append_time { LOG_APPEND_TIME } else { 0 }]);
            set.put_i64(record.timestamp);
        } else {
            set.put_slice(&[0, 0]);
        }
        for bytes in [record.key, record.value] {
            set.put_i32(bytes.map_or(-1, |bytes| bytes.len() as i32));
            set.put_slice(bytes.unwrap_or_default());
        }
        let (length, checksum) = (set.len() - length_at - 4, crc32(&set[checked_from..]));
        let mut start = &mut set[length_at..];
        start.put_u32(length as u32);
        start.put_u32(checksum);
    }
}

fn crc32(bytes: &[u8]) -> u32 {
    let mut crc = flate2::Crc::new();
    crc.update(bytes);
    crc.sum()
}

const CODEC: u8 = 0b111;
const LOG_APPEND_TIME: u8 = 1 << 3;
