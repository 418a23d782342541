//! Scans a stream of HTTP/2 frames (RFC 9113, sections 3.4, 4.1, 6.2 and 6.10). Only the nine-byte frame
//! headers and the pseudo-header fields of `HEADERS` frames are inspected.

use super::field::{self, ScanError};

/// Follows what a client sends.
#[derive(Debug)]
pub(super) enum Frames {
    /// This much of the client's preface has come.
    Preface(usize),
    Passing {
        /// So many bytes of the present one pass unseen.
        left: usize,
        /// Whether there was a whole one: settings, which belong to the preface.
        preface_seen: bool,
    },
    /// Not HTTP/2.
    Other,
}

/// What is left of the bytes that were given: the first `length`, of which the first `ready` may go on.
/// The rest comes again, with more behind it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(super) struct Passed {
    pub(super) ready: usize,
    pub(super) length: usize,
}

impl Default for Frames {
    fn default() -> Self {
        Frames::Preface(0)
    }
}

impl Frames {
    /// Whether the client has said that it speaks HTTP/2.
    pub(super) fn has_preface(&self) -> bool {
        matches!(self, Frames::Passing { preface_seen: true, .. })
    }

    /// Inspects the received bytes, and rewrites them in place.
    pub(super) fn pass(&mut self, bytes: &mut [u8]) -> Passed {
        let (mut ready, mut length) = (0, bytes.len());
        while ready < length {
            match self {
                Frames::Other => ready = length,
                Frames::Preface(seen) => {
                    let expected = &PREFACE[*seen..];
                    let compared = expected.len().min(length - ready);
                    if bytes[ready..][..compared] != expected[..compared] {
                        *self = Frames::Other;
                        continue;
                    }
                    ready += compared;
                    *seen += compared;
                    if *seen == PREFACE.len() {
                        *self = Frames::Passing { left: 0, preface_seen: false };
                    }
                }
                Frames::Passing { left: left @ 0, .. } => {
                    match inspect(&mut bytes[ready..length]) {
                        Seen::Enough { passing, cut } => {
                            *left = passing;
                            length -= cut;
                        }
                        Seen::Joined => length -= HEADER_BYTES,
                        Seen::TooLittle => break,
                    }
                }
                Frames::Passing { left, preface_seen } => {
                    let passing = (*left).min(length - ready);
                    *left -= passing;
                    *preface_seen |= *left == 0;
                    ready += passing;
                }
            }
        }
        Passed { ready, length }
    }
}

/// What came of a look at the start of a frame.
enum Seen {
    /// The frame may pass, so many bytes long, after this many were taken out.
    Enough { passing: usize, cut: usize },
    /// The next frame's payload was made part of this one, and its header taken out. Look again.
    Joined,
    /// More of it must come first.
    TooLittle,
}

fn inspect(bytes: &mut [u8]) -> Seen {
    let Some(frame) = Header::read(bytes) else { return Seen::TooLittle };
    let end = HEADER_BYTES + frame.payload;
    let untouched = Seen::Enough { passing: end, cut: 0 };
    if frame.kind != HEADERS {
        return untouched;
    }
    let padding = if frame.flags & PADDED == 0 { 0 } else { 1 };
    let priority = if frame.flags & PRIORITY == 0 { 0 } else { 5 };
    let fields = HEADER_BYTES + padding + priority;
    let seen = end.min(bytes.len());
    let found = bytes.get(fields..seen).map_or(Err(ScanError::Yet), field::replacement);
    let (value, rewritten) = match found {
        Ok((value, rewritten)) => (fields + value.start..fields + value.end, rewritten),
        Err(ScanError::Ever) => return untouched,
        Err(ScanError::Yet) if seen >= MAX_HELD_BYTES => return untouched,
        Err(ScanError::Yet) if seen < end => return Seen::TooLittle,
        Err(ScanError::Yet) => return join(bytes, frame).unwrap_or(untouched),
    };
    let cut = value.len() - rewritten.len();
    bytes[value.start..][..rewritten.len()].copy_from_slice(rewritten);
    bytes.copy_within(value.end.., value.end - cut);
    Header { payload: frame.payload - cut, ..frame }.write(bytes);
    Seen::Enough { passing: end - cut, cut }
}

/// The block's pseudo fields go on in the next frame: both become one. `None` if they cannot.
fn join(bytes: &mut [u8], frame: Header) -> Option<Seen> {
    if frame.flags & (END_HEADERS | PADDED) != 0 {
        return None;
    }
    let end = HEADER_BYTES + frame.payload;
    let Some(next) = Header::read(&bytes[end..]) else { return Some(Seen::TooLittle) };
    let payload = frame.payload + next.payload;
    // Many empty frames are an attack that is known to whoever reads them next.
    let fits = next.payload > 0 && payload <= MAX_PAYLOAD_BYTES;
    if !fits || next.kind != CONTINUATION || next.stream != frame.stream {
        return None;
    }
    bytes.copy_within(end + HEADER_BYTES.., end);
    Header { payload, flags: frame.flags | next.flags & END_HEADERS, ..frame }.write(bytes);
    Some(Seen::Joined)
}

/// The nine bytes before each payload.
#[derive(Clone, Copy)]
struct Header {
    payload: usize,
    kind: u8,
    flags: u8,
    stream: [u8; 4],
}

impl Header {
    fn read(bytes: &[u8]) -> Option<Self> {
        let &[a, b, c, kind, flags, ref stream @ ..] = bytes.first_chunk::<HEADER_BYTES>()?;
        let payload = u32::from_be_bytes([0, a, b, c]) as usize;
        Some(Header { payload, kind, flags, stream: *stream })
    }

    fn write(self, bytes: &mut [u8]) {
        bytes[..3].copy_from_slice(&(self.payload as u32).to_be_bytes()[1..]);
        bytes[4] = self.flags;
    }
}

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const HEADER_BYTES: usize = 9;

const HEADERS: u8 = 1;
const CONTINUATION: u8 = 9;
const END_HEADERS: u8 = 0x04;
const PADDED: u8 = 0x08;
const PRIORITY: u8 = 0x20;

/// Of a frame that is held back until its pseudo fields have come: the largest that a client may
/// send.
const MAX_HELD_BYTES: usize = HEADER_BYTES + MAX_PAYLOAD_BYTES;
/// What every receiver of frames takes.
const MAX_PAYLOAD_BYTES: usize = 16 * 1024;
