//! The watched keys that have not been modified. A missing key counts as modified, so eviction only causes
//! a retry, and clients need not unregister.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_resp::partition::DbKey;

#[derive(Default)]
pub(crate) struct Watches {
    /// The counts of its first `WATCH` and of its last.
    keys: BTreeMap<DbKey, (u64, u64)>,
    bytes: usize,
    pub count: u64,
}

impl Watches {
    pub fn add(&mut self, db: u32, name: &[u8]) {
        self.count += 1;
        let counts = self.keys.entry((db, Bytes::copy_from_slice(name))).or_insert_with(|| {
            self.bytes += cost(name);
            (self.count, 0)
        });
        counts.1 = self.count;
        if self.bytes > MAX_BYTES {
            let mut lasts = Vec::from_iter(self.keys.values().map(|counts| counts.1));
            let median = *lasts.select_nth_unstable(self.keys.len() / 2).1;
            self.keys.retain(|_, counts| counts.1 >= median);
            self.bytes = self.keys.keys().map(|key| cost(&key.1)).sum();
        }
    }

    pub fn on_written(&mut self, key: &DbKey) {
        if self.keys.remove(key).is_some() {
            self.bytes -= cost(&key.1);
        }
    }

    pub fn is_unmodified_since(&self, key: &DbKey, count: u64) -> bool {
        self.keys.get(key).is_some_and(|(first, _)| *first <= count)
    }

    pub fn names_in(&self, db: u32) -> Vec<Bytes> {
        let own = self.keys.range((db, Bytes::new())..(db + 1, Bytes::new()));
        own.map(|(key, _)| key.1.clone()).collect()
    }
}

fn cost(name: &[u8]) -> usize {
    name.len() + 96
}

const MAX_BYTES: usize = 32 * 1024 * 1024;
