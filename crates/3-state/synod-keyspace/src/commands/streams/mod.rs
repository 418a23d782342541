//! Streams and their consumer groups. `stream` and `group` know how they are stored; the rest is commands.

mod claims;
mod deletion;
mod dump;
mod entries;
mod group;
mod id;
mod info;
mod pending;
mod read;
mod stream;
mod syntax;
mod trim;
mod xgroup;

pub(super) use dump::{export, export_entries, import};
pub(super) use syntax::bad_subcommand;

use super::args::Family;
use super::members;
use crate::kind::Kind;

pub(super) const COMMANDS: Family = &[
    ("xadd", entries::add),
    ("xdel", entries::delete),
    ("xdelex", deletion::delete),
    ("xackdel", deletion::delete),
    ("xtrim", entries::trim),
    ("xsetid", entries::set_id),
    ("xlen", |db, args| members::length(db, args, Kind::Stream)),
    ("xrange", |db, args| entries::range(db, args, false)),
    ("xrevrange", |db, args| entries::range(db, args, true)),
    ("xread", read::read),
    ("xreadgroup", read::read),
    ("xack", pending::acknowledge),
    ("xnack", pending::release),
    ("xpending", pending::list),
    ("xclaim", claims::by_id),
    ("xautoclaim", claims::by_scan),
    ("xgroup|create", xgroup::create),
    ("xgroup|setid", xgroup::set_id),
    ("xgroup|destroy", xgroup::destroy),
    ("xgroup|createconsumer", xgroup::create_consumer),
    ("xgroup|delconsumer", xgroup::delete_consumer),
    ("xinfo|stream", info::stream),
    ("xinfo|groups", info::groups),
    ("xinfo|consumers", info::consumers),
];
