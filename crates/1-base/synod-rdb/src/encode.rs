//! Writes a value in the plainest encoding of its type: a Redis that reads it packs it as it likes.

use std::collections::BTreeMap;

use bytes::Bytes;

use crate::format::{self, ENTRY_SAME_NAMES};
use crate::listpack::Builder;
use crate::{Dialect, Field, Group, Stream, StreamEntry, StreamId, Value};

/// Entries in a node of a stream, as Redis has it by default.
pub const NODE_ENTRIES: usize = 100;

/// Its type in one byte, then the value.
pub fn encode(value: &Value, dialect: Dialect) -> Vec<u8> {
    let mut out = Output(Vec::new(), dialect);
    match value {
        Value::String(bytes) => {
            out.begin(format::STRING, bytes.len());
            out.0.extend_from_slice(bytes);
        }
        Value::List(items) => out.strings(format::LIST, items),
        Value::Set(members) => out.strings(format::SET, members),
        Value::Hash(fields) => out.hash(fields),
        Value::SortedSet(members) => {
            out.begin(format::ZSET_2, members.len());
            members.iter().for_each(|(member, score)| out.scored(member, *score));
        }
        Value::Stream(stream) => out.stream(stream),
    }
    out.0
}

#[derive(Debug, Default)]
pub struct Output(pub Vec<u8>, pub Dialect);

impl Output {
    fn begin(&mut self, rdb_type: u8, length: usize) {
        self.0.push(rdb_type);
        self.length(length);
    }

    fn length(&mut self, length: usize) {
        self.number(length as u64);
    }

    pub fn number(&mut self, number: u64) {
        let bytes = number.to_be_bytes();
        let (first, rest) = match number {
            0..0x40 => (bytes[7], &bytes[8..]),
            0x40..0x4000 => (0x40 | bytes[6], &bytes[7..]),
            0x4000..=0xffff_ffff => (0x80, &bytes[4..]),
            _ => (0x81, &bytes[..]),
        };
        self.0.push(first);
        self.0.extend_from_slice(rest);
    }

    pub fn string(&mut self, bytes: &[u8]) {
        self.length(bytes.len());
        self.0.extend_from_slice(bytes);
    }

    fn id(&mut self, id: StreamId) {
        self.number(id.ms);
        self.number(id.seq);
    }

    fn strings(&mut self, rdb_type: u8, items: &[Bytes]) {
        self.begin(rdb_type, items.len());
        items.iter().for_each(|item| self.string(item));
    }

    fn hash(&mut self, fields: &[Field]) {
        let earliest = fields.iter().filter_map(|field| field.expires_at).min();
        self.0.push(if earliest.is_some() { self.1.hash_type() } else { format::HASH });
        self.earliest(earliest);
        self.length(fields.len());
        fields.iter().for_each(|field| self.field(field, earliest));
    }

    /// In Redis, the times of a hash's fields count from this.
    pub fn earliest(&mut self, earliest: Option<u64>) {
        if let (Some(earliest), Dialect::Redis) = (earliest, self.1) {
            self.0.extend(earliest.to_le_bytes());
        }
    }

    pub fn field(&mut self, field: &Field, earliest: Option<u64>) {
        if let (Some(earliest), Dialect::Redis) = (earliest, self.1) {
            self.number(field.expires_at.map_or(0, |at| (at - earliest).saturating_add(1)));
        }
        self.string(&field.name);
        self.string(&field.value);
        if let (Some(_), Dialect::Valkey) = (earliest, self.1) {
            self.0.extend(field.expires_at.unwrap_or(u64::MAX).to_le_bytes());
        }
    }

    pub fn scored(&mut self, member: &[u8], score: f64) {
        self.string(member);
        self.0.extend(score.to_le_bytes());
    }

    fn stream(&mut self, stream: &Stream) {
        self.begin(format::STREAM_2, stream.entries.len().div_ceil(NODE_ENTRIES));
        self.stream_nodes(&stream.entries);
        self.stream_end(stream, stream.entries.len() as u64);
    }

    pub fn stream_nodes(&mut self, entries: &[StreamEntry]) {
        for entries in entries.chunks(NODE_ENTRIES) {
            self.string(&raw_id(entries[0].id));
            self.string(&node(&entries[0], entries));
        }
    }

    /// Of the stream's entries, only the first is used.
    pub fn stream_end(&mut self, stream: &Stream, length: u64) {
        self.number(length);
        self.id(stream.last_id);
        self.id(stream.entries.first().map(|entry| entry.id).unwrap_or_default());
        self.id(stream.max_deleted_id);
        self.number(stream.entries_added);
        self.length(stream.groups.len());
        stream.groups.iter().for_each(|group| self.group(group));
    }

    fn group(&mut self, group: &Group) {
        self.string(&group.name);
        self.id(group.last_id);
        self.number(group.entries_read.unwrap_or(u64::MAX));
        self.length(group.pending.len());
        let mut claims: BTreeMap<&[u8], Vec<StreamId>> = BTreeMap::new();
        for pending in &group.pending {
            self.0.extend(raw_id(pending.id));
            self.0.extend(pending.delivered_at.to_le_bytes());
            self.number(pending.deliveries);
            claims.entry(&pending.consumer).or_default().push(pending.id);
        }
        self.length(group.consumers.len());
        for consumer in &group.consumers {
            self.string(&consumer.name);
            self.0.extend(consumer.seen_at.to_le_bytes());
            let ids = claims.remove(&consumer.name[..]).unwrap_or_default();
            self.length(ids.len());
            self.0.extend(ids.into_iter().flat_map(raw_id));
        }
    }
}

/// Entries by how they differ from the first.
fn node(first: &StreamEntry, entries: &[StreamEntry]) -> Vec<u8> {
    let mut pack = Builder::default();
    let (live, deleted) = (entries.len(), 0);
    for count in [live, deleted, first.fields.len()] {
        pack.number(count as i64);
    }
    names(first).for_each(|name| pack.string(name));
    pack.number(0);
    for entry in entries {
        let (start, is_alike) = (pack.count, names(entry).eq(names(first)));
        pack.number(if is_alike { ENTRY_SAME_NAMES } else { 0 });
        pack.number(entry.id.ms.wrapping_sub(first.id.ms) as i64);
        pack.number(entry.id.seq.wrapping_sub(first.id.seq) as i64);
        if !is_alike {
            pack.number(entry.fields.len() as i64);
        }
        for (name, value) in &entry.fields {
            if !is_alike {
                pack.string(name);
            }
            pack.string(value);
        }
        pack.number((pack.count - start) as i64);
    }
    pack.finish()
}

fn names(entry: &StreamEntry) -> impl Iterator<Item = &Bytes> {
    entry.fields.iter().map(|(name, _)| name)
}

fn raw_id(id: StreamId) -> [u8; 16] {
    (u128::from(id.ms) << 64 | u128::from(id.seq)).to_be_bytes()
}
