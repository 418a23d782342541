//! [`Usage`]: when and how often keys were accessed, for the LRU and LFU policies.
//!
//! It is only in the leader's memory, so that reads need no log entry. Keys are known by a hash.

use hashbrown::HashTable;

#[derive(Default)]
pub(crate) struct Usage(HashTable<Entry>);

#[derive(Clone, Copy)]
struct Entry {
    hash: u64,
    /// The time of the last access in Unix milliseconds, above a byte for the frequency.
    state: u64,
}

impl Usage {
    /// The frequency grows logarithmically, as with Redis's default `lfu-log-factor`.
    pub fn touch(&mut self, hash: u64, now_ms: u64, rng: &mut fastrand::Rng) {
        if let Some(entry) = self.0.find_mut(hash, |entry| entry.hash == hash) {
            let frequency = entry.frequency(now_ms);
            let grows = rng.u64(..=10 * frequency.saturating_sub(INITIAL_FREQUENCY)) == 0;
            entry.state = now_ms << 8 | (frequency + u64::from(grows)).min(255);
            return;
        } else if self.0.len() >= MAX_KEYS {
            let mut states = Vec::from_iter(self.0.iter().map(|entry| entry.state));
            let median = *states.select_nth_unstable(MAX_KEYS / 2).1;
            self.0.retain(|entry| entry.state > median);
        }
        let entry = Entry { hash, state: now_ms << 8 | INITIAL_FREQUENCY };
        self.0.insert_unique(hash, entry, |entry| entry.hash);
    }

    pub fn remove(&mut self, hash: u64) {
        if let Ok(entry) = self.0.find_entry(hash, |entry| entry.hash == hash) {
            entry.remove();
        }
    }

    /// The time of the last access and the frequency.
    pub fn get(&self, hash: u64, now_ms: u64) -> Option<(u64, u64)> {
        let entry = self.0.find(hash, |entry| entry.hash == hash)?;
        Some((entry.state >> 8, entry.frequency(now_ms)))
    }
}

impl Entry {
    /// It falls by one for each minute without access.
    fn frequency(self, now_ms: u64) -> u64 {
        (self.state & 255).saturating_sub(now_ms.saturating_sub(self.state >> 8) / 60_000)
    }
}

/// A new key must not be the first to be evicted.
const INITIAL_FREQUENCY: u64 = 5;

/// About 70 MB. Beyond it, the less recently used half is dropped.
const MAX_KEYS: usize = 3_500_000;
