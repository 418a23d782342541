//! [`Location`]: a directory or an `s3://` prefix with backups. A backup gets its name only when it is
//! complete and durable.

use std::collections::BTreeMap;
use std::fs;
use std::io::{self, Read, Write};
use std::sync::Arc;

use synod_worker::{Folder, open_bucket_folder};

use crate::directory::Directory;
use crate::encryption::{BackupKey, KeyId};
use crate::envelope::{Envelope, Input};
use crate::error::BackupError;
use crate::format::{Manifest, Reader};
use crate::incremental::{PieceReader, Pieces};
use crate::name::{self, SUFFIX, Series, Stamp};
use crate::order::{self, BackupFile};
use crate::owner::HistoryStore;

/// Where backups are stored.
pub struct Location {
    /// As given, without a slash at its end.
    prefix: String,
    pub(crate) folder: Arc<dyn Folder>,
    pub(crate) key: Option<BackupKey>,
    pub(crate) owner: Option<Box<dyn HistoryStore>>,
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
        let prefix = location.trim_end_matches('/').to_owned();
        Ok(Location { prefix, folder: open_folder(location)?, key: None, owner: None })
    }

    /// Encrypts the backups that it saves with this key, and decrypts those that it reads.
    #[doc(hidden)]
    #[must_use]
    pub fn with_key(self, key: Option<BackupKey>) -> Self {
        Location { key, ..self }
    }

    /// Opens a backup file, or the newest backup in a location; a partial one only if there is no other.
    /// Returns its path and size too. A location with several clusters or timelines is an error.
    pub fn open_backup(backup: &str) -> Result<(Reader, String, u64), BackupError> {
        Location::open_backup_with(backup, None)
    }

    /// With a key, the backup must be encrypted. It fails at once if the key is wrong or a piece is missing.
    #[doc(hidden)]
    pub fn open_backup_with(
        backup: &str,
        key: Option<BackupKey>,
    ) -> Result<(Reader, String, u64), BackupError> {
        let path = Location::find_backup(backup)?;
        let (folder, name) = path.rsplit_once('/').unwrap_or((".", path.as_str()));
        let location = Location::open(&format!("{folder}/"))?.with_key(key);
        let (envelope, input, mut bytes) = location.open_file(name)?;
        let mut reader = envelope.reader(input, location.key.as_ref())?;
        if location.key.is_some() && !envelope.is_encrypted() {
            return Err(BackupError::NotEncrypted);
        }
        check_name(name, &reader)?;
        if let Some(sizes) = envelope.pieces {
            bytes += sizes.values().sum::<u64>();
            reader.pieces = Some(PieceReader::new(location.pieces()?, sizes)?);
        }
        Ok((reader, location.path_of(name), bytes))
    }

    /// The path of the file that [`Location::open_backup`] opens.
    #[doc(hidden)]
    pub fn find_backup(backup: &str) -> Result<String, BackupError> {
        if backup.ends_with(SUFFIX) || fs::metadata(backup).is_ok_and(|file| !file.is_dir()) {
            return Ok(backup.to_owned());
        }
        let location = Location::open(backup)?;
        Ok(location.path_of(&location.newest()?))
    }

    fn newest(&self) -> Result<String, BackupError> {
        let series_of = |name: &str| {
            let cluster = || self.manifest_of(name).map_or(0, |manifest| manifest.cluster);
            name::series(name).or_else(|| Some(Series { cluster: cluster(), timeline: 0 }))
        };
        let files = self.files()?;
        let newest = order::by_series(&files, series_of).into_iter().filter_map(|(_, own)| {
            own.into_iter().max_by_key(|file| (!name::is_partial(&file.name), file.sequence))
        });
        match &Vec::from_iter(newest)[..] {
            [] => Err(BackupError::NoBackup),
            [only] => Ok(only.name.clone()),
            all => Err(BackupError::Ambiguous(
                all.iter().map(|file| self.path_of(&file.name)).collect(),
            )),
        }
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
        let manifest = reader.manifest.clone();
        let (path, bytes) = self.add(&manifest, trigger, |name| {
            self.write_file(name, Envelope::new(self.key.as_ref()), &mut |out| {
                reader.copy_to(out, &mut |done| progress(done, manifest.expected_bytes.max(done)))
            })
        })?;
        Ok(Listed { path, bytes, manifest: Ok(manifest) })
    }

    /// Returns its size.
    pub(crate) fn write_file(
        &self,
        name: &str,
        envelope: Envelope,
        write_body: &mut dyn FnMut(&mut dyn Write) -> Result<(), BackupError>,
    ) -> Result<u64, BackupError> {
        let mut file = self.folder.create(name)?;
        let mut counted = Counted { out: &mut file, bytes: 0 };
        envelope.write(&mut counted, self.key.as_ref(), write_body)?;
        let bytes = counted.bytes;
        file.finish()?;
        Ok(bytes)
    }

    /// All backups, oldest first. Only their manifests are verified. The size of an incremental one includes
    /// the pieces that it shares with others.
    pub fn list(&self) -> Result<Vec<Listed>, BackupError> {
        let listed = self.files()?.into_iter().map(|BackupFile { name, mut bytes, .. }| {
            let manifest = self.open_file(&name).and_then(|(envelope, input, _)| {
                bytes += envelope.pieces.iter().flat_map(BTreeMap::values).sum::<u64>();
                Ok(envelope.reader(input, self.key.as_ref())?.manifest)
            });
            Listed { path: self.path_of(&name), bytes, manifest }
        });
        Ok(listed.collect())
    }

    /// The paths of all backups, oldest first.
    #[doc(hidden)]
    pub fn paths(&self) -> Result<Vec<String>, BackupError> {
        Ok(self.files()?.iter().map(|file| self.path_of(&file.name)).collect())
    }

    /// Reads the ID of the key from the backup with this path or name. That needs no key.
    #[doc(hidden)]
    pub fn key_id_of(&self, path: &str) -> Result<KeyId, BackupError> {
        let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
        Ok(KeyId(self.envelope_of(name)?.key_id))
    }

    /// Whether it has a backup with this cluster ID in its name.
    #[doc(hidden)]
    pub fn has_cluster(&self, cluster: u64) -> Result<bool, BackupError> {
        match self.folder.list() {
            Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(false),
            listed => Ok(listed?.iter().any(|(file, _)| name::cluster(file) == Some(cluster))),
        }
    }

    pub(crate) fn manifest_of(&self, name: &str) -> Result<Manifest, BackupError> {
        let (envelope, input, _) = self.open_file(name)?;
        Ok(envelope.reader(input, self.key.as_ref())?.manifest)
    }

    pub(crate) fn envelope_of(&self, name: &str) -> Result<Envelope, BackupError> {
        let (envelope, body, _) = self.open_file(name)?;
        if envelope == Envelope::default() {
            // A file with a damaged signature, or in a later format, also seems to have no envelope.
            envelope.reader(body, None)?;
        }
        Ok(envelope)
    }

    /// Returns the file's envelope, its body and its size.
    pub(crate) fn open_file(&self, name: &str) -> Result<(Envelope, Input, u64), BackupError> {
        let (input, bytes) = self.folder.open(name)?;
        let (envelope, body) = Envelope::read(input)?;
        Ok((envelope, body, bytes))
    }

    pub(crate) fn pieces(&self) -> io::Result<Pieces> {
        Ok(Pieces { folder: open_folder(&self.path_of("pieces"))?, key: self.key.clone() })
    }

    /// Oldest first.
    pub(crate) fn files(&self) -> io::Result<Vec<BackupFile>> {
        Ok(order::sorted(self.folder.list()?, |name| self.manifest_of(name).ok()))
    }

    pub(crate) fn path_of(&self, name: &str) -> String {
        format!("{}/{name}", self.prefix)
    }
}

/// Detects a file that was overwritten with another backup. A name that the user has chosen says nothing.
pub(crate) fn check_name(name: &str, reader: &Reader) -> Result<(), BackupError> {
    let named = name::series(name).and(name::stamp(name));
    if named.is_some_and(|stamp| stamp != Stamp::at(reader.manifest.time_ms)) {
        let why = "its contents are from another time than its name; rename it to use it anyway";
        return Err(reader.damaged(why));
    }
    Ok(())
}

/// Deletes a file, unless another retention has been faster.
pub(crate) fn delete(folder: &dyn Folder, name: &str) -> io::Result<()> {
    match folder.delete(name) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(()),
        result => result,
    }
}

pub(crate) fn open_folder(location: &str) -> io::Result<Arc<dyn Folder>> {
    match location.split_once("://") {
        Some(("s3", _)) => Ok(open_bucket_folder(location)?.into()),
        None if !location.is_empty() => Ok(Arc::new(Directory(location.into()))),
        _ => Err(io::Error::other("expected a directory or s3://BUCKET/PREFIX")),
    }
}

struct Counted<'a> {
    out: &'a mut dyn Write,
    bytes: u64,
}

impl Write for Counted<'_> {
    fn write(&mut self, bytes: &[u8]) -> io::Result<usize> {
        self.out.write(bytes).inspect(|written| self.bytes += *written as u64)
    }

    fn flush(&mut self) -> io::Result<()> {
        self.out.flush()
    }
}
