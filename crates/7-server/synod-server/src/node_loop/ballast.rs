//! [`Ballast`]: disk space that the node holds, and releases when another program has filled the disk. The
//! node can then still store deletions.
//!
//! The file has no name. So no copy of the data directory includes it, and a restart finds its space free.

use std::fs::{self, File};
use std::io;
use std::path::Path;

use rustix::fs::{FallocateFlags, fallocate};
use rustix::io::Errno;

#[derive(Debug)]
pub(super) struct Ballast {
    size_bytes: u64,
    file: Option<File>,
}

impl Ballast {
    /// Twice the free space that the engine's compactions leave.
    pub(super) fn new(reserve_bytes: u64) -> Self {
        Ballast { size_bytes: (reserve_bytes / 2).min(MAX_BYTES), file: None }
    }

    /// `room_bytes` is the part of the free space that keys may take.
    pub(super) fn adjust(&mut self, directory: &Path, free_bytes: u64, room_bytes: u64) {
        if free_bytes < self.size_bytes / 8 * 5 {
            self.file = None;
        } else if self.file.is_none() && self.size_bytes > 0 && room_bytes > self.size_bytes / 2 * 3
        {
            match allocate(directory, self.size_bytes) {
                Ok(file) => self.file = Some(file),
                // The next check tries again.
                Err(error) if is_shortage(&error) => {}
                Err(error) => {
                    tracing::info!("cannot hold disk space for deletions on a full disk: {error}");
                    self.size_bytes = 0;
                }
            }
        }
    }
}

fn allocate(directory: &Path, size_bytes: u64) -> io::Result<File> {
    let file = unnamed_file(directory)?;
    fallocate(&file, FallocateFlags::empty(), 0, size_bytes)?;
    Ok(file)
}

pub(super) fn unnamed_file(directory: &Path) -> io::Result<File> {
    let path = directory.join("ballast.tmp");
    let file = File::create(&path)?;
    fs::remove_file(&path)?;
    Ok(file)
}

fn is_shortage(error: &io::Error) -> bool {
    matches!(Errno::from_io_error(error), Some(Errno::NOSPC | Errno::MFILE | Errno::NFILE))
}

const MAX_BYTES: u64 = 128 * 1024 * 1024;
