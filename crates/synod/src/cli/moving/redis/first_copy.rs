//! Loads a master's snapshot into Synod while it still arrives.
//!
//! Several connections take turns, so that one batch is parsed and sent while another is committed.

use std::mem;
use std::sync::mpsc::{Receiver, SyncSender, sync_channel};
use std::thread;

use bytes::Bytes;
use synod_rdb::{Dialect, Record, Value};
use synod_resp::encode_request;

use super::replica::Replica;
use super::restore::Restorer;
use super::stream::Applier;
use super::{failed, join};
use crate::cli::Outcome;

/// `on_keys` is told how many more keys were read, and may end the copy.
pub fn load(replica: &mut Replica, applier: &Applier, on_keys: &dyn Fn(u64) -> Outcome) -> Outcome {
    thread::scope(|scope| {
        let (mut batches, mut writers) = (Batches::default(), Vec::new());
        for index in 0..CONNECTIONS {
            let (sender, receiver) = sync_channel(0);
            let applier = applier.named(format!("copy-{index}-{}", applier.name));
            writers.push(scope.spawn(move || write(applier, receiver)));
            batches.connections.push(sender);
        }
        let mut restorer = Restorer::default();
        let read = replica.read_snapshot(&mut |record| {
            batches.take(record, &mut restorer)?;
            if batches.keys < REPORTED_KEYS {
                Ok(())
            } else {
                on_keys(mem::take(&mut batches.keys))
            }
        });
        let read = read.and_then(|()| batches.send()).and_then(|()| on_keys(batches.keys));
        drop(batches);
        writers.into_iter().try_for_each(join).and(read)
    })
}

/// Its position is the number of batches, which makes a retry safe. It stays stored, or a delayed duplicate
/// of the first batch would be applied again.
fn write(mut applier: Applier, batches: Receiver<Vec<u8>>) -> Outcome {
    let mut position = String::new();
    for (index, payload) in batches.into_iter().enumerate() {
        let from = mem::replace(&mut position, (index + 1).to_string());
        applier.apply(&from, &position, 0, &payload)??;
    }
    Ok(())
}

#[derive(Default)]
struct Batches {
    /// The first gets the current batch. All pieces of a key go to the same one.
    connections: Vec<SyncSender<Vec<u8>>>,
    payload: Vec<u8>,
    database: u64,
    /// An `MSET` that is not in the payload yet.
    strings: Vec<Bytes>,
    keys: u64,
}

impl Batches {
    fn take(&mut self, record: Record, restorer: &mut Restorer) -> Outcome {
        let piece = match record {
            Record::Piece(piece) => piece,
            Record::Library(code) => {
                return self.push(&["FUNCTION".into(), "LOAD".into(), "REPLACE".into(), code]);
            }
            _ => return Ok(()),
        };
        if piece.is_first && self.payload.len() >= BATCH_BYTES {
            self.send()?;
            self.connections.rotate_left(1);
        }
        if piece.key.database != self.database {
            self.end_strings();
            self.select(piece.key.database);
        }
        self.keys += u64::from(piece.is_last);
        match &piece.value {
            Value::String(value) if piece.key.expires_at.is_none() && value.len() <= MSET_BYTES => {
                self.strings.extend([piece.key.name, value.clone()]);
                if self.strings.len() >= 2 * MSET_KEYS {
                    self.end_strings();
                }
                Ok(())
            }
            _ => restorer.take(&piece, Dialect::default(), &mut |words| self.push(words)),
        }
    }

    fn push(&mut self, words: &[Bytes]) -> Outcome {
        if self.payload.len() >= BATCH_BYTES {
            self.send()?;
        }
        encode_request(words, &mut self.payload);
        Ok(())
    }

    fn select(&mut self, database: u64) {
        self.database = database;
        encode_request(&["SELECT", &database.to_string()], &mut self.payload);
    }

    fn end_strings(&mut self) {
        if !self.strings.is_empty() {
            self.strings.insert(0, "MSET".into());
            encode_request(&self.strings, &mut self.payload);
            self.strings.clear();
        }
    }

    fn send(&mut self) -> Outcome {
        self.end_strings();
        let payload = mem::replace(&mut self.payload, Vec::with_capacity(2 * BATCH_BYTES));
        self.select(self.database);
        self.connections[0].send(payload).or_else(|_| failed("a connection to Synod has failed"))
    }
}

const CONNECTIONS: usize = 3;
const BATCH_BYTES: usize = 1024 * 1024;
const MSET_KEYS: usize = 128;
const MSET_BYTES: usize = 4096;
const REPORTED_KEYS: u64 = 256;
