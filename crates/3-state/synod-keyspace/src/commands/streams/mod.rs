//! Streams and their consumer groups. `stream` and `group` know how they are stored; the rest is commands.

mod claims;
mod entries;
mod group;
mod id;
mod info;
mod manage;
mod pending;
mod read;
mod stream;
mod trim;
mod whole;

pub(super) use whole::{export, import};

use super::{Args, Family, members};
use crate::db::Kind;
use crate::fail::Fail;

pub(super) const COMMANDS: Family = &[
    ("xadd", entries::add),
    ("xdel", entries::delete),
    ("xtrim", entries::trim),
    ("xsetid", entries::set_id),
    ("xlen", |db, args| members::length(db, args, Kind::Stream)),
    ("xrange", |db, args| entries::range(db, args, false)),
    ("xrevrange", |db, args| entries::range(db, args, true)),
    ("xread", read::read),
    ("xreadgroup", read::read),
    ("xack", pending::acknowledge),
    ("xpending", pending::list),
    ("xclaim", claims::by_id),
    ("xautoclaim", claims::by_scan),
    ("xgroup|create", manage::create),
    ("xgroup|setid", manage::set_id),
    ("xgroup|destroy", manage::destroy),
    ("xgroup|createconsumer", manage::create_consumer),
    ("xgroup|delconsumer", manage::delete_consumer),
    ("xinfo|stream", info::stream),
    ("xinfo|groups", info::groups),
    ("xinfo|consumers", info::consumers),
];

/// A count that is no limit.
const ALL: u64 = u64::MAX;

/// Takes one of these options, if a value follows it.
fn option(args: &mut Args<'_>, names: &[&'static str]) -> Option<&'static str> {
    if args.rest.len() < 2 { None } else { args.one_of(names) }
}

/// An error that quotes the client's words.
fn quoting(parts: &[&[u8]]) -> Fail {
    Fail::Error(parts.concat().into())
}

fn bad_subcommand(args: &Args<'_>) -> Fail {
    let start = b"ERR unknown subcommand or wrong number of arguments for '";
    quoting(&[start, &args.words[1], b"'. Try ", &args.words[0].to_ascii_uppercase(), b" HELP."])
}

fn no_group(key: &[u8], group: &[u8]) -> Fail {
    quoting(&[b"NOGROUP No such consumer group '", group, b"' for key name '", key, b"'"])
}

fn no_key_or_group(key: &[u8], group: &[u8], end: &[u8]) -> Fail {
    quoting(&[b"NOGROUP No such key '", key, b"' or consumer group '", group, b"'", end])
}
