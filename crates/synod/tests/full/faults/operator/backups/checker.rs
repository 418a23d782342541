//! What each key must be able to restore from a backup location.
//!
//! A checkpoint is a write to the key-value store that follows known writes of all clients. So a backup's
//! revision shows which writes were acknowledged before it began, without any clock.

use std::collections::BTreeMap;
use std::fs;
use std::path::PathBuf;
use std::process::Output;
use std::time::Duration;

use serde_json::Value;
use synod_testkit::synod;

use crate::faults::backups::Location;
use crate::faults::cluster::Cluster;
use crate::workloads::{Failure, Result, Writers, eventually, retry};

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub enum Key {
    Unencrypted,
    First,
    Second,
}

pub const KEYS: [Key; 3] = [Key::Unencrypted, Key::First, Key::Second];

pub struct Checker {
    pub location: PathBuf,
    pub is_incremental: bool,
    /// The clients' positions before the write with each revision.
    checkpoints: BTreeMap<u64, Vec<usize>>,
    /// Each key must restore a backup with at least this revision.
    expected: BTreeMap<Key, u64>,
}

#[derive(Clone, PartialEq, Debug)]
struct Backup {
    path: String,
    revision: u64,
}

impl Checker {
    /// Creates the location, and the files of the keys beside it.
    pub fn new(location: PathBuf, is_incremental: bool) -> Checker {
        fs::create_dir(&location).unwrap();
        let (checkpoints, expected) = Default::default();
        let checker = Checker { location, is_incremental, checkpoints, expected };
        for (key, digits) in [(Key::First, "a1"), (Key::Second, "b2")] {
            fs::write(checker.key_file(key).unwrap(), digits.repeat(32)).unwrap();
        }
        checker
    }

    pub fn key_file(&self, key: Key) -> Option<PathBuf> {
        (key != Key::Unencrypted).then(|| self.location.with_file_name(format!("{key:?}.key")))
    }

    pub fn key_flag(&self, key: Key) -> Option<String> {
        Some(format!("--key-file={}", self.key_file(key)?.display()))
    }

    pub fn files(&self, extension: &str) -> Vec<PathBuf> {
        let paths = fs::read_dir(&self.location).unwrap().map(|entry| entry.unwrap().path());
        paths.filter(|path| path.extension().is_some_and(|found| found == extension)).collect()
    }

    /// Returns the checkpoint's revision.
    pub fn add_checkpoint(&mut self, cluster: &Cluster, writers: &Writers) -> u64 {
        let (positions, address) = (writers.positions(), &cluster.nodes[0].address);
        let reply = eventually("a checkpoint", || address.try_cli("put checkpoint reached"));
        let revision = reply.trim().rsplit(' ').next().unwrap().parse().unwrap();
        self.checkpoints.insert(revision, positions);
        revision
    }

    /// A backup that began after this checkpoint was reported as complete.
    pub fn expect_backup(&mut self, key: Key, revision: u64) {
        self.expected.insert(key, revision);
    }

    pub fn wait_for_backup(&mut self, key: Key, revision: u64) {
        eventually(&format!("a backup with {key:?}"), || self.restorable(key, revision));
        self.expect_backup(key, revision);
    }

    /// Every key still has a backup that is intact and recent enough.
    pub fn check(&self) {
        for (key, revision) in &self.expected {
            // A schedule may replace the backup between its listing and its verification.
            let found = retry(Duration::from_secs(5), || self.restorable(*key, *revision));
            assert!(found.is_ok(), "{key:?} has lost its last backup: {found:?}");
        }
    }

    /// After a successful `prune` with this key, no series has more of its backups than were to be kept.
    pub fn check_pruned(&self, key: Key, keep: usize) {
        let mut counts = BTreeMap::<_, usize>::new();
        for Backup { path, .. } in self.list(key) {
            let name = path.rsplit('/').next().unwrap();
            let timeline = name.split('-').find(|word| word.starts_with('t')).map(String::from);
            *counts.entry(timeline).or_default() += 1;
        }
        assert!(counts.values().all(|count| *count <= keep), "{key:?} still has {counts:?}");
    }

    /// Replaces the cluster with one node, and restores the newest backup of each key there.
    pub fn restore_each_key(&self, cluster: &mut Cluster) {
        cluster.kill();
        cluster.nodes.truncate(1);
        let is_outdated =
            |flag: &String| flag.starts_with("--backup-") || flag.starts_with("--initial-cluster=");
        cluster.nodes[0].flags.retain(|flag| !is_outdated(flag));
        cluster.add_flags(&[&cluster.members_flag()]);
        let newest =
            |(key, revision): (&Key, &u64)| (self.restorable(*key, *revision).unwrap(), *key);
        let mut backups = Vec::from_iter(self.expected.iter().map(newest));
        // A client cannot remember the writes that it has forgotten, so the newest backup is first.
        backups.sort_by_key(|(backup, _)| std::cmp::Reverse(backup.revision));
        for (backup, key) in backups {
            let (_, positions) = self.checkpoints.range(..=backup.revision).next_back().unwrap();
            for (client, position) in cluster.clients.iter_mut().zip(positions) {
                client.forget_from(*position);
            }
            let (path, key_flag) = (self.location.clone(), self.key_flag(key));
            let location = Location { path, is_incremental: self.is_incremental, key_flag };
            location.restore(cluster, backup.path.as_ref()).unwrap();
            cluster.start();
            cluster.verify(0);
            cluster.kill();
        }
    }

    /// The newest backup of a key that has this revision, if `backups verify` accepts it.
    fn restorable(&self, key: Key, revision: u64) -> Result<Backup> {
        let all = self.list(key);
        let newest = all.iter().rfind(|backup| backup.revision >= revision);
        let newest = newest.ok_or_else(|| Failure::unknown(("none has", revision, &all)))?;
        let verified = self.run(&["verify", &newest.path], key);
        if verified.status.success() { Ok(newest.clone()) } else { Err(Failure::unknown(verified)) }
    }

    /// The complete backups of a key, oldest first.
    fn list(&self, key: Key) -> Vec<Backup> {
        let objects = |key| {
            let listed = self.run(&["list", self.location.to_str().unwrap(), "--json"], key);
            assert!(listed.status.success(), "{listed:?}");
            let lines = str::from_utf8(&listed.stdout).unwrap().lines();
            Vec::from_iter(lines.map(|line| line.parse::<Value>().unwrap()))
        };
        let mut all = objects(key);
        all.retain(|backup| backup["partial"] == false);
        if key != Key::Unencrypted {
            // A listing with a key also describes the backups that need none.
            let mut encrypted = objects(Key::Unencrypted);
            encrypted.retain(|backup| backup["error"].to_string().contains("is encrypted"));
            all.retain(|backup| encrypted.iter().any(|other| other["path"] == backup["path"]));
        }
        let describe = |backup: &Value| Backup {
            path: backup["path"].as_str().unwrap().to_owned(),
            revision: backup["revision"].as_u64().unwrap(),
        };
        all.iter().map(describe).collect()
    }

    fn run(&self, words: &[&str], key: Key) -> Output {
        synod(&["backups"]).args(words).args(self.key_flag(key)).output().unwrap()
    }
}
