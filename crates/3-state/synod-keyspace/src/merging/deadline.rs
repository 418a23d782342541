//! The element that holds a key's deadline, and its provisional form (`docs/formats/sites.md`).
//!
//! A value is Unix milliseconds in eight bytes, big-endian, or empty for "never". Clocks do not decide
//! between deadlines, so a share's `time_ms` says instead whether it has, or is, a provisional form.

use bytes::Bytes;

use super::{Amount, Element, WriteId};

/// With this bit, a value is the time of a write to the key while it had no deadline.
pub(crate) const WRITTEN_AT: u64 = 1 << 63;

/// The change number before the share's own is unused. Version 0.3.0 leaves none, and stores 0.
const HAS_SPARE_NUMBER: u64 = 1;
const IS_PROVISIONAL: u64 = 2;

impl Element {
    /// The number before `id` must be unused.
    pub fn assign_deadline(&mut self, id: WriteId, at: Option<u64>) {
        let value = at.map_or_else(Bytes::new, |at| Bytes::copy_from_slice(&at.to_be_bytes()));
        self.assign(id, HAS_SPARE_NUMBER, value, Amount::ZERO);
    }

    /// The same deadlines under their spare numbers, so that the real ones replace them even after a site has
    /// cancelled these. `None` if one has no spare number.
    pub fn into_provisional_deadline(mut self) -> Option<Element> {
        for share in self.0.iter_mut().filter(|own| own.value.is_some()) {
            match share.time_ms {
                IS_PROVISIONAL => {}
                HAS_SPARE_NUMBER if share.first > 1 => {
                    let spare = share.first - 1;
                    (share.first, share.last, share.time_ms) = (spare, spare, IS_PROVISIONAL);
                }
                _ => return None,
            }
        }
        Some(self)
    }
}

/// "Never" is the latest.
pub(crate) fn deadline_in(value: &[u8]) -> u64 {
    value.try_into().map_or(u64::MAX, u64::from_be_bytes)
}
