//! [`Cursor`]: the keys of a range, merged from a version's memtables and tables.
//!
//! The tree's own iterator steps over every tombstone and every replaced value, and cannot seek. This one
//! reports long sequences of tombstones to [`Gaps`](super::gaps::Gaps), and seeks past the known ones.

use std::cmp::Ordering;
use std::collections::BinaryHeap;
use std::collections::binary_heap::PeekMut;
use std::ops::Bound::{self, Unbounded};
use std::ops::RangeBounds;
use std::sync::Arc;

use lsm_tree::{InternalValue, SeqNo, UserKey};

use super::keys::lower_bound;
use super::version::{Bounds, Entries, Version};

/// Must not be used after an error.
pub(super) struct Cursor {
    heads: BinaryHeap<Head>,
    version: Arc<Version>,
    seqno: SeqNo,
    to: Bound<UserKey>,
    keys: u64,
    /// Those that it has stepped over.
    pub tombstones: u64,
}

/// A source with its next entry. The greatest has the newest entry of the first key.
struct Head {
    entry: InternalValue,
    rest: Entries,
    source: Source,
}

#[derive(Clone, Copy)]
enum Source {
    Active,
    Sealed,
    Run { level: usize, index: usize },
}

impl Cursor {
    /// Reads the batches before `seqno`.
    pub fn new(version: &Arc<Version>, bounds: Bounds<'_>, seqno: SeqNo) -> lsm_tree::Result<Self> {
        let (from, to) = (bounds.0.map(UserKey::from), bounds.1.map(UserKey::from));
        let heads = BinaryHeap::new();
        let mut cursor =
            Cursor { heads, version: version.clone(), seqno, to, keys: 0, tombstones: 0 };
        cursor.open(Source::Active, &from)?;
        cursor.open(Source::Sealed, &from)?;
        for (level, runs) in version.levels.iter().enumerate() {
            (0..runs.len())
                .try_for_each(|index| cursor.open(Source::Run { level, index }, &from))?;
        }
        Ok(cursor)
    }

    /// The next key that exists.
    pub fn next_live(&mut self) -> lsm_tree::Result<Option<InternalValue>> {
        let (mut first, mut last, mut steps) = (None, None, 0_u64);
        let live = loop {
            let key = match self.next_key()? {
                Some(entry) if entry.is_tombstone() => entry.key.user_key,
                live => break live,
            };
            steps += 1;
            if steps.is_multiple_of(STEPS_PER_SEEK)
                && let Some(end) = self.version.gaps.end_of_gap(&key, self.seqno)
            {
                self.seek(&end)?;
            }
            *(if steps == 1 { &mut first } else { &mut last }) = Some(key);
        };
        // The gap ends at a tombstone, so that the puts at the tail of a queue do not split it.
        if let (Some(first), Some(last), MIN_GAP_STEPS..) = (first, last, steps) {
            self.version.gaps.on_empty_range(&first, &last, self.seqno);
        }
        (self.keys, self.tombstones) = (self.keys + 1, self.tombstones + steps);
        Ok(live)
    }

    /// The newest entry of the next key, which may be a tombstone.
    fn next_key(&mut self) -> lsm_tree::Result<Option<InternalValue>> {
        while let Some(entry) = self.next_entry()? {
            if entry.key.seqno < self.seqno {
                while self.heads.peek().is_some_and(|head| *head.key() == *entry.key.user_key) {
                    self.next_entry()?;
                }
                return Ok(Some(entry));
            }
        }
        Ok(None)
    }

    fn next_entry(&mut self) -> lsm_tree::Result<Option<InternalValue>> {
        let Some(mut head) = self.heads.peek_mut() else { return Ok(None) };
        Ok(Some(match head.rest.next().transpose()? {
            Some(next) => std::mem::replace(&mut head.entry, next),
            None => PeekMut::pop(head).entry,
        }))
    }

    fn seek(&mut self, key: &[u8]) -> lsm_tree::Result<()> {
        if !(Unbounded, self.to.clone()).contains(&UserKey::from(key)) {
            self.heads.clear();
        }
        let from = lower_bound(key).map(UserKey::from);
        loop {
            let behind = self.heads.peek_mut().filter(|head| head.key() < key).map(PeekMut::pop);
            let Some(head) = behind else { return Ok(()) };
            self.open(head.source, &from)?;
        }
    }

    fn open(&mut self, source: Source, from: &Bound<UserKey>) -> lsm_tree::Result<()> {
        let bounds = (from.clone(), self.to.clone());
        let mut rest: Entries = match (source, &self.version.sealed) {
            (Source::Active, _) => Box::new(self.version.active.range(bounds, self.seqno).map(Ok)),
            (Source::Sealed, Some(sealed)) => Box::new(sealed.range(bounds, self.seqno).map(Ok)),
            (Source::Sealed, None) => return Ok(()),
            (Source::Run { level, index }, _) => {
                let run = &self.version.levels[level][index];
                let (after, before) = ((from.clone(), Unbounded), (Unbounded, self.to.clone()));
                let first =
                    run.partition_point(|own| !after.contains(own.metadata.key_range.max()));
                let end = run.partition_point(|own| before.contains(own.metadata.key_range.min()));
                if first >= end {
                    return Ok(());
                }
                let version = self.version.clone();
                Box::new((first..end).flat_map(move |at| -> Entries {
                    Box::new(version.levels[level][index][at].range(bounds.clone()))
                }))
            }
        };
        if let Some(entry) = rest.next().transpose()? {
            self.heads.push(Head { entry, rest, source });
        }
        Ok(())
    }
}

impl Drop for Cursor {
    fn drop(&mut self) {
        self.version.gaps.on_scanned(self.keys, self.tombstones);
    }
}

impl Head {
    fn key(&self) -> &[u8] {
        &self.entry.key.user_key
    }
}

impl Ord for Head {
    fn cmp(&self, other: &Self) -> Ordering {
        other.entry.key.cmp(&self.entry.key)
    }
}

impl PartialOrd for Head {
    fn partial_cmp(&self, other: &Self) -> Option<Ordering> {
        Some(self.cmp(other))
    }
}

impl PartialEq for Head {
    fn eq(&self, other: &Self) -> bool {
        self.cmp(other).is_eq()
    }
}

impl Eq for Head {}

/// A seek costs about as much as these steps. Fewer tombstones in a row take no lock.
pub(super) const STEPS_PER_SEEK: u64 = 32;

/// A gap is added or extended after these steps, including those before a seek.
pub(super) const MIN_GAP_STEPS: u64 = 2 * STEPS_PER_SEEK;
