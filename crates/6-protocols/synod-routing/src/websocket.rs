//! Finds the frame boundaries in a WebSocket stream (RFC 6455, section 5.2), so that a gateway that stops can
//! insert a close frame.

/// The position in one direction of a stream.
#[derive(Debug, Default)]
pub struct FrameTracker {
    header: Vec<u8>,
    remaining_payload: u64,
}

impl FrameTracker {
    /// Scans the next bytes.
    pub fn on_bytes(&mut self, mut bytes: &[u8]) {
        loop {
            let skipped = self.remaining_payload.min(bytes.len() as u64);
            self.remaining_payload -= skipped;
            let Some((next, rest)) = bytes[skipped as usize..].split_first() else { return };
            bytes = rest;
            self.header.push(*next);
            let [_, second, extended @ ..] = &self.header[..] else { continue };
            let length = match (second & 0x7f, extended.len()) {
                (126, 2) | (127, 8) => {
                    extended.iter().fold(0, |sum, byte| sum << 8 | u64::from(*byte))
                }
                (126 | 127, _) => continue,
                (length, _) => length.into(),
            };
            let mask_length = if second & 0x80 == 0 { 0 } else { 4 };
            self.remaining_payload = length.saturating_add(mask_length);
            self.header.clear();
        }
    }

    /// Whether the bytes so far end with a complete frame.
    #[must_use]
    pub fn is_between_frames(&self) -> bool {
        self.header.is_empty() && self.remaining_payload == 0
    }
}

/// A server's close frame with the code 1001, "going away".
pub const GOING_AWAY: [u8; 4] = [0x88, 2, 0x03, 0xe9];
