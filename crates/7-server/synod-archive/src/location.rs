//! [`Location`]: a directory or an `s3://` prefix with backups. A backup gets its name only when it is
//! complete and durable.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;
use std::time::Duration;

use chrono::{DateTime, Datelike, Timelike};
use synod_worker::{Folder, NewFile, open_bucket_folder};

use crate::error::BackupError;
use crate::format::{Manifest, Reader};

/// Where backups are stored.
pub struct Location {
    /// As given, without a slash at its end.
    prefix: String,
    folder: Box<dyn Folder>,
}

/// Who takes a backup. Retention deletes only scheduled ones.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Trigger {
    Manual,
    Schedule,
}

/// A backup file.
#[derive(Debug)]
pub struct Listed {
    /// Its path or URL.
    pub path: String,
    pub bytes: u64,
    pub manifest: Result<Manifest, BackupError>,
}

impl Location {
    /// Opens a directory, which need not exist yet, or `s3://BUCKET/PREFIX`.
    pub fn open(location: &str) -> Result<Self, BackupError> {
        let folder = match location.split_once("://") {
            Some(("s3", _)) => open_bucket_folder(location)?,
            None if !location.is_empty() => Box::new(Directory(location.into())),
            _ => return Err(io::Error::other("expected a directory or s3://BUCKET/PREFIX").into()),
        };
        Ok(Location { prefix: location.trim_end_matches('/').to_owned(), folder })
    }

    /// Opens a backup file, or the newest backup in a location. Returns its path and size too.
    pub fn open_backup(backup: &str) -> Result<(Reader, String, u64), BackupError> {
        let is_file = backup.ends_with(SUFFIX) || fs::metadata(backup).is_ok_and(|m| !m.is_dir());
        let (location, name) = match backup.rsplit_once('/') {
            Some((folder, name)) if is_file => {
                (Location::open(&format!("{folder}/"))?, name.to_owned())
            }
            None if is_file => (Location::open(".")?, backup.to_owned()),
            _ => {
                let location = Location::open(backup)?;
                let (newest, _) = location.files()?.pop().ok_or(BackupError::NoBackup)?;
                (location, newest)
            }
        };
        let (input, bytes) = location.folder.open(&name)?;
        Ok((Reader::new(input)?, location.path_of(&name), bytes))
    }

    /// Stores the backup that `input` delivers, verifying it on the way. `progress` gets the bytes done and
    /// expected, both before compression.
    pub fn save(
        &self,
        input: impl Read + Send + 'static,
        trigger: Trigger,
        progress: &mut dyn FnMut(u64, u64),
    ) -> Result<Listed, BackupError> {
        let mut reader = Reader::new(Box::new(input))?;
        let (name, expected) = (name_of(&reader.manifest, trigger), reader.manifest.expected_bytes);
        let mut file = self.folder.create(&name)?;
        reader.copy_to(&mut file, &mut |done| progress(done, expected.max(done)))?;
        file.finish()?;
        let (path, bytes) = (self.path_of(&name), reader.offset());
        Ok(Listed { path, bytes, manifest: Ok(reader.manifest) })
    }

    /// All backups, oldest first. Only their manifests are verified.
    pub fn list(&self) -> Result<Vec<Listed>, BackupError> {
        let listed = self.files()?.into_iter().map(|(name, bytes)| Listed {
            path: self.path_of(&name),
            bytes,
            manifest: self.manifest_of(&name),
        });
        Ok(listed.collect())
    }

    /// Deletes a cluster's scheduled backups except the newest `keep`, and the partial files that killed
    /// nodes left before the newest. Returns their paths.
    pub fn prune(&self, cluster: u64, keep: usize) -> Result<Vec<String>, BackupError> {
        let (suffix, mut own) = (suffix(cluster, Trigger::Schedule), self.files()?);
        own.retain(|(name, _)| name.ends_with(&suffix));
        let (mut partial, part_suffix) = (self.folder.list()?, format!("{suffix}.part"));
        partial.retain(|file| file.0.ends_with(&part_suffix) && Some(file) < own.last());
        own.truncate(own.len().saturating_sub(keep));
        own.extend(partial);
        let delete = |(name, _): &(String, u64)| {
            self.folder.delete(name)?;
            Ok(self.path_of(name))
        };
        own.iter().map(delete).collect()
    }

    fn manifest_of(&self, name: &str) -> Result<Manifest, BackupError> {
        Ok(Reader::new(self.folder.open(name)?.0)?.manifest)
    }

    /// Names start with the time, so this is oldest first.
    fn files(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = self.folder.list()?;
        files.retain(|(name, _)| name.ends_with(SUFFIX));
        files.sort_unstable();
        Ok(files)
    }

    fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }
}

/// `20261227T130405.123Z-8e9e05c52164694d.backup`.
fn name_of(manifest: &Manifest, trigger: Trigger) -> String {
    let since_1970 = Duration::from_millis(manifest.time_ms.min(LAST_MILLISECOND));
    let at = DateTime::UNIX_EPOCH + since_1970;
    let date = format!("{:04}{:02}{:02}", at.year(), at.month(), at.day());
    let time = format!("{:02}{:02}{:02}", at.hour(), at.minute(), at.second());
    format!("{date}T{time}.{:03}Z{}", since_1970.subsec_millis(), suffix(manifest.cluster, trigger))
}

fn suffix(cluster: u64, trigger: Trigger) -> String {
    let mark = if trigger == Trigger::Schedule { "-scheduled" } else { "" };
    format!("-{cluster:016x}{mark}{SUFFIX}")
}

struct Directory(PathBuf);

/// Written as `NAME.part`.
struct PartFile {
    file: File,
    unsynced_bytes: usize,
    part: PathBuf,
    path: PathBuf,
}

impl Folder for Directory {
    fn list(&self) -> io::Result<Vec<(String, u64)>> {
        let mut files = Vec::new();
        for entry in fs::read_dir(&self.0)? {
            let entry = entry?;
            // A file may be deleted or renamed meanwhile.
            if let (Ok(name), Ok(file)) =
                (entry.file_name().into_string(), fs::metadata(entry.path()))
            {
                files.extend(file.is_file().then_some((name, file.len())));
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
        DirBuilder::new().recursive(true).mode(0o700).create(&self.0)?;
        let (path, part) = (self.0.join(name), self.0.join(format!("{name}.part")));
        let file = OpenOptions::new().write(true).create_new(true).mode(0o600).open(&part)?;
        Ok(Box::new(PartFile { file, unsynced_bytes: 0, part, path }))
    }

    fn delete(&self, name: &str) -> io::Result<()> {
        fs::remove_file(self.0.join(name))
    }
}

impl Write for PartFile {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        if self.unsynced_bytes >= SYNC_EVERY_BYTES {
            self.file.sync_data()?;
            self.unsynced_bytes = 0;
        }
        self.file.write(bytes).inspect(|written| self.unsynced_bytes += written)
    }

    fn flush(&mut self) -> io::Result<()> {
        Ok(())
    }
}

impl NewFile for PartFile {
    fn finish(self: Box<Self>) -> io::Result<()> {
        self.file.sync_all()?;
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

const SUFFIX: &str = ".backup";

/// Of the year 9999.
const LAST_MILLISECOND: u64 = 253_402_300_799_999;
