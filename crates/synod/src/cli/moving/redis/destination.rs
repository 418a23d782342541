//! [`Destination`]: writes to the masters of a Redis that stays fenced for its other clients.
//!
//! A batch lifts the fence, writes and restores it in one transaction. The writes are in a script, because
//! Redis would refuse to queue them as commands. `claim.rs` decides whether Redis may be written at all.

use std::collections::BTreeSet;
use std::mem;
use std::time::Instant;

use bytes::Bytes;
use synod_rdb::Piece;
use synod_resp::{Reply, slot};

use super::changes::Epoch;
use super::dump::{self, Dump};
use super::fence::{Fence, Mode, SETTING, Server};
use super::heartbeat::{PING_INTERVAL, ping};
use super::record_file::RecordFile;
use super::restore::Restorer;
use super::synod_port::refusal;
use super::topology::Master;
use super::{checked, copier, entry, failed, field, items, text};
use crate::cli::import::Connection;
use crate::cli::{Failure, Outcome};

pub const LIST_LIBRARIES: [&str; 3] = ["FUNCTION", "LIST", "WITHCODE"];

pub struct Destination {
    shards: Vec<Shard>,
    restorer: Restorer,
    pinged: Instant,
}

struct Shard {
    master: Master,
    server: Server,
    /// The script's arguments, their size, and the database that they leave selected.
    arguments: Vec<Bytes>,
    bytes: usize,
    database: u64,
    libraries: BTreeSet<Bytes>,
}

impl Destination {
    /// The fence must be set to [`Mode::Receiving`].
    pub fn new(masters: Vec<Master>, fence: Fence) -> Result<Destination, Failure> {
        let mut shards = Vec::new();
        for (master, mut server) in masters.into_iter().zip(fence.servers) {
            server.mode = Mode::Receiving;
            let libraries = libraries(&checked(&mut server.connection, &LIST_LIBRARIES)?)?;
            let arguments = Vec::new();
            shards.push(Shard { master, server, arguments, bytes: 0, database: 0, libraries });
        }
        Ok(Destination { shards, restorer: Restorer::default(), pinged: Instant::now() })
    }

    /// Deletes keys, also from a Redis that is full.
    pub fn delete(&mut self, names: RecordFile) -> Outcome {
        names.read(&mut |record| {
            let (database, name) = dump::parse_name(record)?;
            let shard = owner(&mut self.shards, &name)?;
            shard.push(database, &["UNLINK".into(), name]);
            if shard.bytes >= DELETION_BYTES {
                shard.flush_deletions()?;
            }
            self.ping_if_due()
        })?;
        self.shards.iter_mut().try_for_each(Shard::flush_deletions)
    }

    /// Writes a piece of a snapshot. A large key takes several batches.
    pub fn write(&mut self, piece: &Piece) -> Outcome {
        let shard = owner(&mut self.shards, &piece.key.name)?;
        self.restorer.take(piece, shard.master.dialect(), &mut |words| {
            shard.push(piece.key.database, words);
            shard.flush_if_full()
        })?;
        self.ping_if_due()
    }

    /// Writes a key in one batch, because `finish` may close the connection between any two.
    pub fn replace(&mut self, dump: &Dump) -> Outcome {
        let shard = owner(&mut self.shards, &dump.key.name)?;
        dump.restore(shard.master.dialect(), &mut |words| {
            shard.push(dump.key.database, words);
            Ok(())
        })?;
        shard.flush_if_full()?;
        self.ping_if_due()
    }

    pub fn flush(&mut self) -> Outcome {
        self.shards.iter_mut().try_for_each(Shard::flush)
    }

    /// Completes a round of changes, and shows its number to `finish`.
    pub fn end_round(
        &mut self,
        libraries: &BTreeSet<Bytes>,
        run: &str,
        epoch: &Epoch,
        round: u64,
    ) -> Outcome {
        self.shards.iter_mut().try_for_each(|shard| {
            shard.flush()?;
            shard.set_libraries(libraries)?;
            copier::announce(&mut shard.server.connection, run, epoch.label(), round)
        })
    }

    /// A master may get no batch for long, while another gets a large key.
    fn ping_if_due(&mut self) -> Outcome {
        if self.pinged.elapsed() < PING_INTERVAL {
            return Ok(());
        }
        self.pinged = Instant::now();
        self.shards.iter_mut().try_for_each(|shard| ping(&mut shard.server.connection))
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
        self.server.require_unchanged()?;
        self.trim_backlog()?;
        self.send_batch();
        check_replies(&mut self.server.connection, BATCH_REPLIES)
    }

    /// Redis 7.0 queues no command while it is over `maxmemory`, so the limit is lifted for one pipeline.
    fn flush_deletions(&mut self) -> Outcome {
        if self.arguments.is_empty() {
            return Ok(());
        }
        self.server.require_unchanged()?;
        let info = text(&checked(&mut self.server.connection, &["INFO", "memory"])?);
        self.server.connection.send(&["CONFIG", "SET", "maxmemory", "0"]);
        self.send_batch();
        self.server.connection.send(&["CONFIG", "SET", "maxmemory", field(&info, "maxmemory")]);
        check_replies(&mut self.server.connection, BATCH_REPLIES + 2)
    }

    fn send_batch(&mut self) {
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
    }

    /// A move leaves Redis with a replication backlog, which fills with this copy and counts toward
    /// `maxmemory`. Without replicas nobody needs it. Redis frees a part whenever its size is lowered.
    fn trim_backlog(&mut self) -> Outcome {
        if !self.master.replicas.is_empty() {
            return Ok(());
        }
        let connection = &mut self.server.connection;
        let info = text(&checked(connection, &["INFO", "memory", "replication"])?);
        if field(&info, "maxmemory") == "0" {
            return Ok(());
        }
        let used_bytes = field(&info, "repl_backlog_histlen").parse::<usize>().unwrap_or(0);
        let trims = (used_bytes / TRIMMED_BYTES).min(MAX_TRIMS);
        for _ in 0..trims {
            connection.send(&["CONFIG", "SET", BACKLOG, "16384"]);
            connection.send(&["CONFIG", "SET", BACKLOG, field(&info, "repl_backlog_size")]);
        }
        check_replies(connection, 2 * trims)
    }

    /// A script cannot load functions, so the fence is lifted for one pipeline. `verify` reports what another
    /// client writes in that moment.
    fn set_libraries(&mut self, libraries: &BTreeSet<Bytes>) -> Outcome {
        if self.libraries == *libraries {
            return Ok(());
        }
        self.server.require_unchanged()?;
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

/// The code of each library in the reply to [`LIST_LIBRARIES`].
pub fn libraries(list: &Reply) -> Result<BTreeSet<Bytes>, Failure> {
    if let Reply::Error(why) = list {
        return Err(refusal(why));
    }
    let codes = items(list).iter().filter_map(|library| match entry(library, "library_code") {
        Reply::Bulk(code) => Some(code.clone()),
        _ => None,
    });
    Ok(codes.collect())
}

fn check_replies(connection: &mut Connection, count: usize) -> Outcome {
    let replies = (0..count).map(|_| connection.reply()).collect::<Result<Vec<_>, _>>()?;
    let mut all = replies.iter().chain(replies.iter().flat_map(items));
    match all.find(|reply| matches!(reply, Reply::Error(_))) {
        Some(Reply::Error(why)) if why.starts_with(b"OOM") => Err(connection
            .failure("is full, and lacks a part of Synod's data; raise its maxmemory, and retry")),
        Some(error) => Err(connection.unexpected("a write", error)),
        None => Ok(()),
    }
}

fn owner<'a>(shards: &'a mut [Shard], name: &[u8]) -> Result<&'a mut Shard, Failure> {
    match shards.iter_mut().find(|shard| shard.master.has_key(name)) {
        Some(shard) => Ok(shard),
        None => failed(format!("no master of the cluster has slot {}", slot::of_key(name))),
    }
}

const SCRIPT: &str = include_str!("back.lua");
const BACKLOG: &str = "repl-backlog-size";
const BATCH_REPLIES: usize = 5;

/// Redis counts a batch toward `maxmemory` while it runs.
const BATCH_BYTES: usize = 256 * 1024;

/// Such a pipeline fits into a socket's buffer, so a kill does not leave `maxmemory` lifted.
const DELETION_BYTES: usize = 32 * 1024;

/// The least that Redis frees at a time.
const TRIMMED_BYTES: usize = 1024 * 1024;
const MAX_TRIMS: usize = 64;
