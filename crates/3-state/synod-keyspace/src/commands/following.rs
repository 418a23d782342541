//! `SYNOD.APPLY`: runs a part of another server's replication stream, and stores the position after it in
//! the same patch. `leader/moving.rs` begins and ends a move.

use bytes::{Bytes, BytesMut};
use synod_resp::commands::{self, WRITE, printable};
use synod_resp::{Parser, Reply};

use super::args::{Args, Family, Handler};
use super::databases::database;
use super::dispatch::run_spec;
use crate::db::{COPYING, Db};
use crate::error::{Result, ensure};
use crate::system_trees::POSITIONS;

pub(super) const COMMANDS: Family = &[("synod.apply", apply)];

/// `token name from to db payload`
fn apply(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let (token, name, from, to) = (args.int()?, args.word()?, args.word()?, args.word()?);
    let (first_db, payload) = (database(args.int()?)?, args.word()?);
    let mut record = db.move_record()?;
    record.check_token(token as u64)?;
    let stored = POSITIONS.get(db, name)?.unwrap_or_default();
    if stored != *from {
        let refusal = format!("POSITION '{}' is at '{}'", printable(name), printable(&stored));
        return ensure(stored == *to, refusal).map(|()| Reply::OK);
    }
    match to.is_empty() {
        true => POSITIONS.remove(db, name)?,
        false => POSITIONS.put(db, name, to)?,
    };
    let fits =
        name.len().max(to.len()) <= MAX_POSITION_BYTES && POSITIONS.len(db)? <= MAX_POSITIONS;
    ensure(fits, "ERR a move has at most 1024 positions, with names and values of at most 4 KiB")?;
    record.applied_at_ms = db.now();
    db.put_move_record(&record)?;
    db.move_rules.is_read_only = false;
    let done = db.with_db(first_db, |db| run_all(db, payload));
    db.move_rules.is_read_only = true;
    done.map(|()| Reply::OK)
}

fn run_all(db: &mut Db, payload: &[u8]) -> Result<()> {
    let (mut parser, mut input) = (Parser::default(), BytesMut::from(payload));
    while !input.is_empty() {
        let words = parser.next(&mut input, false).map_err(Reply::from)?;
        run_one(db, words.ok_or("ERR the payload ends within a command")?)?;
    }
    Ok(())
}

/// A source sends only commands that succeeded there, so an error means that the two differ.
fn run_one(db: &mut Db, mut words: Vec<Bytes>) -> Result<()> {
    if words[0].eq_ignore_ascii_case(b"restore-asking") {
        words[0] = "restore".into();
    }
    let spec = commands::find(&words)?;
    match spec.name {
        _ if spec.is(WRITE) => {}
        "multi" | "exec" | "ping" | "replconf" => return Ok(()),
        "select" | "publish" | "spublish" | "pfcount" | "script|load" => {}
        // A script could have other effects here than it had at the source.
        name => return Err(format!("ERR '{name}' is not allowed in a replication stream").into()),
    }
    let Reply::Error(why) = run_spec(db, spec, &words, 0)? else { return Ok(()) };
    let key = spec.keys_in(&words).next().map(|key| format!(" on key '{}'", printable(key)));
    let why = String::from_utf8_lossy(&why);
    Err(format!("{why} (command '{}'{})", spec.name, key.unwrap_or_default()).into())
}

/// Runs a client's read while the partition follows.
#[cold]
pub(super) fn read(db: &mut Db, args: &mut Args<'_>, handler: Handler) -> Result<Reply> {
    ensure(!db.move_rules.is_copying || args.spec.name == "dbsize", COPYING)?;
    db.hiding_expired(|db| handler(db, args))
}

const MAX_POSITIONS: u64 = 1024;
const MAX_POSITION_BYTES: usize = 4096;
