//! What a key of Redis holds, whichever way it was encoded.

use std::fmt;

use bytes::Bytes;

/// A whole value. A collection other than a stream is never empty, and no member or field is there twice.
#[derive(Clone, Debug, PartialEq)]
pub enum Value {
    /// Also a bitmap or a HyperLogLog.
    String(Bytes),
    /// From head to tail.
    List(Vec<Bytes>),
    /// In any order.
    Set(Vec<Bytes>),
    /// In any order.
    Hash(Vec<Field>),
    /// Members with their scores, in any order. No score is NaN.
    SortedSet(Vec<(Bytes, f64)>),
    /// Entries, and who has read them.
    Stream(Stream),
}

impl Value {
    /// Whether it is a collection without elements, which no key holds. Strings and streams may be empty.
    pub fn is_empty_collection(&self) -> bool {
        !matches!(self, Value::String(_) | Value::Stream(_)) && self.length() == 0
    }

    /// The bytes of a string, the elements of anything else.
    pub fn length(&self) -> usize {
        match self {
            Value::String(bytes) => bytes.len(),
            Value::List(items) | Value::Set(items) => items.len(),
            Value::Hash(fields) => fields.len(),
            Value::SortedSet(members) => members.len(),
            Value::Stream(stream) => stream.entries.len(),
        }
    }
}

/// One field of a hash.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct Field {
    pub name: Bytes,
    pub value: Bytes,
    /// In Unix milliseconds. It may be past: this crate has no clock.
    pub expires_at: Option<u64>,
}

/// The id of an entry of a stream, shown as `ms-seq`.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq, PartialOrd, Ord, Hash)]
pub struct StreamId {
    pub ms: u64,
    pub seq: u64,
}

impl fmt::Display for StreamId {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{}-{}", self.ms, self.seq)
    }
}

/// A stream, which may have no entries.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Stream {
    /// By ascending id.
    pub entries: Vec<StreamEntry>,
    /// The greatest id given out: no entry's is greater.
    pub last_id: StreamId,
    /// The greatest id that `XDEL` took, or `0-0`.
    pub max_deleted_id: StreamId,
    /// How many entries it ever had.
    pub entries_added: u64,
    /// Names are unique.
    pub groups: Vec<Group>,
}

/// One entry of a stream.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct StreamEntry {
    /// Above `0-0`.
    pub id: StreamId,
    /// Names and values: at least one pair.
    pub fields: Vec<(Bytes, Bytes)>,
}

/// A consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Group {
    pub name: Bytes,
    /// The last id delivered.
    pub last_id: StreamId,
    /// How many entries it has read, where that is known.
    pub entries_read: Option<u64>,
    /// By ascending id. The entry itself may be gone from the stream.
    pub pending: Vec<Pending>,
    /// Names are unique.
    pub consumers: Vec<Consumer>,
}

/// An entry that was delivered and not acknowledged.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Pending {
    pub id: StreamId,
    /// The name of one of the group's consumers.
    pub consumer: Bytes,
    /// The last delivery, in Unix milliseconds.
    pub delivered_at: u64,
    /// How often it was delivered.
    pub deliveries: u64,
}

/// A member of a consumer group.
#[derive(Clone, Debug, Default, PartialEq, Eq)]
pub struct Consumer {
    pub name: Bytes,
    /// When it last asked, in Unix milliseconds.
    pub seen_at: u64,
}
