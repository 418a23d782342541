//! Finds the files that restore a moment, in a location that may have the backups of several clusters, and
//! says what is still reachable if one of them fails.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;

use synod_recovery::{BaseName, Listing, LogFile, LogName, Plan, PlanError, TimeRange};

use super::{BASES, Chains, LOGS, Orphan, backup_of, is_about_key};
use crate::encryption::BackupKey;
use crate::error::BackupError;
use crate::format::Reader;
use crate::location::Location;
use crate::name::{self, SUFFIX, Series};

/// The continuous backup of one cluster.
pub struct Restorable {
    listing: Listing,
    orphans: Vec<Orphan>,
    series: Series,
    /// The path of a backup that stands for it.
    pub backup: String,
}

/// The files of one restore.
pub struct Choice<'a> {
    chains: &'a Chains,
    source: &'a Restorable,
    pub plan: Plan,
}

impl Restorable {
    /// Its files.
    #[must_use]
    pub fn listing(&self) -> &Listing {
        &self.listing
    }

    /// The chain's last cut up to this time.
    pub fn choose<'a>(
        &'a self,
        chains: &'a Chains,
        at_ms: u64,
        allows_partial: bool,
    ) -> Result<Choice<'a>, BackupError> {
        let last_ms = || self.listing.last_reachable(at_ms).map(|cut| cut.time_ms);
        let (location, first_ms) =
            (&chains.location, self.listing.ranges().first().map(|all| all.first_ms));
        let what = match self.listing.plan(at_ms, allows_partial) {
            Ok(plan) => return Ok(Choice { chains, source: self, plan }),
            Err(PlanError::TooEarly) => return Err(BackupError::TooEarly(first_ms)),
            Err(PlanError::MissingLog(pattern)) => {
                format!("{} is missing", location.path_of(&format!("{LOGS}/{pattern}")))
            }
            Err(PlanError::MissingBase(chain)) => {
                let fits = |one: &&Orphan| one.base.chain == chain && one.base.time_ms <= at_ms;
                match self.orphans.iter().filter(fits).max_by_key(|one| one.base.revision) {
                    Some(orphan) => format!("{} is missing", orphan.missing),
                    None if first_ms > Some(at_ms) => return Err(BackupError::TooEarly(first_ms)),
                    None => format!(
                        "no base {} is from before that time: it is missing, or was not finished yet",
                        location.path_of(&format!("{BASES}/{chain}-*.base"))
                    ),
                }
            }
        };
        Err(BackupError::Unreachable { what, last_ms: last_ms() })
    }
}

impl Chains {
    /// Opens a location, or that of a backup file. Also returns the name of that file.
    pub fn open_source(
        source: &str,
        key: Option<BackupKey>,
    ) -> Result<(Self, Option<String>), BackupError> {
        let is_file =
            source.ends_with(SUFFIX) || fs::metadata(source).is_ok_and(|file| !file.is_dir());
        let (folder, file) = match source.rsplit_once('/').unwrap_or((".", source)) {
            (folder, name) if is_file => (format!("{folder}/"), Some(name.to_owned())),
            _ => (source.to_owned(), None),
        };
        Ok((Chains::open(Location::open(&folder)?.with_key(key))?, file))
    }

    /// The continuous backup of each series of backups, or only of the series of the backup with this name.
    pub fn restorable(&self, backup: Option<&str>) -> Result<Vec<Restorable>, BackupError> {
        let (all, orphans) = self.list_with_orphans("")?;
        let series_of = |base: &BaseName| name::series(&backup_of(base)).unwrap_or_default();
        let mut chains = BTreeMap::<Series, BTreeSet<_>>::new();
        for base in all.bases.iter().chain(orphans.iter().map(|orphan| &orphan.base)) {
            chains.entry(series_of(base)).or_default().insert(base.chain);
        }
        let based = BTreeSet::from_iter(chains.values().flatten().copied());
        // The name of a chain without a base tells only the ID of its cluster.
        for chain in all.logs().map(|log| log.chain).filter(|chain| !based.contains(chain)) {
            if chains.keys().all(|series| series.cluster != chain.cluster) {
                chains.insert(Series { cluster: chain.cluster, timeline: 0 }, BTreeSet::new());
            }
            let related = chains.iter_mut().filter(|(series, _)| series.cluster == chain.cluster);
            related.for_each(|(_, own_chains)| _ = own_chains.insert(chain));
        }
        let wanted = backup.map(name::series);
        chains.retain(|series, _| wanted.is_none_or(|wanted| wanted == Some(*series)));
        let restorable = |(series, own_chains): (Series, BTreeSet<_>)| {
            let mut listing = all.clone();
            listing.retain_logs(|log| own_chains.contains(&log.chain));
            listing.bases.retain(|base| series_of(base) == series);
            let orphans =
                orphans.iter().filter(|one| series_of(&one.base) == series).cloned().collect();
            let newest = listing.bases.iter().max_by_key(|base| base.time_ms);
            let backup = self.location.path_of(&newest.map(backup_of).unwrap_or_default());
            Restorable { listing, orphans, series, backup }
        };
        Ok(chains.into_iter().map(restorable).collect())
    }

    /// The continuous backup of the series of the backup with this name, or else the only one. A time cannot
    /// choose among several, because the range of an idle cluster has no visible end.
    pub fn find(&self, backup: Option<&str>, at_ms: u64) -> Result<Restorable, BackupError> {
        let mut all = self.restorable(backup)?;
        // A chain can go on when its cluster starts a new series. Each of the two has some of its bases.
        let chains =
            |one: &Restorable| BTreeSet::from_iter(one.listing.logs().map(|log| log.chain));
        if all.windows(2).all(|pair| chains(&pair[0]) == chains(&pair[1])) {
            synod_base::sort::by_key(&mut all, |one| {
                std::cmp::Reverse(one.listing.last_reachable(at_ms).map(|cut| cut.time_ms))
            });
            all.truncate(1);
        }
        match all.len() {
            0 => Err(BackupError::NotContinuous),
            1 => Ok(all.remove(0)),
            _ => Err(BackupError::Ambiguous(all.into_iter().rev().map(|one| one.backup).collect())),
        }
    }

    /// The continuous backup from this base on: that of its series, or of a later one with its chain.
    pub fn find_after(&self, base: &BaseName) -> Result<Restorable, BackupError> {
        let series = name::series(&backup_of(base));
        let continues = |one: &Restorable| {
            Some(one.series) == series
                || one.listing.bases.iter().any(|other| other.chain == base.chain)
        };
        let newest = |one: &Restorable| one.listing.bases.iter().map(|base| base.time_ms).max();
        self.restorable(None)?
            .into_iter()
            .filter(continues)
            .max_by_key(newest)
            .ok_or(BackupError::NotContinuous)
    }

    /// Leaves out the chains that were written with another key, unless all were. Returns their times.
    pub fn exclude_other_keys(&self, source: &mut Restorable) -> Vec<TimeRange> {
        // Two files must agree, so that a single foreign one is still reported.
        let has_other_key = |base: &&BaseName| {
            self.open_base(base).is_err_and(|error| is_about_key(&error))
                && self.open_backup_of(base).is_err_and(|error| is_about_key(&error))
        };
        let (mut others, all) = (source.listing.clone(), &source.listing.bases);
        let chains = BTreeSet::from_iter(all.iter().filter(has_other_key).map(|base| base.chain));
        if all.iter().all(|base| chains.contains(&base.chain)) {
            return Vec::new();
        }
        source.listing.bases.retain(|base| !chains.contains(&base.chain));
        source.listing.retain_logs(|log| !chains.contains(&log.chain));
        others.retain_logs(|log| chains.contains(&log.chain));
        others.ranges()
    }

    /// Reads every file of a continuous backup. Returns the errors of those that are missing or damaged.
    /// `progress` gets the bytes of the log files that are done.
    pub fn verify(&self, source: &Restorable, progress: &mut dyn FnMut(u64)) -> Vec<BackupError> {
        let (listing, mut errors, mut done_bytes) = (&source.listing, Vec::new(), 0);
        let read_all = |mut reader: Reader| {
            while reader.next_record()?.is_some() {}
            Ok(())
        };
        for Orphan { base, missing } in &source.orphans {
            let what = format!("{missing} is missing");
            let last_ms = listing.last_reachable(base.time_ms).map(|cut| cut.time_ms);
            errors.push(BackupError::Unreachable { what, last_ms });
        }
        for base in &listing.bases {
            let at_ms = base.time_ms;
            // That file was stored before the base. A later one reports its loss below.
            if listing.last_of(base.chain).is_none_or(|last| last.sequence < base.first_sequence) {
                let pattern = format!("{LOGS}/{}-*.log", base.chain.prefix(base.first_sequence));
                let what = format!("{} is missing", self.location.path_of(&pattern));
                let last_ms = listing.last_reachable(at_ms).map(|cut| cut.time_ms);
                errors.push(BackupError::Unreachable { what, last_ms });
            }
            let read = self.open_base(base).and_then(|(reader, _)| read_all(reader));
            errors
                .extend(read.err().map(|error| self.lost_base(listing, base, false, at_ms, error)));
            let read = self.open_backup_of(base).and_then(read_all);
            errors
                .extend(read.err().map(|error| self.lost_base(listing, base, true, at_ms, error)));
        }
        for log in listing.logs() {
            let firsts = listing.bases.iter().filter(|base| base.chain == log.chain);
            let Some(first) = firsts.map(|base| base.first_sequence).min() else { continue };
            if log.sequence > first && listing.path(log.sequence - 1, log).is_err() {
                let path = self.location.path_of(&format!("{LOGS}/{}", log.predecessor_pattern()));
                let last_ms = listing.last_reachable(log.time_ms - 1).map(|cut| cut.time_ms);
                errors
                    .push(BackupError::Unreachable { what: format!("{path} is missing"), last_ms });
            }
            errors.extend(
                self.read_log(log)
                    .err()
                    .map(|error| self.lost_log(listing, log, log.time_ms, error)),
            );
            done_bytes += listing.size_of(log);
            progress(done_bytes);
        }
        if listing.bases.is_empty() {
            errors.extend(source.choose(self, u64::MAX, false).err());
        }
        errors
    }

    fn lost_log(
        &self,
        listing: &Listing,
        log: &LogName,
        at_ms: u64,
        error: BackupError,
    ) -> BackupError {
        let mut rest = listing.clone();
        rest.retain_logs(|other| other != log);
        unreachable(&self.location.path_of(&format!("{LOGS}/{log}")), &rest, at_ms, error)
    }

    /// A restore uses an older base only once the damaged one is gone.
    fn lost_base(
        &self,
        listing: &Listing,
        base: &BaseName,
        is_backup: bool,
        at_ms: u64,
        error: BackupError,
    ) -> BackupError {
        let name = if is_backup { backup_of(base) } else { format!("{BASES}/{base}") };
        let mut rest = listing.clone();
        rest.bases.retain(|other| other != base);
        let has_older = rest.plan(at_ms, false).is_ok();
        rest.retain_logs(|log| log.chain != base.chain || log.revision < base.revision);
        match unreachable(&self.location.path_of(&name), &rest, at_ms, error) {
            BackupError::Unreachable { what, last_ms } if has_older => {
                let what =
                    format!("{what}; if you move that file away, an older base takes its place");
                BackupError::Unreachable { what, last_ms }
            }
            error => error,
        }
    }
}

impl Choice<'_> {
    /// The size of its log files.
    #[must_use]
    pub fn log_bytes(&self) -> u64 {
        self.plan.logs.iter().map(|log| self.source.listing.size_of(log)).sum()
    }

    /// The size of one of them.
    #[must_use]
    pub fn size_of(&self, log: &LogName) -> u64 {
        self.source.listing.size_of(log)
    }

    /// Reads one of them.
    pub fn read_log(&self, log: &LogName) -> Result<LogFile, BackupError> {
        let (listing, at_ms) = (&self.source.listing, self.plan.cut().time_ms);
        self.chains.read_log(log).map_err(|error| self.chains.lost_log(listing, log, at_ms, error))
    }

    /// Its location.
    #[must_use]
    pub fn chains(&self) -> &Chains {
        self.chains
    }

    /// Adds the file's name and the last reachable time to an error of the base file, or of its backup.
    #[must_use]
    pub fn explain(&self, is_backup: bool, error: BackupError) -> BackupError {
        let Plan { base, .. } = &self.plan;
        self.chains.lost_base(&self.source.listing, base, is_backup, self.plan.cut().time_ms, error)
    }
}

/// `rest` is what can be used without the file.
fn unreachable(path: &str, rest: &Listing, at_ms: u64, error: BackupError) -> BackupError {
    if is_about_key(&error) {
        return BackupError::Io(std::io::Error::other(format!("{path}: {error}")));
    }
    let last_ms = rest.last_reachable(at_ms).map(|cut| cut.time_ms);
    BackupError::Unreachable { what: format!("{path}: {error}"), last_ms }
}
