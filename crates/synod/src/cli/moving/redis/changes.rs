//! [`Changes`]: reads the names of the keys that change in Synod.

use std::sync::mpsc::{RecvTimeoutError, channel};
use std::thread;
use std::time::Duration;

use bytes::Bytes;
use synod_resp::Reply;

use super::record_file::RecordFile;
use super::synod_port::{Synod, refusal};
use super::{failed, items, join, text};
use crate::cli::{Failure, Outcome};

pub struct Changes {
    synod: Synod,
    cursor: Bytes,
}

impl Changes {
    /// Starts at this moment.
    pub fn new(synod: &Synod) -> Result<Changes, Failure> {
        let mut changes = Changes { synod: synod.for_background(), cursor: "0".into() };
        changes.page()?;
        Ok(changes)
    }

    /// Passes on the database and name of each key that has changed up to now.
    pub fn read(&mut self, take: &mut dyn FnMut(&[Bytes]) -> Outcome) -> Outcome {
        loop {
            let (state, keys) = self.page()?;
            if state == "gap" {
                return failed("Synod's list of changed keys was reset by a new leader or a flush");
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
    pub fn during(&mut self, work: &mut dyn FnMut() -> Outcome) -> Result<RecordFile, Failure> {
        let (done, wait) = channel::<()>();
        thread::scope(|scope| {
            let reader = scope.spawn(move || -> Result<RecordFile, Failure> {
                let (mut file, mut is_working) = (RecordFile::new()?, true);
                while is_working {
                    is_working = wait.recv_timeout(READ_INTERVAL) == Err(RecvTimeoutError::Timeout);
                    self.read(&mut |key| file.push(key))?;
                }
                Ok(file)
            });
            let outcome = work();
            drop(done);
            outcome.and(join(reader))
        })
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

const READ_INTERVAL: Duration = Duration::from_millis(500);
const UNEXPECTED: &str = "Synod sent an unexpected reply to SYNOD.MOVE CHANGES";
