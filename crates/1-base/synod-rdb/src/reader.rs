//! [`Reader`]: the records of a snapshot one after another, large collections in pieces.

use std::io::Read;
use std::mem;
use std::ops::RangeInclusive;

use bytes::Bytes;

use crate::decode::{Decoder, payload_type, skip_key_metadata, skip_module};
use crate::error::{RdbError, Result};
use crate::format::{KEY_METADATA, NO_EVICT, VALKEY_9, known_version};
use crate::input::Input;
use crate::template::Templates;
use crate::{Value, payload};

/// A piece ends with the element or node that takes it past this.
const PIECE_BYTES: u64 = 512 * 1024;

/// The limit on an indivisible item: a string, a node, the groups of a stream, or a module's value.
const MAX_RECORD_BYTES: u64 = 4 * 1024 * 1024 * 1024;

const FIRST_VERSION_WITH_CHECKSUM: u16 = 5;

/// From here on a record's first byte is not the type of a value.
const FIRST_OPCODE: u8 = 240;
const HASH_TEMPLATE: u8 = 242;
/// Valkey's meaning of the opcode that is [`KEY_METADATA`] in Redis.
const SLOT_IMPORT: u8 = 243;
const SLOT_INFO: u8 = 244;
const LIBRARY: u8 = 245;
const MODULE_AUX: u8 = 247;
const IDLE_TIME: u8 = 248;
const FREQUENCY: u8 = 249;
const AUX: u8 = 250;
const RESIZE_DB: u8 = 251;
const EXPIRY_MS: u8 = 252;
const EXPIRY_SECONDS: u8 = 253;
const SELECT_DB: u8 = 254;
const END: u8 = 255;

/// One item of an RDB file.
#[derive(Clone, Debug, PartialEq)]
pub enum Record {
    /// A value or a part of one. Those of one key follow each other.
    Piece(Piece),
    /// A key that no [`Value`] stands for, such as a module's, and the name of its type.
    Unsupported(Key, String),
    /// A key whose value is invalid, and why. Pieces of it that came before must be discarded.
    Invalid(Key, &'static str),
    /// Hash slots that another Valkey node was still migrating to this one. Their keys follow
    /// later, and are an incomplete copy.
    ImportingSlots(Vec<RangeInclusive<u64>>),
    /// The code of a library of functions.
    Library(Bytes),
    /// The name and value of an auxiliary field, such as `redis-ver`.
    Aux(Bytes, Bytes),
}

/// All of a key but its value.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Key {
    /// The number that `SELECT` takes.
    pub database: u64,
    pub name: Bytes,
    /// In Unix milliseconds.
    pub expires_at: Option<u64>,
}

/// Some elements of a value, in their order. A name that is in two pieces goes unnoticed.
#[derive(Clone, Debug, PartialEq)]
pub struct Piece {
    pub key: Key,
    /// It may be empty: old servers wrote such keys. A stream's counters and groups are in its last piece.
    pub value: Value,
    /// Whether the value begins here.
    pub is_first: bool,
    /// Whether it ends here.
    pub is_last: bool,
}

/// An iterator over records that stops after an error. The checksum comes last, so the data is verified
/// only at the end.
pub struct Reader<R> {
    input: Input<R>,
    version: u16,
    database: u64,
    templates: Templates,
    /// The name of the key whose value is being read.
    current: Option<Bytes>,
    /// The value that is under way, and whether its first piece is still to come.
    open: Option<(Key, Decoder, bool)>,
    has_records: bool,
}

impl<'a> Reader<&'a [u8]> {
    /// The pieces of what `DUMP` gave for this key, which may be more than [`restore`](crate::restore) takes.
    pub fn of_payload(key: Key, payload: &'a [u8]) -> Result<Self> {
        let (body, version) = payload::open(payload)?;
        let mut reader = Reader::with(Input::new(body, MAX_RECORD_BYTES), version, false);
        let rdb_type = payload_type(version, &mut reader.input)?;
        let decoder = Decoder::begin(rdb_type, version, &reader.templates, &mut reader.input)?;
        reader.open = Some((key, decoder, true));
        Ok(reader)
    }
}

impl<R: Read> Reader<R> {
    /// Reads the header. The source should be buffered; nothing behind the snapshot is taken from it.
    pub fn new(source: R) -> Result<Self> {
        let mut input = Input::new(source, MAX_RECORD_BYTES);
        let header = input.array::<9>()?;
        let digits = header.strip_prefix(b"REDIS").or_else(|| header.strip_prefix(b"VALKEY"));
        let version = digits.and_then(|digits| str::from_utf8(digits).ok()?.parse().ok());
        let version = known_version(version.ok_or(RdbError::NotRdb)?)?;
        Ok(Reader::with(input, version, true))
    }

    fn with(mut input: Input<R>, version: u16, has_records: bool) -> Self {
        input.is_lenient = true;
        let templates = Templates::default();
        Reader { input, version, database: 0, templates, current: None, open: None, has_records }
    }

    /// After an error: the name of the key in whose value it occurred, if any.
    pub fn failed_key(&self) -> Option<&Bytes> {
        self.current.as_ref()
    }

    fn record(&mut self) -> Result<Option<Record>> {
        let (input, mut expires_at) = (&mut self.input, None);
        let is_valkey = self.version >= VALKEY_9;
        while self.open.is_none() && self.has_records {
            (input.budget.spent, self.current) = (0, None);
            // Whatever is left is about data that was skipped.
            drop(input.take_defect());
            match input.byte()? {
                AUX => return Ok(Some(Record::Aux(input.string()?, input.string()?))),
                LIBRARY => {
                    let code = input.string()?;
                    return input.take_defect().map(|()| Some(Record::Library(code)));
                }
                SELECT_DB => self.database = input.number()?,
                EXPIRY_MS => {
                    let time = i64::from_le_bytes(input.array()?);
                    expires_at = (time != -1).then(|| time.try_into().unwrap_or(0));
                }
                EXPIRY_SECONDS => {
                    expires_at = Some(1000 * u64::from(u32::from_le_bytes(input.array()?)));
                }
                SLOT_INFO => input.skip_numbers(3)?,
                RESIZE_DB => input.skip_numbers(2)?,
                IDLE_TIME => input.skip_numbers(1)?,
                FREQUENCY => _ = input.byte()?,
                MODULE_AUX => _ = skip_module(input)?,
                SLOT_IMPORT if is_valkey => return importing_slots(input).map(Some),
                KEY_METADATA => skip_key_metadata(input)?,
                HASH_TEMPLATE if !is_valkey => self.templates.define(input)?,
                NO_EVICT if !is_valkey => {}
                END => return self.end().map(|()| None),
                mark @ FIRST_OPCODE.. => return Err(RdbError::UnknownType(mark)),
                rdb_type => {
                    let key = Key { database: self.database, name: input.string()?, expires_at };
                    input.take_defect()?;
                    self.current = Some(key.name.clone());
                    match Decoder::begin(rdb_type, self.version, &self.templates, input) {
                        Err(RdbError::Unsupported(name)) => {
                            return Ok(Some(Record::Unsupported(key, name)));
                        }
                        decoder => self.open = Some((key, decoder?, true)),
                    }
                }
            }
        }
        self.piece()
    }

    fn piece(&mut self) -> Result<Option<Record>> {
        let Some((key, decoder, is_first)) = &mut self.open else { return Ok(None) };
        let (input, templates) = (&mut self.input, &self.templates);
        input.budget.spent = 0;
        let (key, value) = (key.clone(), decoder.piece(templates, input, PIECE_BYTES)?);
        if let Err(RdbError::Corrupt(why)) = input.take_defect() {
            while !decoder.is_done() {
                input.budget.spent = 0;
                decoder.piece(templates, input, PIECE_BYTES)?;
            }
            self.open = None;
            return Ok(Some(Record::Invalid(key, why)));
        }
        let (is_first, is_last) = (mem::take(is_first), decoder.is_done());
        if is_last {
            self.open = None;
        }
        Ok(Some(Record::Piece(Piece { key, value, is_first, is_last })))
    }

    fn end(&mut self) -> Result<()> {
        self.has_records = false;
        if self.version < FIRST_VERSION_WITH_CHECKSUM {
            return Ok(());
        }
        let (found, stated) = (self.input.checksum(), u64::from_le_bytes(self.input.array()?));
        // Zero is what `rdbchecksum no` writes.
        if stated == found || stated == 0 { Ok(()) } else { Err(RdbError::Checksum) }
    }
}

/// Reads the name of a migration job and its slot ranges.
fn importing_slots(input: &mut Input<impl Read>) -> Result<Record> {
    input.string()?;
    let mut ranges = Vec::new();
    for _ in 0..input.number()? {
        input.budget.charge(0)?;
        ranges.push(input.number()?..=input.number()?);
    }
    Ok(Record::ImportingSlots(ranges))
}

impl<R: Read> Iterator for Reader<R> {
    type Item = Result<Record>;

    fn next(&mut self) -> Option<Self::Item> {
        self.record().inspect_err(|_| (self.open, self.has_records) = (None, false)).transpose()
    }
}
