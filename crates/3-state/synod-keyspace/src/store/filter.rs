//! [`Filter`]: a Bloom filter of the keys that are in the engine and may not be cached. It saves the engine
//! lookup for new keys, such as locks.
//!
//! Keys are added on eviction, and by a scan of each database that advances with every lookup miss. A key
//! created meanwhile stays cached until it is flushed, so none is missed.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use synod_storage::engine::{Engine, EngineError, Space};

use crate::hashing::Seed;
use crate::header::{Database, KEY, key_range_of};
use crate::patch::take_varint;

/// Valid only for the part of each database that has been scanned.
pub(super) struct Filter {
    seed: Seed,
    /// All bits of a key are in one word. There are none before a scan begins.
    words: Vec<u64>,
    /// Keys that have set a bit; those that were deleted since still count.
    added: usize,
    /// By the ids of their databases.
    scans: BTreeMap<u64, Scan>,
}

#[derive(Default)]
struct Scan {
    /// All keys before this one have been added. It excludes the database prefix.
    frontier: Vec<u8>,
    is_done: bool,
    /// Engine lookups that found nothing since the last step.
    misses: usize,
}

impl Filter {
    pub fn new(seed: Seed) -> Self {
        Filter { seed, words: Vec::new(), added: 0, scans: BTreeMap::new() }
    }

    /// Whether the engine surely lacks this cell, which is not in the cache.
    pub fn rules_out(&self, key: &[u8]) -> bool {
        let Some((database, rest)) = split(key) else { return false };
        self.scans.get(&database).is_some_and(|scan| scan.is_done || *rest < *scan.frontier)
            && self.locate(key).is_some_and(|(at, bits)| !self.words[at] & bits != 0)
    }

    pub fn add(&mut self, key: &[u8]) {
        if let Some((at, bits)) = self.locate(key) {
            self.added += usize::from(!self.words[at] & bits != 0);
            self.words[at] |= bits;
        }
    }

    pub fn on_missing(&mut self, key: &[u8]) {
        if let Some((database, _)) = split(key) {
            self.scans.entry(database).or_default().misses += 1;
        }
    }

    /// Advances a scan, or rebuilds a saturated filter unless that needs more than `max_bytes`.
    pub fn maintain(
        &mut self,
        engine: &dyn Engine,
        databases: &[Database],
        max_bytes: usize,
    ) -> Result<(), EngineError> {
        self.scans.retain(|id, _| databases.iter().any(|database| database.id == *id));
        let due = self.scans.iter_mut().find(|(_, scan)| scan.misses >= MISSES_PER_STEP);
        let Some((&database, scan)) = due else { return Ok(()) };
        let misses = std::mem::take(&mut scan.misses).min(MAX_MISSES);
        if self.added >= self.words.len() * KEYS_PER_WORD {
            let keys: usize = databases.iter().map(|database| database.keys as usize).sum();
            let max_words = max_bytes / size_of::<u64>();
            if 2 * keys <= max_words * KEYS_PER_WORD {
                *self = Filter {
                    words: vec![0; keys.clamp(MIN_WORDS.min(max_words / 8), max_words)],
                    ..Filter::new(self.seed)
                };
            }
        } else if !scan.is_done {
            let (mut next, steps) = (Some(scan.frontier.clone()), misses / MISSES_PER_STEP);
            for _ in 0..steps.min(MAX_STEPS) {
                let Some(from) = &next else { break };
                let credit = misses * BYTES_PER_MISS / steps.min(MAX_STEPS);
                next = self.step(engine, database, from, credit)?;
            }
            self.scans.insert(
                database,
                Scan { is_done: next.is_none(), frontier: next.unwrap_or_default(), misses: 0 },
            );
        }
        Ok(())
    }

    /// Returns the next frontier. A step stays within one leading hash byte, because the engine's
    /// tombstones cost time and cannot be counted.
    fn step(
        &mut self,
        engine: &dyn Engine,
        database: u64,
        from: &[u8],
        mut credit: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        let (prefix, end) = key_range_of(database);
        let mut next = from.first().unwrap_or(&0).checked_add(1).map(|byte| vec![byte]);
        let to = next.as_ref().map_or(end, |next| [&prefix[..], next].concat());
        engine.scan_keys(Space::Data, &[&prefix, from].concat(), Some(&to), &mut |key| {
            if credit == 0 {
                next = Some(key[prefix.len()..].to_vec());
                return ControlFlow::Break(());
            }
            credit = credit.saturating_sub(CELL_BYTES + key.len());
            self.add(key);
            ControlFlow::Continue(())
        })?;
        Ok(next)
    }

    /// `None` for the cells of other things than keys.
    fn locate(&self, key: &[u8]) -> Option<(usize, u64)> {
        let hash = (key[0] == KEY).then(|| self.seed.hash(key))?;
        let bits = (0..4).fold(0, |bits, part| bits | 1 << (hash >> (6 * part) & 63));
        Some((((hash >> 32) as usize).checked_rem(self.words.len())?, bits))
    }
}

/// The database of a key's cell, and what follows.
fn split(key: &[u8]) -> Option<(u64, &[u8])> {
    let mut rest = key.strip_prefix(&[KEY])?;
    Some((take_varint(&mut rest)?, rest))
}

/// So that a growing database is not scanned again and again.
const MIN_WORDS: usize = 256 * 1024;

/// At this load the false positive rate is about 5%.
const KEYS_PER_WORD: usize = 8;

/// A step of the scan takes about as long as the searches before it, and at most some milliseconds.
const MISSES_PER_STEP: usize = 16;
const MAX_STEPS: usize = 16;
const MAX_MISSES: usize = 1024;
const BYTES_PER_MISS: usize = 4096;
const CELL_BYTES: usize = 512;
