//! Scripts and functions. Their source is stored in cells, so every leader has it. The interpreter caches
//! those that this leader has used.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_lua::{Entry, Host, Limits, Scripts, Sha};
use synod_resp::acl::Need;
use synod_resp::commands::{self, ALL_PARTITIONS, GROWS, NO_SCRIPT, Spec, WRITE};
use synod_resp::{Protocol, Reply};

use super::admission::{TEAM_QUOTA, check_writable};
use super::args::{Args, Family};
use super::dispatch::run_spec;
use super::stored_scripts::{note_use, store, store_evictable};
use super::streams::bad_subcommand;
use crate::db::{Db, ScriptCache};
use crate::error::{CommandError, Halt, Result, ensure};
use crate::system_trees::{EVAL_SCRIPTS, LIBRARIES, SCRIPTS};
use crate::tree::Tree;

pub(super) const COMMANDS: Family = &[
    ("eval", |db, args| with_lua(db, args, by_text)),
    ("eval_ro", |db, args| with_lua(db, args, by_text)),
    ("evalsha", |db, args| with_lua(db, args, by_hash)),
    ("evalsha_ro", |db, args| with_lua(db, args, by_hash)),
    ("fcall", |db, args| with_lua(db, args, by_name)),
    ("fcall_ro", |db, args| with_lua(db, args, by_name)),
    ("script|load", |db, args| {
        with_lua(db, args, |db, args, lua| {
            let is_for_eval = db.caller.loads_for_eval;
            // `EVAL` still runs at the quota, without storing its script.
            ensure(is_for_eval || !db.caller.exceeds_team_quota, TEAM_QUOTA)?;
            load(db, lua, args.word()?, is_for_eval).map(Reply::bulk)
        })
    }),
    ("script|exists", exist),
    ("script|flush", |db, args| {
        db.delete_tree(EVAL_SCRIPTS).and_then(|()| flush(db, args, SCRIPTS))
    }),
    ("script|show", |db, args| {
        Ok(SCRIPTS.get(db, &args.word()?.to_ascii_lowercase())?.ok_or(UNKNOWN)?.into())
    }),
    // Only inside a transaction. Otherwise the client's node interrupts the leaders.
    ("script|kill", |_, _| Err(NOT_BUSY.into())),
    ("function|kill", |_, _| Err(NOT_BUSY.into())),
];

pub(super) fn with_lua(
    db: &mut Db,
    args: &mut Args<'_>,
    work: fn(&mut Db, &mut Args<'_>, &mut ScriptCache) -> Result<Reply>,
) -> Result<Reply> {
    let mut lua = match db.lua.take().filter(|lua| lua.version == db.header.scripts) {
        Some(lua) => lua,
        None => {
            let mut scripts = Scripts::seeded(db.rng.u64(..)).with_interrupt(db.interrupt.clone());
            for library in LIBRARIES.all(db)? {
                scripts.load_library(&library.value, true)?;
            }
            Box::new(ScriptCache { scripts, used: BTreeSet::new(), version: db.header.scripts })
        }
    };
    let done = work(db, args, &mut lua);
    db.lua = Some(lua);
    done
}

fn load(db: &mut Db, lua: &mut ScriptCache, text: &[u8], is_for_eval: bool) -> Result<Sha> {
    let sha = lua.scripts.compile(text)?;
    let may_store = db
        .caller
        .permissions
        .as_ref()
        .is_none_or(|permissions| permissions.has_some_key(Need::Write));
    if may_store && !db.is_full && !db.caller.exceeds_team_quota {
        match is_for_eval {
            true => store_evictable(db, &sha, text, &mut lua.used)?,
            false => store(db, &sha, text)?,
        }
    }
    Ok(sha)
}

fn by_text(db: &mut Db, args: &mut Args<'_>, lua: &mut ScriptCache) -> Result<Reply> {
    let sha = load(db, lua, args.word()?, true)?;
    run(db, args, lua, Entry::Script(&sha))
}

fn by_hash(db: &mut Db, args: &mut Args<'_>, lua: &mut ScriptCache) -> Result<Reply> {
    let mut sha = Sha::try_from(&args.word()?[..]).map_err(|_| UNKNOWN)?;
    sha.make_ascii_lowercase();
    if lua.scripts.flags(Entry::Script(&sha)).is_none() {
        lua.scripts.compile(&SCRIPTS.get(db, &sha)?.ok_or(UNKNOWN)?)?;
    }
    note_use(&mut lua.used, &sha);
    run(db, args, lua, Entry::Script(&sha))
}

fn by_name(db: &mut Db, args: &mut Args<'_>, lua: &mut ScriptCache) -> Result<Reply> {
    let name = args.word()?;
    run(db, args, lua, Entry::Function(name))
}

fn run(db: &mut Db, args: &mut Args<'_>, lua: &mut ScriptCache, entry: Entry<'_>) -> Result<Reply> {
    let flags = lua.scripts.flags(entry).ok_or("ERR Function not found")?;
    let count = match entry {
        Entry::Script(_) => args.int()?,
        Entry::Function(_) => args.int().or(Err("ERR Bad number of keys provided"))?,
    };
    let count = usize::try_from(count).map_err(|_| "ERR Number of keys can't be negative")?;
    let too_few = "ERR Number of keys can't be greater than number of args";
    let keys = args.some(count).map_err(|_| too_few)?;
    let (is_read_only, writes) =
        (args.spec.name.ends_with("_ro"), flags.is_declared && !flags.no_writes);
    let refusal = "ERR Can not execute a script with write flag using *_ro command.";
    ensure(!(writes && is_read_only), refusal)?;
    if writes {
        check_writable(db, if flags.allow_oom { WRITE } else { WRITE | GROWS })?;
    }
    let outer = (db.caller.db, db.caller.protocol, db.caller.has_room);
    (db.caller.is_script, db.caller.has_room) = (true, db.caller.has_room || flags.allow_oom);
    let is_read_only = is_read_only || flags.no_writes;
    let steps = (db.settings.script_ms * 1_000_000).saturating_sub(db.script_steps);
    lua.scripts.limits = Limits { steps, memory_bytes: db.settings.script_bytes };
    let mut host = ScriptHost { db, is_read_only, halt: None, last_error: None };
    let done = lua.scripts.run(entry, keys, args.rest, &mut host);
    let ScriptHost { halt, last_error, .. } = host;
    ((db.caller.db, db.caller.protocol, db.caller.has_room), db.caller.is_script) = (outer, false);
    // An error that reaches the client is counted by the client's node.
    if let Some(words) = last_error.filter(|_| !matches!(done, Ok(Reply::Error(_)))) {
        db.stats.on_error(&words);
    }
    let spent = lua.scripts.steps_spent(entry);
    db.script_steps += spent;
    // This ends the turn after a long script.
    db.cost += (spent / STEPS_PER_BYTE).min(MAX_SCRIPT_COST);
    db.renew_access_limit();
    done.map_err(|why| match why {
        synod_lua::Halt::Exceeded(words) => Halt::Exceeded(words.into()).into(),
        synod_lua::Halt::ByHost => halt.expect("the host has said why"),
    })
}

struct ScriptHost<'a> {
    db: &'a mut Db,
    is_read_only: bool,
    halt: Option<CommandError>,
    last_error: Option<Bytes>,
}

impl ScriptHost<'_> {
    fn run(&mut self, words: &[Bytes]) -> Result<Reply> {
        let spec =
            commands::find(words).map_err(|error| match (error, commands::named(&words[0])) {
                (Reply::Error(words), _) if words.starts_with(b"ERR wrong") => {
                    "ERR Wrong number of args calling command from script"
                }
                (_, Some(container)) if container.is(NO_SCRIPT) => NOT_ALLOWED,
                _ => "ERR Unknown command called from script",
            })?;
        self.admit(spec, words).inspect_err(|_| self.db.stats.of(spec).rejected += 1)?;
        let written = self.db.written.len();
        let reply = run_spec(self.db, spec, words, ALL_PARTITIONS)?;
        // As in Valkey, any write command lifts `maxmemory`. On a full disk, it must have had an effect.
        self.db.caller.has_room |=
            spec.is(WRITE) && (!self.db.is_full || self.db.written.len() > written);
        let calls = self.db.stats.of(spec);
        calls.run += 1;
        calls.failed += u64::from(matches!(reply, Reply::Error(_)));
        Ok(reply)
    }

    fn admit(&self, spec: &Spec, words: &[Bytes]) -> Result<()> {
        ensure(!spec.is(NO_SCRIPT), NOT_ALLOWED)?;
        if self.is_read_only && (spec.is(WRITE) || spec.name.ends_with("publish")) {
            return Err("ERR Write commands are not allowed from read-only scripts.".into());
        } else if words.iter().any(|word| word.len() > self.db.settings.bulk_bytes) {
            return Err("ERR an argument exceeds the limit (proto-max-bulk-len)".into());
        }
        check_writable(self.db, spec.flags)
    }
}

impl Host for ScriptHost<'_> {
    fn call(&mut self, words: &[Bytes], protocol: Protocol) -> Option<Reply> {
        self.db.caller.protocol = protocol;
        match self.run(words) {
            Ok(Reply::Error(words)) | Err(CommandError::Reply(words)) => {
                if let Some(earlier) = self.last_error.replace(words.clone()) {
                    self.db.stats.on_error(&earlier);
                }
                Some(Reply::Error(words))
            }
            other => other.map_err(|halt| self.halt = Some(halt)).ok(),
        }
    }

    fn is_permitted(&mut self, words: &[Bytes]) -> Result<bool, Reply> {
        let invalid = |_| Reply::error("ERR Invalid command passed to server.acl_check_cmd()");
        let spec = commands::find(words).map_err(invalid)?;
        Ok(self
            .db
            .caller
            .permissions
            .as_ref()
            .is_none_or(|permissions| permissions.check(self.db.caller.db, spec, words).is_ok()))
    }
}

fn exist(db: &mut Db, args: &mut Args<'_>) -> Result<Reply> {
    let exists = |sha: &Bytes| Ok(SCRIPTS.get(db, &sha.to_ascii_lowercase())?.is_some().into());
    args.rest.iter().map(exists).collect::<Result<_>>().map(Reply::Array)
}

pub(super) fn flush(db: &mut Db, args: &mut Args<'_>, tree: Tree) -> Result<Reply> {
    ensure(args.rest.len() <= 1, bad_subcommand(args))?;
    args.one_of(&["async", "sync"]);
    let command = args.spec.name.to_uppercase().replace('|', " ");
    ensure(!args.has_more(), format!("ERR {command} only supports SYNC|ASYNC option"))?;
    (db.header.scripts, db.lua) = (db.header.new_ids(1), None);
    db.delete_tree(tree).map(|()| Reply::OK)
}

const STEPS_PER_BYTE: usize = 4;
const MAX_SCRIPT_COST: usize = 16 * 1024 * 1024;

const UNKNOWN: &str = "NOSCRIPT No matching script. Please use EVAL.";
const NOT_BUSY: &str = "NOTBUSY No scripts in execution right now.";
const NOT_ALLOWED: &str = "ERR This Redis command is not allowed from script";
