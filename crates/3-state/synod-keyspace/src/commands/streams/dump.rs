//! A stream in Redis's own form, for `DUMP`, `RESTORE` and RDB files.

use std::ops::Range;

use bytes::Bytes;
use synod_rdb::{self as rdb, Consumer, Pending, StreamEntry, StreamId};

use super::group::{Delivery, Group};
use super::id::{EVERY_ID, Id};
use super::stream::{Entry, Stream};
use super::syntax::ALL;
use crate::db::{Db, Object};
use crate::error::Result;
use crate::tree::Item;

/// The stream with its first `count` entries.
pub(crate) fn export(db: &mut Db, object: Object, count: u64) -> Result<rdb::Stream> {
    let stream = Stream::of(db, object)?;
    let groups = stream.groups(db)?.into_iter().map(|group| export_group(db, group));
    Ok(rdb::Stream {
        groups: groups.collect::<Result<_>>()?,
        entries: export_entries(db, object, 0..count)?,
        last_id: stream.counters.last_id.into(),
        max_deleted_id: stream.counters.deleted_id.into(),
        entries_added: stream.counters.added,
    })
}

pub(crate) fn export_entries(
    db: &mut Db,
    object: Object,
    ranks: Range<u64>,
) -> Result<Vec<StreamEntry>> {
    let items = object.tree().items(db, ranks)?;
    let entry = |item: &Item| {
        let Entry { id, words } = Entry::read(db, Id::of_key(&item.key), &item.value)?;
        let fields = words.as_chunks::<2>().0.iter().cloned().map(Into::into).collect();
        Ok(StreamEntry { id: id.into(), fields })
    };
    items.iter().map(entry).collect()
}

fn export_group(db: &mut Db, group: Group) -> Result<rdb::Group> {
    let pending = |(id, Delivery { consumer, at, count })| Pending {
        id: StreamId::from(id),
        consumer,
        delivered_at: at,
        deliveries: count,
    };
    let consumer = |(name, seen_at)| Consumer { name, seen_at };
    Ok(rdb::Group {
        pending: group.pending(db, None, EVERY_ID, ALL, 0)?.into_iter().map(pending).collect(),
        consumers: group.consumers(db)?.into_iter().map(consumer).collect(),
        name: group.name,
        last_id: group.last_id.into(),
        entries_read: group.entries_read,
    })
}

/// Replaces any existing key.
pub(crate) fn import(db: &mut Db, name: &Bytes, whole: rdb::Stream) -> Result<()> {
    let mut stream = Stream::create_key(db, name)?;
    for StreamEntry { id, fields } in whole.entries {
        let words = Vec::from_iter(fields.into_iter().flat_map(<[Bytes; 2]>::from));
        stream.append(db, id.into(), &words)?;
    }
    for rdb::Group { name, last_id, entries_read, pending, consumers } in whole.groups {
        let group = stream.add_group(db, name, last_id.into(), entries_read)?;
        for Consumer { name, seen_at } in consumers {
            group.put_consumer(db, &name, seen_at)?;
        }
        for Pending { id, consumer, delivered_at: at, deliveries: count } in pending {
            group.deliver(db, id.into(), &Delivery { consumer, at, count })?;
        }
    }
    stream.counters.last_id = whole.last_id.into();
    stream.counters.deleted_id = whole.max_deleted_id.into();
    stream.counters.added = whole.entries_added;
    stream.save(db)
}

impl From<StreamId> for Id {
    fn from(StreamId { ms, seq }: StreamId) -> Id {
        Id { ms, seq }
    }
}

impl From<Id> for StreamId {
    fn from(Id { ms, seq }: Id) -> StreamId {
        StreamId { ms, seq }
    }
}
