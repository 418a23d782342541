//! Hashes: a tree of members whose values are [`Field`]s. The second tree has those that expire, by their
//! time.

use bytes::Bytes;
use synod_resp::{Reply, number};

use super::args::{Args, Family};
use super::members::{self, SMALL_COLLECTION_LEN, key_of, member_of, tree_of};
use super::merging::decimal_increment;
use super::strings::{NOT_FINITE, OVERFLOW};
use crate::db::{Db, EventClass, Object};
use crate::error::{NOT_FLOAT, Result, ensure};
use crate::inline_vec::InlineBytes;
use crate::kind::Kind;
use crate::merging::{Member, Write};
use crate::patch::{put_varint, take_varint};
use crate::tree::Item;

pub(super) const COMMANDS: Family = &[
    ("hset", |db, args| set(db, args, true)),
    ("hmset", |db, args| set(db, args, true).map(|_| Reply::OK)),
    ("hsetnx", |db, args| set(db, args, false)),
    ("hget", |db, args| Ok(values(db, args)?.remove(0).into())),
    ("hmget", |db, args| values(db, args).map(Reply::array)),
    ("hexists", |db, args| Ok(values(db, args)?[0].is_some().into())),
    ("hstrlen", |db, args| Ok(values(db, args)?[0].as_ref().map_or(0, Bytes::len).into())),
    ("hgetall", |db, args| all(db, args).map(Reply::Map)),
    ("hkeys", |db, args| Ok(Reply::array(all(db, args)?.into_iter().map(|pair| pair.0)))),
    ("hvals", |db, args| Ok(Reply::array(all(db, args)?.into_iter().map(|pair| pair.1)))),
    ("hlen", |db, args| members::length(db, args, Kind::Hash)),
    ("hdel", |db, args| delete(db, args.word()?, args.rest, &mut |_| {}).map(Reply::from)),
    ("hincrby", add),
    ("hincrbyfloat", add_float),
    ("hrandfield", |db, args| {
        members::random(db, args, Kind::Hash, Some(("withvalues", value_of)))
    }),
    ("hscan", |db, args| members::scan(db, args, Kind::Hash, |page, _| flat(page))),
];

#[derive(Clone)]
pub(super) struct Field {
    /// Increases in insertion order.
    pub rank: u64,
    pub expires_at: Option<u64>,
    pub value: Bytes,
}

impl Field {
    pub fn read(bytes: &Bytes) -> Field {
        let mut rest = &bytes[..];
        let (rank, at) = (take_varint(&mut rest).unwrap_or(0), take_varint(&mut rest));
        Field { rank, expires_at: at.filter(|at| *at > 0), value: bytes.slice_ref(rest) }
    }
}

/// One member of one hash, as it is now.
pub(super) struct FieldEntry<'a> {
    name: &'a Bytes,
    hash: Object,
    key: InlineBytes,
    pub field: Option<Field>,
}

impl<'a> FieldEntry<'a> {
    pub fn find(db: &mut Db, name: &'a Bytes, hash: Object, member: &[u8]) -> Result<Self> {
        let key = key_of(member);
        let field = hash.tree().get(db, &key)?.as_ref().map(Field::read);
        Ok(FieldEntry { name, hash, key, field })
    }

    pub fn expires_at(&self) -> Option<u64> {
        self.field.as_ref()?.expires_at
    }

    pub fn put(&self, db: &mut Db, value: &[u8], expires_at: Option<u64>) -> Result<()> {
        let mut bytes = Vec::with_capacity(value.len() + 16);
        put_varint(
            &mut bytes,
            self.field.as_ref().map_or_else(|| db.header.new_ids(1), |f| f.rank),
        );
        put_varint(&mut bytes, expires_at.unwrap_or(0));
        bytes.extend_from_slice(value);
        self.hash.tree().put(db, &self.key, &bytes)?;
        self.reschedule(db, expires_at)
    }

    /// Whether it was there.
    pub fn delete(&self, db: &mut Db) -> Result<bool> {
        self.hash.tree().remove(db, &self.key)?;
        self.reschedule(db, None).map(|()| self.field.is_some())
    }

    fn reschedule(&self, db: &mut Db, new: Option<u64>) -> Result<()> {
        let (deadlines, old) = (self.hash.second_tree(), self.expires_at());
        if old == new {
            return Ok(());
        }
        let entry = |at: u64| [&at.to_be_bytes()[..], &self.key[..]].concat();
        old.map(|at| deadlines.remove(db, &entry(at))).transpose()?;
        new.map(|at| deadlines.put(db, &entry(at), &[])).transpose()?;
        db.update_field_deadline(self.name, self.hash)
    }
}

fn set(db: &mut Db, args: &mut Args<'_>, replaces: bool) -> Result<Reply> {
    let (name, pairs) = (args.word()?, args.pairs()?);
    let (hash, mut added) = (db.open_or_create(name, Kind::Hash)?, 0);
    for [member, value] in pairs {
        let entry = FieldEntry::find(db, name, hash, member)?;
        if entry.field.is_some() && !replaces {
            return Ok(Reply::Int(0));
        }
        added += i64::from(entry.field.is_none());
        entry.put(db, value, None)?;
        db.report(name, || Write::SetMember {
            member: Member::new(Kind::Hash, member),
            value: value.clone(),
        });
    }
    db.signal_modified(name, EventClass::Hash, "hset");
    Ok(added.into())
}

fn values(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<Option<Bytes>>> {
    let tree = tree_of(db, args, Kind::Hash)?;
    let value = |member: &Bytes| Ok(tree.get(db, &key_of(member))?.map(|v| Field::read(&v).value));
    args.rest.iter().map(value).collect()
}

fn all(db: &mut Db, args: &mut Args<'_>) -> Result<Vec<(Reply, Reply)>> {
    Ok(to_reply(tree_of(db, args, Kind::Hash)?.all(db)?))
}

/// Small hashes are returned in insertion order.
fn to_reply(mut items: Vec<Item>) -> Vec<(Reply, Reply)> {
    if items.len() as u64 <= SMALL_COLLECTION_LEN {
        items.sort_by_key(|item| take_varint(&mut &item.value[..]));
    }
    items.iter().map(|item| (member_of(item).into(), value_of(item))).collect()
}

fn flat(items: Vec<Item>) -> Vec<Reply> {
    to_reply(items).into_iter().flat_map(<[Reply; 2]>::from).collect()
}

fn value_of(item: &Item) -> Reply {
    Field::read(&item.value).value.into()
}

/// Returns how many fields existed. If the key exists, `on_value` gets the old value of each member.
pub(super) fn delete(
    db: &mut Db,
    name: &Bytes,
    members: &[Bytes],
    on_value: &mut dyn FnMut(Option<Bytes>),
) -> Result<u64> {
    let Some(hash) = db.open(name, Kind::Hash)? else { return Ok(0) };
    let mut deleted = 0;
    for member in members {
        let entry = FieldEntry::find(db, name, hash, member)?;
        if entry.delete(db)? {
            db.report(name, || Write::DeleteMember(Member::new(Kind::Hash, member)));
            deleted += 1;
        }
        on_value(entry.field.map(|field| field.value));
    }
    if deleted > 0 {
        db.signal_modified(name, EventClass::Hash, "hdel");
    }
    db.delete_if_empty(name, hash).map(|()| deleted)
}

/// A missing field is 0; its TTL stays.
fn update<T: ToString + Into<Reply>>(
    db: &mut Db,
    args: &Args<'_>,
    change: impl FnOnce(&[u8]) -> Result<T, &'static str>,
) -> Result<Reply> {
    let name = &args.words[1];
    let hash = db.open_or_create(name, Kind::Hash)?;
    let entry = FieldEntry::find(db, name, hash, &args.words[2])?;
    let old: &[u8] = entry.field.as_ref().map_or(b"0", |field| &field.value);
    let new = change(old)?;
    let text = new.to_string();
    entry.put(db, text.as_bytes(), entry.expires_at())?;
    if db.is_merging(name) {
        let amount = decimal_increment(old, &args.words[3], text.as_bytes())?;
        let member = Member::new(Kind::Hash, &args.words[2]);
        db.report(name, || Write::IncrementMember { member, amount });
    }
    db.signal_modified(name, EventClass::Hash, args.spec.name);
    Ok(new.into())
}

fn add(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let more = args.some(2).and(args.int())?;
    update(db, args, |old| {
        number::int(old)
            .ok_or("ERR hash value is not an integer")?
            .checked_add(more)
            .ok_or(OVERFLOW)
    })
}

fn add_float(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let more = &args.words[3];
    ensure(number::float(more).ok_or(NOT_FLOAT)?.is_finite(), "ERR value is NaN or Infinity")?;
    update(db, args, |old| {
        number::float(old).ok_or("ERR hash value is not a float")?;
        number::decimal_sum(old, more).ok_or(NOT_FINITE)
    })
}
