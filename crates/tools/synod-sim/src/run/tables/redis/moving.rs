//! Followers of one Redis server, which take over from each other, copy again, finish and abandon the move.
//!
//! Batch N renames the long expired key `step:N` to `step:N+1`, and batch 0 needs an empty keyspace. So a
//! batch fails (`redis-error`) if the data does not match the position, or if a key was expired.
//!
//! - `move-fence`: a batch is accepted although a newer token was issued before it was sent.
//! - `move-position`: a position is below one that was acknowledged.
//! - `move-read-only`: a client's write is accepted during a move.
//! - `move-changes`: the list of changed keys lacks an acknowledged write, and reports no gap.

use std::collections::BTreeMap;

use fastrand::Rng;
use synod_resp::Reply;
use synod_resp::commands::printable;

use super::connection::{CommandResult, Connection, Failure};
use crate::run::tables::work::pause;

pub(in crate::run::tables) const COUNTED: &str =
    "applies resumes restarts finishes fenced changes gaps tryagains";

#[derive(Clone, Debug, Default)]
pub(super) struct MoveHistory {
    newest_token: i64,
    /// The highest acknowledged position of each copy.
    positions: BTreeMap<i64, u64>,
}

pub(super) struct Status {
    is_finished: bool,
    copy: i64,
    position: u64,
}

struct Follower {
    redis: Connection,
    rng: Rng,
    cursor: String,
}

pub(super) async fn run(mut redis: Connection, rng: Rng) {
    redis.expected_errors = REFUSALS;
    let mut follower = Follower { redis, rng, cursor: "0".into() };
    while !follower.redis.checker.open().is_closed {
        let _done_or_not = follower.follow().await;
        pause(&mut follower.rng, 1500).await;
    }
}

impl Follower {
    async fn follow(&mut self) -> CommandResult<()> {
        if status(&mut self.redis).await?.is_finished {
            self.step(&["ABANDON"]).await?;
        }
        let mut token = self.step(&["BEGIN", "source", "REPLACE"]).await?;
        if self.rng.u8(..8) == 0 {
            token = self.step(&["RESTART", &token.to_string()]).await?;
            self.redis.checker.open().count("restarts");
        }
        let Status { copy, position, .. } = status(&mut self.redis).await?;
        if position > 0 {
            self.redis.checker.open().count("resumes");
        }
        for from in position..position + self.rng.u64(1..10) {
            let was_written = self.redis.ask(&["SET", "own", "1"]).await? == Reply::OK;
            self.apply(token, copy, from).await?;
            // The token was valid before and after that write.
            let what = || format!("at position {from} of copy {copy}");
            self.redis.checker.open().require(!was_written, "move-read-only", what);
            self.expect_change(format!("step:{}", from + 1)).await?;
            pause(&mut self.rng, 50).await;
        }
        self.step(&["COPIED", &token.to_string()]).await?;
        if self.rng.u8(..8) == 0 {
            self.step(&["FINISH", &copy.to_string()]).await?;
            self.redis.checker.open().count("finishes");
        }
        Ok(())
    }

    /// Returns the new token, or 0.
    async fn step(&mut self, words: &[&str]) -> CommandResult<i64> {
        match self.redis.ask(&[&["SYNOD.MOVE"], words].concat()).await? {
            Reply::Error(_) => Err(Failure::NotDone),
            Reply::Int(token) => {
                let history = &mut self.redis.checker.open().observations.moving;
                history.newest_token = history.newest_token.max(token);
                Ok(token)
            }
            _ => Ok(0),
        }
    }

    /// Sends the batch again if its outcome is unknown, and sometimes without a reason.
    async fn apply(&mut self, token: i64, copy: i64, from: u64) -> CommandResult<()> {
        let (own, to) = (token.to_string(), (from + 1).to_string());
        let (old, payload) = match from {
            0 => (String::new(), "XADD once 1-1 f v\nSET step:1 x PXAT 1\n".to_owned()),
            _ => (from.to_string(), format!("RENAME step:{from} step:{to}\n")),
        };
        let words = ["SYNOD.APPLY", &own, "master", &old, &to, "0", &payload];
        let newest = self.redis.checker.open().observations.moving.newest_token;
        let mut reply = self.redis.ask(&words).await;
        if reply.is_err() || self.rng.u8(..4) == 0 {
            reply = self.redis.ask(&words).await;
        }
        let mut checker = self.redis.checker.open();
        if reply? != Reply::OK {
            checker.count("fenced");
            return Err(Failure::NotDone);
        }
        checker.require(token == newest, "move-fence", || format!("{token} after {newest}"));
        let known = checker.observations.moving.positions.entry(copy).or_default();
        *known = (from + 1).max(*known);
        checker.count("applies");
        Ok(())
    }

    async fn expect_change(&mut self, key: String) -> CommandResult<()> {
        let reply = self.redis.ask(&["SYNOD.MOVE", "CHANGES", &self.cursor]).await?;
        let [Reply::Bulk(next), state, keys] = items(&reply) else { panic!("{reply:?}") };
        self.cursor = printable(next);
        let (has_gap, mut checker) = (*state == "gap".into(), self.redis.checker.open());
        let is_listed = items(keys).contains(&key.clone().into());
        checker.require(has_gap || is_listed, "move-changes", || format!("{key}: {reply:?}"));
        checker.count(if has_gap { "gaps" } else { "changes" });
        Ok(())
    }
}

pub(super) async fn status(redis: &mut Connection) -> CommandResult<Status> {
    let known = redis.checker.open().observations.moving.positions.clone();
    let reply = redis.ask(&["SYNOD.MOVE", "STATUS"]).await?;
    let [_, state, _, _, _, Reply::Int(copy), .., positions] = items(&reply) else {
        return Err(Failure::NotDone);
    };
    let position = match items(positions) {
        [_, Reply::Bulk(digits)] => printable(digits).parse().expect("a follower wrote it"),
        _ => 0,
    };
    let is_kept = known.get(copy).is_none_or(|least| *least <= position);
    redis.checker.open().require(is_kept, "move-position", || format!("{reply:?}, {known:?}"));
    Ok(Status { is_finished: *state == "finished".into(), copy: *copy, position })
}

fn items(reply: &Reply) -> &[Reply] {
    if let Reply::Array(items) = reply { items } else { &[] }
}

/// What a follower may be told because of another one, or before the cluster has its format.
const REFUSALS: &[&str] = &[
    "FENCED ",
    "READONLY ",
    "ERR an earlier move",
    "ERR no move",
    "ERR the first copy",
    "ERR the keys were copied again",
    "ERR cannot use",
];
