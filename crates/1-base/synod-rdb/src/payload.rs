//! What `DUMP` gives and `RESTORE` takes: one value, and a footer of version and checksum.

use bytes::Bytes;

use crate::decode::{Decoder, payload_type};
use crate::encode::{Output, encode};
use crate::error::{RdbError, Result, ensure};
use crate::file::FUNCTION;
use crate::format::{CHECKSUM, REDIS_7_0, known_version};
use crate::input::Input;
use crate::template::Templates;
use crate::{Dialect, Value};

/// By how much a payload may expand, with 32 bytes for every element.
pub const MAX_RESTORED_BYTES: u64 = 128 * 1024 * 1024;

/// A payload that Redis 7.0 restores; with a field that expires it takes 7.4.
pub fn dump(value: &Value) -> Vec<u8> {
    dump_for(value, Dialect::Redis)
}

/// Like [`dump`]. In Valkey's dialect, a field that expires takes Valkey 9.
pub fn dump_for(value: &Value, dialect: Dialect) -> Vec<u8> {
    let payload = encode(value, dialect);
    let version = if payload[0] == dialect.hash_type() { dialect.version() } else { REDIS_7_0 };
    with_footer(payload, version)
}

/// The payload of `FUNCTION DUMP`, from the code of each library.
pub fn dump_libraries(libraries: &[Bytes]) -> Vec<u8> {
    let mut out = Output(Vec::new(), Dialect::Redis);
    for code in libraries {
        out.0.push(FUNCTION);
        out.string(code);
    }
    with_footer(out.0, REDIS_7_0)
}

fn with_footer(mut payload: Vec<u8>, version: u16) -> Vec<u8> {
    payload.extend(version.to_le_bytes());
    payload.extend(CHECKSUM.checksum(&payload).to_le_bytes());
    payload
}

/// Decodes a payload and checks the invariants of [`Value`].
pub fn restore(payload: &[u8]) -> Result<Value> {
    let (body, version) = open(payload)?;
    let mut input = Input::new(body, MAX_RESTORED_BYTES + body.len() as u64);
    let (rdb_type, templates) = (payload_type(version, &mut input)?, Templates::default());
    let mut decoder = Decoder::begin(rdb_type, version, &templates, &mut input)?;
    let value = decoder.piece(&templates, &mut input, u64::MAX)?;
    input.take_defect()?;
    ensure(!value.is_empty_collection(), "a collection is empty")?;
    ensure(input.source.is_empty(), "unexpected trailing bytes after the value")?;
    Ok(value)
}

/// Decodes the payload of `FUNCTION DUMP` into the code of each library.
pub fn restore_libraries(payload: &[u8]) -> Result<Vec<Bytes>> {
    let (body, _) = open(payload)?;
    let mut input = Input::new(body, MAX_RESTORED_BYTES + body.len() as u64);
    let mut libraries = Vec::new();
    while !input.source.is_empty() {
        ensure(input.byte()? == FUNCTION, "the payload is not a library of functions")?;
        libraries.push(input.string()?);
    }
    input.take_defect().map(|()| libraries)
}

/// Verifies the footer, and returns the body and the version.
pub(crate) fn open(payload: &[u8]) -> Result<(&[u8], u16)> {
    let (summed, sum) = payload.split_last_chunk().ok_or(RdbError::Checksum)?;
    let (body, version) = summed.split_last_chunk().ok_or(RdbError::Checksum)?;
    if CHECKSUM.checksum(summed) != u64::from_le_bytes(*sum) {
        return Err(RdbError::Checksum);
    }
    Ok((body, known_version(u16::from_le_bytes(*version))?))
}
