//! What sets, hashes and sorted sets share: a tree whose keys are their members, in the order of their
//! hashes; scans of it, and draws from it.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::{Reply, glob};

use super::Args;
use crate::db::{Db, Kind};
use crate::fail::{Result, SYNTAX, demand};
use crate::hashing::{ORDER_BYTES, cursor_of, order_at, order_of};
use crate::store::ELEMENT_COST;
use crate::tree::{Item, Tree};

/// Up to so many members a scan gives all at once, and programs may lean on their order, as with Redis.
pub(super) const SMALL: u64 = 512;

pub(super) fn key_of(member: &[u8]) -> Vec<u8> {
    [&order_of(member), member].concat()
}

pub(super) fn member_of(item: &Item) -> Bytes {
    item.key.slice(ORDER_BYTES..)
}

/// The tree of the key that the next word names; an empty one, not to be written, if there is no such key.
pub(super) fn tree_of(db: &mut Db, args: &mut Args<'_>, kind: Kind) -> Result<Tree> {
    Ok(db.open(args.word()?, kind)?.map_or(Tree(0), |object| object.tree()))
}

/// `LLEN`, `SCARD` and their like.
pub(super) fn length(db: &mut Db, args: &mut Args<'_>, kind: Kind) -> Result<Reply> {
    Ok(tree_of(db, args, kind)?.len(db)?.into())
}

/// What a scan is asked.
pub(super) struct Scan<'a> {
    pub cursor: u64,
    pub count: u64,
    pub pattern: Option<&'a Bytes>,
    pub kind: Option<&'a Bytes>,
}

impl<'a> Scan<'a> {
    pub fn read(args: &mut Args<'a>) -> Result<Self> {
        let cursor = std::str::from_utf8(args.word()?).ok().and_then(|text| text.parse().ok());
        let cursor = cursor.ok_or("ERR invalid cursor")?;
        let mut scan = Scan { cursor, count: 10, pattern: None, kind: None };
        while let Some(option) = args.one_of(&["count", "match", "type"]) {
            match option {
                "count" => scan.count = args.int()?.max(0) as u64,
                "match" => scan.pattern = Some(args.word()?),
                _ => scan.kind = Some(args.word()?),
            }
        }
        demand(scan.count > 0 && (scan.kind.is_none() || args.spec.name == "scan"), SYNTAX)?;
        args.end().map(|()| scan)
    }

    pub fn wants(&self, db: &mut Db, name: &[u8]) -> Result<bool> {
        let Some(pattern) = self.pattern else { return Ok(true) };
        let (holds, steps) = glob::judge(pattern, name);
        db.spend(steps).map(|()| holds)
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
    let is_small = scan.cursor == 0 && tree.len(db)? <= SMALL / 4;
    let mut walk = tree.walk(tree.rank(db, &order_at(scan.cursor))?..u64::MAX, false);
    let (mut page, mut seen, mut last, mut next) = (Vec::new(), 0, 0, 0);
    while let Some(item) = walk.next(db)? {
        if !is_small && seen >= scan.count && cursor_of(&item.key) != last {
            next = cursor_of(&item.key);
            break;
        }
        (seen, last) = (seen + 1, cursor_of(&item.key));
        if scan.wants(db, &item.key[ORDER_BYTES..])? {
            page.push(item);
        }
    }
    Ok(Reply::Array(vec![next.to_string().into(), Reply::Array(show(page, is_small))]))
}

/// So many different items; if negative, so many that may repeat.
pub(super) fn draw(db: &mut Db, tree: Tree, count: i64) -> Result<Vec<Item>> {
    let (length, wanted) = (tree.len(db)?, count.unsigned_abs());
    if length == 0 || (count > 0 && wanted >= length) {
        return tree.all(db);
    }
    db.spend((wanted as usize).saturating_mul(ELEMENT_COST))?;
    let mut ranks: Vec<u64> = if count < 0 {
        (0..wanted).map(|_| db.dice.u64(..length)).collect()
    } else {
        // Floyd's sampling.
        let mut chosen = BTreeSet::new();
        for top in length - wanted..length {
            if !chosen.insert(db.dice.u64(..=top)) {
                chosen.insert(top);
            }
        }
        chosen.into_iter().collect()
    };
    db.dice.shuffle(&mut ranks);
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
    let is_sane = with.is_none() || count.is_some_and(|count| count.abs() <= i64::MAX / 2);
    demand(is_sane, "ERR value is out of range")?;
    let tree = tree_of(db, args, kind)?;
    let items = draw(db, tree, count.unwrap_or(1))?;
    Ok(match (count, with) {
        (None, _) => items.first().map(member_of).into(),
        (_, None) => Reply::array(items.iter().map(member_of)),
        (_, Some((_, value))) => {
            Reply::pairs(db.caller.protocol, items.iter().map(|i| (member_of(i).into(), value(i))))
        }
    })
}
