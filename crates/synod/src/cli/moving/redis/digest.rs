//! [`Comparison`]: compares two snapshots by a hash of each key's logical value.
//!
//! The hashes are partitioned into files by key, and one file at a time is compared in memory. What differs
//! even between Redis and its own replicas is left out: encodings, a HyperLogLog's cached count, and a
//! consumer group's times and counters.

use std::collections::HashMap;
use std::hash::{DefaultHasher, Hash, Hasher};
use std::mem;

use bytes::Bytes;
use serde::Serialize;
use synod_rdb::{Piece, Record, Value};

use super::dump::{Name, parse_database};
use super::record_file::RecordFile;
use crate::cli::import::shown;
use crate::cli::{Failure, Outcome};

pub struct Comparison {
    /// A record is a side, a database, a name, and the hashes of the value and the expiry time.
    files: Vec<RecordFile>,
    /// Keys and fields that expire before this time count as absent.
    cutoff_ms: u64,
    current: Digest,
}

#[derive(Clone, Copy)]
pub enum Side {
    Redis,
    Synod,
}

#[derive(Default, Serialize)]
pub struct Report {
    pub equal: bool,
    pub keys: u64,
    /// Keys that were not compared, because they are being copied again.
    pub changing: u64,
    /// Keys that Redis lacks because of its own eviction policy. They are no differences.
    pub evicted: u64,
    pub differences: u64,
    pub examples: Vec<String>,
    #[serde(skip)]
    pub only_in_synod: u64,
    #[serde(skip)]
    pub only_in_redis: u64,
    /// The keys that differ, up to [`MAX_LISTED_KEYS`].
    #[serde(skip)]
    pub names: Vec<Name>,
}

/// What a Redis that receives a copy has evicted.
#[derive(Clone, Copy, Default)]
pub struct Evictions {
    pub count: u64,
    /// Whether its policy spares keys without an expiry time.
    pub is_volatile: bool,
}

impl Report {
    /// Whether `names` has every difference.
    pub fn is_listed(&self) -> bool {
        self.names.len() as u64 == self.differences
    }
}

impl Comparison {
    pub fn new(cutoff_ms: u64) -> Result<Comparison, Failure> {
        let files = (0..FILES).map(|_| RecordFile::new()).collect::<Result<_, _>>()?;
        Ok(Comparison { files, cutoff_ms, current: Digest::default() })
    }

    pub fn take(&mut self, side: Side, record: &Record) -> Outcome {
        match record {
            Record::Piece(piece @ Piece { key, is_last, .. }) => {
                self.current.add_piece(piece, self.cutoff_ms);
                if !*is_last {
                    return Ok(());
                }
                let Digest { sum, count } = mem::take(&mut self.current);
                if count == 0 || key.expires_at.is_some_and(|at| at < self.cutoff_ms) {
                    return Ok(());
                }
                let hashes = [hash((sum, mem::discriminant(&piece.value))), hash(key.expires_at)];
                self.push(side as u8, key.database.to_string().as_bytes(), &key.name, hashes)
            }
            Record::Library(code) => {
                let name = code.split(|byte| *byte == b'\n').next().unwrap_or_default();
                self.push(side as u8, b"", name, [hash(code), 0])
            }
            _ => Ok(()),
        }
    }

    /// A difference in this key does not count.
    pub fn mark_changing(&mut self, database: &[u8], name: &[u8]) -> Outcome {
        self.push(2, database, name, [0; 2])
    }

    fn push(&mut self, side: u8, database: &[u8], name: &[u8], hashes: [u64; 2]) -> Outcome {
        let hashes = hashes.map(u64::to_le_bytes);
        let record: [&[u8]; 4] = [&[side], database, name, hashes.as_flattened()];
        self.files[(hash(name) % FILES) as usize].push(&record)
    }

    pub fn finish(self, evictions: Evictions) -> Result<Report, Failure> {
        let (mut report, no_expiry) = (Report::default(), hash(None::<u64>).to_le_bytes());
        for file in self.files {
            let mut keys = HashMap::<(Bytes, Bytes), [Option<[u8; 16]>; 3]>::new();
            file.read(&mut |record| {
                let sides = keys.entry((record[1].clone(), record[2].clone())).or_default();
                sides[usize::from(record[0][0])] = record[3].first_chunk().copied();
                Ok(())
            })?;
            for ((database, name), [redis, synod, changing]) in keys {
                let what = match (redis, synod) {
                    _ if redis == synod => {
                        report.keys += u64::from(redis.is_some() && !database.is_empty());
                        continue;
                    }
                    _ if changing.is_some() => {
                        report.changing += 1;
                        continue;
                    }
                    (None, Some(hashes))
                        if report.evicted < evictions.count
                            && !database.is_empty()
                            && !(evictions.is_volatile && hashes[8..] == no_expiry) =>
                    {
                        report.evicted += 1;
                        continue;
                    }
                    (None, _) => "only in Synod",
                    (_, None) => "only in Redis",
                    (Some(one), Some(other)) if one[..8] == other[..8] => "the expiry times differ",
                    _ => "the values differ",
                };
                report.differences += 1;
                report.only_in_synod += u64::from(redis.is_none());
                report.only_in_redis += u64::from(synod.is_none());
                if report.names.len() < MAX_LISTED_KEYS && !database.is_empty() {
                    // The name is a slice of a whole chunk of the file.
                    let name = Bytes::copy_from_slice(&name);
                    report.names.push((parse_database(&database)?, name));
                }
                if report.examples.len() < MAX_EXAMPLES {
                    report.examples.push(match database.is_empty() {
                        true => format!("library {}: {what}", shown(&name)),
                        false => format!("db {} key {}: {what}", shown(&database), shown(&name)),
                    });
                }
            }
        }
        report.examples.sort();
        Ok(Report { equal: report.differences == 0, ..report })
    }
}

/// A sum, so that it depends neither on the order of elements nor on their division into pieces.
#[derive(Default, Hash)]
pub struct Digest {
    sum: u64,
    count: u64,
}

impl Digest {
    fn add(&mut self, element: impl Hash) {
        self.sum = self.sum.wrapping_add(hash(element));
        self.count += 1;
    }

    pub fn add_piece(&mut self, piece: &Piece, cutoff_ms: u64) {
        match &piece.value {
            Value::String(bytes) => self.add(hyperloglog_registers(bytes).ok_or(bytes)),
            Value::List(items) => items.iter().for_each(|item| self.add((self.count, item))),
            Value::Set(members) => members.iter().for_each(|member| self.add(member)),
            Value::Hash(fields) => {
                for own in
                    fields.iter().filter(|own| own.expires_at.is_none_or(|at| at >= cutoff_ms))
                {
                    self.add((&own.name, &own.value, own.expires_at));
                }
            }
            Value::SortedSet(members) => {
                // The addition turns -0 into 0, as some of Redis's encodings do.
                members.iter().for_each(|(name, score)| self.add((name, (score + 0.0).to_bits())));
            }
            Value::Stream(stream) => {
                stream.entries.iter().for_each(|entry| self.add((entry.id, &entry.fields)));
                if piece.is_last {
                    self.add(stream.last_id);
                }
                for group in &stream.groups {
                    self.add((&group.name, group.last_id));
                    for pending in &group.pending {
                        self.add((&group.name, pending.id, &pending.consumer));
                    }
                }
            }
        }
    }
}

pub fn hash(value: impl Hash) -> u64 {
    let mut hasher = DefaultHasher::new();
    value.hash(&mut hasher);
    hasher.finish()
}

/// `None` for any other string.
fn hyperloglog_registers(string: &[u8]) -> Option<Vec<u8>> {
    let (header, mut body) = string.strip_prefix(b"HYLL")?.split_at_checked(12)?;
    let mut registers = Vec::new();
    while !body.is_empty() && registers.len() < REGISTERS {
        let first = *body.split_off_first()?;
        let (value, run) = match (header[0], first >> 6) {
            (0, _) => {
                let next = body.split_off(..2)?;
                let bits = u32::from_le_bytes([first, next[0], next[1], 0]);
                registers.extend([0, 6, 12, 18].map(|shift: u32| (bits >> shift) as u8 & 63));
                continue;
            }
            (1, 0) => (0, u16::from(first)),
            (1, 1) => (0, u16::from_be_bytes([first & 63, *body.split_off_first()?])),
            (1, _) => (((first >> 2) & 31) + 1, u16::from(first & 3)),
            _ => return None,
        };
        registers.resize(registers.len() + usize::from(run) + 1, value);
    }
    (body.is_empty() && registers.len() == REGISTERS).then_some(registers)
}

pub const MAX_LISTED_KEYS: usize = 10_000;
const FILES: u64 = 128;
const MAX_EXAMPLES: usize = 20;
const REGISTERS: usize = 16_384;

#[cfg(test)]
mod tests {
    use synod_rdb::Key;

    use super::*;

    fn is_equal(redis: &[Value], synod: &[Value]) -> bool {
        let mut comparison = Comparison::new(0).unwrap();
        for (side, values) in [(Side::Redis, redis), (Side::Synod, synod)] {
            for (index, value) in values.iter().cloned().enumerate() {
                let key = Key { database: 0, name: "k".into(), expires_at: None };
                let (is_first, is_last) = (index == 0, index + 1 == values.len());
                let piece = Record::Piece(Piece { key, value, is_first, is_last });
                comparison.take(side, &piece).unwrap();
            }
        }
        comparison.finish(Evictions::default()).unwrap().equal
    }

    #[test]
    fn a_missing_key_counts_as_evicted_only_if_the_policy_and_the_count_allow_it() {
        for (count, is_volatile, evicted) in
            [(0, false, 0), (1, false, 1), (9, false, 3), (9, true, 1)]
        {
            let mut comparison = Comparison::new(0).unwrap();
            for (name, expires_at) in [("a", None), ("b", None), ("c", Some(1))] {
                let key = Key { database: 0, name: name.into(), expires_at };
                let piece =
                    Piece { key, value: Value::String("v".into()), is_first: true, is_last: true };
                comparison.take(Side::Synod, &Record::Piece(piece)).unwrap();
            }
            let report = comparison.finish(Evictions { count, is_volatile }).unwrap();
            assert_eq!((report.evicted, report.differences), (evicted, 3 - evicted));
        }
    }

    #[test]
    fn values_are_compared_by_content_and_not_by_encoding() {
        let list = |items: &'static str| Value::List(items.split(' ').map(Bytes::from).collect());
        let set = |items: &'static str| Value::Set(items.split(' ').map(Bytes::from).collect());
        assert!(is_equal(&[list("a b"), list("c")], &[list("a"), list("b c")]));
        assert!(is_equal(&[set("a b")], &[set("b a")]));
        assert!(!is_equal(&[list("a b")], &[list("b a")]));
        assert!(!is_equal(&[], &[set("a")]));
        let counter = |encoding: u8, body: &[u8]| {
            [Value::String([&b"HYLL"[..], &[encoding; 12], body].concat().into())]
        };
        let (sparse, mut dense) = (counter(1, &[0x84, 0x7f, 0xfe]), vec![0; 12_288]);
        assert!(!is_equal(&sparse, &counter(0, &dense)));
        dense[0] = 2;
        assert!(is_equal(&sparse, &counter(0, &dense)));
    }
}
