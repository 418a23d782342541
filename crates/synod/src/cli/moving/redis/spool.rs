//! [`Spool`]: a pipe between two threads whose buffer is on disk, so that the writer never waits.
//!
//! It consists of temporary files without names. Each is freed when it has been read, unless the reader
//! wants to read it again.

use std::collections::VecDeque;
use std::fs::File;
use std::io::{self, Read, Write};
use std::os::unix::fs::FileExt;
use std::sync::{Arc, Condvar, Mutex};
use std::time::Duration;

use super::locked;

#[derive(Clone, Default)]
pub struct Spool(Arc<(Mutex<State>, Condvar)>);

#[derive(Default)]
struct State {
    /// Each with its length.
    segments: VecDeque<(File, u64)>,
    /// Whether segments stay after they were read. Otherwise `read_segment` is 0.
    is_kept: bool,
    read_segment: usize,
    read_offset: u64,
    unread_bytes: u64,
    /// Why nothing more will be written.
    end: Option<String>,
}

impl Spool {
    pub fn append(&self, bytes: &[u8]) -> io::Result<()> {
        let mut state = locked(&self.0.0);
        if state.segments.back().is_none_or(|(_, length)| *length >= SEGMENT_BYTES) {
            state.segments.push_back((tempfile::tempfile()?, 0));
        }
        let (file, length) = state.segments.back_mut().expect("one was added");
        file.write_all(bytes)?;
        *length += bytes.len() as u64;
        state.unread_bytes += bytes.len() as u64;
        self.0.1.notify_one();
        Ok(())
    }

    /// The reader gets this error after the last byte.
    pub fn close(&self, why: String) {
        locked(&self.0.0).end = Some(why);
        self.0.1.notify_one();
    }

    /// Keeps all bytes until [`Spool::rewind`]. None may have been freed yet.
    pub fn keep(&self) {
        locked(&self.0.0).is_kept = true;
    }

    pub fn rewind(&self) {
        let mut state = locked(&self.0.0);
        (state.is_kept, state.read_segment, state.read_offset) = (false, 0, 0);
        state.unread_bytes = state.segments.iter().map(|(_, length)| length).sum();
    }

    pub fn has_reader(&self) -> bool {
        Arc::strong_count(&self.0) > 1
    }

    /// Returns whether a read would not block.
    pub fn wait(&self, timeout: Duration) -> bool {
        let is_idle = |state: &mut State| state.unread_bytes == 0 && state.end.is_none();
        let waited = self.0.1.wait_timeout_while(locked(&self.0.0), timeout, is_idle);
        !waited.is_ok_and(|(_, result)| result.timed_out())
    }
}

impl Read for Spool {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        while !self.wait(Duration::from_secs(60)) {}
        let mut state = locked(&self.0.0);
        if state.unread_bytes == 0 {
            return Err(io::Error::other(state.end.clone().unwrap_or_default()));
        } else if state.read_offset == state.segments[state.read_segment].1 {
            if state.is_kept {
                state.read_segment += 1;
            } else {
                state.segments.pop_front();
            }
            state.read_offset = 0;
        }
        let (file, end) = &state.segments[state.read_segment];
        let length = (end - state.read_offset).min(buffer.len() as u64);
        file.read_exact_at(&mut buffer[..length as usize], state.read_offset)?;
        state.read_offset += length;
        state.unread_bytes -= length;
        Ok(length as usize)
    }
}

const SEGMENT_BYTES: u64 = if cfg!(test) { 10 } else { 256 * 1024 * 1024 };

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn all_bytes_arrive_in_order_before_the_reason_for_the_end() {
        let (mut spool, sent, mut read) = (Spool::default(), Vec::from_iter(0..100_u8), vec![]);
        assert!(!spool.wait(Duration::ZERO));
        sent.chunks(7).for_each(|part| spool.append(part).unwrap());
        spool.close("gone".into());
        assert_eq!(spool.read_to_end(&mut read).unwrap_err().to_string(), "gone");
        assert_eq!(read, sent);
    }

    #[test]
    fn kept_bytes_are_read_again_after_a_rewind() {
        let (mut spool, sent, mut read) = (Spool::default(), Vec::from_iter(0..100_u8), vec![]);
        spool.keep();
        sent.chunks(7).for_each(|part| spool.append(part).unwrap());
        spool.close("gone".into());
        spool.read_exact(&mut [0; 45]).unwrap();
        spool.rewind();
        spool.read_to_end(&mut read).unwrap_err();
        assert_eq!(read, sent);
    }
}
