//! The sizes of top-level directories and teams. They are not stored, so replicas of all versions stay equal:
//! the first query counts all files and parts, and from then on each change updates the sums.

use std::collections::BTreeMap;
use std::sync::OnceLock;

use synod_base::teams;
use synod_request::files::FileInfo;
use synod_request::objects::{Bucket, DRAFT_PREFIX};
use synod_storage::engine::EngineError;

use super::multipart::Session;
use crate::records::{Records, Section};

/// The first name of a path. `None` for a file in the root.
#[must_use]
pub fn top_directory(path: &str) -> Option<&str> {
    path.split_once('/').map(|(directory, _)| directory)
}

#[derive(Default)]
pub(super) struct DirectorySizes(OnceLock<Sizes>);

/// In bytes. Those of size 0 are left out.
#[derive(Default)]
struct Sizes {
    directories: ByName,
    /// A team also has files in the root, and drafts.
    teams: ByName,
}

type ByName = BTreeMap<String, u64>;

impl DirectorySizes {
    pub fn add(&mut self, path: &str, bytes: u64) {
        if let Some(sizes) = self.0.get_mut() {
            update(sizes, path, bytes, u64::saturating_add);
        }
    }

    pub fn subtract(&mut self, path: &str, bytes: u64) {
        if let Some(sizes) = self.0.get_mut() {
            update(sizes, path, bytes, u64::saturating_sub);
        }
    }

    /// Adds or subtracts a bucket's record, which counts only for its team.
    pub fn update_bucket(&mut self, bucket: &Bucket, change: fn(u64, u64) -> u64) {
        if let Some(sizes) = self.0.get_mut() {
            update_team(sizes, &bucket.name, bucket_bytes(bucket), change);
        }
    }

    pub fn of(&self, records: &Records, directory: &str) -> Result<u64, EngineError> {
        Ok(self.all(records)?.directories.get(directory).copied().unwrap_or(0))
    }

    /// For each team, the size of all its files.
    pub fn of_teams(&self, records: &Records, teams: &[String]) -> Result<Vec<u64>, EngineError> {
        let sizes = &self.all(records)?.teams;
        Ok(teams.iter().map(|team| sizes.get(team).copied().unwrap_or(0)).collect())
    }

    /// The named directories, and the largest ones.
    pub fn report(&self, records: &Records, named: Vec<String>) -> Result<ByName, EngineError> {
        let all = &self.all(records)?.directories;
        let mut largest = Vec::from_iter(all);
        synod_base::sort::by_key(&mut largest, |(_, bytes)| std::cmp::Reverse(**bytes));
        largest.truncate(MAX_REPORTED);
        largest.extend(named.iter().filter_map(|name| all.get_key_value(name)));
        Ok(largest.into_iter().map(|(name, bytes)| (name.clone(), *bytes)).collect())
    }

    fn all(&self, records: &Records) -> Result<&Sizes, EngineError> {
        let mut sizes = Sizes::default();
        if self.0.get().is_none() {
            records.scan(Section::Files, &[], None, |file: FileInfo| {
                update(&mut sizes, &file.path, file.size_bytes, u64::saturating_add);
                true
            })?;
            records.scan(Section::Buckets, &[], None, |bucket: Bucket| {
                update_team(&mut sizes, &bucket.name, bucket_bytes(&bucket), u64::saturating_add);
                true
            })?;
            records.scan(
                Section::Sessions,
                &[],
                None,
                |Session { multipart, size_bytes, .. }| {
                    update(&mut sizes, &multipart.upload.path, size_bytes, u64::saturating_add);
                    true
                },
            )?;
        }
        Ok(self.0.get_or_init(|| sizes))
    }
}

fn bucket_bytes(bucket: &Bucket) -> u64 {
    let properties = bucket.properties.iter().map(|(name, value)| name.len() + value.len());
    TEAM_ENTRY_BYTES + properties.sum::<usize>() as u64
}

/// Adds or subtracts a file or an upload.
fn update(sizes: &mut Sizes, path: &str, bytes: u64, change: fn(u64, u64) -> u64) {
    update_sum(&mut sizes.directories, top_directory(path), bytes, change);
    update_team(sizes, path, bytes + TEAM_ENTRY_BYTES, change);
}

fn update_team(sizes: &mut Sizes, path: &str, bytes: u64, change: fn(u64, u64) -> u64) {
    let team = teams::owner(path.strip_prefix(DRAFT_PREFIX).unwrap_or(path).as_bytes());
    update_sum(&mut sizes.teams, team, bytes, change);
}

fn update_sum(all: &mut ByName, name: Option<&str>, bytes: u64, change: fn(u64, u64) -> u64) {
    let Some(name) = name else { return };
    match change(all.get(name).copied().unwrap_or(0), bytes) {
        0 => all.remove(name),
        bytes => all.insert(name.into(), bytes),
    };
}

/// What a file, an upload or a bucket costs its team for its name and metadata, even if it is empty.
pub const TEAM_ENTRY_BYTES: u64 = 1024;
const MAX_REPORTED: usize = 256;
