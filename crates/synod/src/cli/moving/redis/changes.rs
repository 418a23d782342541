//! [`Changes`]: reads the names of the keys that change in Synod.

use std::time::Duration;

use bytes::Bytes;
use synod_resp::Reply;

use super::heartbeat::with_heartbeat;
use super::record_file::RecordFile;
use super::synod_port::{Synod, final_reply, refusal};
use super::{failed, items, text};
use crate::cli::import::Connection;
use crate::cli::{Failure, Outcome};

pub struct Changes {
    synod: Synod,
    cursor: Bytes,
}

/// Identifies the leaders' lists of changed keys. While it stays the same, Synod has not lost any data.
#[derive(Clone, PartialEq, Eq)]
pub struct Epoch(Vec<String>);

impl Changes {
    /// Starts at this moment.
    pub fn new(synod: &Synod) -> Result<Changes, Failure> {
        let mut changes = Changes { synod: synod.for_background(), cursor: "0".into() };
        changes.page()?;
        Ok(changes)
    }

    pub fn epoch(&self) -> Epoch {
        Epoch::of_cursor(&String::from_utf8_lossy(&self.cursor))
    }

    /// Passes on the database and name of each key that has changed up to now.
    pub fn read(&mut self, take: &mut dyn FnMut(&[Bytes]) -> Outcome) -> Outcome {
        loop {
            let (state, keys) = self.page()?;
            if state == "gap" {
                return failed(RESET);
            }
            for [database, name] in items(&keys).as_chunks::<2>().0 {
                let Reply::Bulk(name) = name else { return failed(UNEXPECTED) };
                take(&[text(database).into(), name.clone()])?;
            }
            if state == "end" {
                return Ok(());
            }
        }
    }

    /// Collects the changes until `work` is done, because Synod keeps only a limited number.
    pub fn during<T>(
        &mut self,
        work: impl FnOnce() -> Result<T, Failure>,
    ) -> Result<(T, RecordFile), Failure> {
        let mut file = RecordFile::new()?;
        let mut collect = || self.read(&mut |key| file.push(key));
        let value = with_heartbeat(READ_INTERVAL, &mut collect, work)?;
        collect()?;
        Ok((value, file))
    }

    fn page(&mut self) -> Result<(String, Reply), Failure> {
        let reply = self.synod.call(&[&b"SYNOD.MOVE"[..], b"CHANGES", &self.cursor])?;
        match (&reply, items(&reply)) {
            (Reply::Error(why), _) => Err(refusal(why)),
            (_, [Reply::Bulk(cursor), state, keys]) => {
                self.cursor = cursor.clone();
                Ok((text(state), keys.clone()))
            }
            _ => failed(UNEXPECTED),
        }
    }
}

impl Epoch {
    /// A cursor has an epoch and a number for each partition.
    fn of_cursor(cursor: &str) -> Epoch {
        Epoch(cursor.split('.').filter_map(|part| Some(part.split_once('-')?.0.into())).collect())
    }

    /// A short name that no other cluster or restored copy has, because leaders choose epochs at random.
    pub fn label(&self) -> &str {
        self.0.first().map_or("", String::as_str)
    }

    /// Reads through a node that still has this epoch. After a reconnection, the node may have other data.
    pub fn read<T>(
        &self,
        synod: &mut Synod,
        mut read: impl FnMut(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        synod.retry(|connection| match self.confirm(connection)? {
            Ok(()) => read(connection).map(Ok),
            Err(failure) => Ok(Err(failure)),
        })?
    }

    /// The inner failure means that the node has another epoch.
    pub fn confirm(&self, connection: &mut Connection) -> Result<Outcome, Failure> {
        connection.send(&["SYNOD.MOVE", "CHANGES", "0"]);
        let reply = final_reply(connection)?;
        Ok(match (&reply, items(&reply)) {
            (Reply::Error(why), _) => Err(refusal(why)),
            (_, [cursor, ..]) if Epoch::of_cursor(&text(cursor)) == *self => Ok(()),
            _ => failed(RESET),
        })
    }
}

const READ_INTERVAL: Duration = Duration::from_millis(500);
const RESET: &str = "Synod's list of changed keys was reset by a new leader or a flush";
const UNEXPECTED: &str = "Synod sent an unexpected reply to SYNOD.MOVE CHANGES";
