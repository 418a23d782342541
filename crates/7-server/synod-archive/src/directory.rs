//! A local directory as a [`Folder`]. A file gets its name only when it is complete and durable.

use std::fs::{self, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::OpenOptionsExt;
use std::path::PathBuf;

use synod_base::disk::{BulkFile, create_dir_durably};
use synod_worker::{Folder, NewFile};

pub(crate) struct Directory(pub PathBuf);

/// Written as `NAME.part`.
struct PartFile {
    file: BulkFile,
    unsynced_bytes: usize,
    part: PathBuf,
    path: PathBuf,
}

impl Folder for Directory {
    fn list_after(&self, after: &str) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if name.as_str() <= after {
                continue;
            }
            match fs::metadata(entry.path()) {
                Ok(file) => files.extend(file.is_file().then_some((name, file.len()))),
                // It was deleted or renamed meanwhile.
                Err(error) if error.kind() == io::ErrorKind::NotFound => {}
                // Retention must not overlook a backup. Opening it will show the error.
                Err(_) => files.push((name, 0)),
            }
        }
        Ok(files)
    }

    fn open(&self, name: &str) -> io::Result<(Box<dyn Read + Send>, u64)> {
        let file = File::open(self.0.join(name))?;
        let bytes = file.metadata()?.len();
        Ok((Box::new(io::BufReader::with_capacity(1 << 20, file)), bytes))
    }

    fn create(&self, name: &str) -> io::Result<Box<dyn NewFile>> {
        // A backup has all data and the users' password hashes.
        create_dir_durably(&self.0)?;
        let (path, part) = (self.0.join(name), self.0.join(format!("{name}.part")));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&part)?;
        Ok(Box::new(PartFile { file: file.into(), unsynced_bytes: 0, part, path }))
    }

    fn sync(&self) -> io::Result<()> {
        File::open(&self.0)?.sync_all()
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.0.join(name))
    }
}

impl Write for PartFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes >= SYNC_EVERY_BYTES {
            self.file.get_ref().sync_data()?;
            self.unsynced_bytes = 0;
        }
        let bytes = &bytes[..bytes.len().min(SYNC_EVERY_BYTES)];
        self.file.write(bytes).inspect(|written| self.unsynced_bytes += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewFile for PartFile {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.file.get_ref().sync_all()?;
        fs::rename(&self.part, &self.path)?;
        File::open(self.path.parent().expect("it was created in a directory"))?.sync_all()
    }
}

impl Drop for PartFile {
    fn drop(&mut self) {
        // After the renaming there is none.
        drop(fs::remove_file(&self.part));
    }
}

/// One large sync at the end would delay the log of a node on the same disk.
const SYNC_EVERY_BYTES: usize = 1 << 20;
