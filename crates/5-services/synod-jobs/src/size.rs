//! Parses human-readable byte sizes: `512M`, `4G`, `1048576`.

pub use synod_base::units::{InvalidSize, size as bytes};

#[doc(hidden)]
pub use crate::deprecated::size::*;

/// The minimum memory of a job on the command line. A task's buffers are at least 64 KiB each, so a smaller
/// budget could not be honored.
pub const LEAST_MEMORY_BYTES: u64 = 1 << 20;

/// Why a text is not a job's memory budget.
#[derive(Debug, Clone, PartialEq, Eq, thiserror::Error)]
#[non_exhaustive]
pub enum InvalidMemory {
    #[error(transparent)]
    Size(#[from] InvalidSize),
    #[error("memory size `{0}` is too small: the minimum is 1M")]
    TooSmall(String),
}

/// Parses the memory of a job: a size, [`LEAST_MEMORY_BYTES`] at least.
pub fn memory_bytes(text: &str) -> Result<u64, InvalidMemory> {
    match bytes(text)? {
        size @ LEAST_MEMORY_BYTES.. => Ok(size),
        _ => Err(InvalidMemory::TooSmall(text.to_owned())),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_or_decimal_units() {
        for (text, size) in [("7", 7), ("2K", 2 << 10), ("512M", 512 << 20), ("1GiB", 1 << 30)] {
            assert_eq!(bytes(text), Ok(size), "{text}");
        }
        assert_eq!([bytes("1GB"), bytes("1.5G")], [Ok(1_000_000_000), Ok(3 << 29)]);
        for wrong in ["", "M", "-1", "1X", "99999999999T"] {
            assert!(bytes(wrong).is_err() && memory_bytes(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn memory_has_a_least_size() {
        assert_eq!([memory_bytes("1M"), memory_bytes("1024k")], [Ok(1 << 20), Ok(1 << 20)]);
        for little in ["0", "1", "1023K", "1048575"] {
            let message = memory_bytes(little).unwrap_err().to_string();
            assert!(message.contains("the minimum is 1M"), "{message}");
        }
    }
}
