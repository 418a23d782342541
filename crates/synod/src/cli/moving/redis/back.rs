//! `synod move back`: copies a snapshot of Synod to Redis, and then each key that changes, as a whole.
//!
//! Redis stays fenced for its other clients. A batch lifts the fence, writes and restores it in one
//! transaction. The writes are in a script, because Redis would refuse to queue them as commands.

use std::collections::BTreeSet;
use std::mem;
use std::thread::sleep;
use std::time::{Duration, Instant, SystemTime};

use bytes::Bytes;
use synod_rdb::{Dialect, Key, Reader, Record};
use synod_resp::{Reply, number, slot};

use super::changes::Changes;
use super::digest::hash;
use super::fence::{Fence, Mode, SETTING, Server};
use super::finish::MIN_QUIET_TIME;
use super::replica::Replica;
use super::restore::Restorer;
use super::synod_port::{Synod, final_reply, is_synod};
use super::topology::{Master, Topology, write_count};
use super::{checked, copier, entry, failed, items, key_count, message, report, text, warn};
use crate::cli::import::{Connection, ProgressMeter, shown};
use crate::cli::moving::Back;
use crate::cli::output::{count, counted, duration};
use crate::cli::{Failure, Outcome};

pub(in crate::cli::moving) fn back(command: &Back) -> Outcome {
    let mut topology = Topology::new(&command.source, command.target.cluster.timeout)?;
    let mut synod = Synod::connect(&command.target)?.for_background();
    let run = format!("{:x}", hash((std::process::id(), SystemTime::now())));
    let mut copy = Session::open(&mut topology, &mut synod, &run, Some(command))?;
    let mut failed_copies = 0;
    loop {
        let Err(failure) = copy.run(&mut synod, &run);
        failed_copies = if copy.round == 0 { failed_copies + 1 } else { 0 };
        if failed_copies == MAX_FAILED_COPIES {
            return Err(failure);
        }
        drop(copy);
        let since = Instant::now();
        copy = loop {
            sleep(RETRY_INTERVAL);
            // This is how `finish` stops a copier: it freezes Synod, and closes the connections.
            if synod.status()?.is_frozen {
                let fence = topology.masters().and_then(|masters| Fence::open(&masters));
                if fence.is_ok_and(|fence| fence.had_mode(Mode::Receiving)) {
                    continue;
                }
                report("stopped by `synod move finish`: Synod rejects writes");
                return Ok(());
            }
            match Session::open(&mut topology, &mut synod, &run, None) {
                Err(Failure::Failed(why)) if why != TAKEN_OVER && since.elapsed() < RETRY_FOR => {}
                opened => break opened?,
            }
        };
        warn(format!("{}; copying everything again", message(failure)));
    }
}

/// One full copy and the changes after it.
struct Session {
    shards: Vec<Shard>,
    /// The databases and names of keys that have yet to be copied.
    changed: BTreeSet<(u64, Bytes)>,
    restorer: Restorer,
    round: u64,
}

struct Shard {
    slots: Vec<(u32, u32)>,
    dialect: Dialect,
    server: Server,
    /// The script's arguments, their size, and the database that they leave selected.
    arguments: Vec<Bytes>,
    bytes: usize,
    database: u64,
    libraries: BTreeSet<Bytes>,
}

impl Session {
    /// Only the first session has the command, and may take over from another process or use `--replace`.
    fn open(
        topology: &mut Topology,
        synod: &mut Synod,
        run: &str,
        command: Option<&Back>,
    ) -> Result<Session, Failure> {
        let masters = topology.masters()?;
        if is_synod(&mut Connection::open(&masters[0].address)?)? {
            return failed("the URL must name a Redis or Valkey server, and --to a Synod node");
        } else if masters[0].is_before_redis_7() {
            return failed("the way back needs Redis 7 or newer, or Valkey");
        }
        let (mut fence, mut all_libraries) = (Fence::open(&masters)?, Vec::new());
        for (master, Server { connection, mode, .. }) in masters.iter().zip(fence.masters()) {
            copier::announce(connection, run, 0)?;
            for other in copier::clients(connection, &[])? {
                if command.is_none() && other.run != run {
                    return failed(TAKEN_OVER);
                }
                copier::kill(connection, &other.id)?;
            }
            // After the announcement, so that either this or a concurrent `finish` fails.
            let status = synod.status()?;
            if status.is_copy() {
                return failed("Synod is still following, so the source has all the data");
            } else if status.is_frozen {
                return failed("Synod has been moved back already; see `synod move abandon`");
            }
            let libraries = libraries(&checked(connection, &LIST_LIBRARIES)?);
            let may_delete = *mode == Mode::Receiving || command.is_some_and(|own| own.replace);
            if !may_delete && (master.keys() > 0 || !libraries.is_empty()) {
                return Err(connection.failure("has data; use --replace to delete it"));
            }
            all_libraries.push(libraries);
        }
        if command.is_some() {
            check_replaceable(synod, &masters, fence.had_mode(Mode::Writable))?;
        }
        fence.set(Some(Mode::Receiving))?;
        fence.save(Mode::Receiving)?;
        let all = masters.into_iter().zip(fence.servers).zip(all_libraries);
        let shards = Vec::from_iter(all.map(|((master, server), libraries)| Shard {
            dialect: master.dialect(),
            slots: master.slots,
            server,
            arguments: Vec::new(),
            bytes: 0,
            database: 0,
            libraries,
        }));
        Ok(Session { shards, changed: BTreeSet::new(), restorer: Restorer::default(), round: 0 })
    }

    fn run(&mut self, synod: &mut Synod, run: &str) -> Result<std::convert::Infallible, Failure> {
        let mut changes = Changes::new(synod)?;
        let changed = changes.during(&mut || self.copy_snapshot(synod))?;
        changed.read(&mut |key| self.add_changed(synod, key))?;
        let mut reported = Instant::now();
        loop {
            let began = Instant::now();
            changes.read(&mut |key| self.add_changed(synod, key))?;
            self.copy_changed(synod)?;
            let libraries = libraries(&synod.checked(&LIST_LIBRARIES)?);
            for shard in &mut self.shards {
                shard.flush()?;
                shard.set_libraries(&libraries)?;
                copier::announce(&mut shard.server.connection, run, self.round + 1)?;
            }
            self.round += 1;
            if self.round == 1 || reported.elapsed() >= REPORT_INTERVAL {
                report(format!("in sync: lag {} ms", began.elapsed().as_millis()));
                reported = Instant::now();
            }
            sleep(ROUND_INTERVAL.saturating_sub(began.elapsed()));
        }
    }

    fn copy_snapshot(&mut self, synod: &mut Synod) -> Outcome {
        let (began, mut keys) = (Instant::now(), 0);
        let mut snapshot = Replica::of_synod(synod.address())?;
        let mut meter = ProgressMeter::new("copy", Some(synod.keys()?), count);
        self.shards.iter_mut().for_each(|own| own.push(0, &["FLUSHALL".into(), "ASYNC".into()]));
        snapshot.read_snapshot(&mut |record| {
            let Record::Piece(piece) = record else { return Ok(()) };
            keys += u64::from(piece.is_last);
            meter.show(keys);
            let shard = owner(&mut self.shards, &piece.key.name)?;
            self.restorer.take(&piece, shard.dialect, &mut |words| {
                shard.push(piece.key.database, words);
                shard.flush_if_full()
            })
        })?;
        drop(meter);
        self.shards.iter_mut().try_for_each(Shard::flush)?;
        report(format!("copied {} in {}", counted(keys, "key"), duration(began.elapsed())));
        Ok(())
    }

    fn add_changed(&mut self, synod: &mut Synod, key: &[Bytes]) -> Outcome {
        let Some(database) = number::int(&key[0]) else { return failed("invalid database") };
        self.changed.insert((database as u64, key[1].clone()));
        if self.changed.len() < MAX_CHANGED_KEYS { Ok(()) } else { self.copy_changed(synod) }
    }

    fn copy_changed(&mut self, synod: &mut Synod) -> Outcome {
        let changed = Vec::from_iter(mem::take(&mut self.changed));
        let by_database = changed.chunk_by(|one, other| one.0 == other.0);
        for keys in by_database.flat_map(|keys| keys.chunks(PIPELINED_KEYS)) {
            synod.retry(|connection| {
                checked(connection, &["SELECT", &keys[0].0.to_string()])?;
                for (_, name) in keys {
                    connection.send(&[b"DUMP".as_slice(), &name[..]]);
                    connection.send(&[b"PEXPIRETIME".as_slice(), &name[..]]);
                }
                // Only Synod's failures are retried. All replies are read in any case.
                let mut written: Outcome = Ok(());
                for (database, name) in keys {
                    let replies = (final_reply(connection)?, final_reply(connection)?);
                    written = written.and_then(|()| self.replace(*database, name, replies));
                }
                Ok(written)
            })??;
        }
        Ok(())
    }

    /// The key is written in one batch, because `finish` may close the connection between any two.
    fn replace(&mut self, database: u64, name: &Bytes, replies: (Reply, Reply)) -> Outcome {
        let shard = owner(&mut self.shards, name)?;
        let refuse = |why: String| Failure::Failed(format!("cannot copy {}: {why}", shown(name)));
        match replies {
            (Reply::Error(why), _) | (_, Reply::Error(why)) => return Err(refuse(shown(&why))),
            (Reply::Bulk(payload), Reply::Int(at @ -1..)) => {
                let key = Key { database, name: name.clone(), expires_at: at.try_into().ok() };
                let pieces = Reader::of_payload(key, &payload);
                for record in pieces.map_err(|error| refuse(error.to_string()))? {
                    let Ok(Record::Piece(piece)) = record else {
                        return Err(refuse("its dump is invalid".into()));
                    };
                    self.restorer.take(&piece, shard.dialect, &mut |words| {
                        shard.push(database, words);
                        Ok(())
                    })?;
                }
            }
            _ => shard.push(database, &["UNLINK".into(), name.clone()]),
        }
        shard.flush_if_full()
    }
}

impl Shard {
    fn push(&mut self, database: u64, words: &[Bytes]) {
        if mem::replace(&mut self.database, database) != database {
            self.push(database, &["SELECT".into(), database.to_string().into()]);
        }
        self.arguments.push(words.len().to_string().into());
        self.arguments.extend_from_slice(words);
        self.bytes += words.iter().map(|word| size_of::<Bytes>() + word.len()).sum::<usize>();
    }

    fn flush_if_full(&mut self) -> Outcome {
        if self.bytes < BATCH_BYTES { Ok(()) } else { self.flush() }
    }

    fn flush(&mut self) -> Outcome {
        if self.arguments.is_empty() {
            return Ok(());
        }
        let mut script = Vec::from(["EVAL", SCRIPT, "0"].map(Bytes::from));
        script.append(&mut self.arguments);
        (self.bytes, self.database) = (0, 0);
        let (fenced, connection) =
            (self.server.value(Mode::Receiving), &mut self.server.connection);
        connection.send(&["MULTI"]);
        connection.send(&["CONFIG", "SET", SETTING, "0"]);
        connection.send(&script);
        connection.send(&["CONFIG", "SET", SETTING, &fenced]);
        connection.send(&["EXEC"]);
        check_replies(connection, 5)
    }

    /// A script cannot load functions, so the fence is lifted for one pipeline. `verify` reports what another
    /// client writes in that moment.
    fn set_libraries(&mut self, libraries: &BTreeSet<Bytes>) -> Outcome {
        if self.libraries == *libraries {
            return Ok(());
        }
        self.libraries.clone_from(libraries);
        let (fenced, connection) =
            (self.server.value(Mode::Receiving), &mut self.server.connection);
        connection.send(&["CONFIG", "SET", SETTING, "0"]);
        connection.send(&["FUNCTION", "FLUSH"]);
        libraries.iter().for_each(|code| connection.send(&[&b"FUNCTION"[..], b"LOAD", &code[..]]));
        connection.send(&["CONFIG", "SET", SETTING, &fenced]);
        check_replies(connection, libraries.len() + 3)
    }
}

/// Refuses to empty a Redis that is in use, has the only data, or lacks Synod's databases.
fn check_replaceable(synod: &mut Synod, masters: &[Master], is_writable: bool) -> Outcome {
    let info = text(&synod.checked(&["INFO", "keyspace"])?);
    if key_count(&info) == 0 && masters.iter().any(|master| master.keys() > 0) {
        return failed("Synod has no keys, but Redis has; check --to, or empty Redis yourself");
    }
    let connection = &mut Connection::open(&masters[0].address)?;
    for (database, _) in info.lines().filter_map(|line| line.strip_prefix("db")?.split_once(':')) {
        checked(connection, &["SELECT", database])?;
    }
    if is_writable {
        let writes = write_count(masters)?;
        sleep(MIN_QUIET_TIME);
        if write_count(masters)? != writes {
            return failed("clients are writing to this Redis; stop them before it is replaced");
        }
    }
    Ok(())
}

fn check_replies(connection: &mut Connection, count: usize) -> Outcome {
    let replies = (0..count).map(|_| connection.reply()).collect::<Result<Vec<_>, _>>()?;
    let mut all = replies.iter().chain(replies.iter().flat_map(items));
    let error = all.find(|reply| matches!(reply, Reply::Error(_)));
    error.map_or(Ok(()), |error| Err(connection.unexpected("a write", error)))
}

fn owner<'a>(shards: &'a mut [Shard], name: &[u8]) -> Result<&'a mut Shard, Failure> {
    let slot = slot::of_key(name);
    let has_slot = |&(first, last): &(u32, u32)| (first..=last).contains(&slot);
    let found =
        shards.iter_mut().find(|own| own.slots.is_empty() || own.slots.iter().any(has_slot));
    found.map_or_else(|| failed(format!("no master of the cluster has slot {slot}")), Ok)
}

fn libraries(list: &Reply) -> BTreeSet<Bytes> {
    BTreeSet::from_iter(items(list).iter().filter_map(|own| match entry(own, "library_code") {
        Reply::Bulk(code) => Some(code.clone()),
        _ => None,
    }))
}

const SCRIPT: &str = include_str!("back.lua");
const LIST_LIBRARIES: [&str; 3] = ["FUNCTION", "LIST", "WITHCODE"];
const TAKEN_OVER: &str = "another `synod move back` has taken over";
const BATCH_BYTES: usize = 1024 * 1024;
const PIPELINED_KEYS: usize = 256;
const MAX_CHANGED_KEYS: usize = 16_384;
const MAX_FAILED_COPIES: u32 = 3;
const ROUND_INTERVAL: Duration = Duration::from_millis(20);
const REPORT_INTERVAL: Duration = Duration::from_secs(10);
const RETRY_INTERVAL: Duration = Duration::from_millis(500);

/// Long enough for a failover with Sentinel's defaults.
const RETRY_FOR: Duration = Duration::from_secs(90);
