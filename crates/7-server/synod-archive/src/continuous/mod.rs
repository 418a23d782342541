//! [`Chains`]: the log files and bases of continuous backups, in the directories `log` and `bases` of a
//! location. They are blocks in an envelope, like backups. `synod-recovery` says what they mean.

mod choice;
mod retention;
mod store;

use std::collections::BTreeSet;
use std::io::{self, Write};
use std::sync::Arc;

use synod_base::Wire;
use synod_recovery::{BaseHeader, BaseName, Listing, LogFile, LogHeader, LogName};
use synod_request::logs::LogPage;
use synod_worker::Folder;

pub use choice::{Choice, Restorable};
pub use store::ChainStore;

use crate::envelope::Envelope;
use crate::error::BackupError;
use crate::format::{BlockEncoder, Manifest, Reader, Record};
use crate::location::{Location, delete, open_folder};
use crate::name::{self, SUFFIX, Stamp};

/// The continuous backups in a location. All calls block.
pub struct Chains {
    pub(crate) location: Location,
    logs: Arc<dyn Folder>,
    bases: Arc<dyn Folder>,
}

/// A base that cannot be used.
#[derive(Clone)]
struct Orphan {
    base: BaseName,
    /// The path of its backup, or of a piece of that.
    missing: String,
}

/// Takes the records of a base file.
pub type RecordSink<'a> = &'a mut dyn FnMut(&Record) -> Result<(), BackupError>;

impl Chains {
    /// Uses the location's key.
    pub fn open(location: Location) -> Result<Self, BackupError> {
        let (logs, bases) = (location.path_of(LOGS), location.path_of(BASES));
        Ok(Chains { logs: open_folder(&logs)?, bases: open_folder(&bases)?, location })
    }

    /// Lists the bases whose backups have all their files, and the log files whose names sort after `after`.
    pub fn list(&self, after: &str) -> Result<Listing, BackupError> {
        Ok(self.list_with_orphans(after)?.0)
    }

    /// Also returns the other bases. A file is listed after those that need it, because it is stored before
    /// them.
    fn list_with_orphans(&self, after: &str) -> Result<(Listing, Vec<Orphan>), BackupError> {
        let all = base_names(&*self.bases)?;
        let backups = list_or_empty(&*self.location.folder, "")?;
        let backups = BTreeSet::from_iter(backups.into_iter().map(|(name, _)| name));
        let pieces = self.location.pieces()?.list()?;
        let find_missing = |backup: String| {
            if !backups.contains(&backup) {
                return Some(backup);
            }
            // Whoever reads a damaged backup gets an error that says more.
            let needed = self.location.envelope_of(&backup).ok()?.pieces?;
            let lost = needed.iter().find(|(name, size)| pieces.get(*name) != Some(*size));
            lost.map(|(name, _)| format!("pieces/{name}"))
        };
        let (mut bases, mut orphans) = (Vec::new(), Vec::new());
        for base in all {
            match find_missing(backup_of(&base)) {
                Some(name) => orphans.push(Orphan { base, missing: self.location.path_of(&name) }),
                None => bases.push(base),
            }
        }
        Ok((Listing::new(self.list_logs(after)?, bases), orphans))
    }

    /// The log files whose names sort after `after`, with their sizes.
    pub fn list_logs(&self, after: &str) -> Result<Vec<(LogName, u64)>, BackupError> {
        let files = list_or_empty(&*self.logs, after)?.into_iter();
        Ok(files
            .filter_map(|(name, size_bytes)| Some((LogName::parse(&name)?, size_bytes)))
            .collect())
    }

    /// Whether the location has any base.
    pub fn has_bases(&self) -> Result<bool, BackupError> {
        Ok(!base_names(&*self.bases)?.is_empty())
    }

    /// The path of a backup of another series than this base's, if that has begun a base of another chain
    /// after this time. With `same_cluster`, only a series with the same cluster ID counts.
    pub fn find_newer_series(
        &self,
        known: &BaseName,
        after_ms: u64,
        same_cluster: bool,
    ) -> Result<Option<String>, BackupError> {
        let bases = base_names(&*self.bases)?;
        let related = bases.iter().filter(|base| base.chain == known.chain).chain([known]);
        let series = Vec::from_iter(related.map(|base| name::series(&backup_of(base))));
        let is_newer = |base: &&BaseName| {
            base.time_ms > after_ms
                && !series.contains(&name::series(&backup_of(base)))
                && (!same_cluster || base.chain.cluster == known.chain.cluster)
        };
        let newest = bases.iter().filter(is_newer).max_by_key(|base| base.time_ms);
        Ok(newest.map(|base| self.location.path_of(&backup_of(base))))
    }

    /// The path of the newest backup that was begun after a cut, and not after `until_ms`. If the cut's chain
    /// has ended, that backup has later data. With `base`, only the backups of its series count.
    pub fn find_newer_backup(
        &self,
        cut_ms: u64,
        until_ms: u64,
        base: Option<&BaseName>,
    ) -> Result<Option<String>, BackupError> {
        let series = base.map(|base| name::series(&backup_of(base)));
        let (cut, until) = (Some(Stamp::at(cut_ms)), Some(Stamp::at(until_ms)));
        let is_newer = |file: &String| {
            let (stamp, found) = (name::stamp(file), name::series(file));
            cut < stamp
                && stamp <= until
                && found.is_some()
                && series.is_none_or(|one| one == found)
        };
        let files = list_or_empty(&*self.location.folder, "")?.into_iter().map(|(file, _)| file);
        Ok(files.filter(is_newer).max().map(|file| self.location.path_of(&file)))
    }

    /// Returns the size of the file.
    pub fn write_log(&self, name: &LogName, file: &LogFile) -> Result<u64, BackupError> {
        let (mut stored, text) = (Vec::new(), name.to_string());
        let manifest = Manifest { time_ms: name.time_ms, ..Manifest::default() };
        self.write(&mut stored, &manifest, (&text, &file.header), &mut |blocks, out| {
            let mut rest = &file.pages[..];
            while !rest.is_empty() {
                let mut size_bytes = 0;
                let is_full = |page: &LogPage| {
                    size_bytes += page.size_bytes();
                    size_bytes >= BLOCK_BYTES
                };
                let pages;
                (pages, rest) = rest
                    .split_at(rest.iter().position(is_full).map_or(rest.len(), |last| last + 1));
                out.write_all(&blocks.block(&pages.to_vec().to_bytes())?)?;
            }
            Ok(())
        })?;
        let size_bytes = stored.len() as u64;
        self.logs.put(&text, stored)?;
        Ok(size_bytes)
    }

    /// Reads and verifies a whole file.
    pub fn read_log(&self, name: &LogName) -> Result<LogFile, BackupError> {
        let (mut reader, header) = self.read::<LogHeader>(&*self.logs, &name.to_string())?;
        let mut pages = Vec::new();
        while let Some(more) = reader.decode::<Vec<LogPage>>()? {
            pages.extend(more);
        }
        Ok(LogFile { header, pages })
    }

    /// Deletes a log file, if it exists.
    pub fn delete_log(&self, name: &LogName) -> Result<(), BackupError> {
        Ok(delete(&*self.logs, &name.to_string())?)
    }

    /// Stores a base file with the records that `write_records` provides. Returns its size.
    pub fn write_base(
        &self,
        name: &BaseName,
        header: &BaseHeader,
        write_records: &mut dyn FnMut(RecordSink<'_>) -> Result<(), BackupError>,
    ) -> Result<u64, BackupError> {
        let (text, mut size_bytes) = (name.to_string(), 0);
        let manifest = Manifest { time_ms: name.time_ms, ..Manifest::default() };
        let mut file = self.bases.create(&text)?;
        self.write(&mut file, &manifest, (&text, header), &mut |blocks, out| {
            write_records(&mut |record| {
                let block = blocks.record(record)?;
                size_bytes += block.len() as u64;
                Ok(out.write_all(&block)?)
            })
        })?;
        file.finish()?;
        Ok(size_bytes)
    }

    /// Returns the header, and a reader of the records.
    pub fn open_base(&self, name: &BaseName) -> Result<(Reader, BaseHeader), BackupError> {
        self.read(&*self.bases, &name.to_string())
    }

    /// Opens the backup that has the other partitions of a base.
    pub fn open_backup_of(&self, base: &BaseName) -> Result<Reader, BackupError> {
        let path = self.location.path_of(&backup_of(base));
        Ok(Location::open_backup_with(&path, self.location.key.clone())?.0)
    }

    /// Deletes the backup with this path, for which no base was stored.
    pub fn delete_backup(&self, path: &str) -> Result<(), BackupError> {
        Ok(delete(&*self.location.folder, &format!("{}{SUFFIX}", Chains::stem_of(path)))?)
    }

    /// What a base calls the backup with this path.
    #[must_use]
    pub fn stem_of(path: &str) -> String {
        let name = path.rsplit_once('/').map_or(path, |(_, name)| name);
        name.strip_suffix(SUFFIX).unwrap_or(name).to_owned()
    }

    fn write(
        &self,
        out: &mut dyn Write,
        manifest: &Manifest,
        (name, header): (&String, &(impl Wire + Clone)),
        write_blocks: &mut dyn FnMut(&mut BlockEncoder, &mut dyn Write) -> Result<(), BackupError>,
    ) -> Result<(), BackupError> {
        let key = self.location.key.as_ref();
        Envelope::new(key).write(out, key, &mut |out| {
            let (mut blocks, start) = BlockEncoder::start(manifest)?;
            out.write_all(&start)?;
            out.write_all(&blocks.block(&(name.clone(), header.clone()).to_bytes())?)?;
            write_blocks(&mut blocks, out)?;
            Ok(out.write_all(&blocks.finish()?)?)
        })
    }

    /// A file has its own name in it, so that no other can take its place.
    fn read<H: Wire>(&self, folder: &dyn Folder, name: &str) -> Result<(Reader, H), BackupError> {
        let (envelope, body) = Envelope::read(folder.open(name)?.0)?;
        let key = self.location.key.as_ref();
        let mut reader = envelope.reader(body, key)?;
        if key.is_some() && !envelope.is_encrypted() {
            return Err(BackupError::NotEncrypted);
        }
        match reader.decode::<(String, H)>()? {
            Some((written_as, header)) if written_as == name => Ok((reader, header)),
            _ => Err(reader.damaged("its contents belong to another name")),
        }
    }
}

impl Location {
    /// The names of the backups that continuous backups need.
    pub(crate) fn backups_of_bases(&self) -> Result<BTreeSet<String>, BackupError> {
        Ok(base_names(&*open_folder(&self.path_of(BASES))?)?.iter().map(backup_of).collect())
    }
}

fn backup_of(base: &BaseName) -> String {
    format!("{}{SUFFIX}", base.backup)
}

fn is_about_key(error: &BackupError) -> bool {
    matches!(error, BackupError::NeedsKey | BackupError::WrongKey | BackupError::NotEncrypted)
}

fn base_names(folder: &dyn Folder) -> io::Result<Vec<BaseName>> {
    Ok(list_or_empty(folder, "")?.iter().filter_map(|(name, _)| BaseName::parse(name)).collect())
}

fn list_or_empty(folder: &dyn Folder, after: &str) -> io::Result<Vec<(String, u64)>> {
    match folder.list_after(after) {
        Err(error) if error.kind() == io::ErrorKind::NotFound => Ok(Vec::new()),
        listed => listed,
    }
}

const LOGS: &str = "log";
const BASES: &str = "bases";

/// Pages are compressed together up to this size.
const BLOCK_BYTES: usize = 1 << 20;
