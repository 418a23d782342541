//! Frames: length, checksum, body. Written into a connection's buffer, read out of one.

use bytes::{Buf, Bytes, BytesMut};
use synod_base::checksum::crc32c;
use thiserror::Error;
use tokio::io::{AsyncRead, AsyncReadExt};

/// Bytes before a frame's body: its length and its checksum.
pub(super) const FRAME_HEADER_BYTES: usize = 8;

/// Room that is made for reading.
const READ_BYTES: usize = 64 * 1024;

/// A buffer is used until less than this is left of it. A frame that is kept, as entries of the log are,
/// keeps all of its buffer, so many have to share one.
const MIN_READ_BYTES: usize = 4 * 1024;

/// Why a connection's bytes are not frames.
#[derive(Debug, Error)]
pub(super) enum FrameReadError {
    #[error("frame size of {declared} bytes exceeds the limit of {allowed}")]
    TooLong { declared: usize, allowed: usize },
    #[error("frame checksum mismatch")]
    Checksum,
    #[error("the connection closed in the middle of a frame")]
    Torn,
    #[error("the connection failed: {0}")]
    Io(#[from] std::io::Error),
}

/// Appends a frame with this body.
pub(super) fn put_frame(out: &mut BytesMut, body: &[u8]) {
    out.reserve(FRAME_HEADER_BYTES + body.len());
    put_header(out, body);
    out.extend_from_slice(body);
}

/// Appends what precedes this body in its frame.
pub(super) fn put_header(out: &mut BytesMut, body: &[u8]) {
    let length = u32::try_from(body.len()).expect("a frame's body is within its limit");
    out.extend_from_slice(&length.to_le_bytes());
    out.extend_from_slice(&crc32c(body).to_le_bytes());
}

/// Reads frames off a stream.
#[derive(Debug)]
pub(super) struct FrameReader<S> {
    stream: S,
    /// What came and was not handed out; at most one frame and one read long.
    buffer: BytesMut,
    max_body_bytes: usize,
}

impl<S: AsyncRead + Unpin> FrameReader<S> {
    /// Reads from `stream`; longer bodies are refused.
    pub(super) fn new(stream: S, max_body_bytes: usize) -> Self {
        FrameReader { stream, buffer: BytesMut::new(), max_body_bytes }
    }

    /// The next body; `None` at the stream's end. Nothing is lost when the call is dropped.
    pub(super) async fn next(&mut self) -> Result<Option<Bytes>, FrameReadError> {
        loop {
            if let Some(body) = self.take_buffered()? {
                return Ok(Some(body));
            }
            self.make_room();
            if self.stream.read_buf(&mut self.buffer).await? == 0 {
                return if self.buffer.is_empty() { Ok(None) } else { Err(FrameReadError::Torn) };
            }
        }
    }

    /// Allows longer bodies from now on.
    pub(super) fn allow(&mut self, max_body_bytes: usize) {
        self.max_body_bytes = max_body_bytes;
    }

    /// The stream, when nothing but whole frames were read from it.
    pub(super) fn into_stream(self) -> Result<S, FrameReadError> {
        if self.buffer.is_empty() { Ok(self.stream) } else { Err(FrameReadError::Torn) }
    }

    /// The stream, to write to.
    pub(super) fn stream_mut(&mut self) -> &mut S {
        &mut self.stream
    }

    /// A long frame gets its whole buffer at once, so that it is not copied as it grows. A header alone
    /// reserves nothing. `take_buffered` has checked the length.
    fn make_room(&mut self) {
        let held = self.buffer.len();
        let spare = self.buffer.capacity() - held;
        if held >= MIN_READ_BYTES {
            let missing = FRAME_HEADER_BYTES + (&self.buffer[..]).get_u32_le() as usize - held;
            if missing > spare {
                self.buffer.reserve(READ_BYTES.max(missing + MIN_READ_BYTES));
            }
        } else if spare < MIN_READ_BYTES {
            self.buffer.reserve(READ_BYTES);
        }
    }

    fn take_buffered(&mut self) -> Result<Option<Bytes>, FrameReadError> {
        let Some(header) = self.buffer.first_chunk::<FRAME_HEADER_BYTES>() else {
            return Ok(None);
        };
        let [a, b, c, d, e, f, g, h] = *header;
        let length = u32::from_le_bytes([a, b, c, d]) as usize;
        if length > self.max_body_bytes {
            return Err(FrameReadError::TooLong { declared: length, allowed: self.max_body_bytes });
        }
        if self.buffer.len() < FRAME_HEADER_BYTES + length {
            return Ok(None);
        }
        self.buffer.advance(FRAME_HEADER_BYTES);
        let body = self.buffer.split_to(length).freeze();
        if crc32c(&body) != u32::from_le_bytes([e, f, g, h]) {
            return Err(FrameReadError::Checksum);
        }
        Ok(Some(body))
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn frames_come_back_however_the_bytes_arrive() {
        let mut bytes = BytesMut::new();
        for body in [&b"one"[..], b"", &[7; 100_000]] {
            put_frame(&mut bytes, body);
        }
        for step in [1, 3, 4096, usize::MAX] {
            let (mut ours, theirs) = tokio::io::duplex(512);
            let sent = bytes.clone();
            let writer = tokio::spawn(async move {
                for piece in sent.chunks(step.min(sent.len())) {
                    tokio::io::AsyncWriteExt::write_all(&mut ours, piece).await.unwrap();
                }
            });
            let mut reader = FrameReader::new(theirs, 100_000);
            assert_eq!(reader.next().await.unwrap().unwrap(), "one");
            assert_eq!(reader.next().await.unwrap().unwrap(), "");
            assert_eq!(reader.next().await.unwrap().unwrap(), vec![7; 100_000]);
            assert!(reader.next().await.unwrap().is_none());
            writer.await.unwrap();
        }
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_damaged_or_torn_or_overlong_frame_is_an_error() {
        let mut good = BytesMut::new();
        put_frame(&mut good, b"body");
        let mut damaged = good.clone();
        damaged[9] ^= 1;
        let mut reader = FrameReader::new(&damaged[..], 16);
        assert!(matches!(reader.next().await, Err(FrameReadError::Checksum)));
        let mut reader = FrameReader::new(&good[..10], 16);
        assert!(matches!(reader.next().await, Err(FrameReadError::Torn)));
        let mut reader = FrameReader::new(&good[..], 3);
        assert!(matches!(reader.next().await, Err(FrameReadError::TooLong { declared: 4, .. })));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_long_frame_is_not_moved_while_it_arrives() {
        let mut bytes = BytesMut::new();
        put_frame(&mut bytes, &vec![7; 1 << 20]);
        let (start, rest) = bytes.split_at(MIN_READ_BYTES);
        let mut reader = FrameReader::new(start, 1 << 20);
        assert!(matches!(reader.next().await, Err(FrameReadError::Torn)));
        let address = reader.buffer[FRAME_HEADER_BYTES..].as_ptr();
        *reader.stream_mut() = rest;
        assert_eq!(reader.next().await.unwrap().unwrap().as_ptr(), address);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_declared_length_reserves_nothing() {
        let header = [0xff, 0xff, 0xff, 0, 0, 0, 0, 0];
        let mut reader = FrameReader::new(&header[..], 1 << 24);
        assert!(reader.next().await.is_err());
        assert!(reader.buffer.capacity() <= 4 * READ_BYTES);
    }
}
