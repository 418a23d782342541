//! `--at`: the moments that a continuous backup can restore, for `backups restore`, `list` and `verify`.

use std::fs::Permissions;
use std::io::Write;
use std::os::unix::fs::PermissionsExt;
use std::time::Duration;

use chrono::{DateTime, FixedOffset};
use serde_json::json;
use synod::server::BackupRestoreError;
use synod_archive::{BackupError, BackupKey, Chains, Choice, Restorable};
use synod_base::readable::{about, counted};
use synod_base::units;
use synod_recovery::{End, TimeRange};
use synod_request::groups::PartitionKind;
use synod_server::write_moment;
use tempfile::TempDir;

use super::bar::Bar;
use super::failure;
use crate::cli::Outcome;
use crate::cli::dates::Date;
use crate::cli::failure::Failure;
use crate::cli::output::plain;

/// A time that was asked for, in the continuous backup that has it.
pub struct Moment {
    source: String,
    chains: Chains,
    restorable: Restorable,
    at_ms: u64,
    allows_partial: bool,
    /// The user has named the cluster, by one of its backups.
    is_series_known: bool,
}

/// A backup file of one moment. It is deleted when this is dropped.
pub struct MomentFile {
    pub path: String,
    _directory: TempDir,
}

impl Moment {
    /// `source` is a location, or a backup file that stands for its cluster.
    pub fn find(
        source: &str,
        key: Option<BackupKey>,
        at_ms: u64,
        allows_partial: bool,
    ) -> Result<Self, Failure> {
        let failed = |error| failure(source, error);
        let (chains, backup) = Chains::open_source(source, key).map_err(failed)?;
        let restorable = chains.find(backup.as_deref(), at_ms).map_err(failed)?;
        let (source, is_series_known) = (source.into(), backup.is_some());
        Ok(Moment { source, chains, restorable, at_ms, allows_partial, is_series_known })
    }

    /// Chooses the cut, and warns if it is not what the user can expect. It fails if a backup is closer to
    /// the time.
    pub fn choose(&self) -> Result<Choice<'_>, Failure> {
        let choice = self.restorable.choose(&self.chains, self.at_ms, self.allows_partial);
        let choice = choice.map_err(|error| failure(&self.source, error))?;
        let (cut, listing) = (choice.plan.cut(), self.restorable.listing());
        let apart = Duration::from_millis(self.at_ms - cut.time_ms);
        let is_skipped = |time_ms| (cut.time_ms + 1..=self.at_ms).contains(&time_ms);
        let skipped =
            listing.logs().rfind(|log| log.end == End::PartialCut && is_skipped(log.time_ms));
        let covers = |range: &TimeRange| (range.first_ms..=range.last_ms).contains(&self.at_ms);
        let is_covered = listing.ranges().iter().any(covers);
        if !is_covered {
            self.refuse_if_a_backup_is_newer(&choice)?;
        }
        if cut.end == End::PartialCut {
            eprintln!(
                "synod: warning: some partitions were unavailable, and are from an earlier time"
            );
        } else if let Some(partial) = skipped.filter(|_| listing.plan(self.at_ms, true).is_ok()) {
            eprintln!(
                "synod: warning: partitions were unavailable after that moment; --partial restores the \
                 others as of {}",
                time_text(partial.time_ms)
            );
        } else if apart > USUAL_DISTANCE && !is_covered {
            eprintln!(
                "synod: warning: the last cut is {} before that time; nothing has changed after it, or \
                 the changes were not stored",
                about(apart)
            );
        }
        Ok(choice)
    }

    fn refuse_if_a_backup_is_newer(&self, choice: &Choice<'_>) -> Outcome {
        let (cut_ms, base) = (choice.plan.cut().time_ms, &choice.plan.base);
        let base = self.is_series_known.then_some(base);
        let newer = self.chains.find_newer_backup(cut_ms, self.at_ms, base);
        let Some(path) = newer.map_err(|error| failure(&self.source, error))? else {
            return Ok(());
        };
        Err(Failure::Failed(format!(
            "{} is newer than the last cut before that time; restore that file without --at, or the cut \
             with --at {}",
            plain(&path),
            time_text(cut_ms)
        )))
    }

    /// Replays the key-value store and the partitions of these kinds in `TMPDIR`.
    pub fn write_file(&self, kinds: &[PartitionKind]) -> Result<MomentFile, Failure> {
        let choice = self.choose()?;
        let mut builder = tempfile::Builder::new();
        builder.prefix("synod-restore-").permissions(Permissions::from_mode(0o700));
        let unusable = |error| Failure::Failed(format!("cannot use TMPDIR: {error}"));
        let directory = builder.tempdir().map_err(unusable)?;
        let scratch = builder.tempdir_in(&directory).map_err(unusable)?;
        let time = time_text(choice.plan.cut().time_ms);
        let file = directory.path().join(format!("moment-{time}.backup"));
        let (mut bar, all_bytes) = (Bar::new("replaying"), choice.log_bytes());
        write_moment(&choice, kinds, scratch.path(), &file, &mut |done| bar.show(done, all_bytes))
            .map_err(|error| restore_failure(&self.source, error))?;
        drop(bar);
        writeln!(std::io::stdout(), "chose the moment {time}")?;
        Ok(MomentFile { path: file.display().to_string(), _directory: directory })
    }
}

/// Names the location for its own errors.
pub fn restore_failure(source: &str, error: BackupRestoreError) -> Failure {
    match error {
        BackupRestoreError::Backup(error) => failure(source, error),
        BackupRestoreError::Directory(error) => error.into(),
        error => Failure::Failed(error.to_string()),
    }
}

/// Parses `now`, `10m ago`, or a time with a zone, into milliseconds since 1970.
pub fn parse_time(text: &str) -> Result<u64, String> {
    parse_time_at(text, synod_client::system_time())
}

fn parse_time_at(text: &str, now: Duration) -> Result<u64, String> {
    let text = text.trim();
    let time = if text == "now" {
        now
    } else if let Some(length) = text.strip_suffix("ago") {
        let length = units::duration(length.trim()).map_err(|error| error.to_string())?;
        now.checked_sub(length).ok_or("that is before 1970")?
    } else {
        let full = text.replacen(' ', "T", 1).replace(' ', "").replace("UTC", "Z");
        let zone_at = full.rfind(['Z', 'z', '+', '-']).filter(|at| *at > "2027-01-04T".len());
        let (local, zone) = full.split_at(zone_at.ok_or(FORMS)?);
        let seconds = if local.matches(':').count() == 1 { ":00" } else { "" };
        let minutes = if zone.len() == "+01".len() { ":00" } else { "" };
        let parsed = format!("{local}{seconds}{zone}{minutes}").parse::<DateTime<FixedOffset>>();
        let since_1970_ms = parsed.or(Err(FORMS))?.timestamp_millis();
        Duration::from_millis(since_1970_ms.try_into().or(Err("that is before 1970"))?)
    };
    match time.checked_sub(now + CLOCK_TOLERANCE) {
        Some(_) => {
            Err(format!("that is in the future; it is {} now", Date::of(now).for_programs()))
        }
        None => Ok(time.as_millis() as u64),
    }
}

pub fn time_text(time_ms: u64) -> String {
    Date::of(Duration::from_millis(time_ms)).for_programs()
}

/// Prints what the continuous backups of a location can restore.
pub fn list_ranges(location: &str, as_json: bool) -> Outcome {
    let listed =
        Chains::open_source(location, None).and_then(|(chains, _)| chains.restorable(None));
    let (all, mut out) =
        (listed.map_err(|error| failure(location, error))?, std::io::stdout().lock());
    for restorable in &all {
        let ranges = restorable.listing().ranges();
        let of = match (all.len(), restorable.listing().bases.is_empty()) {
            (1, _) => String::new(),
            (_, true) => " of a further cluster".into(),
            (_, false) => format!(" with {}", plain(&restorable.backup)),
        };
        for (index, range) in ranges.iter().enumerate() {
            let [from, to] = [range.first_ms, range.last_ms].map(time_text);
            if as_json {
                writeln!(
                    out,
                    "{}",
                    json!({ "from": from, "to": to, "backup": restorable.backup })
                )?;
                continue;
            }
            if let Some(before) = index.checked_sub(1).map(|before| ranges[before].last_ms) {
                writeln!(
                    out,
                    "  gap of {}",
                    about(Duration::from_millis(range.first_ms - before))
                )?;
            }
            writeln!(out, "--at restores any time from {from} to {to}{of}")?;
        }
        if ranges.is_empty() && !as_json {
            writeln!(
                out,
                "--at restores nothing yet{of}: the continuous backup has no base and cut"
            )?;
        }
    }
    Ok(())
}

/// Reads all files of the continuous backups in a location, if it has any. Returns the intact ranges.
pub fn verify_chains(location: &str, key: Option<BackupKey>) -> Result<Vec<TimeRange>, Failure> {
    let failed = |error: BackupError| failure(location, error);
    let (chains, None) = Chains::open_source(location, key).map_err(failed)? else {
        return Ok(Vec::new());
    };
    let (mut ranges, mut error_count) = (Vec::new(), 0);
    let newest = |one: &Restorable| one.listing().logs().map(|log| log.time_ms).max();
    if let Some(mut restorable) =
        chains.restorable(None).map_err(failed)?.into_iter().max_by_key(newest)
    {
        for range in chains.exclude_other_keys(&mut restorable) {
            let [from, to] = [range.first_ms, range.last_ms].map(time_text);
            eprintln!(
                "synod: warning: the times from {from} to {to} have another key, and are not verified"
            );
        }
        let listing = restorable.listing();
        let (mut bar, all_bytes) =
            (Bar::new("verifying the log"), listing.logs().map(|log| listing.size_of(log)).sum());
        let errors = chains.verify(&restorable, &mut |done| bar.show(done, all_bytes));
        drop(bar);
        for error in errors.iter().take(MAX_SHOWN_ERRORS) {
            eprintln!("synod: {}", plain(&error.to_string()));
        }
        error_count += errors.len();
        ranges.extend(listing.ranges());
    }
    match error_count {
        0 => Ok(ranges),
        count => Err(Failure::Failed(format!(
            "{location}: the continuous backup has {}",
            counted(count, "error")
        ))),
    }
}

const FORMS: &str = "expected a time with a zone, such as 2027-01-04T14:06:55Z or \
                     '2027-01-04 15:06 +01:00', or '10m ago', or now";

/// A wrong key gives an error for each file.
const MAX_SHOWN_ERRORS: usize = 20;
/// Twice the interval of cuts.
const USUAL_DISTANCE: Duration = Duration::from_secs(10);

/// A time that is further ahead has the wrong zone or day.
const CLOCK_TOLERANCE: Duration = Duration::from_mins(5);

#[cfg(test)]
mod tests {
    use super::*;

    const NOW: Duration = Duration::from_secs(1_799_071_615);

    #[test]
    fn a_time_has_a_zone_or_is_relative() {
        for (text, expected) in [
            ("now", "2027-01-04T14:06:55.000Z"),
            ("1h30m ago", "2027-01-04T12:36:55.000Z"),
            ("2027-01-04T14:06:50.125Z", "2027-01-04T14:06:50.125Z"),
            ("2027-01-04 15:06 +01:00", "2027-01-04T14:06:00.000Z"),
            ("2027-01-04 09:06:30-0500", "2027-01-04T14:06:30.000Z"),
            ("2027-01-04 15:06:30+01", "2027-01-04T14:06:30.000Z"),
            (" 2027-01-04 14:06:30 UTC ", "2027-01-04T14:06:30.000Z"),
        ] {
            assert_eq!(parse_time_at(text, NOW).map(time_text).as_deref(), Ok(expected), "{text}");
        }
        for text in
            ["2027-01-04 14:06:55", "2027-01-04", "14:06Z", "10m", "", "é", "2027-13-04T14:06Z"]
        {
            assert_eq!(parse_time_at(text, NOW).unwrap_err(), FORMS, "{text}");
        }
        assert!(parse_time_at("2027-01-04 15:06Z", NOW).unwrap_err().contains("in the future"));
    }
}
