//! The names of changed keys, for `synod move back`.
//!
//! They are only in this leader's memory, and only while somebody asks for them. A cursor that is not among
//! them gets a gap. Unlike in the invalidations of client-side caching, a key has its database and is listed
//! once, and changes to consumer groups count.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_resp::moving::{ChangeCursor, Changes};
use synod_resp::partition::DbKey;

use super::Db;

#[derive(Default)]
pub(crate) struct ChangedKeys {
    epoch: u64,
    /// The changes up to this number are forgotten.
    start: u64,
    end: u64,
    /// Each key by the number of its last change, and the reverse.
    keys: BTreeMap<u64, DbKey>,
    numbers: BTreeMap<DbKey, u64>,
    bytes: usize,
    polled_at_ms: u64,
}

impl ChangedKeys {
    pub fn add(&mut self, db: u32, name: &Bytes) {
        self.end += 1;
        let old = self.numbers.get_mut(&(db, name.clone()));
        let old = old.and_then(|number| self.keys.remove(&std::mem::replace(number, self.end)));
        let key = old.unwrap_or_else(|| {
            // The name is a slice of a whole batch.
            let key = (db, Bytes::copy_from_slice(name));
            self.numbers.insert(key.clone(), self.end);
            self.bytes += cost(&key);
            key
        });
        self.keys.insert(self.end, key);
        while self.bytes > MAX_BYTES
            && let Some((number, oldest)) = self.keys.pop_first()
        {
            self.numbers.remove(&oldest);
            self.bytes -= cost(&oldest);
            self.start = number;
        }
    }
}

impl Db {
    pub fn changes_after(&mut self, after: ChangeCursor) -> Changes {
        let now = self.now();
        let list = self
            .changed_keys
            .get_or_insert_with(|| ChangedKeys { epoch: self.rng.u64(1..), ..Default::default() });
        list.polled_at_ms = now;
        let has_gap = after.epoch != list.epoch || !(list.start..=list.end).contains(&after.number);
        let mut number = if has_gap { list.end } else { after.number };
        let (mut keys, mut bytes) = (Vec::new(), 0);
        for (own, key) in list.keys.range(number + 1..) {
            if bytes > ANSWER_BYTES {
                break;
            }
            (number, bytes) = (*own, bytes + cost(key));
            keys.push(key.clone());
        }
        let next = ChangeCursor { epoch: list.epoch, number };
        Changes { next, has_gap, has_more: number < list.end, keys }
    }

    /// At the end of a command.
    #[inline]
    pub fn list_written_keys(&mut self) {
        let now = self.now();
        let Some(list) = &mut self.changed_keys else { return };
        if self.is_flushed || now.abs_diff(list.polled_at_ms) > READER_TIMEOUT_MS {
            self.changed_keys = None;
        } else {
            self.written.iter().for_each(|(db, name)| list.add(*db, name));
        }
    }
}

fn cost(key: &DbKey) -> usize {
    ENTRY_BYTES + key.1.len()
}

/// A key's share of the two maps.
const ENTRY_BYTES: usize = 192;
const ANSWER_BYTES: usize = 1024 * 1024;
const MAX_BYTES: usize = 32 * 1024 * 1024;
const READER_TIMEOUT_MS: u64 = 5 * 60 * 1000;
