//! Counts as intermediate values: eight bytes, little-endian, with saturating addition.

/// The count of one.
pub(crate) const ONE: [u8; 8] = 1_u64.to_le_bytes();

/// A count out of a value.
#[inline]
pub(crate) fn number(value: &[u8]) -> u64 {
    value.first_chunk::<8>().map_or(0, |bytes| u64::from_le_bytes(*bytes))
}

/// The combiner for counts.
#[inline]
pub(crate) fn add(total: &mut [u8], value: &[u8]) {
    let sum = number(total).saturating_add(number(value));
    total.copy_from_slice(&sum.to_le_bytes());
}
