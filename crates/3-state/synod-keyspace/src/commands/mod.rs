//! Redis commands, one module per family. A command needs a row in `synod_resp::commands` and a handler in
//! its family's `COMMANDS`. The families build on `args` and `admission`, and `dispatch` lists them.

mod admission;
mod args;
mod bitmaps;
mod databases;
mod dispatch;
mod dump;
mod expiry;
mod following;
mod functions;
mod geo;
mod hash_ttl;
mod hashes;
mod hyperloglog;
mod keys;
mod lcs;
mod lists;
mod members;
mod merging;
mod pubsub;
mod rdb;
mod scripts;
mod sets;
mod sort;
mod sorted_sets;
mod stored_scripts;
mod streams;
mod strings;
mod timing;
mod write_options;

pub(crate) use admission::admit_transaction;
pub(crate) use databases::delete_everything;
pub(crate) use dispatch::{run, run_spec};
pub(crate) use merging::{Changed, show, show_contents};
pub(crate) use rdb::RdbKey;
