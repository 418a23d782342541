//! [`DescriptorWait`]: lets storage outlast a shortage of file descriptors.
//!
//! Clients cannot cause one, but the embedding program or another process can. Many callers have no way to
//! repeat their work later, so the thread waits, as it does for a slow disk.

use std::io;
use std::time::Duration;

use rustix::io::Errno;

/// How long one operation has waited.
#[derive(Debug, Default)]
pub struct DescriptorWait(Duration);

impl DescriptorWait {
    /// Repeats `open` while it lacks a descriptor, for a limited time.
    pub fn retry<T>(mut open: impl FnMut() -> io::Result<T>) -> io::Result<T> {
        let mut wait = Self::default();
        loop {
            match open() {
                Err(error) if wait.pause_after(&error) => {}
                result => return result,
            }
        }
    }

    /// Returns true, after a pause, if the operation that has failed with `error` should be repeated.
    pub fn pause_after(&mut self, error: &io::Error) -> bool {
        let is_shortage = matches!(Errno::from_io_error(error), Some(Errno::MFILE | Errno::NFILE));
        if !is_shortage || self.0 >= MAX_WAIT {
            return false;
        }
        std::thread::sleep(PAUSE);
        self.0 += PAUSE;
        true
    }
}

const PAUSE: Duration = Duration::from_millis(10);

/// The waiting thread may be the one that would close connections. Only a restart helps then.
const MAX_WAIT: Duration = Duration::from_secs(60);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn only_a_lack_of_descriptors_is_retried_and_not_forever() {
        let mut errors = vec![Errno::NOENT, Errno::MFILE, Errno::NFILE];
        let result = DescriptorWait::retry::<()>(|| Err(errors.pop().unwrap().into()));
        assert_eq!(result.unwrap_err().kind(), io::ErrorKind::NotFound);
        assert!(!DescriptorWait(MAX_WAIT).pause_after(&Errno::MFILE.into()));
    }
}
