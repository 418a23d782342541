//! A short name for an attempt's temporary folder.
//!
//! The path of a Unix socket has at most 107 bytes, and programs such as Python's `multiprocessing` create
//! theirs below `TMPDIR`. A folder deep in a data directory is therefore reached through a link in `/tmp`.
//! It leads to the folder's parent, because `find`, `tar` and `cp` do not follow a link that they are given.

use crate::task::TaskLog;
use std::hash::{BuildHasher, RandomState};
use std::os::unix::fs::symlink;
use std::path::{Path, PathBuf};

/// A path to a folder. If it leads through a link, dropping it removes the link.
pub struct ShortPath {
    path: PathBuf,
    link: Option<PathBuf>,
}

impl ShortPath {
    /// Keeps the folder's own path if that is short, or if no link can be made.
    pub fn to(folder: PathBuf, log: &dyn TaskLog) -> ShortPath {
        if folder.as_os_str().len() > MAX_BYTES
            && let Some((parent, name)) = folder.parent().zip(folder.file_name())
        {
            // A job that could guess the name could have it checked as its output before the link exists.
            let link = format!("/tmp/synod-tmp-{:016x}", RandomState::new().hash_one(&folder));
            match symlink(parent, &link) {
                Ok(()) => {
                    return ShortPath {
                        path: Path::new(&link).join(name),
                        link: Some(link.into()),
                    };
                }
                Err(error) => {
                    let note = format!("[TMPDIR may be too long for sockets: {link}: {error}]");
                    log.line(note.as_bytes());
                }
            }
        }
        ShortPath { path: folder, link: None }
    }

    pub fn path(&self) -> &Path {
        &self.path
    }
}

impl Drop for ShortPath {
    fn drop(&mut self) {
        if let Some(link) = &self.link {
            // A command or a cleaner of `/tmp` may have removed it.
            let _ = std::fs::remove_file(link);
        }
    }
}

/// Leaves 43 bytes for a socket's own name. Python needs 32.
const MAX_BYTES: usize = 64;
