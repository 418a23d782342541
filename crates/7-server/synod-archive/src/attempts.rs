//! Empty files that show a schedule's copies that it runs, while its backups fail or are slow.
//!
//! An attempt is named and recorded like a backup (`history`), so one that a cluster has not recorded ends
//! its series. The file stays until a later attempt or a backup shows the same.

use std::io::ErrorKind;

use synod_client::Consistency;

use crate::encryption::random;
use crate::error::BackupError;
use crate::format::Manifest;
use crate::history::History;
use crate::location::{Location, Trigger};
use crate::name::{self, Series};

impl Location {
    /// Leaves proof that the owner runs, in a new series if a copy of it has used the current one.
    #[doc(hidden)]
    pub fn begin_attempt(&self, time_ms: u64) -> Result<(), BackupError> {
        match self.write_attempt(time_ms) {
            // A manual backup may have changed the history meanwhile.
            Err(BackupError::Unavailable(_)) => self.write_attempt(time_ms),
            written => written,
        }
    }

    fn write_attempt(&self, time_ms: u64) -> Result<(), BackupError> {
        let Some(owner) = &self.owner else { return Ok(()) };
        // Attempts are listed first, because a backup appears before its attempt is deleted.
        let attempts = match self.attempts() {
            Err(error) if error.kind() == ErrorKind::NotFound => return Ok(()),
            listed => listed?,
        };
        let files = self.files()?;
        let stored = owner.read(Consistency::Linearizable)?;
        let (cluster, revision) = (stored.cluster, stored.revision);
        let Some(old) = stored.resumed() else { return Ok(()) };
        let number = u64::from_le_bytes(random()?);
        let new = History::new(Series { cluster, timeline: old.child_timeline(number) });
        let is_alone = |own: &History| !attempts.iter().any(|name| own.is_from_copy(name));
        let mut history = old.verified(&files).filter(is_alone).unwrap_or(new);
        let manifest = Manifest { cluster, time_ms, ..Manifest::default() };
        let name = name::of(&manifest, number, history.series.timeline, true, Trigger::Schedule);
        history.add(&name);
        owner.write(revision, &history)?;
        self.folder.put(&name.replace(name::SUFFIX, SUFFIX), Vec::new())?;
        self.delete_attempts(&attempts, &history)
    }

    /// Deletes the owner's attempts, if the backup at the path `saved` proves as much.
    #[doc(hidden)]
    pub fn end_attempt(&self, saved: &str) -> Result<(), BackupError> {
        let Some(owner) = &self.owner else { return Ok(()) };
        let saved = saved.rsplit_once('/').map_or(saved, |(_, name)| name);
        let attempts = self.attempts()?;
        match owner.read(Consistency::Linearizable)?.resumed() {
            Some(history) if history.has(saved) => self.delete_attempts(&attempts, &history),
            _ => Ok(()),
        }
    }

    /// Their names, with the suffix of a backup.
    fn attempts(&self) -> std::io::Result<Vec<String>> {
        let as_backup = |(file, _): (String, u64)| {
            file.strip_suffix(SUFFIX).map(|stem| format!("{stem}{}", name::SUFFIX))
        };
        Ok(self.folder.list()?.into_iter().filter_map(as_backup).collect())
    }

    fn delete_attempts(&self, attempts: &[String], history: &History) -> Result<(), BackupError> {
        for name in attempts.iter().filter(|name| history.has(name)) {
            match self.folder.delete(&name.replace(name::SUFFIX, SUFFIX)) {
                // A backup has ended while its attempt was renewed.
                Err(error) if error.kind() == ErrorKind::NotFound => {}
                deleted => deleted?,
            }
        }
        Ok(())
    }
}

const SUFFIX: &str = ".attempt";
