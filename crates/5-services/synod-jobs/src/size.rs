//! Parses human-readable byte sizes: `512M`, `4G`, `1048576`.

/// The minimum memory of a job on the command line. A task's buffers are at least 64 KiB each, so a smaller
/// budget could not be honored.
pub const LEAST_MEMORY_BYTES: u64 = 1 << 20;

/// A number of bytes: `1048576`, `1024K`, `1.5GiB`, `2GB`. K, M, G and T are powers of 1024; kB, MB, GB and
/// TB are powers of 1000.
pub fn parse(text: &str) -> Result<u64, String> {
    synod_base::units::size(text).map_err(|error| error.to_string())
}

/// The memory of a job: a size, [`LEAST_MEMORY_BYTES`] at least.
pub fn parse_memory(text: &str) -> Result<u64, String> {
    match parse(text)? {
        bytes @ LEAST_MEMORY_BYTES.. => Ok(bytes),
        _ => Err(format!("memory size `{text}` is too small: the minimum is 1M")),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn sizes_have_binary_or_decimal_units() {
        for (text, bytes) in [("7", 7), ("2K", 2 << 10), ("512M", 512 << 20), ("1GiB", 1 << 30)] {
            assert_eq!(parse(text), Ok(bytes), "{text}");
        }
        assert_eq!([parse("1GB"), parse("1.5G")], [Ok(1_000_000_000), Ok(3 << 29)]);
        for wrong in ["", "M", "-1", "1X", "99999999999T"] {
            assert!(parse(wrong).is_err() && parse_memory(wrong).is_err(), "{wrong}");
        }
    }

    #[test]
    fn memory_has_a_least_size() {
        assert_eq!([parse_memory("1M"), parse_memory("1024k")], [Ok(1 << 20), Ok(1 << 20)]);
        for little in ["0", "1", "1023K", "1048575"] {
            let message = parse_memory(little).unwrap_err();
            assert!(message.contains("the minimum is 1M"), "{message}");
        }
    }
}
