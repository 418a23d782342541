//! The lists of a partition, and the keys in them. `index.rs` has the lists 13 and 14.

use std::ops::RangeInclusive;

use bytes::Bytes;
use synod_base::Wire;
use synod_request::rows::TxnId;
use synod_request::tasks::LAST_PRIORITY;

/// One list for each priority.
pub(super) const READY: RangeInclusive<u8> = 0..=LAST_PRIORITY as u8;
pub(super) const LATER: u8 = 10;
pub(super) const DEAD: u8 = 11;
pub(super) const RUNNING: u8 = 12;
pub(super) const NAMES: u8 = 15;
pub(super) const EXPIRIES: u8 = 16;
pub(super) const WAITING: u8 = 17;
const DEPENDENTS: u8 = 18;
const CANCELED: u8 = 19;
pub(super) const PREPARED: u8 = 20;

pub(super) fn dead_key(id: &str) -> Bytes {
    [&[DEAD], id.as_bytes()].concat().into()
}

pub(super) fn name_key(id: &str) -> Bytes {
    [&[NAMES], id.as_bytes()].concat().into()
}

/// The record with this key is deleted after this time.
pub(super) fn expiry_key(at_ms: u64, key: &[u8]) -> Bytes {
    [&[EXPIRIES][..], &at_ms.to_be_bytes(), key].concat().into()
}

pub(super) fn waiting_key(id: &str) -> Bytes {
    [&[WAITING], id.as_bytes()].concat().into()
}

/// The task `id` waits for `dependency`, whose ID has at most 255 bytes.
pub(super) fn dependent_key(dependency: &str, id: &str) -> Bytes {
    [&[DEPENDENTS, dependency.len() as u8][..], dependency.as_bytes(), id.as_bytes()]
        .concat()
        .into()
}

pub(super) fn canceled_key(id: &str, due_ms: u64) -> Bytes {
    [&[CANCELED][..], &due_ms.to_be_bytes(), id.as_bytes()].concat().into()
}

/// This task of a schedule must not be imported again. The key differs from every `canceled_key`, because no
/// byte of an ID is 0xff. So it stops no attempt of a restored task.
pub(super) fn no_import_key(id: &str, due_ms: u64) -> Bytes {
    [&canceled_key(id, due_ms)[..], &[0xff]].concat().into()
}

pub(super) fn prepared_key(id: TxnId) -> Bytes {
    [&[PREPARED][..], &id.to_bytes()].concat().into()
}
