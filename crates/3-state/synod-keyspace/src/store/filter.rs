//! [`Filter`]: a Bloom filter of the keys that the engine has and the cache may lack. A new key, as every
//! lock is, then costs no search of the engine.
//!
//! It gets them as they leave the cache, and from a scan of each database, which goes on a little for each
//! search that was in vain. A key that is made meanwhile is in the cache until the engine has it, so none is
//! missed.

use std::collections::BTreeMap;
use std::ops::ControlFlow;

use synod_storage::engine::{Engine, EngineError, Space};

use crate::hashing::Seed;
use crate::head::{Database, KEY, cells_of};
use crate::patch::take_number;

/// See the module's text.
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
    /// It has seen all before this key, which is without the database's prefix; or all.
    frontier: Vec<u8>,
    is_done: bool,
    /// Since its last step.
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
            && self.place(key).is_some_and(|(at, bits)| !self.words[at] & bits != 0)
    }

    pub fn add(&mut self, key: &[u8]) {
        if let Some((at, bits)) = self.place(key) {
            self.added += usize::from(!self.words[at] & bits != 0);
            self.words[at] |= bits;
        }
    }

    pub fn on_missing(&mut self, key: &[u8]) {
        if let Some((database, _)) = split(key) {
            self.scans.entry(database).or_default().misses += 1;
        }
    }

    /// Scans on, or anew if it is too full. If the keys need more than so many bytes it stays as it is.
    pub fn tend(
        &mut self,
        engine: &dyn Engine,
        databases: &[Database],
        most_bytes: usize,
    ) -> Result<(), EngineError> {
        self.scans.retain(|id, _| databases.iter().any(|database| database.id == *id));
        let due = self.scans.iter_mut().find(|(_, scan)| scan.misses >= MISSES_PER_STEP);
        let Some((&database, scan)) = due else { return Ok(()) };
        let credit = std::mem::take(&mut scan.misses).min(MAX_MISSES) * BYTES_PER_MISS;
        if self.added >= self.words.len() * KEYS_PER_WORD {
            let keys: usize = databases.iter().map(|database| database.keys as usize).sum();
            let most = most_bytes / size_of::<u64>();
            if 2 * keys <= most * KEYS_PER_WORD {
                *self =
                    Filter { words: vec![0; keys.clamp(most / 8, most)], ..Filter::new(self.seed) };
            }
        } else if !scan.is_done {
            let from = scan.frontier.clone();
            let next = self.step(engine, database, &from, credit)?;
            self.scans.insert(
                database,
                Scan { is_done: next.is_none(), frontier: next.unwrap_or_default(), misses: 0 },
            );
        }
        Ok(())
    }

    /// Where to go on. It stays among the keys of one first byte, which is of a hash: the engine's tombstones
    /// take time, too, and cannot be counted.
    fn step(
        &mut self,
        engine: &dyn Engine,
        database: u64,
        from: &[u8],
        mut credit: usize,
    ) -> Result<Option<Vec<u8>>, EngineError> {
        let (prefix, end) = cells_of(database);
        let mut next = from.first().unwrap_or(&0).checked_add(1).map(|byte| vec![byte]);
        let to = next.as_ref().map_or(end, |next| [&prefix[..], next].concat());
        engine.scan(Space::Data, &[&prefix, from].concat(), Some(&to), &mut |key, value| {
            if credit == 0 {
                next = Some(key[prefix.len()..].to_vec());
                return ControlFlow::Break(());
            }
            credit = credit.saturating_sub(CELL_BYTES + key.len() + value.len());
            self.add(key);
            ControlFlow::Continue(())
        })?;
        Ok(next)
    }

    /// `None` for the cells of other things than keys.
    fn place(&self, key: &[u8]) -> Option<(usize, u64)> {
        let hash = (key[0] == KEY).then(|| self.seed.hash(key))?;
        let bits = (0..4).fold(0, |bits, part| bits | 1 << (hash >> (6 * part) & 63));
        Some((((hash >> 32) as usize).checked_rem(self.words.len())?, bits))
    }
}

/// The database of a key's cell, and what follows.
fn split(key: &[u8]) -> Option<(u64, &[u8])> {
    let mut rest = key.strip_prefix(&[KEY])?;
    Some((take_number(&mut rest)?, rest))
}

/// With so many, one missing key in twenty is searched for.
const KEYS_PER_WORD: usize = 8;

/// A step of the scan takes about as long as the searches before it, and at most some milliseconds.
const MISSES_PER_STEP: usize = 16;
const MAX_MISSES: usize = 1024;
const BYTES_PER_MISS: usize = 4096;
const CELL_BYTES: usize = 512;
