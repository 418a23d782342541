//! Redis's commands, a module for each family. A command is a row in `synod_resp::commands`, and a function
//! that its family lists under that name.

mod args;
mod bitmaps;
mod databases;
mod dump;
mod expiry;
mod geo;
pub(crate) mod hash_ttl;
mod hashes;
mod hyperloglog;
mod keys;
mod lcs;
mod lists;
mod members;
mod messages;
mod scripts;
mod sets;
mod sort;
mod sorted_sets;
mod streams;
mod strings;

pub(crate) use scripts::Lua;

use std::sync::LazyLock;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{self, EVERYWHERE, GROWS, Spec, WRITE};

use crate::db::Db;
use crate::fail::{Fail, NO_ROOM, Result, demand};
use args::Args;

/// Its arity was checked. If it fails, all that it has changed is taken back.
type Handler = fn(&mut Db, &mut Args<'_>) -> Result<Reply>;
type Family = &'static [(&'static str, Handler)];

const FAMILIES: &[Family] = &[
    bitmaps::COMMANDS,
    databases::COMMANDS,
    dump::COMMANDS,
    expiry::COMMANDS,
    geo::COMMANDS,
    hash_ttl::COMMANDS,
    hashes::COMMANDS,
    hyperloglog::COMMANDS,
    keys::COMMANDS,
    lcs::COMMANDS,
    lists::COMMANDS,
    messages::COMMANDS,
    scripts::COMMANDS,
    sets::COMMANDS,
    sort::COMMANDS,
    sorted_sets::COMMANDS,
    streams::COMMANDS,
    strings::COMMANDS,
];

/// By the id of a [`Spec`].
static HANDLERS: LazyLock<Vec<Option<Handler>>> = LazyLock::new(|| {
    let mut handlers = vec![None; commands::all().len()];
    for (name, handler) in FAMILIES.iter().copied().flatten() {
        handlers[commands::named(name.as_bytes()).expect("it has a row").id] = Some(*handler);
    }
    handlers
});

/// The client's errors are replies; what fails is a halt. `barred` is [`EVERYWHERE`] where the other
/// partitions are not asked.
pub(crate) fn run(db: &mut Db, words: &[Bytes], barred: u16) -> Result<Reply> {
    commands::find(words).map_or_else(Ok, |spec| run_found(db, spec, words, barred))
}

fn run_found(db: &mut Db, spec: &'static Spec, words: &[Bytes], barred: u16) -> Result<Reply> {
    let done = db.attempt(|db| {
        let handler = HANDLERS[spec.id].ok_or("ERR Command not allowed inside a transaction")?;
        db.caller.rights.as_ref().map_or(Ok(()), |rights| rights.check(spec, words))?;
        may_write(db, spec.flags)?;
        demand(db.partitions == 1 || !spec.is(barred & EVERYWHERE), NOT_EVERYWHERE)?;
        handler(db, &mut Args::new(spec, words))
    });
    match done {
        Err(Fail::Error(words)) => Ok(Reply::Error(words)),
        other => other,
    }
}

/// A transaction is not done by half for want of room.
pub(crate) fn check_room(db: &mut Db, all: &[Vec<Bytes>]) -> Result<()> {
    let specs = all.iter().filter_map(|words| commands::find(words).ok());
    may_write(db, specs.fold(0, |flags, spec| flags | spec.flags))?;
    db.caller.has_room = may_write(db, GROWS).is_ok();
    Ok(())
}

/// Whether a command with these flags may run now.
fn may_write(db: &Db, flags: u16) -> Result<()> {
    if flags & GROWS != 0 && !db.caller.has_room {
        demand(!db.is_full, NO_ROOM)?;
        let fits = db.head.quota == 0 || db.head.bytes <= db.head.quota / u64::from(db.partitions);
        demand(fits, "OOM command not allowed when used memory > 'maxmemory'.")?;
    }
    let is_safe = flags & WRITE == 0 || db.copies >= db.head.least_copies;
    demand(is_safe, "NOREPLICAS Not enough good replicas to write.")
}

const NOT_EVERYWHERE: &str =
    "ERR this command affects all partitions and is not allowed in a script or a transaction";

#[cfg(test)]
mod tests {
    #[test]
    fn every_command_that_a_partition_is_sent_has_its_function() {
        use synod_resp::commands::{LOCAL, all};
        let missing = all().iter().filter(|s| !s.is(LOCAL) && super::HANDLERS[s.id].is_none());
        assert_eq!(Vec::from_iter(missing.map(|spec| spec.name)), [""; 0]);
    }
}
