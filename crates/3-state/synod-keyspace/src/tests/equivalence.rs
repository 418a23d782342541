//! When two replies count as the same. `deviations.rs` has the commands for which Valkey is no reference.

use bytes::Bytes;
use synod_resp::{Protocol, Reply, number};

/// Redis's clock runs during a test, for less than so many seconds.
const DRIFT: u64 = 600;
/// The times that templates name outright are this second or later.
const NAMED: i64 = 5_000_000_000;

/// What `XINFO` tells of a clock, or of Redis's own structures.
const PRIVATE: [&str; 6] =
    ["idle", "inactive", "seen-time", "active-time", "radix-tree-keys", "radix-tree-nodes"];

pub fn are_equivalent(command: &[Bytes], is_mutated: bool, ours: &Reply, theirs: &Reply) -> bool {
    let name = std::str::from_utf8(&command[0]).unwrap();
    match (name, ours, theirs) {
        _ if ours == theirs => true,
        (_, Reply::Error(why), Reply::Error(_)) if why == "ERR timeout is out of range" => true,
        // Of two faults either may be named.
        (_, Reply::Error(a), Reply::Error(b)) => {
            let begins = |start: &str| [a, b].iter().any(|one| one.starts_with(start.as_bytes()));
            begins("WRONGTYPE")
                || (is_mutated && (begins("ERR syntax error") || begins("ERR RANK can't be zero")))
        }
        (
            "ttl" | "pttl" | "expiretime" | "pexpiretime",
            Reply::Int(a @ 0..),
            Reply::Int(b @ 0..),
        ) => {
            let unit = if name.starts_with('p') { 1000 } else { 1 };
            (name.ends_with("ttl") || b / unit < NAMED) && a.abs_diff(*b) < DRIFT * unit as u64
        }
        (_, Reply::Array(a), Reply::Array(b))
            if name.starts_with("georadius")
                && !command.iter().any(|word| word == "asc" || word == "desc") =>
        {
            let (mut a, mut b) = (a.clone(), b.clone());
            sort::<1>(&mut a);
            sort::<1>(&mut b);
            a == b
        }
        _ => plain(name, ours.clone()) == plain(name, theirs.clone()),
    }
}

/// Without the differences that do not count.
pub fn plain(name: &str, reply: Reply) -> Reply {
    let (mut items, wrap): (_, fn(_) -> _) = match reply {
        Reply::Array(items) => (items, Reply::Array),
        Reply::Set(items) => (items, Reply::Set),
        // Flat, and still told from an array.
        Reply::Map(pairs) => (pairs.into_iter().flat_map(<[_; 2]>::from).collect(), Reply::Push),
        // Redis keeps this sign in large sorted sets, and not in small ones.
        Reply::Bulk(text) if text == "-0" && name.contains('z') => return "0".into(),
        // For a few numbers, Valkey prints other last digits than the shortest form has.
        Reply::Bulk(text) if text.len() > 16 && name.contains('z') => {
            let shortest = number::float(&text).map(number::float_text);
            return Reply::Bulk(shortest.map_or(text, Bytes::from));
        }
        other => return other,
    };
    match (name, &mut items[..]) {
        ("keys" | "smembers" | "sinter" | "sunion" | "sdiff" | "spop" | "srandmember", all) => {
            sort::<1>(all)
        }
        ("hkeys" | "hvals", all) => sort::<1>(all),
        ("hgetall", all) => sort::<2>(all),
        ("scan" | "sscan", [_, Reply::Array(page)]) => sort::<1>(page),
        ("hscan" | "zscan", [_, Reply::Array(page)]) => sort::<2>(page),
        ("xpending" | "xinfo", [Reply::Bulk(_), .., Reply::Int(time), Reply::Int(_)]) => *time = 0,
        ("xinfo", all) => {
            for [field, value] in all.as_chunks_mut().0 {
                if PRIVATE.map(Reply::from).contains(field) && *value != Reply::Int(-1) {
                    *value = Reply::Nil;
                }
            }
        }
        _ => {}
    }
    wrap(items.into_iter().map(|item| plain(name, item)).collect())
}

/// So many stay together.
fn sort<const N: usize>(items: &mut [Reply]) {
    items.as_chunks_mut::<N>().0.sort_by_cached_key(|group| {
        let mut bytes = Vec::new();
        group[0].encode(Protocol::Resp3, &mut bytes);
        bytes
    });
}
