//! Scanning and sampling for sets, hashes and sorted sets, which all keep their members in a tree ordered
//! by hash.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::{Reply, glob};

use super::args::Args;
use crate::db::Db;
use crate::error::{Result, SYNTAX, ensure};
use crate::hashing::{SCAN_HASH_BYTES, cursor_of, scan_hash_at, scan_hash_of};
use crate::inline_vec::InlineBytes;
use crate::kind::Kind;
use crate::store::ELEMENT_COST;
use crate::tree::{Item, Tree};

/// Up to this size a scan returns everything at once, and programs may rely on the order, as with Redis.
pub(super) const SMALL_COLLECTION_LEN: u64 = 512;

pub(super) fn key_of(member: &[u8]) -> InlineBytes {
    InlineBytes::from_parts(&[&scan_hash_of(member), member])
}

pub(super) fn member_of(item: &Item) -> Bytes {
    item.key.slice(SCAN_HASH_BYTES..)
}

/// The tree of the key that the next word names; an empty one, not to be written, if there is no such key.
pub(super) fn tree_of(db: &mut Db, args: &mut Args<'_>, kind: Kind) -> Result<Tree> {
    Ok(db.open(args.word()?, kind)?.map_or(Tree(0), |object| object.tree()))
}

/// `LLEN`, `SCARD` and their like.
pub(super) fn length(db: &mut Db, args: &mut Args<'_>, kind: Kind) -> Result<Reply> {
    Ok(tree_of(db, args, kind)?.len(db)?.into())
}

/// The arguments of a scan command.
#[derive(Default)]
pub(super) struct Scan<'a> {
    pub cursor: u64,
    pub count: u64,
    pub pattern: Option<&'a Bytes>,
    pub kind: Option<&'a Bytes>,
    pub omits_values: bool,
}

impl<'a> Scan<'a> {
    pub fn read(args: &mut Args<'a>) -> Result<Self> {
        let cursor = std::str::from_utf8(args.word()?).ok().and_then(|text| text.parse().ok());
        let cursor = cursor.ok_or("ERR invalid cursor")?;
        let mut scan = Scan { cursor, count: 10, ..Scan::default() };
        while let Some(option) = args.one_of(&["count", "match", "type", "novalues", "noscores"]) {
            match option {
                "count" => scan.count = args.int()?.max(0) as u64,
                "match" => scan.pattern = Some(args.word()?),
                "type" => scan.kind = Some(args.word()?),
                _ => {
                    let command = if option == "novalues" { "HSCAN" } else { "ZSCAN" };
                    let refusal = format!(
                        "ERR {} option can only be used in {command}",
                        option.to_uppercase()
                    );
                    ensure(args.spec.name.eq_ignore_ascii_case(command), refusal)?;
                    scan.omits_values = true;
                }
            }
        }
        ensure(scan.count > 0 && (scan.kind.is_none() || args.spec.name == "scan"), SYNTAX)?;
        args.end().map(|()| scan)
    }

    pub fn wants(&self, db: &mut Db, name: &[u8]) -> Result<bool> {
        let Some(pattern) = self.pattern else { return Ok(true) };
        let (holds, steps) = glob::matches_with_cost(pattern, name);
        db.charge(steps).map(|()| holds)
    }
}

/// `SSCAN` and its like. `show` is given a page, and whether that is all of a small collection.
pub(super) fn scan(
    db: &mut Db,
    args: &mut Args<'_>,
    kind: Kind,
    show: fn(Vec<Item>, bool) -> Vec<Reply>,
) -> Result<Reply> {
    let (tree, scan) = (tree_of(db, args, kind)?, Scan::read(args)?);
    let is_small = scan.cursor == 0 && tree.len(db)? <= SMALL_COLLECTION_LEN / 4;
    let mut walk = tree.walk(tree.rank(db, &scan_hash_at(scan.cursor))?..u64::MAX, false);
    let (mut page, mut seen, mut last, mut next) = (Vec::new(), 0, 0, 0);
    while let Some(item) = walk.next(db)? {
        if !is_small && seen >= scan.count && cursor_of(&item.key) != last {
            next = cursor_of(&item.key);
            break;
        }
        (seen, last) = (seen + 1, cursor_of(&item.key));
        if scan.wants(db, &item.key[SCAN_HASH_BYTES..])? {
            page.push(item);
        }
    }
    let shown = show(page, is_small).into_iter().step_by(1 + usize::from(scan.omits_values));
    Ok(Reply::Array(vec![next.to_string().into(), Reply::array(shown)]))
}

/// Picks `count` distinct items, or `-count` items with repetition.
pub(super) fn sample(db: &mut Db, tree: Tree, count: i64) -> Result<Vec<Item>> {
    let (length, wanted) = (tree.len(db)?, count.unsigned_abs());
    if length == 0 || (count > 0 && wanted >= length) {
        return tree.all(db);
    }
    db.charge((wanted as usize).saturating_mul(ELEMENT_COST))?;
    let mut ranks: Vec<u64> = if count < 0 {
        (0..wanted).map(|_| db.rng.u64(..length)).collect()
    } else {
        // Floyd's sampling.
        let mut chosen = BTreeSet::new();
        for top in length - wanted..length {
            if !chosen.insert(db.rng.u64(..=top)) {
                chosen.insert(top);
            }
        }
        chosen.into_iter().collect()
    };
    db.rng.shuffle(&mut ranks);
    ranks.into_iter().filter_map(|rank| tree.at(db, rank).transpose()).collect()
}

/// The word that asks for values, and what a value is.
pub(super) type WithValues = (&'static str, fn(&Item) -> Reply);

/// `SRANDMEMBER` and its like.
pub(super) fn random(
    db: &mut Db,
    args: &mut Args<'_>,
    kind: Kind,
    with: Option<WithValues>,
) -> Result<Reply> {
    let mut options = Args { rest: &args.rest[1..], ..*args };
    let count = options.has_more().then(|| options.signed()).transpose()?;
    let with = with.filter(|(word, _)| options.flag(word));
    options.end()?;
    let is_valid = with.is_none() || count.is_some_and(|count| count.abs() <= i64::MAX / 2);
    ensure(is_valid, "ERR value is out of range")?;
    let tree = tree_of(db, args, kind)?;
    let items = sample(db, tree, count.unwrap_or(1))?;
    Ok(match (count, with) {
        (None, _) => items.first().map(member_of).into(),
        (_, None) => Reply::array(items.iter().map(member_of)),
        (_, Some((_, value))) => {
            Reply::pairs(db.caller.protocol, items.iter().map(|i| (member_of(i).into(), value(i))))
        }
    })
}
