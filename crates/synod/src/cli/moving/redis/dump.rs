//! [`Dump`]: one key as a running server has it, for copying or comparing single keys.

use bytes::Bytes;
use synod_rdb::{Dialect, Key, Piece, Reader, Record};
use synod_resp::{Reply, encode_request, number};

use super::digest::{Digest, hash};
use super::restore::Restorer;
use super::synod_port::final_reply;
use super::{checked, failed, now_ms};
use crate::cli::import::{Connection, shown};
use crate::cli::{Failure, Outcome};

/// A key's database and name.
pub type Name = (u64, Bytes);

pub struct Dump {
    pub key: Key,
    /// `None` if the key does not exist.
    payload: Option<Bytes>,
}

impl Dump {
    /// Queues the two commands whose replies make a dump. Before Redis 7, the expiry time is relative.
    pub fn request(connection: &mut Connection, name: &[u8], is_relative: bool) {
        connection.send(&[b"DUMP".as_slice(), name]);
        connection.send(&[if is_relative { b"PTTL".as_slice() } else { b"PEXPIRETIME" }, name]);
    }

    pub fn new(name: &Name, replies: [&Reply; 2], is_relative: bool) -> Result<Dump, Failure> {
        let mut key = Key { database: name.0, name: name.1.clone(), expires_at: None };
        match replies {
            [Reply::Bulk(payload), Reply::Int(at @ -1..)] => {
                let start_ms = if is_relative { now_ms() } else { 0 };
                key.expires_at = u64::try_from(*at).ok().map(|at| start_ms + at);
                Ok(Dump { key, payload: Some(payload.clone()) })
            }
            [Reply::Bulk(_) | Reply::Nil, Reply::Int(_)] => Ok(Dump { key, payload: None }),
            [Reply::Error(why), _] | [_, Reply::Error(why)] => Err(cannot_copy(&key, &shown(why))),
            _ => Err(cannot_copy(&key, "the reply to DUMP is unexpected")),
        }
    }

    pub fn name(&self) -> Name {
        (self.key.database, self.key.name.clone())
    }

    /// Passes on the commands that give another server this key, or delete it there.
    pub fn restore(&self, dialect: Dialect, send: &mut dyn FnMut(&[Bytes]) -> Outcome) -> Outcome {
        if self.payload.is_none() {
            return send(&["UNLINK".into(), self.key.name.clone()]);
        }
        let mut restorer = Restorer::default();
        self.pieces(&mut |piece| restorer.take(piece, dialect, send))
    }

    /// Appends those commands to a payload of `SYNOD.APPLY`.
    pub fn append_to(&self, payload: &mut Vec<u8>) -> Outcome {
        encode_request(&["SELECT", &self.key.database.to_string()], payload);
        self.restore(Dialect::default(), &mut |words| {
            encode_request(words, payload);
            Ok(())
        })
    }

    /// A hash of what `verify` compares.
    pub fn digest(&self) -> Result<u64, Failure> {
        let (mut digest, mut kind) = (Digest::default(), None);
        self.pieces(&mut |piece| {
            digest.add_piece(piece, 0);
            kind = Some(std::mem::discriminant(&piece.value));
            Ok(())
        })?;
        Ok(hash((digest, kind, self.key.expires_at)))
    }

    fn pieces(&self, take: &mut dyn FnMut(&Piece) -> Outcome) -> Outcome {
        let Some(payload) = &self.payload else { return Ok(()) };
        let records = Reader::of_payload(self.key.clone(), payload);
        for record in records.map_err(|error| cannot_copy(&self.key, &error.to_string()))? {
            let Ok(Record::Piece(piece)) = record else {
                return Err(cannot_copy(&self.key, "its dump is invalid"));
            };
            take(&piece)?;
        }
        Ok(())
    }
}

/// Divides sorted names into the groups that [`read`] takes.
pub fn pipelines(names: &[Name]) -> impl Iterator<Item = &[Name]> {
    names.chunk_by(|one, other| one.0 == other.0).flat_map(|names| names.chunks(PIPELINED_KEYS))
}

/// Reads keys of one database. The outer failure is the connection's, and the inner one a key's.
pub fn read(
    connection: &mut Connection,
    names: &[Name],
    is_relative: bool,
    take: &mut dyn FnMut(Dump) -> Outcome,
) -> Result<Outcome, Failure> {
    checked(connection, &["SELECT", &names[0].0.to_string()])?;
    names.iter().for_each(|(_, name)| Dump::request(connection, name, is_relative));
    // All replies are read in any case, so that the connection stays usable.
    let mut taken: Outcome = Ok(());
    for name in names {
        let (payload, expiry) = (final_reply(connection)?, final_reply(connection)?);
        taken = taken.and_then(|()| take(Dump::new(name, [&payload, &expiry], is_relative)?));
    }
    Ok(taken)
}

/// Parses a record that has a database and a name.
pub fn parse_name(record: &[Bytes]) -> Result<Name, Failure> {
    Ok((parse_database(&record[0])?, record[1].clone()))
}

pub fn parse_database(digits: &[u8]) -> Result<u64, Failure> {
    number::int(digits).map_or_else(|| failed("invalid database"), |number| Ok(number as u64))
}

fn cannot_copy(key: &Key, why: &str) -> Failure {
    Failure::Failed(format!("cannot copy {}: {why}", shown(&key.name)))
}

const PIPELINED_KEYS: usize = 256;
