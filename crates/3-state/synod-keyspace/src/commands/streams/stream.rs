//! [`Stream`]: its first tree has the entries by their ids; its second has [`Counters`] and the groups.

use bytes::Bytes;
use synod_base::{Wire, wire};
use synod_resp::Reply;

use super::id::{EVERY_ID, Id, Interval, first_of, ranks_of};
use crate::db::{Db, Object};
use crate::error::{Result, corruption};
use crate::kind::Kind;
use crate::patch::{put_varint, take_varint};
use crate::store::ELEMENT_COST;
use crate::tree::Tree;

/// Their key in the second tree.
const COUNTERS: &[u8] = &[0];

#[derive(Clone, Copy, Default)]
pub(super) struct Counters {
    pub last_id: Id,
    /// The highest that `XDEL` took.
    pub deleted_id: Id,
    pub added: u64,
    pub groups_created: u64,
}

wire!(struct Counters { last_id, deleted_id, added, groups_created });

pub(super) struct Stream {
    pub entries: Tree,
    pub metadata: Tree,
    pub counters: Counters,
}

pub(super) struct Entry {
    pub id: Id,
    /// Names and values in turn.
    pub words: Vec<Bytes>,
}

impl Stream {
    pub fn open(db: &mut Db, name: &Bytes) -> Result<Option<Stream>> {
        db.open(name, Kind::Stream)?.map(|object| Stream::of(db, object)).transpose()
    }

    pub fn create_key(db: &mut Db, name: &Bytes) -> Result<Stream> {
        db.create_key(name, Kind::Stream).and_then(|object| Stream::of(db, object))
    }

    pub fn of(db: &mut Db, object: Object) -> Result<Stream> {
        let (entries, metadata) = (object.tree(), object.second_tree());
        let counters = metadata.get(db, COUNTERS)?.map(Counters::from_bytes).transpose()?;
        Ok(Stream { entries, metadata, counters: counters.unwrap_or_default() })
    }

    /// After a change of its counters.
    pub fn save(&self, db: &mut Db) -> Result<()> {
        self.metadata.put(db, COUNTERS, &self.counters.to_bytes()).map(drop)
    }

    /// The id must be above all that it has.
    pub fn append(&self, db: &mut Db, id: Id, words: &[Bytes]) -> Result<()> {
        let mut value = Vec::with_capacity(words.iter().map(|word| word.len() + 2).sum());
        for word in words {
            put_varint(&mut value, word.len() as u64);
            value.extend_from_slice(word);
        }
        self.entries.put(db, &id.key(), &value).map(drop)
    }

    /// Whether the entry existed. The caller saves the counters.
    pub fn delete(&mut self, db: &mut Db, id: Id) -> Result<bool> {
        let existed = self.entries.remove(db, &id.key())?.is_some();
        if existed {
            self.counters.deleted_id = self.counters.deleted_id.max(id);
        }
        Ok(existed)
    }

    pub fn entry(&self, db: &mut Db, id: Id) -> Result<Option<Entry>> {
        self.entries.get(db, &id.key())?.map(|value| Entry::read(db, id, &value)).transpose()
    }

    pub fn oldest(&self, db: &mut Db, ids: Interval, count: u64) -> Result<Vec<Entry>> {
        let ranks = first_of(ranks_of(db, self.entries, &[], ids)?, count);
        let items = self.entries.items(db, ranks)?;
        items.iter().map(|item| Entry::read(db, Id::of_key(&item.key), &item.value)).collect()
    }

    /// The newest first.
    pub fn newest(&self, db: &mut Db, ids: Interval, count: u64) -> Result<Vec<Entry>> {
        let mut ranks = ranks_of(db, self.entries, &[], ids)?;
        ranks.start = ranks.start.max(ranks.end.saturating_sub(count));
        let items = self.entries.items(db, ranks)?;
        items.iter().rev().map(|item| Entry::read(db, Id::of_key(&item.key), &item.value)).collect()
    }

    pub fn after(&self, db: &mut Db, id: Id, count: u64) -> Result<Vec<Entry>> {
        id.next().map_or(Ok(Vec::new()), |first| self.oldest(db, (first, Id::MAX), count))
    }

    pub fn last(&self, db: &mut Db) -> Result<Option<Entry>> {
        Ok(self.newest(db, EVERY_ID, 1)?.pop())
    }

    pub fn extent(&self, db: &mut Db) -> Result<Extent> {
        let first_id = self.entries.at(db, 0)?.map_or(Id::ZERO, |item| Id::of_key(&item.key));
        Ok(Extent { first_id, length: self.entries.len(db)?, counters: self.counters })
    }
}

impl Entry {
    pub fn read(db: &mut Db, id: Id, value: &Bytes) -> Result<Entry> {
        let (mut rest, mut words) = (&value[..], Vec::new());
        while !rest.is_empty() {
            db.charge(ELEMENT_COST)?;
            let word = take_varint(&mut rest).and_then(|length| rest.split_off(..length as usize));
            words.push(
                value.slice_ref(word.ok_or_else(|| corruption("cannot decode a stream entry"))?),
            );
        }
        Ok(Entry { id, words })
    }
}

impl From<Entry> for Reply {
    fn from(entry: Entry) -> Reply {
        Reply::Array(vec![entry.id.into(), Reply::array(entry.words)])
    }
}

/// The inputs for a group's lag. Ranks could always give it, but it is reported only when Redis would know
/// it.
pub(super) struct Extent {
    pub first_id: Id,
    pub length: u64,
    counters: Counters,
}

impl Extent {
    /// A group's count of read entries after it has advanced from one ID to the next.
    pub fn read_after(&self, from: Id, to: Id, counted: Option<u64>) -> Option<u64> {
        let counted = counted.filter(|_| from >= self.first_id && !self.has_hole_from(from));
        counted.map(|read| read + 1).or_else(|| self.added_until(to))
    }

    /// Negative if a client has said that more was read than added.
    pub fn lag(&self, id: Id, counted: Option<u64>) -> Option<i64> {
        let counted = counted.filter(|_| self.counters.added > 0 && !self.has_hole_from(id));
        Some(self.counters.added.wrapping_sub(counted.or_else(|| self.added_until(id))?) as i64)
    }

    fn has_hole_from(&self, id: Id) -> bool {
        self.length > 0 && self.counters.deleted_id != Id::ZERO && self.counters.deleted_id >= id
    }

    /// How many entries were ever added up to this ID, if the counters show it.
    fn added_until(&self, id: Id) -> Option<u64> {
        let Counters { last_id, deleted_id, added, .. } = self.counters;
        if added == 0 || id == last_id || (self.length == 0 && id < last_id) {
            return Some(added);
        }
        let is_known = id <= self.first_id
            && !self.has_hole_from(self.first_id)
            && (id == Id::ZERO || id >= deleted_id);
        is_known.then(|| added.saturating_sub(self.length) + u64::from(id == self.first_id))
    }
}
