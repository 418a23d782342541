//! [`Group`]: a consumer group, in the second tree of its stream. Nothing is counted but by ranks.
//!
//! | Key | Value |
//! |---|---|
//! | `GROUPS` name | its number, last id, entries read |
//! | `PARTS` number `CONSUMERS` name | when it was seen |
//! | `PARTS` number `PENDING` id | [`Delivery`] |
//! | `PARTS` number `OWNED` length, name, id | nothing |
//! | `PARTS` number `ACTIVE` name | when it last got an entry, unless that is when it was seen |

use std::ops::Range;

use bytes::Bytes;
use synod_base::{Wire, wire};

use super::id::{EVERY_ID, Id, Interval, first_of, ranks_of};
use super::stream::Stream;
use crate::db::{Db, EventClass};
use crate::error::{Result, corruption};
use crate::patch::put_varint;
use crate::tree::{Item, Tree};

const GROUPS: u8 = 1;
const PARTS: u8 = 2;

const CONSUMERS: u8 = 0;
const PENDING: u8 = 1;
const OWNED: u8 = 2;
const ACTIVE: u8 = 3;

/// A consumer that polls without getting entries causes at most one log write in this time.
const SEEN_INTERVAL_MS: u64 = 1000;

pub(super) struct Group {
    metadata: Tree,
    number: u64,
    pub name: Bytes,
    pub last_id: Id,
    pub entries_read: Option<u64>,
}

/// Of an entry that is not acknowledged yet.
pub(super) struct Delivery {
    pub consumer: Bytes,
    pub at: u64,
    pub count: u64,
}

wire!(struct Delivery { consumer, at, count });

impl Delivery {
    pub fn idle(&self, db: &Db) -> u64 {
        db.now().saturating_sub(self.at)
    }
}

impl Stream {
    pub fn group(&self, db: &mut Db, name: &Bytes) -> Result<Option<Group>> {
        db.charge(name.len())?;
        let value = self.metadata.get(db, &[&[GROUPS], &name[..]].concat())?;
        value.map(|value| self.read_group(name.clone(), value)).transpose()
    }

    pub fn groups(&self, db: &mut Db) -> Result<Vec<Group>> {
        let ranks = self.group_ranks(db)?;
        let items = self.metadata.items(db, ranks)?.into_iter();
        items.map(|item| self.read_group(item.key.slice(1..), item.value)).collect()
    }

    pub fn group_count(&self, db: &mut Db) -> Result<u64> {
        self.group_ranks(db).map(size)
    }

    /// No group of that name may exist.
    pub fn add_group(
        &mut self,
        db: &mut Db,
        name: Bytes,
        last_id: Id,
        entries_read: Option<u64>,
    ) -> Result<Group> {
        let (metadata, number) = (self.metadata, self.counters.groups_created);
        self.counters.groups_created += 1;
        self.save(db)?;
        let group = Group { metadata, number, name, last_id, entries_read };
        group.save(db).map(|()| group)
    }

    fn group_ranks(&self, db: &mut Db) -> Result<Range<u64>> {
        Ok(self.metadata.rank(db, &[GROUPS])?..self.metadata.rank(db, &[PARTS])?)
    }

    fn read_group(&self, name: Bytes, value: Bytes) -> Result<Group> {
        let (number, (last_id, entries_read)) = Wire::from_bytes(value)?;
        Ok(Group { metadata: self.metadata, number, name, last_id, entries_read })
    }
}

impl Group {
    /// With its stream, if there are both.
    pub fn open(db: &mut Db, key: &Bytes, name: &Bytes) -> Result<Option<(Stream, Group)>> {
        let Some(stream) = Stream::open(db, key)? else { return Ok(None) };
        Ok(stream.group(db, name)?.map(|group| (stream, group)))
    }

    pub fn save(&self, db: &mut Db) -> Result<()> {
        let value = (self.number, (self.last_id, self.entries_read)).to_bytes();
        self.metadata.put(db, &[&[GROUPS], &self.name[..]].concat(), &value).map(drop)
    }

    pub fn destroy(self, db: &mut Db) -> Result<()> {
        let ranks = self.parts(db, CONSUMERS, ACTIVE)?;
        self.metadata.remove_ranks(db, ranks)?;
        self.metadata.remove(db, &[&[GROUPS], &self.name[..]].concat()).map(drop)
    }

    /// By their names, each with when it was seen.
    pub fn consumers(&self, db: &mut Db) -> Result<Vec<(Bytes, u64)>> {
        let (ranks, prefix) = (self.parts(db, CONSUMERS, CONSUMERS)?, self.key(CONSUMERS, &[]));
        let read = |item: Item| Ok((item.key.slice(prefix.len()..), u64::from_bytes(item.value)?));
        self.metadata.items(db, ranks)?.into_iter().map(read).collect()
    }

    pub fn consumer_count(&self, db: &mut Db) -> Result<u64> {
        self.parts(db, CONSUMERS, CONSUMERS).map(size)
    }

    /// `None` if there is no such consumer.
    pub fn seen_at(&self, db: &mut Db, name: &[u8]) -> Result<Option<u64>> {
        Ok(self.metadata.get(db, &self.key(CONSUMERS, name))?.map(u64::from_bytes).transpose()?)
    }

    /// When a consumer last got an entry, if ever.
    pub fn active_at(&self, db: &mut Db, name: &[u8]) -> Result<Option<u64>> {
        match self.metadata.get(db, &self.key(ACTIVE, name))? {
            Some(value) => Ok(Wire::from_bytes(value)?),
            None => self.seen_at(db, name),
        }
    }

    /// Whether it is new.
    pub fn put_consumer(&self, db: &mut Db, name: &[u8], seen_at: u64) -> Result<bool> {
        db.charge(name.len())?;
        Ok(self.metadata.put(db, &self.key(CONSUMERS, name), &seen_at.to_bytes())?.is_none())
    }

    /// Updates a consumer's times, creating it if needed. It is active if it has got entries.
    pub fn touch_consumer(
        &self,
        db: &mut Db,
        key: &Bytes,
        consumer: &[u8],
        is_active: bool,
    ) -> Result<()> {
        if is_active {
            self.metadata.remove(db, &self.key(ACTIVE, consumer))?;
        } else if self
            .seen_at(db, consumer)?
            .is_some_and(|at| at.abs_diff(db.now()) < SEEN_INTERVAL_MS)
        {
            return Ok(());
        } else {
            let active_at = self.active_at(db, consumer)?;
            self.metadata.put(db, &self.key(ACTIVE, consumer), &active_at.to_bytes())?;
        }
        if self.put_consumer(db, consumer, db.now())? {
            db.notify(key, EventClass::Stream, "xgroup-createconsumer");
        }
        Ok(())
    }

    /// How many entries it had pending, if it was there.
    pub fn remove_consumer(&self, db: &mut Db, name: &[u8]) -> Result<Option<u64>> {
        let owned = self.pending_ranks(db, Some(name), EVERY_ID)?;
        let items = self.metadata.items(db, owned.clone())?;
        self.metadata.remove_ranks(db, owned.clone())?;
        for item in items {
            self.metadata.remove(db, &self.key(PENDING, &Id::of_key(&item.key).key()))?;
        }
        self.metadata.remove(db, &self.key(ACTIVE, name))?;
        Ok(self.metadata.remove(db, &self.key(CONSUMERS, name))?.map(|_| size(owned)))
    }

    pub fn delivery(&self, db: &mut Db, id: Id) -> Result<Option<Delivery>> {
        let value = self.metadata.get(db, &self.key(PENDING, &id.key()))?;
        Ok(value.map(Delivery::from_bytes).transpose()?)
    }

    /// Assigns a pending entry, removing it from its previous owner.
    pub fn deliver(&self, db: &mut Db, id: Id, delivery: &Delivery) -> Result<()> {
        if let Some(old) =
            self.metadata.put(db, &self.key(PENDING, &id.key()), &delivery.to_bytes())?
        {
            let owner = Delivery::from_bytes(old)?.consumer;
            if owner == delivery.consumer {
                return Ok(());
            }
            self.disown(db, &owner, id)?;
        }
        self.metadata.put(db, &self.owned(&delivery.consumer, &id.key()), &[]).map(drop)
    }

    /// Whether it was pending.
    pub fn acknowledge(&self, db: &mut Db, id: Id) -> Result<bool> {
        let Some(old) = self.metadata.remove(db, &self.key(PENDING, &id.key()))? else {
            return Ok(false);
        };
        self.disown(db, &Delivery::from_bytes(old)?.consumer, id)?;
        Ok(true)
    }

    /// Makes an entry claimable at once. Such entries belong to a consumer without a name that was never
    /// seen, which exists only while it has some.
    pub fn release(&self, db: &mut Db, id: Id, count: u64) -> Result<()> {
        if self.seen_at(db, b"")?.is_none() {
            self.put_consumer(db, b"", 0)?;
        }
        self.deliver(db, id, &Delivery { consumer: Bytes::new(), at: 0, count })
    }

    fn disown(&self, db: &mut Db, owner: &[u8], id: Id) -> Result<()> {
        self.metadata.remove(db, &self.owned(owner, &id.key()))?;
        if owner.is_empty()
            && self.seen_at(db, owner)? == Some(0)
            && self.pending_count(db, Some(owner))? == 0
        {
            self.remove_consumer(db, owner)?;
        }
        Ok(())
    }

    /// Of one consumer or of all, here and below.
    pub fn pending_count(&self, db: &mut Db, consumer: Option<&[u8]>) -> Result<u64> {
        self.pending_ranks(db, consumer, EVERY_ID).map(size)
    }

    /// The first pending entries that meet the minimum idle time.
    pub fn pending(
        &self,
        db: &mut Db,
        consumer: Option<&[u8]>,
        ids: Interval,
        count: u64,
        idle: u64,
    ) -> Result<Vec<(Id, Delivery)>> {
        let ranks = self.pending_ranks(db, consumer, ids)?;
        let ranks = if idle == 0 { first_of(ranks, count) } else { ranks };
        let (mut walk, mut found) = (self.metadata.walk(ranks, false), Vec::new());
        while (found.len() as u64) < count
            && let Some(item) = walk.next(db)?
        {
            let id = Id::of_key(&item.key);
            let delivery = match consumer {
                Some(_) => self
                    .delivery(db, id)?
                    .ok_or_else(|| corruption("a pending stream entry is missing"))?,
                None => Delivery::from_bytes(item.value)?,
            };
            if delivery.idle(db) >= idle {
                found.push((id, delivery));
            }
        }
        Ok(found)
    }

    /// The lowest and the highest id that is pending.
    pub fn pending_ends(&self, db: &mut Db) -> Result<Option<Interval>> {
        let ranks = self.pending_ranks(db, None, EVERY_ID)?;
        if ranks.is_empty() {
            return Ok(None);
        }
        let ends = self.metadata.at(db, ranks.start)?.zip(self.metadata.at(db, ranks.end - 1)?);
        Ok(ends.map(|(first, last)| (Id::of_key(&first.key), Id::of_key(&last.key))))
    }

    fn pending_ranks(&self, db: &mut Db, of: Option<&[u8]>, ids: Interval) -> Result<Range<u64>> {
        let prefix = of.map_or_else(|| self.key(PENDING, &[]), |name| self.owned(name, &[]));
        ranks_of(db, self.metadata, &prefix, ids)
    }

    fn parts(&self, db: &mut Db, first: u8, last: u8) -> Result<Range<u64>> {
        let start = self.metadata.rank(db, &self.key(first, &[]))?;
        Ok(start..self.metadata.rank(db, &self.key(last + 1, &[]))?)
    }

    fn key(&self, part: u8, rest: &[u8]) -> Vec<u8> {
        let mut key = vec![PARTS];
        put_varint(&mut key, self.number);
        [&key, &[part][..], rest].concat()
    }

    fn owned(&self, consumer: &[u8], rest: &[u8]) -> Vec<u8> {
        let mut key = self.key(OWNED, &[]);
        put_varint(&mut key, consumer.len() as u64);
        [&key, consumer, rest].concat()
    }
}

fn size(ranks: Range<u64>) -> u64 {
    ranks.end - ranks.start
}
