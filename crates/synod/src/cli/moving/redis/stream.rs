//! Applies a master's replication stream to Synod in batches, each together with its new position.
//!
//! A batch ends only between commands, and never inside `MULTI`.

use std::borrow::Cow;
use std::thread::sleep;
use std::time::{Duration, Instant};

use bytes::{Bytes, BytesMut};
use synod_resp::{Parser, Reply, encode_request, number};

use super::position::{Hold, POLL_INTERVAL, Position};
use super::recopy::Recopier;
use super::replica::Replica;
use super::synod_port::{INEXACT, Synod, TOKEN, refusal};
use super::topology::Master;
use super::{failed, message, warn};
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

    /// An applier for `finish`, which uses the token of the running follower.
    pub fn beside_follower(synod: &mut Synod) -> Result<Applier, Failure> {
        let token = synod.status()?.token;
        if token.is_empty() {
            return failed("to copy keys again, run `synod move follow` of this version");
        }
        Ok(Applier { synod: synod.duplicate(), token, name: TOKEN.into() })
    }

    /// Stores the token for [`Applier::beside_follower`].
    pub fn share_token(&mut self) -> Outcome {
        let old = self.synod.status()?.token;
        self.named(TOKEN.into()).apply(&old, &self.token, 0, &[])?
    }

    /// Writes whole keys for `finish`. Unlike commands, they may be written twice.
    pub fn write(&mut self, payload: &[u8]) -> Outcome {
        let token = self.token.clone();
        self.apply(&token, &token, 0, payload)?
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
        master: &Master,
        continues: &dyn Fn(u64) -> bool,
    ) -> Result<End, Failure> {
        // The ID changes with a failover.
        self.apply(&at.to_string(), &replica.position.to_string(), 0, &[])??;
        *at = replica.position.clone();
        let (mut parser, mut input, mut payload) = (Parser::default(), BytesMut::new(), Vec::new());
        let (mut received, mut database, mut applied) = (at.offset, at.database, Instant::now());
        let (mut is_held, mut is_in_multi) = (false, false);
        let (is_shard, mut recopier) = (!master.slots.is_empty(), Recopier::new(master));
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
                self.commit(at, &payload, 0, &boundaries, &mut recopier)?;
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
        recopier: &mut Recopier<'_>,
    ) -> Outcome {
        let Boundary { payload_bytes, offset, database } = boundaries[boundaries.len() - 1];
        let to = Position { id: at.id.clone(), offset, database };
        let mut batch = Cow::Borrowed(&payload[start..payload_bytes]);
        if recopier.is_ahead_of(at.offset) {
            let (mut filtered, mut start, mut database) = (Vec::new(), start, at.database);
            for end in boundaries {
                let part = &payload[start..end.payload_bytes];
                recopier.filter(part, database, end.offset, &mut filtered)?;
                (start, database) = (end.payload_bytes, end.database);
            }
            batch = Cow::Owned(filtered);
        }
        match self.apply(&at.to_string(), &to.to_string(), at.database, &batch)? {
            Err(_) if boundaries.len() > 1 => {
                let (first, second) = boundaries.split_at(boundaries.len() / 2);
                self.commit(at, payload, start, first, recopier)?;
                self.commit(at, payload, first[first.len() - 1].payload_bytes, second, recopier)
            }
            Err(failure) if !batch.is_empty() => {
                self.recopy(at, &to, &batch, &message(failure), recopier).map(|()| *at = to)
            }
            outcome => outcome.map(|()| *at = to),
        }
    }

    /// Copies the keys of a command or transaction that Synod has refused.
    fn recopy(
        &mut self,
        at: &Position,
        to: &Position,
        refused: &[u8],
        why: &str,
        recopier: &mut Recopier<'_>,
    ) -> Outcome {
        // The mark comes first, so that `finish` cannot see the new position without it.
        self.named(INEXACT.into()).apply("", "1", 0, &[])??;
        let copied = recopier.replacement(refused, at).and_then(|payload| {
            self.apply(&at.to_string(), &to.to_string(), at.database, &payload)?
        });
        copied.map(|()| warn(format!("{why}; copied its keys again"))).or_else(|failure| {
            failed(format!(
                "{why}; copying its keys failed too: {}; remove the cause and run the command \
                 again, or start over after `synod move abandon`",
                message(failure)
            ))
        })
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
