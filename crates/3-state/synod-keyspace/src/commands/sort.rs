//! `SORT`: the elements of a list or a set, in their own order or in that of other keys. Texts are compared
//! by their bytes, as by a Redis in the C locale.

use std::ops::Range;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::acl::Need;
use synod_resp::commands::WRITE;
use synod_resp::limits::MAX_KEY_BYTES;

use super::args::{Args, Family, lax_float};
use super::hashes::FieldEntry;
use super::{sets, sorted_sets};
use crate::db::{Db, EventClass, Object};
use crate::error::{NO_PERMISSION, Result, SYNTAX, WRONG_TYPE, ensure};
use crate::kind::Kind;
use crate::store::ELEMENT_COST;

pub(super) const COMMANDS: Family = &[("sort", sort), ("sort_ro", sort)];

#[derive(Default)]
struct Options<'a> {
    by: Pattern<'a>,
    gets: Vec<Pattern<'a>>,
    is_unsorted: bool,
    is_descending: bool,
    is_alpha: bool,
    /// How many are skipped, and how many are taken.
    limit: Option<(i64, i64)>,
    target: Option<&'a Bytes>,
}

/// What `BY` and `GET` make of an element.
#[derive(Default)]
enum Pattern<'a> {
    #[default]
    Itself,
    Nothing,
    /// The name of a string, or of a hash with this field.
    Key {
        before: &'a [u8],
        after: &'a [u8],
        field: Option<&'a [u8]>,
    },
}

fn sort(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (name, mut options) = (args.word()?, Options::read(db, args)?);
    if db.caller.permissions.as_ref().is_some_and(|own| !own.may_look_up(db.caller.db, args.spec)) {
        let is_key = |pattern: &Pattern<'_>| matches!(pattern, Pattern::Key { .. });
        let denied = |option: &str| {
            format!("ERR {option} option of SORT denied due to insufficient ACL permissions.")
        };
        ensure(!is_key(&options.by), denied("BY"))?;
        ensure(!options.gets.iter().any(is_key), denied("GET"))?;
    }
    let elements = db.find(name)?.map(|object| options.select(db, object)).transpose()?;
    let mut values = Vec::new();
    for element in elements.unwrap_or_default() {
        for pattern in &options.gets {
            values.push(pattern.look_up(db, &element)?);
        }
    }
    let Some(target) = options.target else { return Ok(Reply::array(values)) };
    if values.is_empty() {
        db.delete(target)?;
    } else {
        let tree = db.create_key(target, Kind::List)?.tree();
        for value in &values {
            tree.insert_at(db, u64::MAX, &[], value.as_deref().unwrap_or_default())?;
        }
        db.signal_modified(target, EventClass::List, "sortstore");
    }
    Ok(values.len().into())
}

impl<'a> Options<'a> {
    fn read(db: &Db, args: &mut Args<'a>) -> Result<Self> {
        let mut options = Options::default();
        while args.has_more() {
            match args.one_of(&["asc", "desc", "alpha", "limit", "by", "get", "store"]) {
                Some(order @ ("asc" | "desc")) => options.is_descending = order == "desc",
                Some("alpha") => options.is_alpha = true,
                Some("limit") => options.limit = Some((args.int()?, args.int()?)),
                Some("get") => options.gets.push(Pattern::read(args.word()?)),
                Some("store") if args.spec.is(WRITE) => options.target = Some(args.target(db)?),
                Some("by") => {
                    options.by = Pattern::read(args.word()?);
                    options.is_unsorted |= !matches!(options.by, Pattern::Key { .. });
                }
                _ => return Err(SYNTAX),
            }
        }
        if options.gets.is_empty() {
            options.gets.push(Pattern::Itself);
        }
        Ok(options)
    }

    /// The elements within the limit, in their order.
    fn select(&mut self, db: &mut Db, object: Object) -> Result<Vec<Bytes>> {
        ensure(matches!(object.kind, Kind::List | Kind::Set | Kind::SortedSet), WRONG_TYPE)?;
        let (length, (skipped, count)) = (object.tree().len(db)?, self.limit.unwrap_or((0, -1)));
        let start = length.min(skipped.max(0) as u64);
        let end = u64::try_from(count).map_or(length, |count| length.min(start + count));
        let mut elements = match object.kind {
            Kind::Set => sets::in_redis_order(&object.tree().all(db)?),
            _ if !self.is_unsorted => within(db, object, 0..length)?,
            _ if !self.is_descending => return within(db, object, start..end),
            _ => {
                let ascending = within(db, object, length - end..length - start)?;
                return Ok(ascending.into_iter().rev().collect());
            }
        };
        // A set has no order of its own, and these are promised one.
        if self.is_unsorted && (self.target.is_some() || db.caller.is_script) {
            (self.is_unsorted, self.is_alpha, self.by) = (false, true, Pattern::Itself);
        }
        if !self.is_unsorted {
            elements = self.sorted(db, elements)?;
        }
        Ok(elements.drain(start as usize..end as usize).collect())
    }

    fn sorted(&self, db: &mut Db, elements: Vec<Bytes>) -> Result<Vec<Bytes>> {
        let mut weighed = Vec::new();
        for element in elements {
            let weight = self.by.look_up(db, &element)?;
            weighed.push(if self.is_alpha {
                (0.0, weight, element)
            } else {
                let refusal = "ERR One or more scores can't be converted into double";
                let number = lax_float(&weight.unwrap_or_default()).ok_or(refusal)?;
                // The sum makes -0 the equal of 0; equals go by their elements.
                (number + 0.0, Some(element.clone()), element)
            });
        }
        weighed.sort_by(|a, b| {
            let order = a.0.total_cmp(&b.0).then_with(|| a.1.cmp(&b.1));
            if self.is_descending { order.reverse() } else { order }
        });
        Ok(weighed.into_iter().map(|(.., element)| element).collect())
    }
}

/// Of a list or a sorted set.
fn within(db: &mut Db, object: Object, ranks: Range<u64>) -> Result<Vec<Bytes>> {
    Ok(if object.kind == Kind::List {
        object.tree().items(db, ranks)?.into_iter().map(|item| item.value).collect()
    } else {
        let items = object.second_tree().items(db, ranks)?;
        items.iter().map(|item| sorted_sets::scored(item).0).collect()
    })
}

impl<'a> Pattern<'a> {
    fn read(word: &'a [u8]) -> Self {
        let Some(star) = word.iter().position(|byte| *byte == b'*') else {
            return if word == b"#" { Pattern::Itself } else { Pattern::Nothing };
        };
        let (before, rest) = (&word[..star], &word[star + 1..]);
        // An arrow at the very end belongs to the name.
        let arrow = rest.windows(3).position(|bytes| bytes.starts_with(b"->"));
        let after = &rest[..arrow.unwrap_or(rest.len())];
        Pattern::Key { before, after, field: arrow.map(|at| &rest[at + 2..]) }
    }

    fn look_up(&self, db: &mut Db, element: &Bytes) -> Result<Option<Bytes>> {
        db.charge(ELEMENT_COST + element.len())?;
        let (name, field) = match *self {
            Pattern::Itself => return Ok(Some(element.clone())),
            Pattern::Nothing => return Ok(None),
            Pattern::Key { before, after, field } => {
                (Bytes::from([before, element, after].concat()), field)
            }
        };
        db.charge(name.len() + field.map_or(0, <[u8]>::len))?;
        ensure(db.may_access(&name, Need::Read), NO_PERMISSION)?;
        let found = if name.len() <= MAX_KEY_BYTES { db.find(&name)? } else { None };
        Ok(match (found, field) {
            (Some(string), None) if string.kind == Kind::String => {
                Some(db.read_string(&name, string, 0..string.length)?.into())
            }
            (Some(hash), Some(field)) if hash.kind == Kind::Hash => {
                FieldEntry::find(db, &name, hash, field)?.field.map(|field| field.value)
            }
            _ => None,
        })
    }
}
