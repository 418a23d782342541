//! [`Gaps`]: key ranges in which scans have found only tombstones, so that later scans seek past them.
//!
//! A tombstone stays until a compaction takes it to the last level, and the tree cannot compact a chosen
//! range. A gap describes keys and not files, so it outlasts flushes and compactions. Only a put changes it.
//!
//! A scan does not see the puts that came after its view. If there were any, its gap is *unverified*: puts
//! split it from then on, and the next scan that finds it empty verifies it. Any gap may be forgotten.

use std::collections::BTreeMap;
use std::ops::Bound::{Excluded, Included, Unbounded};
use std::sync::Mutex;
use std::sync::atomic::AtomicU64;
use std::sync::atomic::Ordering::Relaxed;

use lsm_tree::SeqNo;
use synod_base::lock;

#[derive(Default)]
pub(super) struct Gaps {
    map: Mutex<GapMap>,
    /// The tombstones that have slowed scans in spite of the gaps, since the last reclaim pass.
    pub wasted_steps: AtomicU64,
}

#[derive(Default)]
struct GapMap {
    /// By their first key. They do not overlap.
    gaps: BTreeMap<Vec<u8>, Gap>,
    bytes: usize,
    /// A view with this sequence number has all puts so far.
    after_puts: SeqNo,
    /// Counts the uses of gaps.
    clock: u64,
}

struct Gap {
    /// Exclusive.
    end: Vec<u8>,
    /// No batch from this one on has put a key here.
    since: SeqNo,
    /// No key existed here before that batch either.
    is_verified: bool,
    used_at: u64,
}

impl Gaps {
    /// Must be called before the batch `seqno` becomes visible.
    pub fn on_puts(&self, keys: impl Iterator<Item = impl AsRef<[u8]>>, seqno: SeqNo) {
        let mut map = lock(&self.map);
        for key in keys {
            map.after_puts = seqno + 1;
            if map.gaps.is_empty() {
                break;
            }
            map.split(key.as_ref());
        }
    }

    /// The view `seqno` has no key in `from..to`.
    pub fn on_empty_range(&self, from: &[u8], to: &[u8], seqno: SeqNo) {
        lock(&self.map).add(from, to, seqno);
    }

    /// Where the view `seqno` may continue a scan that has reached `key`.
    pub fn end_of_gap(&self, key: &[u8], seqno: SeqNo) -> Option<Vec<u8>> {
        self.gap_at(key, seqno).map(|(_, end)| end)
    }

    /// The start and the end of a range around `key` in which the view `seqno` has no key.
    pub fn gap_at(&self, key: &[u8], seqno: SeqNo) -> Option<(Vec<u8>, Vec<u8>)> {
        let mut map = lock(&self.map);
        map.clock += 1;
        let now = map.clock;
        let (start, gap) =
            map.find(key).filter(|(_, gap)| gap.is_verified && gap.since <= seqno)?;
        gap.used_at = now;
        Some((start.clone(), gap.end.clone()))
    }

    /// A scan has stepped over `tombstones` to find `keys`.
    pub fn on_scanned(&self, keys: u64, tombstones: u64) {
        if let Some(wasted) = tombstones.checked_sub(keys + FREE_STEPS) {
            self.wasted_steps.fetch_add(wasted, Relaxed);
        }
    }

    /// For when the tombstones are gone, and the gaps would only cost each put a lookup.
    pub fn clear(&self) {
        lock(&self.map).forget_used_until(u64::MAX);
    }
}

impl GapMap {
    fn find(&mut self, key: &[u8]) -> Option<(&Vec<u8>, &mut Gap)> {
        let before = self.gaps.range_mut::<[u8], _>((Unbounded, Included(key))).next_back();
        before.filter(|(_, gap)| *key < *gap.end)
    }

    fn split(&mut self, key: &[u8]) {
        let Some(start) = self.find(key).map(|(start, _)| start.clone()) else { return };
        let gap = self.remove(&start);
        self.insert(start, Gap { end: key.to_vec(), ..gap });
        // As unused, so that a bulk load into one gap evicts its own fragments and no other gaps.
        self.insert([key, &[0]].concat(), Gap { used_at: 0, ..gap });
        self.evict();
    }

    fn add(&mut self, from: &[u8], to: &[u8], seqno: SeqNo) {
        self.clock += 1;
        let (used_at, since) = (self.clock, self.after_puts.max(seqno));
        let new = |end: &[u8], since| Gap {
            end: end.to_vec(),
            since,
            is_verified: since == seqno,
            used_at,
        };
        let first = self.find(from).map_or(from, |(start, _)| start).to_vec();
        let overlapping = self.gaps.range::<[u8], _>((Included(&*first), Excluded(to)));
        // Each part starts where the one before it ends. Some are empty.
        let mut parts = Vec::new();
        for start in Vec::from_iter(overlapping.map(|(start, _)| start.clone())) {
            let gap = self.remove(&start);
            parts.push(new(&start, since));
            if !gap.is_verified && gap.since <= seqno {
                parts.push(Gap { end: from.to_vec(), ..gap });
                parts.push(new(to.min(&gap.end[..]), seqno));
            }
            parts.push(gap);
        }
        parts.push(new(to, since));
        let mut joined: Vec<(Vec<u8>, Gap)> = Vec::new();
        for part in parts {
            let start = joined.last().map_or(&first, |(_, last)| &last.end).clone();
            match joined.last_mut() {
                _ if part.end <= start => {}
                Some((_, last)) if last.is_verified && part.is_verified => {
                    *last = Gap { since: last.since.max(part.since), used_at, ..part };
                }
                _ => joined.push((start, part)),
            }
        }
        joined.into_iter().for_each(|(start, gap)| self.insert(start, gap));
        self.evict();
    }

    fn insert(&mut self, start: Vec<u8>, gap: Gap) {
        if start < gap.end {
            self.bytes += gap.bytes(&start);
            self.gaps.insert(start, gap);
        }
    }

    fn remove(&mut self, start: &[u8]) -> Gap {
        let gap = self.gaps.remove(start).expect("the caller has found it");
        self.bytes -= gap.bytes(start);
        gap
    }

    /// Above the limit, forgets the half that was used least recently.
    fn evict(&mut self) {
        while self.bytes > MAX_BYTES {
            let mut times = Vec::from_iter(self.gaps.values().map(|gap| gap.used_at));
            let median = *times.select_nth_unstable(self.gaps.len() / 2).1;
            self.forget_used_until(median);
        }
    }

    fn forget_used_until(&mut self, time: u64) {
        self.gaps.retain(|_, gap| gap.used_at > time);
        self.bytes = self.gaps.iter().map(|(start, gap)| gap.bytes(start)).sum();
    }
}

impl Gap {
    fn bytes(&self, start: &[u8]) -> usize {
        start.len() + self.end.len() + 2 * size_of::<Gap>()
    }
}

/// Of one tree: about 7,000 gaps between short keys.
const MAX_BYTES: usize = 1024 * 1024;

/// A scan takes this many steps at the edges of a few gaps. They are not worth a compaction.
const FREE_STEPS: u64 = 256;

#[cfg(test)]
mod tests;
