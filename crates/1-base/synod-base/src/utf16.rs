//! Converts UTF-16 to UTF-8, chunk by chunk. A byte order mark is converted like any other character.

/// The order of the two bytes of a code unit.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum ByteOrder {
    Little,
    Big,
}

/// Appends the complete characters of `bytes` to `out`, and returns the number of bytes used. The caller puts
/// the rest before the next chunk. The error is the offset of an unpaired surrogate.
pub fn decode(bytes: &[u8], order: ByteOrder, out: &mut String) -> Result<usize, usize> {
    let units = bytes.as_chunks::<2>().0.iter().map(|unit| match order {
        ByteOrder::Little => u16::from_le_bytes(*unit),
        ByteOrder::Big => u16::from_be_bytes(*unit),
    });
    let mut used = 0;
    for decoded in char::decode_utf16(units) {
        let character = match decoded {
            Ok(character) => character,
            // The second half of the pair may be in the next chunk.
            Err(half) if half.unpaired_surrogate() < 0xdc00 && bytes.len() < used + 4 => break,
            Err(_) => return Err(used),
        };
        out.push(character);
        used += character.len_utf16() * 2;
    }
    Ok(used)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_chunk_may_end_at_any_byte() {
        let text = "\u{feff}aé读𝄞🎻";
        let little = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
        let big = Vec::from_iter(text.encode_utf16().flat_map(u16::to_be_bytes));
        for (order, bytes) in [(ByteOrder::Little, little), (ByteOrder::Big, big)] {
            for end in 0..=bytes.len() {
                let mut out = String::new();
                let used = decode(&bytes[..end], order, &mut out).unwrap();
                assert_eq!(decode(&bytes[used..], order, &mut out), Ok(bytes.len() - used));
                assert_eq!(out, text);
            }
        }
    }

    #[test]
    fn an_unpaired_surrogate_is_reported_after_the_text_before_it() {
        for bytes in [&b"\0a\xd8\x34\0b"[..], b"\0a\xdd\x1e", b"\0a\xd8\x34\xd8\x34"] {
            let mut out = String::new();
            assert_eq!(decode(bytes, ByteOrder::Big, &mut out), Err(2));
            assert_eq!(out, "a");
        }
    }
}
