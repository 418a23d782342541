//! Applies a master's replication stream to Synod in batches, each together with its new position.
//!
//! A batch ends only between commands, and never inside `MULTI`.

use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use synod_resp::{Parser, Reply, encode_request, number};

use super::position::{Hold, POLL_INTERVAL, Position};
use super::replica::Replica;
use super::synod_port::{Synod, refusal};
use super::{failed, message};
use crate::cli::import::shown;
use crate::cli::{Failure, Outcome};

/// Writes to Synod under one named position.
pub struct Applier {
    pub synod: Synod,
    /// From `SYNOD.MOVE BEGIN`. Synod accepts only the newest.
    pub token: String,
    pub name: String,
}

/// Why a stream has ended, other than by a failure.
pub enum End {
    Stopped,
    Disconnected(String),
    NeedsCopy(String),
}

/// A point at which a batch may end.
#[derive(Clone, Copy)]
struct Boundary {
    payload_bytes: usize,
    offset: u64,
    database: u64,
}

impl Applier {
    pub fn named(&self, name: String) -> Applier {
        Applier { synod: self.synod.for_background(), token: self.token.clone(), name }
    }

    /// The inner failure means that Synod has refused the batch, and applied none of it.
    pub fn apply(
        &mut self,
        from: &str,
        to: &str,
        database: u64,
        payload: &[u8],
    ) -> Result<Outcome, Failure> {
        let database = database.to_string();
        let head = ["SYNOD.APPLY", &self.token, &self.name, from, to, &database].map(str::as_bytes);
        Ok(match self.synod.call(&[&head[..], &[payload]].concat())? {
            Reply::Error(why) => Err(refusal(&why)),
            _ => Ok(()),
        })
    }

    /// `at` is the position that Synod has. `continues` is given each new offset.
    pub fn follow(
        &mut self,
        mut replica: Replica,
        at: &mut Position,
        is_shard: bool,
        continues: &dyn Fn(u64) -> bool,
    ) -> Result<End, Failure> {
        // The ID changes with a failover.
        self.apply(&at.to_string(), &replica.position.to_string(), 0, &[])??;
        *at = replica.position.clone();
        let (mut parser, mut input, mut payload) = (Parser::default(), BytesMut::new(), Vec::new());
        let (mut received, mut database, mut applied) = (at.offset, at.database, Instant::now());
        let (mut is_held, mut is_in_multi) = (false, false);
        while continues(at.offset) {
            replica.acknowledge(at.offset);
            if is_held {
                sleep(4 * POLL_INTERVAL);
            } else {
                match replica.read_stream(&mut input) {
                    Ok(length) => received += length as u64,
                    Err(failure) => return Ok(End::Disconnected(message(failure))),
                }
            }
            // This follows the read, so that nothing is applied that the master wrote after a hold began.
            let limit = Hold::limit(&mut self.synod, &self.name)?;
            let (mut boundaries, mut offset) = (Vec::new(), at.offset);
            while offset < limit
                && let Some(words) =
                    parser.next(&mut input, false).or_else(|_| failed(MALFORMED))?
            {
                if is_shard && AFFECT_OTHER_MASTERS.iter().any(|name| is(&words, name)) {
                    return Ok(End::NeedsCopy(format!("a master has run {}", shown(&words[0]))));
                } else if is(&words, "select") {
                    let number = words.get(1).and_then(|word| number::int(word));
                    database = number.map_or_else(|| failed(MALFORMED), |own| Ok(own as u64))?;
                }
                is_in_multi = is(&words, "multi") || (is_in_multi && !is(&words, "exec"));
                if !is_ignored(&words) {
                    encode_request(&words, &mut payload);
                }
                if !is_in_multi {
                    offset = received - input.len() as u64;
                    boundaries.push(Boundary { payload_bytes: payload.len(), offset, database });
                }
            }
            is_held = offset >= limit;
            if boundaries.is_empty() && applied.elapsed() >= HEARTBEAT_INTERVAL {
                boundaries.push(Boundary { payload_bytes: 0, offset, database: at.database });
            }
            if let Some(last) = boundaries.last() {
                self.commit(at, &payload, 0, &boundaries)?;
                payload.drain(..last.payload_bytes);
                applied = Instant::now();
            }
        }
        Ok(End::Stopped)
    }

    /// Halves a batch that is refused: its commands may exceed a limit only together.
    fn commit(
        &mut self,
        at: &mut Position,
        payload: &[u8],
        start: usize,
        boundaries: &[Boundary],
    ) -> Outcome {
        let Boundary { payload_bytes, offset, database } = boundaries[boundaries.len() - 1];
        let to = Position { id: at.id.clone(), offset, database };
        let batch = &payload[start..payload_bytes];
        match self.apply(&at.to_string(), &to.to_string(), at.database, batch)? {
            Err(_) if boundaries.len() > 1 => {
                let (first, second) = boundaries.split_at(boundaries.len() / 2);
                self.commit(at, payload, start, first)?;
                self.commit(at, payload, first[first.len() - 1].payload_bytes, second)
            }
            outcome => outcome.map(|()| *at = to),
        }
    }
}

/// The messages between Sentinels, and the script cache, which Redis 6 replicates.
fn is_ignored(words: &[Bytes]) -> bool {
    is(words, "script") || (is(words, "publish") && words.get(1).is_some_and(|to| to == SENTINELS))
}

fn is(words: &[Bytes], name: &str) -> bool {
    words[0].eq_ignore_ascii_case(name.as_bytes())
}

/// Synod merges the masters of a cluster, and their streams have no common order.
const AFFECT_OTHER_MASTERS: [&str; 7] =
    ["flushall", "flushdb", "sflush", "function", "restore-asking", "cluster", "trimslots"];

const SENTINELS: &str = "__sentinel__:hello";
const MALFORMED: &str = "the replication stream has a command that is malformed or over 512 MiB";
const HEARTBEAT_INTERVAL: Duration = Duration::from_secs(1);
