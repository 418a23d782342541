//! Updates the visible key from its record, and publishes the events that a command would have.

use bytes::Bytes;

use crate::commands::hashes::FieldEntry;
use crate::commands::members::key_of;
use crate::commands::sorted_sets;
use crate::db::{Db, EventClass, KeyRecord, Object};
use crate::error::Result;
use crate::kind::Kind;
use crate::merging::{Element, Member};

/// Which members may differ from the visible key.
#[derive(Clone, Copy)]
pub(crate) enum Changed<'a> {
    NoMember,
    Member(&'a Member, &'a Element),
    AnyMember,
}

type Event = (EventClass, &'static str);

/// Also saves the record, which must have been loaded with its value.
pub(crate) fn show(db: &mut Db, mut record: KeyRecord, changed: Changed<'_>) -> Result<()> {
    record.check_expiry(db)?;
    if record.visible_kind(db)?.is_none() {
        // A deadline alone would stay forever, and apply to a later key of this name.
        record.delete(db)?;
    }
    show_contents(db, &record, changed)?;
    show_deadline(db, &record)?;
    record.save(db)
}

/// Updates the type, the value and the members.
pub(crate) fn show_contents(db: &mut Db, record: &KeyRecord, changed: Changed<'_>) -> Result<()> {
    let (visible, old) = (record.visible_kind(db)?, db.peek(&record.name)?);
    let event = match (visible.filter(|_| !record.is_hidden), old) {
        (None, None) => None,
        (None, Some(old)) => {
            db.remove(&record.name, old).map(|()| Some((EventClass::Generic, "del")))?
        }
        (Some((Kind::String, _)), _) => show_string(db, record, old)?,
        (Some((kind, count)), _) => match (old.filter(|old| old.kind == kind), changed) {
            (None, _) | (_, Changed::AnyMember) => rebuild(db, record, old, kind, count)?,
            (Some(old), Changed::Member(member, element)) if member.kind() == kind => {
                show_member(db, &record.name, old, member, element)?
            }
            _ => None,
        },
    };
    if let Some((class, event)) = event {
        db.signal_modified(&record.name, class, event);
    }
    Ok(())
}

fn show_deadline(db: &mut Db, record: &KeyRecord) -> Result<()> {
    let expires_at = record.expires_at();
    if db.peek(&record.name)?.is_some_and(|new| new.expires_at != expires_at) {
        db.update_object(&record.name, |object| object.expires_at = expires_at)?;
        let event = if expires_at.is_some() { "expire" } else { "persist" };
        db.signal_modified(&record.name, EventClass::Generic, event);
    }
    Ok(())
}

fn show_string(db: &mut Db, record: &KeyRecord, old: Option<Object>) -> Result<Option<Event>> {
    let (name, value) = (&record.name, record.value.text().unwrap_or_default());
    if let Some(old) =
        old.filter(|old| old.kind == Kind::String && old.length == value.len() as u64)
        && db.read_string(name, old, 0..u64::MAX)? == value
    {
        return Ok(None);
    }
    let new = Object { expires_at: record.expires_at(), ..db.new_object(Kind::String) };
    db.replace_string(name, old, new, &value).map(|()| Some((EventClass::String, "set")))
}

/// Replaces the key with the first `count` members of its record.
fn rebuild(
    db: &mut Db,
    record: &KeyRecord,
    old: Option<Object>,
    kind: Kind,
    count: u64,
) -> Result<Option<Event>> {
    let (new, mut event) = (db.new_object(kind), None);
    db.replace_string(&record.name, old, new, &[])?;
    for rank in 0..count {
        let Some(own) = record.live_member(db, rank)? else { break };
        event = show_member(db, &record.name, new, &own.member, &own.element)?;
    }
    Ok(event)
}

/// Returns an event if the key has changed.
pub(super) fn show_member(
    db: &mut Db,
    name: &Bytes,
    object: Object,
    member: &Member,
    element: &Element,
) -> Result<Option<Event>> {
    let member = member.name();
    let (has_changed, class, event) = match object.kind {
        Kind::Hash => {
            let entry = FieldEntry::find(db, name, object, member)?;
            match element.text() {
                Some(value) => {
                    entry.put(db, &value, None)?;
                    (entry.field.is_none_or(|old| old.value != value), EventClass::Hash, "hset")
                }
                None => (entry.delete(db)?, EventClass::Hash, "hdel"),
            }
        }
        Kind::SortedSet => match element.score() {
            Some(score) => {
                let old = sorted_sets::put(db, object, member, score)?;
                (old != Some(score), EventClass::SortedSet, "zadd")
            }
            None => (sorted_sets::delete(db, object, member)?, EventClass::SortedSet, "zrem"),
        },
        _ if element.is_live() => {
            (object.tree().put(db, &key_of(member), &[])?.is_none(), EventClass::Set, "sadd")
        }
        _ => (object.tree().remove(db, &key_of(member))?.is_some(), EventClass::Set, "srem"),
    };
    Ok(has_changed.then_some((class, event)))
}
