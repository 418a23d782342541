//! `RealDisk`: the operating system's file system below one directory.

use std::fs::{self, File, OpenOptions};
use std::io;
use std::os::unix::fs::{DirBuilderExt, FileExt};
use std::path::{Path, PathBuf};

use super::{DescriptorWait, Disk, DiskFile, OpenMode};

/// Files below one root directory.
#[derive(Debug, Clone)]
pub struct RealDisk {
    root: PathBuf,
}

impl RealDisk {
    /// A disk whose `""` is `root`. The directory is not created here.
    #[must_use]
    pub fn new(root: &Path) -> Self {
        RealDisk { root: root.to_owned() }
    }
}

impl Disk for RealDisk {
    fn open(&self, path: &str, mode: OpenMode) -> io::Result<Box<dyn DiskFile>> {
        let mut options = OpenOptions::new();
        options.read(true).write(true).create_new(mode == OpenMode::CreateNew);
        Ok(Box::new(RealFile {
            file: DescriptorWait::retry(|| options.open(self.root.join(path)))?,
        }))
    }

    fn list(&self, dir: &str) -> io::Result<Vec<String>> {
        let mut names = Vec::new();
        for entry in DescriptorWait::retry(|| fs::read_dir(self.root.join(dir)))? {
            let entry = entry?;
            if entry.file_type()?.is_file() {
                let name = entry.file_name().into_string().map_err(|name| {
                    io::Error::new(
                        io::ErrorKind::InvalidData,
                        format!("file name {name:?} is not valid UTF-8"),
                    )
                })?;
                names.push(name);
            }
        }
        names.sort_unstable();
        Ok(names)
    }

    fn create_dir_all(&self, dir: &str) -> io::Result<()> {
        fs::create_dir_all(self.root.join(dir))
    }

    fn rename(&self, from: &str, to: &str) -> io::Result<()> {
        fs::rename(self.root.join(from), self.root.join(to))
    }

    fn hard_link(&self, from: &str, to: &str) -> io::Result<()> {
        fs::hard_link(self.root.join(from), self.root.join(to))
    }

    fn remove(&self, path: &str) -> io::Result<()> {
        fs::remove_file(self.root.join(path))
    }

    fn sync_dir(&self, dir: &str) -> io::Result<()> {
        DescriptorWait::retry(|| File::open(self.root.join(dir)))?.sync_all()
    }

    fn free_inodes(&self) -> Option<u64> {
        let stat = rustix::fs::statvfs(&self.root).ok()?;
        (stat.f_files > 0).then_some(stat.f_favail)
    }
}

/// Creates a private directory and its missing parents, so that they survive a power failure.
pub fn create_dir_durably(path: &Path) -> io::Result<()> {
    make(path, |parent| File::open(parent)?.sync_all())
}

/// Makes the folder, and those above it, as far as they are missing. Each new name is made durable with
/// `sync` in the directory that holds it.
fn make(path: &Path, mut sync: impl FnMut(&Path) -> io::Result<()>) -> io::Result<()> {
    let missing: Vec<&Path> = path
        .ancestors()
        .take_while(|path| !path.as_os_str().is_empty() && !path.is_dir())
        .collect();
    for path in missing.into_iter().rev() {
        // Keys and values are nobody else's business.
        match fs::DirBuilder::new().mode(0o700).create(path) {
            Err(e) if e.kind() == io::ErrorKind::AlreadyExists && path.is_dir() => {}
            made => made?,
        }
        let parent = path.parent().filter(|parent| !parent.as_os_str().is_empty());
        sync(parent.unwrap_or(Path::new(".")))?;
    }
    Ok(())
}

struct RealFile {
    file: File,
}

impl DiskFile for RealFile {
    fn read_at(&self, offset: u64, buf: &mut [u8]) -> io::Result<usize> {
        let mut done = 0;
        while done < buf.len() {
            match self.file.read_at(&mut buf[done..], offset + done as u64) {
                Ok(0) => break,
                Ok(n) => done += n,
                Err(e) if e.kind() == io::ErrorKind::Interrupted => {}
                Err(e) => return Err(e),
            }
        }
        Ok(done)
    }

    fn write_at(&mut self, offset: u64, bytes: &[u8]) -> io::Result<()> {
        self.file.write_all_at(bytes, offset)
    }

    fn len(&self) -> io::Result<u64> {
        Ok(self.file.metadata()?.len())
    }

    fn set_len(&mut self, bytes: u64) -> io::Result<()> {
        self.file.set_len(bytes)
    }

    #[cfg(target_os = "linux")]
    #[expect(unsafe_code, reason = "rustix lacks this call, which accesses no memory")]
    fn start_sync(&mut self) {
        const SYNC_FILE_RANGE_WRITE: u32 = 2;
        unsafe extern "C" {
            safe fn sync_file_range(file: i32, offset: i64, length: i64, flags: u32) -> i32;
        }
        // The sync reports any error.
        sync_file_range(std::os::fd::AsRawFd::as_raw_fd(&self.file), 0, 0, SYNC_FILE_RANGE_WRITE);
    }

    fn sync_data(&mut self) -> io::Result<()> {
        self.file.sync_data()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn every_folder_that_is_made_is_made_durable_in_the_one_above_it() {
        let dir = std::env::temp_dir().join(format!("synod-durable-{}", std::process::id()));
        fs::create_dir(&dir).unwrap();
        let synced = |path: &Path| {
            let mut synced = Vec::new();
            make(path, |path| {
                synced.push(path.to_owned());
                Ok(())
            })
            .unwrap();
            synced
        };
        let deep = dir.join("a/b/c");
        let parents = [dir.clone(), dir.join("a"), dir.join("a/b")];
        assert_eq!(synced(&deep), parents);
        assert!(deep.is_dir());
        assert_eq!(synced(&deep), <[PathBuf; 0]>::default());
        assert_eq!(synced(&dir.join("a/x")), [dir.join("a")]);
        fs::remove_dir_all(dir).unwrap();
    }
}
