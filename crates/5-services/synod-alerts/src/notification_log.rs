//! The firing alerts and the delivery state of their notifications, like Alertmanager's notification log.
//! Each node has a replica, and replicas merge in any order, without a leader or a quorum.
//!
//! The log is an observed-remove set. Each entry has a unique tag, and an update is a removal plus a new
//! entry. A replica's version vector records the last tag seen from each writer, so an entry that it has
//! seen but does not have was removed: a node that returns after a month revives no old alert. Concurrent
//! updates of one entry both survive, and the next sender reconciles them (`alert_manager/notifier.rs`).
//!
//! The serialized names are part of the disk and peer formats.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::overview::Labels;

/// The alerts that are firing or have an undelivered notification.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct NotificationLog {
    /// Sorted by tag.
    entries: Vec<(Tag, Entry)>,
    /// The version vector: the highest tag count received from each writer.
    seen: BTreeMap<u64, u64>,
    /// The latest `resolved` notifications, each with the hash of its alert's key.
    #[serde(rename = "call_offs")]
    resolutions: Vec<(Tag, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Tag {
    /// A Lamport clock: higher than any count that the writer had seen.
    count: u64,
    writer: u64,
}

/// Identifies an alert by rule name and label set.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct AlertKey {
    pub name: String,
    pub labels: Labels,
}

/// One firing of an alert, kept until its `resolved` notification is delivered.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Entry {
    #[serde(rename = "subject")]
    pub key: AlertKey,
    pub rule: String,
    pub summary: String,
    pub starts_ms: u64,
    pub ends_ms: Option<u64>,
    #[serde(rename = "told")]
    pub delivery: Delivery,
    /// The resolutions of this alert that were known when the `firing` notification was sent.
    #[serde(rename = "told_after")]
    pub known_resolutions: BTreeSet<Tag>,
}

/// The delivery state of a `firing` notification, ordered by progress.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) enum Delivery {
    #[serde(rename = "no")]
    Unsent,
    #[serde(rename = "perhaps")]
    Unknown,
    #[serde(rename = "yes")]
    Confirmed,
}

impl NotificationLog {
    /// Whether no alert is firing and no notification is waiting.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// Least recently updated first.
    pub(crate) fn entries(&self) -> impl Iterator<Item = &Entry> {
        self.entries.iter().map(|(_, entry)| entry)
    }

    pub(crate) fn firing(&self) -> impl Iterator<Item = &Entry> {
        self.entries().filter(|entry| entry.ends_ms.is_none())
    }

    pub(crate) fn add(&mut self, writer: u64, entry: Entry) {
        let tag = self.next_tag(writer);
        self.entries.push((tag, entry));
        self.prune();
    }

    /// Records that the webhook may receive a `resolved` notification for this alert about now.
    pub(crate) fn record_resolution(&mut self, writer: u64, key: &AlertKey) {
        let tag = self.next_tag(writer);
        self.resolutions.push((tag, key.hash()));
        self.prune();
    }

    pub(crate) fn resolutions(&self, key: &AlertKey) -> BTreeSet<Tag> {
        let hash = key.hash();
        self.resolutions.iter().filter(|(_, of)| *of == hash).map(|(tag, _)| *tag).collect()
    }

    pub(crate) fn take(&mut self, mut predicate: impl FnMut(&Entry) -> bool) -> Vec<Entry> {
        self.entries.extract_if(.., |(_, one)| predicate(one)).map(|(_, one)| one).collect()
    }

    pub(crate) fn merge(&mut self, other: &NotificationLog) {
        // The common case.
        if self == other {
            return;
        }
        let theirs: BTreeSet<Tag> = other.entries.iter().map(|(tag, _)| *tag).collect();
        self.entries.retain(|(tag, _)| theirs.contains(tag) || !other.has_seen(*tag));
        let new = other.entries.iter().filter(|(tag, _)| !self.has_seen(*tag));
        let new: Vec<_> = new.cloned().collect();
        self.entries.extend(new);
        self.entries.sort_by_key(|(tag, _)| *tag);
        for (writer, count) in &other.seen {
            let seen = self.seen.entry(*writer).or_default();
            *seen = *count.max(seen);
        }
        self.resolutions.extend(&other.resolutions);
        self.prune();
    }

    fn next_tag(&mut self, writer: u64) -> Tag {
        let count = self.seen.values().max().map_or(1, |count| count.saturating_add(1));
        self.seen.insert(writer, count);
        Tag { count, writer }
    }

    fn has_seen(&self, tag: Tag) -> bool {
        self.seen.get(&tag.writer).is_some_and(|count| *count >= tag.count)
    }

    fn prune(&mut self) {
        self.resolutions.sort_by(|one, other| other.cmp(one));
        let mut unique = BTreeSet::new();
        let latest = self.resolutions.iter().filter(|(by, of)| unique.insert((by.writer, *of)));
        self.resolutions = latest.take(MAX_RESOLUTIONS).copied().collect();
        while self.seen.len() > MAX_WRITERS {
            let is_done = |writer: u64| self.entries.iter().all(|(one, _)| one.writer != writer);
            let done = self.seen.iter().filter(|(writer, _)| is_done(**writer));
            let Some((&oldest, _)) = done.min_by_key(|(_, count)| **count) else { return };
            self.seen.remove(&oldest);
        }
    }
}

impl AlertKey {
    fn hash(&self) -> u64 {
        let of = |before, text: &String| xxh3_64_with_seed(text.as_bytes(), before);
        self.labels.values().fold(of(0, &self.name), of)
    }
}

impl Entry {
    /// Whether both entries describe the same firing.
    pub fn is_version_of(&self, other: &Entry) -> bool {
        self.starts_ms == other.starts_ms && self.key == other.key
    }
}

/// Resolutions are needed only until a network partition has healed.
const MAX_RESOLUTIONS: usize = 128;
/// Each run of a node that becomes the sender is a writer. A node that misses more writers than this may
/// repeat a `resolved` notification.
const MAX_WRITERS: usize = 256;
