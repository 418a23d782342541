//! The order of the backups in a location, and which of them retention deletes.
//!
//! A backup's sequence number is the cluster's revision, raised above every number that the location
//! already has. So a new backup is the newest whatever the clocks say, also if the cluster was restored or
//! created again with lower revisions.

use std::collections::BTreeMap;

use crate::format::Manifest;
use crate::name;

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

/// The sorted files that have `keep` newer ones. Partial backups do not count against a complete one.
pub(crate) fn expired(files: &[BackupFile], keep: usize) -> Vec<&str> {
    let (mut expired, mut newer_complete) = (Vec::new(), 0);
    for (newer, file) in files.iter().rev().enumerate() {
        let is_partial = name::is_partial(&file.name);
        if newer_complete >= keep || (is_partial && newer >= keep) {
            expired.push(file.name.as_str());
        }
        newer_complete += usize::from(!is_partial);
    }
    expired.reverse();
    expired
}
