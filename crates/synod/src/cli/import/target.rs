//! [`Target`]: writes records to a server so that every key appears whole or not at all.
//!
//! A small key is one `RESTORE`. A large one is built as a [`TemporaryKey`] under another name, and renamed.
//! Each run has its own such name, and the next run deletes it together with the key that points to it.
//! The merging keys of a site refuse both, and are then written by the script `merging.lua`.

use std::hash::{BuildHasher, DefaultHasher, Hasher, RandomState};
use std::mem;
use std::ops::RangeInclusive;

use synod_rdb::{Dialect, Key, Piece, Record, Value};
use synod_resp::limits::{DATABASES, DEFAULT_BULK_BYTES, MAX_KEY_BYTES};
use synod_resp::{Reply, slot};

use super::connection::shown;
use super::large_values::{self, COMMAND_BYTES, Words};
use super::summary::{Reason, Summary};
use super::{Connection, Failure, Outcome};
use crate::cli::output::counted;

/// Under way at once. Their replies must fit into the sockets' buffers: nothing is read during a write.
const WINDOW_COMMANDS: usize = 1000;
const WINDOW_BYTES: usize = 4 * 1024 * 1024;

const MERGING_SCRIPT: &[u8] = include_bytes!("merging.lua");

/// The server that is filled.
pub struct Target {
    connection: Connection,
    replace: bool,
    database: u64,
    /// Asked for when the first value depends on it.
    dialect: Option<Dialect>,
    /// The keys whose `RESTORE` has no reply yet, with their payloads.
    awaited: Vec<(Key, Vec<u8>)>,
    /// `None` also while the rest of a key that is left out goes by.
    temporary: Option<TemporaryKey>,
    /// The slots that were being migrated to the source.
    importing: Vec<RangeInclusive<u64>>,
    /// What became of the records so far.
    pub summary: Summary,
}

/// A large key that is being built.
struct TemporaryKey {
    name: String,
    /// The key whose value is `name`, unless another run has interfered.
    pointer: String,
    length: usize,
    /// The command that must answer `length` in the end.
    measure: Option<&'static str>,
}

/// Why a key is not imported.
enum Stop {
    /// The others may be.
    Key(Reason),
    Import(Failure),
}

impl From<Failure> for Stop {
    fn from(failure: Failure) -> Stop {
        Stop::Import(failure)
    }
}

impl Target {
    /// With `replace`, what is there is overwritten.
    pub fn new(connection: Connection, replace: bool) -> Target {
        let (awaited, importing, summary) = (Vec::new(), Vec::new(), Summary::new());
        Target {
            connection,
            replace,
            database: 0,
            dialect: None,
            awaited,
            temporary: None,
            importing,
            summary,
        }
    }

    /// Runs `write`, and waits until all is written. It warns if the server has evicted keys meanwhile.
    pub fn fill(&mut self, write: impl FnOnce(&mut Target) -> Outcome) -> Outcome {
        let evicted_before = self.evicted_keys()?;
        write(self)?;
        self.finish()?;
        match self.evicted_keys() {
            Ok(evicted) if evicted > evicted_before => eprintln!(
                "synod: warning: the target is at its maxmemory, and has evicted {} meanwhile",
                counted(evicted - evicted_before, "key")
            ),
            Ok(_) => {}
            Err(_) => eprintln!("synod: warning: the target does not say if it has evicted keys"),
        }
        Ok(())
    }

    /// Returns 0 for a user who may not run `INFO`.
    fn evicted_keys(&mut self) -> Result<u64, Failure> {
        let Reply::Bulk(info) = self.connection.call(&["INFO", "stats"])? else { return Ok(0) };
        let info = String::from_utf8_lossy(&info);
        let count = info.lines().find_map(|line| line.strip_prefix("evicted_keys:")?.parse().ok());
        Ok(count.unwrap_or(0))
    }

    /// Writes it, now or at the latest when [`Target::fill`] ends.
    pub fn take(&mut self, record: Record) -> Outcome {
        match record {
            Record::Aux(..) => {}
            Record::Unsupported(key, kind) => {
                self.summary.leave_out(Reason::Foreign(kind), &key.name)
            }
            Record::Invalid(key, why) => self.skip_unreadable(&key.name, why)?,
            Record::ImportingSlots(ranges) => self.importing.extend(ranges),
            Record::Library(code) => {
                let written = self.library(&code);
                self.note(code.split(|byte| *byte == b'\n').next().unwrap_or_default(), written)?;
            }
            Record::Piece(mut piece) => {
                let written = self.piece(&mut piece);
                let is_over = piece.is_last || written.is_err();
                let noted = self.note(&piece.key.name, written);
                // A target that is full refuses the piece, but can still delete.
                let removed = if is_over { self.remove_temporary() } else { Ok(()) };
                noted.and(removed)?;
            }
        }
        Ok(())
    }

    /// Skips a key that the source cannot deliver, and removes what was written of it.
    pub fn skip_unreadable(&mut self, name: &[u8], why: impl ToString) -> Outcome {
        self.summary.leave_out(Reason::Unreadable(why.to_string()), name);
        self.remove_temporary()
    }

    fn remove_temporary(&mut self) -> Outcome {
        if let Some(temporary) = self.temporary.take() {
            self.connection.call(&["UNLINK", &temporary.name, &temporary.pointer])?;
        }
        Ok(())
    }

    /// Waits until all is written, and committed also with asynchronous commit.
    fn finish(&mut self) -> Outcome {
        self.flush()?;
        match self.connection.call(&["WAIT", "0", "0"])? {
            Reply::Error(why) if why.starts_with(b"NOPERM") => {
                eprintln!("synod: warning: this user may not call WAIT to confirm the last writes");
                Ok(())
            }
            Reply::Error(why) => Err(Failure::Failed(format!(
                "the last writes are not confirmed, so run the command again: {}",
                String::from_utf8_lossy(&why)
            ))),
            _ => Ok(()),
        }
    }

    fn flush(&mut self) -> Outcome {
        let mut merging = Vec::new();
        for (key, payload) in mem::take(&mut self.awaited) {
            match self.connection.reply()? {
                reply if is_merging_error(&reply) => merging.push((key, payload)),
                reply => self.note_reply(&key, reply)?,
            }
        }
        for (key, payload) in &merging {
            self.send_merging(&temporary_name(&key.name), key, Some(payload));
        }
        for (key, _) in &merging {
            let reply = self.connection.reply()?;
            self.note_reply(key, reply)?;
        }
        Ok(())
    }

    /// Without a payload, the temporary key must have the value.
    fn send_merging(&mut self, temporary: &str, key: &Key, payload: Option<&[u8]>) {
        let at = key.expires_at.unwrap_or(0).to_string();
        let mut words = vec![&b"EVAL"[..], MERGING_SCRIPT, b"2", temporary.as_bytes(), &key.name];
        words.extend([if self.replace { &b"1"[..] } else { b"0" }, at.as_bytes()]);
        words.extend(payload);
        self.connection.send(&words);
    }

    fn note_reply(&mut self, key: &Key, reply: Reply) -> Outcome {
        let written = self.check_reply(reply).map(|_| self.summary.keys += 1);
        self.note(&key.name, written)
    }

    fn note(&mut self, name: &[u8], written: Result<(), Stop>) -> Outcome {
        match written {
            Ok(()) => {}
            Err(Stop::Key(reason)) => self.summary.leave_out(reason, name),
            Err(Stop::Import(failure)) => return Err(failure),
        }
        Ok(())
    }

    /// `ERR` and `MERGING` are about one value. Others (`OOM`, `TRYAGAIN`, `NOPERM`) would meet the next too.
    fn check_reply(&self, reply: Reply) -> Result<Reply, Stop> {
        let Reply::Error(why) = &reply else { return Ok(reply) };
        Err(
            if why.starts_with(b"BUSYKEY")
                || (why.starts_with(b"ERR Library") && why.ends_with(b"exists"))
            {
                Stop::Key(Reason::Existed)
            } else if why.starts_with(b"ERR") || is_merging_error(&reply) {
                Stop::Key(Reason::Refused(shown(why)))
            } else {
                Stop::Import(self.connection.unexpected("a write", &reply))
            },
        )
    }

    fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply, Stop> {
        self.flush()?;
        let reply = self.connection.call(words)?;
        self.check_reply(reply)
    }

    fn library(&mut self, code: &[u8]) -> Result<(), Stop> {
        let mut words = vec![&b"FUNCTION"[..], b"LOAD"];
        words.extend(self.replace.then_some(&b"REPLACE"[..]));
        words.push(code);
        self.call(&words).map(|_| self.summary.libraries += 1)
    }

    fn piece(&mut self, piece: &mut Piece) -> Result<(), Stop> {
        let Piece { key, value, is_first, is_last } = piece;
        if let Value::Hash(fields) = value {
            fields.retain(|field| !is_past(field.expires_at));
        }
        if *is_first {
            self.select_database(key)?;
            // The length spares a huge string a copy.
            if *is_last
                && value.length() <= COMMAND_BYTES
                && let Some(dialect) = self.dialect_for(value)?
            {
                unless(value.is_empty_collection(), Reason::Expired)?;
                let payload = synod_rdb::dump_for(value, dialect);
                if payload.len() <= COMMAND_BYTES {
                    return Ok(self.restore(key, payload)?);
                }
            }
            self.begin_temporary(key, value)?;
        }
        let Some(temporary) = &mut self.temporary else { return Ok(()) };
        temporary.length += value.length();
        temporary.measure = temporary.measure.and(large_values::measure(value));
        let (name, length, measure) = (temporary.name.clone(), temporary.length, temporary.measure);
        self.extend(&large_values::commands(&name, value, *is_last))?;
        if !*is_last {
            return Ok(());
        }
        if let Some(measure) = measure {
            unless(self.call(&[measure, &name])? != Reply::from(length), Reason::Disturbed)?;
        }
        self.require_undisturbed()?;
        self.publish(&name, key)
    }

    fn begin_temporary(&mut self, key: &Key, value: &Value) -> Result<(), Stop> {
        // Version 0.4 builds the value under the prefix itself.
        let prefix = temporary_name(&key.name);
        let pointer = format!("{prefix}:run");
        let former = match self.call(&["GET", &pointer])? {
            Reply::Bulk(name) if name.starts_with(prefix.as_bytes()) => name,
            _ => prefix.clone().into(),
        };
        self.call(&[b"UNLINK", pointer.as_bytes(), &former[..]])?;
        let is_kept =
            !self.replace && self.call(&[b"EXISTS".as_slice(), &key.name[..]])? != Reply::Int(0);
        unless(is_kept, Reason::Existed)?;
        let name = format!("{prefix}:{:016x}", RandomState::new().hash_one(0));
        self.call(&["SET", &pointer, &name])?;
        let measure = large_values::measure(value);
        self.temporary = Some(TemporaryKey { name, pointer, length: 0, measure });
        Ok(())
    }

    fn require_undisturbed(&mut self) -> Result<(), Stop> {
        let Some(TemporaryKey { name, pointer, .. }) = &self.temporary else { return Ok(()) };
        let (name, pointer) = (Reply::bulk(name), pointer.clone());
        unless(self.call(&["GET", &pointer])? != name, Reason::Disturbed)
    }

    /// `None` if the server does not tell. The value is then built with ordinary commands.
    fn dialect_for(&mut self, value: &Value) -> Result<Option<Dialect>, Failure> {
        if !matches!(value, Value::Hash(all) if all.iter().any(|own| own.expires_at.is_some())) {
            return Ok(Some(Dialect::Redis));
        } else if self.dialect.is_none() {
            self.flush()?;
            if let Reply::Bulk(info) = self.connection.call(&["INFO", "server"])? {
                self.dialect = Some(Dialect::of_server(&String::from_utf8_lossy(&info)));
            }
        }
        Ok(self.dialect)
    }

    /// Selects its database, if it can be imported at all.
    fn select_database(&mut self, key: &Key) -> Result<(), Stop> {
        unless(is_past(key.expires_at), Reason::Expired)?;
        let has_key = |slots: &RangeInclusive<u64>| slots.contains(&slot::of_key(&key.name).into());
        unless(self.importing.iter().any(has_key), Reason::Migrating)?;
        unless(key.database >= DATABASES.into(), Reason::Database)?;
        unless(key.name.len() > MAX_KEY_BYTES, Reason::LongName)?;
        if key.database != self.database {
            self.call(&["SELECT", &key.database.to_string()])?;
            self.database = key.database;
        }
        Ok(())
    }

    fn restore(&mut self, key: &Key, payload: Vec<u8>) -> Outcome {
        let at = key.expires_at.unwrap_or(0).to_string();
        let mut words = vec![&b"RESTORE"[..], &key.name, at.as_bytes(), &payload, b"ABSTTL"];
        words.extend(self.replace.then_some(&b"REPLACE"[..]));
        self.connection.send(&words);
        self.awaited.push((key.clone(), payload));
        if self.is_full(self.awaited.len()) { self.flush() } else { Ok(()) }
    }

    fn is_full(&self, commands: usize) -> bool {
        commands >= WINDOW_COMMANDS || self.connection.queued() >= WINDOW_BYTES
    }

    fn extend(&mut self, mut commands: &[Words]) -> Result<(), Stop> {
        let is_too_long =
            commands.iter().any(|words| large_values::size(words) > DEFAULT_BULK_BYTES);
        unless(is_too_long, Reason::LongElement)?;
        while !commands.is_empty() {
            let mut sent = 0;
            while !self.is_full(sent)
                && let Some(words) = commands.split_off_first()
            {
                self.connection.send(words);
                sent += 1;
            }
            // All are read before one is judged, or the rest would be taken for the next key's.
            for reply in
                (0..sent).map(|_| self.connection.reply()).collect::<Result<Vec<_>, _>>()?
            {
                let nothing_claimed = self.check_reply(reply)? == Reply::Array(Vec::new());
                self.summary.pending_dropped += u64::from(nothing_claimed);
            }
        }
        Ok(())
    }

    fn publish(&mut self, temporary: &str, key: &Key) -> Result<(), Stop> {
        if let Some(at) = key.expires_at {
            self.call(&["PEXPIREAT", temporary, &at.to_string()])?;
        }
        let rename = if self.replace { "RENAME" } else { "RENAMENX" };
        let mut reply =
            self.connection.call(&[rename.as_bytes(), temporary.as_bytes(), &key.name])?;
        if is_merging_error(&reply) {
            self.send_merging(temporary, key, None);
            reply = self.connection.reply()?;
        }
        match reply {
            Reply::Error(why) if why == "ERR no such key" => {
                self.require_undisturbed().and(Err(Stop::Key(Reason::Expired)))
            }
            Reply::Int(0) => Err(Stop::Key(Reason::Existed)),
            reply => self.check_reply(reply).map(|_| self.summary.keys += 1),
        }
    }
}

fn unless(is_so: bool, reason: Reason) -> Result<(), Stop> {
    if is_so { Err(Stop::Key(reason)) } else { Ok(()) }
}

fn is_merging_error(reply: &Reply) -> bool {
    matches!(reply, Reply::Error(why) if why.starts_with(b"MERGING"))
}

fn is_past(time: Option<u64>) -> bool {
    time.is_some_and(|time| time <= synod_client::system_time_ms())
}

/// The start of all temporary names of a key. It is in the key's slot, so that renaming stays in one
/// partition, and the same in every run, so that the next one finds what an interrupted one has left.
fn temporary_name(key: &[u8]) -> String {
    let (mut hasher, slot, mut tag) = (DefaultHasher::new(), slot::of_key(key), 0_u32);
    hasher.write(key);
    while slot::of_key(tag.to_string().as_bytes()) != slot {
        tag += 1;
    }
    format!("synod-import:{{{tag}}}:{:016x}", hasher.finish())
}
