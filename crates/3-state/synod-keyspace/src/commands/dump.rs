//! `DUMP` and `RESTORE`: a key's value in Redis's own bytes.

use bytes::Bytes;
use synod_rdb::{StreamEntry, Value};
use synod_resp::{Reply, number};

use super::args::{Args, Family};
use super::hashes::{Field, FieldEntry};
use super::members::{key_of, member_of};
use super::{sorted_sets, streams};
use crate::db::{Db, EventClass, Object};
use crate::error::{NOT_INT, Result, SYNTAX, ensure};
use crate::kind::Kind;
use crate::tree::Item;

pub(super) const COMMANDS: Family = &[("dump", dump), ("restore", restore)];

fn dump(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let name = args.word()?;
    let value = db.find(name)?.map(|object| export(db, name, object)).transpose()?;
    Ok(value.map(|value| synod_rdb::dump_for(&value, db.settings.dialect)).into())
}

fn export(db: &mut Db, name: &Bytes, object: Object) -> Result<Value> {
    let tree = object.tree();
    Ok(match object.kind {
        Kind::String => Value::String(db.read_string(name, object, 0..object.length)?.into()),
        Kind::List => Value::List(tree.all(db)?.into_iter().map(|item| item.value).collect()),
        Kind::Set => Value::Set(tree.all(db)?.iter().map(member_of).collect()),
        Kind::SortedSet => Value::SortedSet(sorted_sets::all(db, object)?),
        Kind::Stream => Value::Stream(streams::export(db, object, u64::MAX)?),
        Kind::Hash => {
            let mut items = tree.all(db)?;
            items.sort_by_cached_key(|item| Field::read(&item.value).rank);
            let field = |item: &Item| {
                let Field { value, expires_at, .. } = Field::read(&item.value);
                synod_rdb::Field { name: member_of(item), value, expires_at }
            };
            Value::Hash(items.iter().map(field).collect())
        }
    })
}

/// Whether there is `REPLACE`, and `ABSTTL`. The hints for eviction are only checked.
fn options(args: &mut Args<'_>) -> Result<(bool, bool)> {
    let (mut replaces, mut is_absolute, mut hint) = (false, false, None);
    while let Some(option) = args.one_of(&["replace", "absttl", "idletime", "freq"]) {
        match option {
            "replace" => replaces = true,
            "absttl" => is_absolute = true,
            _ if *hint.get_or_insert(option) != option => return Err(SYNTAX),
            "idletime" => ensure(args.int()? >= 0, "ERR Invalid IDLETIME value, must be >= 0")?,
            _ => {
                let is_byte = u8::try_from(args.int()?).is_ok();
                ensure(is_byte, "ERR Invalid FREQ value, must be >= 0 and <= 255")?;
            }
        }
    }
    args.end().map(|()| (replaces, is_absolute))
}

fn restore(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, ttl, payload) = (args.word()?, args.word()?, args.word()?);
    let (replaces, is_absolute) = options(args)?;
    let existed = db.find(name)?.is_some();
    ensure(replaces || !existed, "BUSYKEY Target key name already exists.")?;
    let (ttl, now) = (number::int(ttl).ok_or(NOT_INT)?, db.now());
    ensure(ttl >= 0, "ERR Invalid TTL value, must be >= 0")?;
    let at = if is_absolute { ttl } else { ttl.saturating_add(now as i64) };
    let expires_at = (ttl > 0).then_some(at as u64);
    let value = unpack(db, payload)?;
    if value.is_empty_collection() || expires_at.is_some_and(|at| at <= db.expiry_time()) {
        return db.delete(name).map(|_| Reply::OK);
    } else if existed {
        db.notify(name, EventClass::New, "new");
    }
    import(db, name, value)?;
    db.update_object(name, |object| object.expires_at = expires_at)?;
    db.signal_modified(name, EventClass::Generic, "restore");
    Ok(Reply::OK)
}

/// Decodes a payload and drops expired hash fields.
fn unpack(db: &mut Db, payload: &[u8]) -> Result<Value> {
    db.charge(payload.len())?;
    let mut value = synod_rdb::restore(payload).map_err(invalid_payload)?;
    if largest_element(&value).is_some_and(|bytes| bytes > db.settings.bulk_bytes) {
        return Err(format!(
            "ERR element exceeds the limit of {} MiB",
            db.settings.bulk_bytes >> 20
        )
        .into());
    }
    if let Value::Hash(fields) = &mut value {
        fields.retain(|field| field.expires_at.is_none_or(|at| at >= db.expiry_time()));
    }
    Ok(value)
}

pub(super) fn invalid_payload(error: synod_rdb::RdbError) -> &'static str {
    match error.is_footer_error() {
        true => "ERR DUMP payload version or checksum are wrong",
        false => "ERR Bad data format",
    }
}

/// After decompression, an element can be longer than any argument.
fn largest_element(value: &Value) -> Option<usize> {
    match value {
        Value::String(_) => None,
        Value::List(all) | Value::Set(all) => all.iter().map(Bytes::len).max(),
        Value::Hash(all) => all.iter().map(|field| field.name.len() + field.value.len()).max(),
        Value::SortedSet(all) => all.iter().map(|(member, _)| member.len()).max(),
        Value::Stream(stream) => {
            let size = |e: &StreamEntry| e.fields.iter().map(|(a, b)| a.len() + b.len() + 2).sum();
            let groups = stream.groups.iter().map(|group| group.name.len());
            let consumers = stream.groups.iter().flat_map(|group| &group.consumers);
            let names = consumers.map(|consumer| consumer.name.len()).chain(groups);
            stream.entries.iter().map(size).chain(names).max()
        }
    }
}

fn import(db: &mut Db, name: &Bytes, value: Value) -> Result<()> {
    match value {
        Value::String(bytes) => db.set_string(name, &bytes),
        Value::Stream(stream) => streams::import(db, name, stream),
        Value::List(values) => {
            let tree = db.create_key(name, Kind::List)?.tree();
            values.iter().try_for_each(|value| tree.insert_at(db, u64::MAX, &[], value))
        }
        Value::Set(members) => {
            let tree = db.create_key(name, Kind::Set)?.tree();
            members.iter().try_for_each(|member| tree.put(db, &key_of(member), &[]).map(drop))
        }
        Value::SortedSet(members) => {
            let set = db.create_key(name, Kind::SortedSet)?;
            for (member, score) in members {
                sorted_sets::put(db, set, &member, score)?;
            }
            Ok(())
        }
        Value::Hash(fields) => {
            let hash = db.create_key(name, Kind::Hash)?;
            fields.iter().try_for_each(|field| {
                FieldEntry::find(db, name, hash, &field.name)?.put(
                    db,
                    &field.value,
                    field.expires_at,
                )
            })
        }
    }
}
