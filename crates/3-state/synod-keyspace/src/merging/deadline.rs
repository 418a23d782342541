//! The element that holds a key's deadline.
//!
//! A value is Unix milliseconds in eight bytes, big-endian, or empty for "never".

use super::Element;

/// With this bit, a value is the time of a write to the key while it had no deadline.
pub(crate) const WRITTEN_AT: u64 = 1 << 63;

impl Element {
    /// The latest deadline, unless a site that did not know it has written the key after it passed.
    pub fn expires_at(&self) -> Option<u64> {
        let times = self.values().map(|(_, value)| deadline_in(value));
        let latest = times.max_by_key(|at| (at & !WRITTEN_AT, *at < WRITTEN_AT));
        latest.filter(|at| *at < WRITTEN_AT && !self.is_persistent())
    }

    /// Whether "never" is assigned.
    pub fn is_persistent(&self) -> bool {
        self.values().any(|(_, value)| value.is_empty())
    }
}

/// "Never" is the latest.
pub(crate) fn deadline_in(value: &[u8]) -> u64 {
    value.try_into().map_or(u64::MAX, u64::from_be_bytes)
}
