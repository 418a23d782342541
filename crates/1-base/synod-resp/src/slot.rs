//! Which partition has a key: Redis's 16,384 slots, in equal spans.

use std::ops::Range;

/// The number of hash slots, as in Redis Cluster.
pub const SLOTS: u32 = 16_384;

/// The bits of a `SCAN` cursor above this many hold the partition index.
pub const CURSOR_BITS: u32 = 40;

/// CRC16-XMODEM of the key, or of what stands between its first `{` and the next `}`.
#[must_use]
pub fn of_key(key: &[u8]) -> u32 {
    let behind = memchr::memchr(b'{', key).map(|open| &key[open + 1..]);
    let tag = behind.and_then(|rest| Some(&rest[..memchr::memchr(b'}', rest)?]));
    let counted = tag.filter(|tag| !tag.is_empty()).unwrap_or(key);
    u32::from(CRC16.checksum(counted)) % SLOTS
}

/// The index of the partition that owns this key.
#[must_use]
pub fn partition_of(key: &[u8], partitions: u32) -> u32 {
    if partitions == 1 { 0 } else { of_key(key) * partitions / SLOTS }
}

/// The slots of the partition with this index.
#[must_use]
pub fn span(partition: u32, partitions: u32) -> Range<u32> {
    (partition * SLOTS).div_ceil(partitions)..((partition + 1) * SLOTS).div_ceil(partitions)
}

static CRC16: crc::Crc<u16> = crc::Crc::<u16>::new(&crc::CRC_16_XMODEM);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn keys_have_the_slots_that_clients_compute_and_lie_in_their_partitions_span() {
        assert_eq!([&b"foo"[..], b"{foo}bar", b"{}foo"].map(of_key), [12_182, 12_182, 9500]);
        for partitions in [1, 3, 7, 64] {
            for key in (0..40_000_u32).map(u32::to_be_bytes) {
                assert!(span(partition_of(&key, partitions), partitions).contains(&of_key(&key)));
            }
        }
    }
}
