//! A short name for an attempt's temporary folder.
//!
//! The path of a Unix socket has at most 107 bytes, and programs such as Python's `multiprocessing` create
//! theirs below `TMPDIR`. A folder deep in a data directory therefore gets a link in `/tmp`.

use crate::task::TaskLog;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// A path to a folder. If it is a link, dropping it removes the link.
pub struct ShortPath {
    path: PathBuf,
    is_link: bool,
}

impl ShortPath {
    /// Keeps the folder's own path if that is short, or if no link can be made.
    pub fn to(folder: PathBuf, log: &dyn TaskLog) -> ShortPath {
        if folder.as_os_str().len() > MAX_BYTES {
            // A job that could guess the name could have it checked as its output before the link exists.
            let link = format!("/tmp/synod-tmp-{:016x}", RandomState::new().hash_one(&folder));
            match symlink(&folder, &link) {
                Ok(()) => return ShortPath { path: link.into(), is_link: true },
                Err(error) => {
                    let note = format!("[TMPDIR may be too long for sockets: {link}: {error}]");
                    log.line(note.as_bytes());
                }
            }
        }
        ShortPath { path: folder, is_link: false }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ShortPath {
    fn drop(&mut self) {
        if self.is_link {
            // A command or a cleaner of `/tmp` may have removed it.
            let _ = std::fs::remove_file(&self.path);
        }
    }
}

/// Leaves 43 bytes for a socket's own name. Python needs 32.
const MAX_BYTES: usize = 64;
