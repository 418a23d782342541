//! [`Recopier`]: lets the follower get past a command that Synod refuses, by copying the command's keys.
//!
//! The master's keys are ahead of the stream, so the commands that they already include are left out. A
//! command that uses both such keys and others may still have another result. `repair.rs` corrects that.

use std::collections::{BTreeSet, HashMap};

use bytes::{Bytes, BytesMut};
use synod_resp::commands::{self, WRITE};
use synod_resp::{Parser, Reply, encode_request};

use super::dump::{self, Dump, Name};
use super::position::Position;
use super::topology::Master;
use super::{checked, failed, items, text};
use crate::cli::import::{Connection, shown};
use crate::cli::{Failure, Outcome};

pub struct Recopier<'a> {
    master: &'a Master,
    /// The offset at which each key was read, until the stream has passed it.
    ahead: HashMap<Name, u64>,
}

struct Command {
    database: u64,
    words: Vec<Bytes>,
}

impl<'a> Recopier<'a> {
    pub fn new(master: &'a Master) -> Recopier<'a> {
        Recopier { master, ahead: HashMap::new() }
    }

    /// Whether any key includes commands after this offset.
    pub fn is_ahead_of(&mut self, offset: u64) -> bool {
        self.ahead.retain(|_, read_at| *read_at > offset);
        !self.ahead.is_empty()
    }

    /// Appends the commands that their keys do not include yet. They start in `database` and end at `offset`.
    pub fn filter(&self, part: &[u8], database: u64, offset: u64, out: &mut Vec<u8>) -> Outcome {
        let is_ahead = |name: &Name| self.ahead.get(name).is_some_and(|at| *at >= offset);
        for command in parse(part, database)? {
            if !command.keys().is_some_and(|names| names.iter().all(is_ahead)) {
                encode_request(&command.words, out);
            }
        }
        Ok(())
    }

    /// Returns the payload to apply instead of one command or transaction, which starts at `at`.
    pub fn replacement(&mut self, refused: &[u8], at: &Position) -> Result<Vec<u8>, Failure> {
        let (mut names, mut payload) = (BTreeSet::new(), Vec::new());
        for command in parse(refused, at.database)? {
            if let Some(keys) = command.keys() {
                names.extend(keys);
            } else if command.is(&["publish", "spublish"]) {
                encode_request(&command.words, &mut payload);
            } else if !command.is(&["multi", "exec", "select", "ping", "replconf"]) {
                return failed(format!("the keys of {} are unknown", shown(&command.words[0])));
            }
        }
        let connection = &mut Connection::open(&self.master.address)?;
        for name in names {
            let (dump, read_at) = self.read(connection, &name)?;
            if read_at.id != at.id {
                return Err(connection.failure("has restarted or failed over"));
            }
            dump.append_to(&mut payload)?;
            self.ahead.insert(name, read_at.offset);
        }
        Ok(payload)
    }

    fn read(&self, connection: &mut Connection, name: &Name) -> Result<(Dump, Position), Failure> {
        let is_relative = self.master.is_before_redis_7();
        checked(connection, &["SELECT", &name.0.to_string()])?;
        checked(connection, &["MULTI"])?;
        checked(connection, &["INFO", "replication"])?;
        Dump::request(connection, &name.1, is_relative);
        for _ in 0..2 {
            if let error @ Reply::Error(_) = connection.reply()? {
                return Err(connection.unexpected("a read of a key", &error));
            }
        }
        let reply = checked(connection, &["EXEC"])?;
        let [info, payload, expiry] = items(&reply) else {
            return Err(connection.unexpected("EXEC", &reply));
        };
        let dump = Dump::new(name, [payload, expiry], is_relative)?;
        Ok((dump, Position::in_info(&text(info), connection)?))
    }
}

impl Command {
    fn is(&self, names: &[&str]) -> bool {
        names.iter().any(|name| self.words[0].eq_ignore_ascii_case(name.as_bytes()))
    }

    /// `None` unless it is a write that changes only keys which it names, in its own database.
    fn keys(&self) -> Option<Vec<Name>> {
        let spec = commands::find(&self.words).ok()?;
        let names = spec.keys_in(&self.words).map(|name| (self.database, name.clone()));
        let is_plain = (spec.is(WRITE) || self.is(&["pfcount"])) && !self.is(&["move", "copy"]);
        Some(Vec::from_iter(names)).filter(|names| is_plain && !names.is_empty())
    }
}

fn parse(payload: &[u8], mut database: u64) -> Result<Vec<Command>, Failure> {
    let (mut parser, mut input, mut all) = (Parser::default(), BytesMut::from(payload), Vec::new());
    while let Some(words) = parser.next(&mut input, false).or_else(|_| failed("invalid batch"))? {
        let command = Command { database, words };
        if let (true, [_, number]) = (command.is(&["select"]), &command.words[..]) {
            database = dump::parse_database(number)?;
        }
        all.push(command);
    }
    Ok(all)
}
