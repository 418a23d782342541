//! [`Replica`]: receives a snapshot and the replication stream, as a Redis replica does.
//!
//! A thread moves the bytes to a spool at once, because a master disconnects a replica that reads slowly.

use std::io::{BufRead, BufReader, Read};
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::thread;
use std::time::{Duration, Instant};

use bytes::BytesMut;
use synod_rdb::{Reader, Record};

use super::position::Position;
use super::record_file::disk_failure;
use super::spool::Spool;
use super::{failed, message};
use crate::cli::import::{Address, Connection, shown};
use crate::cli::{Failure, Outcome};

pub struct Replica {
    /// Where the stream starts.
    pub position: Position,
    name: String,
    input: BufReader<Spool>,
    /// The offset to acknowledge. The source's `WAIT` relies on it, so it must be committed in Synod.
    committed: Arc<AtomicU64>,
}

impl Replica {
    /// Requests a snapshot, and with `follows` the commands after it.
    pub fn full_sync(master: &Address, follows: bool) -> Result<Replica, Failure> {
        let (connection, line) = psync(master, "?", "-1", follows)?;
        match line.strip_prefix("+FULLRESYNC ").and_then(Position::parse) {
            Some(position) => Ok(Replica::start(master, connection, position, follows)),
            None => Err(connection.failure("sent an unexpected reply to PSYNC")),
        }
    }

    /// `None` if the master no longer has the commands after this position.
    pub fn resume(master: &Address, at: &Position) -> Result<Option<Replica>, Failure> {
        let (connection, line) = psync(master, &at.id, &(at.offset + 1).to_string(), true)?;
        Ok(line.strip_prefix("+CONTINUE").map(|rest| {
            let id = rest.strip_prefix(' ').unwrap_or(&at.id).to_owned();
            Replica::start(master, connection, Position { id, ..at.clone() }, true)
        }))
    }

    /// Returns when Synod has taken a snapshot.
    pub fn of_synod(node: &Address) -> Result<Replica, Failure> {
        let mut connection = Connection::open(node)?;
        connection.set_read_timeout(EXPORT_TIMEOUT)?;
        connection.send(&["SYNC"]);
        let spool = Spool::default();
        spool.append(&connection.raw(1)?).map_err(disk_failure)?;
        Ok(Replica::with_spool(node, connection, spool, false))
    }

    fn start(from: &Address, connection: Connection, position: Position, follows: bool) -> Replica {
        Replica { position, ..Replica::with_spool(from, connection, Spool::default(), follows) }
    }

    fn with_spool(from: &Address, connection: Connection, spool: Spool, follows: bool) -> Replica {
        let input = BufReader::with_capacity(READ_BYTES, spool.clone());
        let committed = Arc::new(AtomicU64::new(0));
        let (offset, timeout) = (follows.then(|| committed.clone()), from.timeout.max(MAX_SILENCE));
        thread::spawn(move || {
            if let Err(failure) = receive(connection, &spool, offset.as_deref(), timeout) {
                spool.close(message(failure));
            }
        });
        Replica { position: Position::default(), name: from.to_string(), input, committed }
    }

    /// Passes on pieces and libraries, and fails at anything that Synod cannot store. The checksum is
    /// verified only at the end.
    pub fn read_snapshot(&mut self, take: &mut dyn FnMut(Record) -> Outcome) -> Outcome {
        let refuse = |why: String| {
            Failure::Failed(format!("cannot read the snapshot of {}: {why}", self.name))
        };
        let mut head = Vec::new();
        while head.trim_ascii().is_empty() {
            head.clear();
            self.input.by_ref().take(MAX_LINE_BYTES as u64).read_until(b'\n', &mut head)?;
        }
        if !head.starts_with(b"$") {
            return Err(refuse(shown(&head)));
        }
        // The import instantiates the reader for this type too.
        let mut input: Box<dyn BufRead + '_> = Box::new(&mut self.input);
        for record in Reader::new(&mut input).map_err(|error| refuse(error.to_string()))? {
            match record.map_err(|error| refuse(error.to_string()))? {
                Record::Unsupported(key, kind) => {
                    let name = shown(&key.name);
                    return Err(refuse(format!("key {name} has the unsupported type {kind}")));
                }
                Record::Invalid(key, why) => {
                    return Err(refuse(format!("key {}: {why}", shown(&key.name))));
                }
                Record::ImportingSlots(_) => return Err(refuse("slots are being migrated".into())),
                Record::Aux(..) => {}
                record => take(record)?,
            }
        }
        let mark = head.trim_ascii().strip_prefix(b"$EOF:").unwrap_or_default();
        let mut end = vec![0; mark.len()];
        input.read_exact(&mut end)?;
        if end == mark { Ok(()) } else { Err(refuse("its end mark is missing".into())) }
    }

    /// Like `read_snapshot`, but the snapshot stays on disk and can be read again.
    pub fn preview_snapshot(&mut self, take: &mut dyn FnMut(Record) -> Outcome) -> Outcome {
        let spool = self.input.get_ref().clone();
        spool.keep();
        self.read_snapshot(take)?;
        spool.rewind();
        self.input = BufReader::with_capacity(READ_BYTES, spool);
        Ok(())
    }

    /// Appends what has arrived of the stream, after a short wait for it. Returns its length.
    pub fn read_stream(&mut self, out: &mut BytesMut) -> Result<usize, Failure> {
        if self.input.buffer().is_empty() && !self.input.get_ref().wait(STREAM_WAIT) {
            return Ok(0);
        }
        out.extend_from_slice(self.input.fill_buf()?);
        let length = self.input.buffer().len();
        self.input.consume(length);
        Ok(length)
    }

    pub fn acknowledge(&self, offset: u64) {
        self.committed.store(offset, Relaxed);
    }
}

fn psync(
    master: &Address,
    id: &str,
    offset: &str,
    follows: bool,
) -> Result<(Connection, String), Failure> {
    let mut connection = Connection::open(master)?;
    // A server that rejects an option works without it. Valkey needs the version to send expiring fields.
    connection.call(&["REPLCONF", "capa", "eof", "capa", "psync2"])?;
    connection.call(&["REPLCONF", "version", "9.0.0"])?;
    if !follows {
        connection.call(&["REPLCONF", "rdb-only", "1"])?;
    }
    connection.send(&["PSYNC", id, offset]);
    let mut line = Vec::new();
    while !line.ends_with(b"\r\n") && line.len() < MAX_LINE_BYTES {
        line.extend(connection.raw(1)?);
        // The master sends empty lines until it starts the snapshot.
        if line == b"\n" {
            line.clear();
        }
    }
    if !line.starts_with(b"+") {
        return failed(format!(
            "{master} rejected PSYNC: {}; allow PSYNC and REPLCONF, or stop the writers and use \
             `synod import redis`",
            shown(&line[1..])
        ));
    }
    Ok((connection, shown(&line)))
}

fn receive(
    mut connection: Connection,
    spool: &Spool,
    committed: Option<&AtomicU64>,
    timeout: Duration,
) -> Outcome {
    connection.set_read_timeout(ACK_INTERVAL)?;
    let (mut heard, mut acknowledged) = (Instant::now(), Instant::now());
    while spool.has_reader() {
        // After a snapshot, the master sends no command until it gets one of these.
        if let Some(offset) = committed.filter(|_| acknowledged.elapsed() >= ACK_INTERVAL) {
            connection.send(&["REPLCONF", "ACK", &offset.load(Relaxed).to_string()]);
            acknowledged = Instant::now();
        }
        let bytes = connection.poll()?;
        if !bytes.is_empty() {
            spool.append(&bytes).map_err(disk_failure)?;
            heard = Instant::now();
        } else if heard.elapsed() > timeout {
            return Err(connection.failure("has stopped sending"));
        }
    }
    Ok(())
}

const READ_BYTES: usize = 1024 * 1024;
const MAX_LINE_BYTES: usize = 1024;
const ACK_INTERVAL: Duration = Duration::from_millis(100);
const STREAM_WAIT: Duration = Duration::from_millis(200);

/// Redis's default `repl-timeout`.
const MAX_SILENCE: Duration = Duration::from_secs(60);

/// Synod sends nothing until it has written the whole file.
const EXPORT_TIMEOUT: Duration = Duration::from_secs(3600);
