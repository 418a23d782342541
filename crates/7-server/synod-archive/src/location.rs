//! [`Location`]: a directory or an `s3://` prefix with backups. A backup gets its name only when it is
//! complete and durable.

use std::fs::{self, DirBuilder, File, OpenOptions};
use std::io::{self, Read, Write};
use std::os::unix::fs::{DirBuilderExt, OpenOptionsExt};
use std::path::PathBuf;

use synod_base::disk::BulkFile;
use synod_worker::{Folder, NewFile, open_bucket_folder};

use crate::error::BackupError;
use crate::format::{Manifest, Reader};
use crate::name::{self, SUFFIX};
use crate::order::{self, BackupFile};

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

    /// Opens a backup file, or the newest backup in a location; a partial one only if there is no other.
    /// Returns its path and size too.
    pub fn open_backup(backup: &str) -> Result<(Reader, String, u64), BackupError> {
        let is_file = backup.ends_with(SUFFIX) || fs::metadata(backup).is_ok_and(|m| !m.is_dir());
        let (location, name) = match backup.rsplit_once('/') {
            Some((folder, name)) if is_file => {
                (Location::open(&format!("{folder}/"))?, name.to_owned())
            }
            None if is_file => (Location::open(".")?, backup.to_owned()),
            _ => {
                let location = Location::open(backup)?;
                let files = location.files()?.into_iter();
                let newest =
                    files.max_by_key(|file| (!name::is_partial(&file.name), file.sequence));
                (location, newest.ok_or(BackupError::NoBackup)?.name)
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
        let Manifest { revision, expected_bytes: expected, .. } = reader.manifest;
        // A directory may not exist yet, and a bucket's credentials may only allow writes.
        let sequence = order::next_sequence(&self.files().unwrap_or_default(), revision);
        let name = name::of(&reader.manifest, sequence, trigger);
        let mut file = self.folder.create(&name)?;
        reader.copy_to(&mut file, &mut |done| progress(done, expected.max(done)))?;
        file.finish()?;
        let (path, bytes) = (self.path_of(&name), reader.offset());
        Ok(Listed { path, bytes, manifest: Ok(reader.manifest) })
    }

    /// All backups, oldest first. Only their manifests are verified.
    pub fn list(&self) -> Result<Vec<Listed>, BackupError> {
        let listed = self.files()?.into_iter().map(|BackupFile { name, bytes, .. }| Listed {
            path: self.path_of(&name),
            bytes,
            manifest: self.manifest_of(&name),
        });
        Ok(listed.collect())
    }

    /// Deletes a cluster's scheduled backups except the newest `keep` and the newest `keep` complete ones,
    /// and the unfinished files that killed nodes left before the newest. Returns their paths.
    pub fn prune(&self, cluster: u64, keep: usize) -> Result<Vec<String>, BackupError> {
        let (listing, mut own) = (self.folder.list()?, self.files()?);
        own.retain(|file| name::is_scheduled_by(&file.name, cluster));
        let is_abandoned = |stem: &str| {
            name::is_scheduled_by(stem, cluster)
                && own.last().is_some_and(|newest| name::sequence(stem) <= Some(newest.sequence))
        };
        let names = listing.iter().map(|(name, _)| name.as_str());
        let unfinished = names.filter(|name| name.strip_suffix(".part").is_some_and(is_abandoned));
        let delete = |name: &str| {
            self.folder.delete(name)?;
            Ok(self.path_of(name))
        };
        order::expired(&own, keep).into_iter().chain(unfinished).map(delete).collect()
    }

    fn manifest_of(&self, name: &str) -> Result<Manifest, BackupError> {
        Ok(Reader::new(self.folder.open(name)?.0)?.manifest)
    }

    /// Oldest first.
    fn files(&self) -> io::Result<Vec<BackupFile>> {
        Ok(order::sorted(self.folder.list()?, |name| self.manifest_of(name).ok()))
    }

    fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }
}

struct Directory(PathBuf);

/// Written as `NAME.part`.
struct PartFile {
    file: BulkFile,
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
        Ok(Box::new(PartFile { file: file.into(), unsynced_bytes: 0, part, path }))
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
