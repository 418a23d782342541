//! Keeps job files and backups from taking the disk space that a node in this process needs.
//!
//! Free space belongs to a file system, not to a directory. So the limits are kept for the whole process,
//! by device, and apply to a [`BulkFile`] wherever the user has put it.

use std::fs::File;
use std::io::{self, ErrorKind, Write};
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex, Weak};

use crate::lock;

/// A file whose writes fail with `StorageFull` before they violate a [`MinFreeSpace`].
#[derive(Debug)]
pub struct BulkFile {
    file: File,
    /// May be written before the next check.
    checked_bytes: usize,
}

impl BulkFile {
    /// Creates or truncates the file.
    pub fn create(path: impl AsRef<Path>) -> io::Result<Self> {
        File::create(path).map(Self::from)
    }

    /// For syncs.
    #[must_use]
    pub fn get_ref(&self) -> &File {
        &self.file
    }
}

impl From<File> for BulkFile {
    fn from(file: File) -> Self {
        BulkFile { file, checked_bytes: 0 }
    }
}

impl Write for BulkFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if bytes.len() > self.checked_bytes {
            MinFreeSpace::check(&self.file, bytes.len() as u64)?;
            self.checked_bytes = bytes.len().max(CHECK_EVERY_BYTES);
        }
        self.file.write(bytes).inspect(|written| self.checked_bytes -= written)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.file.flush()
    }
}

/// The space that bulk files leave free on one file system, until this value is dropped.
#[derive(Debug)]
pub struct MinFreeSpace(Arc<AtomicU64>);

impl MinFreeSpace {
    /// For the file system of `path`. It starts at 0.
    pub fn new(path: &Path) -> io::Result<Self> {
        let (device, bytes) = (path.metadata()?.dev(), Arc::default());
        let mut limits = lock(&LIMITS);
        limits.retain(|(_, bytes)| bytes.strong_count() > 0);
        limits.push((device, Arc::downgrade(&bytes)));
        Ok(MinFreeSpace(bytes))
    }

    /// Also applies to the files that are open.
    pub fn set(&self, bytes: u64) {
        self.0.store(bytes, Relaxed);
    }

    /// Fails if the file may not grow by this much.
    pub fn check(file: &File, added_bytes: u64) -> io::Result<()> {
        let Some(needed) = limit_of(file.metadata()?.dev()) else { return Ok(()) };
        let disk = rustix::fs::fstatvfs(file)?;
        if disk.f_bavail.saturating_mul(disk.f_frsize) < needed.saturating_add(added_bytes) {
            let why = "out of space: the rest of this disk is reserved for keys and leases";
            return Err(io::Error::new(ErrorKind::StorageFull, why));
        }
        // Some file systems always report 0. On the others, creating the file fails then.
        if (1..MIN_FREE_INODES).contains(&disk.f_favail) {
            let why = "out of inodes: the rest on this disk is reserved for keys and leases";
            return Err(io::Error::new(ErrorKind::StorageFull, why));
        }
        Ok(())
    }
}

fn limit_of(device: u64) -> Option<u64> {
    let limits = lock(&LIMITS);
    let own = limits.iter().filter(|(other, _)| *other == device);
    own.filter_map(|(_, bytes)| Some(bytes.upgrade()?.load(Relaxed))).max().filter(|max| *max > 0)
}

static LIMITS: Mutex<Vec<(u64, Weak<AtomicU64>)>> = Mutex::new(Vec::new());

/// Well above the number at which a node refuses keys.
const MIN_FREE_INODES: u64 = 64;

const CHECK_EVERY_BYTES: usize = 1024 * 1024;

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn writes_fail_only_while_a_limit_is_violated() {
        let path = std::env::temp_dir().join(format!("synod-bulk-file-{}", std::process::id()));
        let mut file = BulkFile::create(&path).unwrap();
        let limit = MinFreeSpace::new(&path).unwrap();
        std::fs::remove_file(&path).unwrap();
        limit.set(u64::MAX);
        assert_eq!(file.write_all(b"x").unwrap_err().kind(), ErrorKind::StorageFull);
        drop(limit);
        file.write_all(b"x").unwrap();
    }
}
