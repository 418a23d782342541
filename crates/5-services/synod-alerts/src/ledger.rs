//! What fires, and what the webhook has yet to hear. Each node has a copy, and copies merge in any order,
//! without a leader or a majority.
//!
//! It is an observed-remove set. Each entry has a stamp that is given once; a change is a removal and a new
//! entry. A copy knows up to which stamp it has seen each writer, so an entry that it has seen and does not
//! have was removed: a node that comes back after a month brings no old alert to life. Where two have changed
//! the same entry both results stay, and the next sender settles it (`sentry/outbox.rs`).

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use crate::board::Labels;

/// The alerts that are not done with.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub struct Ledger {
    /// By stamp.
    entries: Vec<(Stamp, Episode)>,
    /// By writer, the count of its last stamp that has come here.
    seen: BTreeMap<u64, u64>,
    /// The latest messages that said `resolved`, each with the hash of its subject.
    call_offs: Vec<(Stamp, u64)>,
}

#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Stamp {
    /// Higher than any that the writer had seen.
    count: u64,
    writer: u64,
}

/// Which alert: the name of a rule, and what it holds for.
#[derive(Clone, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
pub(crate) struct Subject {
    pub name: String,
    pub labels: Labels,
}

/// An alert, from when it fires until the webhook knows that it is over.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub(crate) struct Episode {
    pub subject: Subject,
    pub rule: String,
    pub summary: String,
    pub starts_ms: u64,
    pub ends_ms: Option<u64>,
    pub told: Told,
    /// The call-offs of its subject that were known when the message left that it fires.
    pub told_after: BTreeSet<Stamp>,
}

/// Whether the webhook knows that an alert fires.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Serialize, Deserialize)]
#[serde(rename_all = "lowercase")]
pub(crate) enum Told {
    No,
    Perhaps,
    Yes,
}

impl Ledger {
    /// Whether nothing fires, and nothing is to be told.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.entries.is_empty()
    }

    /// The one that has been left alone for the longest comes first.
    pub(crate) fn episodes(&self) -> impl Iterator<Item = &Episode> {
        self.entries.iter().map(|(_, episode)| episode)
    }

    pub(crate) fn firing(&self) -> impl Iterator<Item = &Episode> {
        self.episodes().filter(|episode| episode.ends_ms.is_none())
    }

    pub(crate) fn add(&mut self, writer: u64, episode: Episode) {
        let stamp = self.stamp(writer);
        self.entries.push((stamp, episode));
        self.forget();
    }

    /// The webhook may hear about now that this is resolved.
    pub(crate) fn call_off(&mut self, writer: u64, subject: &Subject) {
        let stamp = self.stamp(writer);
        self.call_offs.push((stamp, subject.hash()));
        self.forget();
    }

    pub(crate) fn call_offs(&self, subject: &Subject) -> BTreeSet<Stamp> {
        let hash = subject.hash();
        self.call_offs.iter().filter(|(_, of)| *of == hash).map(|(stamp, _)| *stamp).collect()
    }

    pub(crate) fn take(&mut self, mut which: impl FnMut(&Episode) -> bool) -> Vec<Episode> {
        self.entries.extract_if(.., |(_, one)| which(one)).map(|(_, one)| one).collect()
    }

    pub(crate) fn merge(&mut self, other: &Ledger) {
        // As nearly always.
        if self == other {
            return;
        }
        let theirs: BTreeSet<Stamp> = other.entries.iter().map(|(stamp, _)| *stamp).collect();
        self.entries.retain(|(stamp, _)| theirs.contains(stamp) || !other.has_seen(*stamp));
        let new = other.entries.iter().filter(|(stamp, _)| !self.has_seen(*stamp));
        let new: Vec<_> = new.cloned().collect();
        self.entries.extend(new);
        self.entries.sort_by_key(|(stamp, _)| *stamp);
        for (writer, count) in &other.seen {
            let seen = self.seen.entry(*writer).or_default();
            *seen = *count.max(seen);
        }
        self.call_offs.extend(&other.call_offs);
        self.forget();
    }

    fn stamp(&mut self, writer: u64) -> Stamp {
        let count = self.seen.values().max().map_or(1, |count| count.saturating_add(1));
        self.seen.insert(writer, count);
        Stamp { count, writer }
    }

    fn has_seen(&self, stamp: Stamp) -> bool {
        self.seen.get(&stamp.writer).is_some_and(|count| *count >= stamp.count)
    }

    fn forget(&mut self) {
        self.call_offs.sort_by(|one, other| other.cmp(one));
        let mut met = BTreeSet::new();
        let latest = self.call_offs.iter().filter(|(by, of)| met.insert((by.writer, *of)));
        self.call_offs = latest.take(MOST_CALL_OFFS).copied().collect();
        while self.seen.len() > MOST_WRITERS {
            let is_done = |writer: u64| self.entries.iter().all(|(one, _)| one.writer != writer);
            let done = self.seen.iter().filter(|(writer, _)| is_done(**writer));
            let Some((&oldest, _)) = done.min_by_key(|(_, count)| **count) else { return };
            self.seen.remove(&oldest);
        }
    }
}

impl Subject {
    fn hash(&self) -> u64 {
        let of = |before, text: &String| xxh3_64_with_seed(text.as_bytes(), before);
        self.labels.values().fold(of(0, &self.name), of)
    }
}

impl Episode {
    /// Whether both are versions of one.
    pub fn is(&self, other: &Episode) -> bool {
        self.starts_ms == other.starts_ms && self.subject == other.subject
    }
}

/// They matter until the sides of a partition have met again.
const MOST_CALL_OFFS: usize = 128;
/// Each start of a node that comes to send is one. Who was away for more of them may repeat a `resolved`.
const MOST_WRITERS: usize = 256;
