//! All of a stream at once, for `DUMP` and `RESTORE`.

use bytes::Bytes;
use synod_rdb::{self as rdb, Consumer, Pending, StreamEntry, StreamId};

use super::group::{Delivery, Group};
use super::id::{EVERY_ID, Id};
use super::stream::{Entry, Stream};
use super::syntax::ALL;
use crate::db::{Db, Object};
use crate::error::Result;

pub(crate) fn export(db: &mut Db, object: Object) -> Result<rdb::Stream> {
    let stream = Stream::of(db, object)?;
    let entry = |Entry { id, words }| StreamEntry {
        id: id.into(),
        fields: words.as_chunks::<2>().0.iter().cloned().map(Into::into).collect(),
    };
    let groups = stream.groups(db)?.into_iter().map(|group| export_group(db, group));
    Ok(rdb::Stream {
        groups: groups.collect::<Result<_>>()?,
        entries: stream.oldest(db, EVERY_ID, ALL)?.into_iter().map(entry).collect(),
        last_id: stream.counters.last_id.into(),
        max_deleted_id: stream.counters.deleted_id.into(),
        entries_added: stream.counters.added,
    })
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
