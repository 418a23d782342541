//! The order of the backups in a location, and which of them retention deletes.
//!
//! A backup's sequence number is the cluster's revision, raised above every number that the location
//! already has. So a new backup is the newest whatever the clocks say, also if the cluster was restored or
//! created again with lower revisions.

use std::collections::BTreeMap;

use crate::format::Manifest;
use crate::name::{self, Series};

/// Sorts oldest first.
#[derive(PartialEq, Eq, PartialOrd, Ord, Debug)]
pub(crate) struct BackupFile {
    pub sequence: u64,
    pub name: String,
    pub bytes: u64,
}

/// The backups among these names and sizes, oldest first. A name without a number is placed by the revision
/// in its manifest or, if that is unreadable, after the names before it.
pub(crate) fn sorted(
    mut listing: Vec<(String, u64)>,
    manifest_of: impl Fn(&str) -> Option<Manifest>,
) -> Vec<BackupFile> {
    listing.retain(|(name, _)| name.ends_with(name::SUFFIX));
    listing.sort_unstable();
    let (mut files, mut highest, mut bases) = (Vec::new(), 0, BTreeMap::<u64, u64>::new());
    let mut highest_unnumbered = 0;
    for (name, bytes) in listing {
        let sequence = name::sequence(&name).or_else(|| {
            let Manifest { cluster, revision, .. } = manifest_of(&name)?;
            // The revisions of two clusters are unrelated, so a later cluster continues after the earlier.
            let base =
                bases.entry(cluster).or_insert(u64::saturating_sub(highest_unnumbered, revision));
            let sequence = base.saturating_add(revision);
            highest_unnumbered = sequence.max(highest_unnumbered);
            Some(sequence)
        });
        let sequence = sequence.unwrap_or(highest);
        highest = sequence.max(highest);
        files.push(BackupFile { sequence, name, bytes });
    }
    files.sort_unstable();
    files
}

/// The number for a backup at `revision` that joins these sorted files.
pub(crate) fn next_sequence(files: &[BackupFile], revision: u64) -> u64 {
    files.last().map_or(0, |newest| newest.sequence.saturating_add(1)).max(revision)
}

/// Groups the sorted files that have a series. The group with the newest file is last.
pub(crate) fn by_series(
    files: &[BackupFile],
    series_of: impl Fn(&str) -> Option<Series>,
) -> Vec<(Series, Vec<&BackupFile>)> {
    let mut groups = BTreeMap::<Series, Vec<_>>::new();
    for file in files {
        if let Some(series) = series_of(&file.name) {
            groups.entry(series).or_default().push(file);
        }
    }
    let mut groups = Vec::from_iter(groups);
    groups.sort_unstable_by_key(|(_, files)| files.last().copied());
    groups
}

/// The sorted files that have `keep` newer ones. Partial backups do not count against a complete one.
pub(crate) fn expired<'a>(files: &[&'a BackupFile], keep: usize) -> Vec<&'a str> {
    expired_by(files, keep, name::is_partial, |name| Some(!name::is_partial(name)))
}

/// The same, but only intact backups count. For those, `verify` returns whether they are complete.
pub(crate) fn expired_by<'a>(
    files: &[&'a BackupFile],
    keep: usize,
    is_incomplete: impl Fn(&str) -> bool,
    mut verify: impl FnMut(&str) -> Option<bool>,
) -> Vec<&'a str> {
    let (mut expired, mut newer, mut newer_complete) = (Vec::new(), 0, 0);
    for file in files.iter().rev() {
        if newer_complete >= keep || (newer >= keep && is_incomplete(&file.name)) {
            expired.push(file.name.as_str());
        } else if let Some(is_complete) = verify(&file.name) {
            newer += 1;
            newer_complete += usize::from(is_complete);
        }
    }
    expired.reverse();
    expired
}
