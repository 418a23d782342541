//! Unpacks LZF, which long strings are compressed with.

/// Three bytes stand for 264 at most.
const MAX_RATIO: usize = 88;

/// `None` unless it comes to exactly `length` bytes.
pub fn decompress(mut packed: &[u8], length: usize) -> Option<Vec<u8>> {
    let mut out = Vec::with_capacity(length.min(packed.len().saturating_mul(MAX_RATIO)));
    while let Some(&control) = packed.split_off_first() {
        let (run, low) = (usize::from(control >> 5), usize::from(control & 0x1f));
        if run == 0 {
            out.extend_from_slice(packed.split_off(..=low)?);
        } else {
            let more = if run == 7 { *packed.split_off_first()? } else { 0 };
            let distance = (low << 8) + usize::from(*packed.split_off_first()?) + 1;
            let from = out.len().checked_sub(distance)?;
            let end = out.len() + run + usize::from(more) + 2;
            // A back reference may overlap its own output.
            while out.len() < end {
                out.extend_from_within(from..out.len().min(from + end - out.len()));
            }
        }
        if out.len() > length {
            return None;
        }
    }
    (out.len() == length).then_some(out)
}
