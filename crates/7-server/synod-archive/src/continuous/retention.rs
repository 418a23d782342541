//! Deletes what no moment of the recovery window needs: first the old bases, then their log files.

use synod_recovery::{BaseName, ChainId, LogName};

use super::{Chains, backup_of, is_about_key, list_or_empty};
use crate::error::BackupError;
use crate::location::delete;
use crate::name;

impl Chains {
    /// Keeps every moment from `from_ms` on. It deletes only bases in the series of the `newest` one, and
    /// only after it has read the base that replaces them. Returns the first moment that is left.
    pub fn prune(&self, newest: &BaseName, from_ms: u64) -> Result<Option<u64>, BackupError> {
        let (mut listing, orphans) = self.list_with_orphans("")?;
        let series = name::series(&backup_of(newest));
        let is_own = |base: &BaseName| name::series(&backup_of(base)) == series;
        if let Some(oldest) = listing.oldest_needed(from_ms, is_own).cloned() {
            let is_expired = |base: &BaseName| is_own(base) && base.revision < oldest.revision;
            let expired = Vec::from_iter(listing.bases.extract_if(.., |base| is_expired(base)));
            if !expired.is_empty() {
                self.check_readable(&oldest)?;
            }
            let orphans = orphans.iter().map(|orphan| &orphan.base);
            for base in expired.iter().chain(orphans.filter(|base| is_expired(base))) {
                // If this is interrupted, the base file is left, and is deleted the next time.
                if base.owns_backup && !self.has_other_key(base) {
                    delete(&*self.location.folder, &backup_of(base))?;
                }
                delete(&*self.bases, &base.to_string())?;
            }
            self.bases.sync()?;
        }
        let unused = listing.unused_logs(newest.chain, from_ms);
        unused.iter().try_for_each(|log| self.delete_log(log))?;
        self.delete_unfinished(newest.chain, from_ms)?;
        listing.bases.retain(is_own);
        Ok(listing.ranges().first().map(|range| range.first_ms))
    }

    /// Such a backup may be the last one that its key opens, so it stays like a manual one.
    fn has_other_key(&self, base: &BaseName) -> bool {
        self.open_backup_of(base).is_err_and(|error| is_about_key(&error))
    }

    /// One with an earlier key cannot be read. The backups with that key stay in any case.
    fn check_readable(&self, base: &BaseName) -> Result<(), BackupError> {
        let read = || {
            for mut reader in [self.open_base(base)?.0, self.open_backup_of(base)?] {
                while reader.next_record()?.is_some() {}
            }
            Ok(())
        };
        match read() {
            Ok(()) => Ok(()),
            Err(error) if is_about_key(&error) => Ok(()),
            Err(error) => Err(std::io::Error::other(format!("the base {base}: {error}")).into()),
        }
    }

    /// Deletes the files `NAME.part` that a killed process of this cluster has left before this time.
    pub fn delete_unfinished(&self, current: ChainId, before_ms: u64) -> Result<(), BackupError> {
        for folder in [&self.logs, &self.bases] {
            for (file, _) in list_or_empty(&**folder, "")? {
                let Some(stem) = file.strip_suffix(".part") else { continue };
                let log = LogName::parse(stem).map(|log| (log.chain, log.time_ms));
                let found =
                    log.or_else(|| BaseName::parse(stem).map(|base| (base.chain, base.time_ms)));
                if found.is_some_and(|(chain, time_ms)| {
                    chain.cluster == current.cluster && time_ms < before_ms
                }) {
                    delete(&**folder, &file)?;
                }
            }
        }
        Ok(())
    }
}
