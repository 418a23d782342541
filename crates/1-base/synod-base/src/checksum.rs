//! CRC32C (Castagnoli), the one checksum of everything Synod stores and of frames between nodes.

use crc_fast::{CrcAlgorithm, Digest};

/// CRC32C of `bytes`.
#[must_use]
pub fn crc32c(bytes: &[u8]) -> u32 {
    crc32c_append(0, bytes)
}

/// Continues `crc`, the CRC32C of what came before, over `bytes`.
#[must_use]
pub fn crc32c_append(crc: u32, bytes: &[u8]) -> u32 {
    if bytes.len() < MIN_VECTOR_BYTES {
        return ::crc32c::crc32c_append(crc, bytes);
    }
    let mut digest = Digest::new_with_init_state(CrcAlgorithm::Crc32Iscsi, u64::from(!crc));
    digest.update(bytes);
    digest.finalize() as u32
}

/// `crc-fast` uses vector instructions, which pay only for longer inputs.
const MIN_VECTOR_BYTES: usize = 1024;

#[cfg(test)]
mod tests {
    #[test]
    fn both_implementations_agree() {
        let bytes = Vec::from_iter((0..70_000u32).map(|n| (n.wrapping_mul(n) >> 7) as u8));
        for (seed, length) in [(0, 1024), (7, 1025), (u32::MAX, 4099), (0xdead_beef, 69_999)] {
            let bytes = &bytes[1..=length];
            assert_eq!(super::crc32c_append(seed, bytes), crc32c::crc32c_append(seed, bytes));
        }
    }
}
