//! Values in the buckets `meta` and `auth`: big-endian 64-bit integers, and revisions as in the bucket
//! `key`.

use synod_base::Revision;

use super::RecordError;

/// Decodes exactly eight bytes.
pub(crate) fn read_number(bucket: &'static str, value: &[u8]) -> Result<u64, RecordError> {
    let why =
        || RecordError { bucket, why: format!("invalid number length: {} bytes", value.len()) };
    value.try_into().map(u64::from_be_bytes).map_err(|_| why())
}

/// A revision with a sub revision, which is 0 here.
pub(crate) fn revision_value(revision: Revision) -> [u8; 17] {
    let mut value = [0; 17];
    value[..8].copy_from_slice(&revision.0.to_be_bytes());
    value[8] = b'_';
    value
}

/// Decodes the main revision, and ignores the sub revision.
pub(crate) fn read_revision(bucket: &'static str, value: &[u8]) -> Result<Revision, RecordError> {
    let main = value.get(..8).filter(|_| value.get(8) == Some(&b'_'));
    let main = main.and_then(|main| main.try_into().ok()).map(i64::from_be_bytes);
    let why =
        || RecordError { bucket, why: format!("invalid revision length: {} bytes", value.len()) };
    main.filter(|revision| *revision >= 0).map(Revision).ok_or_else(why)
}
