//! Large range responses, which report their size first and are then read in parts.
//!
//! All parts are read at one revision, which a [`Hold`] protects from compaction.

use std::sync::Arc;

use synod_base::{LeaseId, Revision};

use super::{KeyRange, KeyValue};

/// What is known of a large answer before any value is read.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LargeRange {
    /// As in [`super::RangeResult`].
    pub count: i64,
    /// As in [`super::RangeResult`].
    pub more: bool,
    /// What its keys take in the encoding of an etcdserverpb.RangeResponse.
    pub listed_bytes: u64,
    /// The cursor for reading the keys.
    pub rest: RangeRest,
}

/// Keys of a large answer that were not read yet; what [`crate::Request::RangePart`] goes on with.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangeRest {
    pub range: KeyRange,
    /// The number of remaining keys.
    pub keys: u64,
    /// Without their values.
    pub keys_only: bool,
    /// Pins the revision being read.
    pub hold: Arc<Hold>,
}

/// Some keys of a large answer.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct RangePart {
    /// In key order.
    pub kvs: Vec<KeyValue>,
    /// The keys behind them, if there are any.
    pub rest: Option<RangeRest>,
}

/// Keeps a revision readable for its owner as long as it lives, whatever is compacted meanwhile.
#[derive(PartialEq, Eq, Debug)]
pub struct Hold {
    pub revision: Revision,
}

/// The encoded size of the create revision, version and lease in an mvccpb.KeyValue.
#[must_use]
pub fn numbers_bytes(create_revision: Revision, version: i64, lease: LeaseId) -> u8 {
    let bytes = number_bytes(create_revision.0) + number_bytes(version) + number_bytes(lease.0);
    // Three varints of at most ten bytes, plus their tags.
    bytes as u8
}

/// The encoded size of one key in an etcdserverpb.RangeResponse.
#[must_use]
pub fn listed_bytes(
    key_bytes: usize,
    numbers_bytes: u8,
    mod_revision: Revision,
    value_bytes: usize,
) -> u64 {
    let of_text = |length: usize| match length {
        0 => 0,
        length => 1 + varint_bytes(length as u64) + length as u64,
    };
    let message = of_text(key_bytes)
        + u64::from(numbers_bytes)
        + number_bytes(mod_revision.0)
        + of_text(value_bytes);
    1 + varint_bytes(message) + message
}

/// A field that holds a number; left out if that is 0.
fn number_bytes(number: i64) -> u64 {
    if number == 0 { 0 } else { 1 + varint_bytes(number as u64) }
}

fn varint_bytes(number: u64) -> u64 {
    u64::from((64 - (number | 1).leading_zeros()).div_ceil(7))
}
