//! Asynchronous commit: clients append numbers to one list, and learn which number came before theirs. Others
//! send plain `RPUSH` to a list of their own, because scripts and transactions never run on their
//! connection's thread. Each node also writes rows. The final lists and the table show what was lost.
//!
//! - `async-order`: a number has survived without its predecessor, is there twice, or was never sent.
//! - `async-bound`: the numbers that were lost together were acknowledged over too long a time.
//! - `async-wait`: a number is lost although a later `WAIT` has waited for it.
//! - `async-rows`: an acknowledged row is lost.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use fastrand::Rng;
use synod_base::NodeId;
use synod_redis::Inspector;
use synod_resp::Reply;
use synod_tables::{Scheme, Settings, Tables};
use tokio::task::JoinSet;
use tokio::time::Instant;

use super::Endpoint;
use super::connection::{CommandResult, Connection, Failure};
use super::work::{items, number};
use crate::run::tables::checker::TableChecker;
use crate::run::tables::work::pause;

/// Coverage counters: each event must occur in some seed.
pub(in crate::run::tables) const COUNTED: &str =
    "appends lost-appends waits failed-waits kept-rows direct-writes moves alterations";

#[derive(Clone, Debug, Default)]
pub(super) struct TailHistory {
    own_lists: Vec<String>,
    sent: BTreeSet<u64>,
    acknowledged: BTreeMap<u64, Append>,
    committed: BTreeSet<u64>,
    rows: BTreeSet<u64>,
}

#[derive(Clone, Copy, Debug)]
struct Append {
    /// 0 if the list was empty, or if a plain `RPUSH` cannot tell.
    predecessor: u64,
    /// The list's length after a plain `RPUSH`.
    length: Option<u64>,
    sent_at: Instant,
    acknowledged_at: Instant,
}

impl Endpoint {
    /// Starts the clients, and an operator who turns asynchronous commit on.
    pub fn open_async(&self, tasks: &mut JoinSet<()>, rng: &mut Rng, node: NodeId, nodes: u64) {
        tasks.spawn(self.clone().operate(rng.fork(), nodes, &[1, 3]));
        let (endpoint, mut forked) = (self.clone(), rng.fork());
        tasks.spawn(async move {
            endpoint.wait_for_table(&mut forked).await;
            let inspector = Inspector::new(endpoint.router.clone(), node);
            while inspector.set_async(true).await.is_err() {
                pause(&mut forked, 300).await;
            }
        });
        let own_list = format!("own-{}", self.checker.open().number());
        self.checker.open().observations.tail.own_lists.push(own_list.clone());
        for own_list in [None, None, Some(own_list)] {
            tasks.spawn(self.clone().append_numbers(rng.fork(), own_list));
        }
        tasks.spawn(self.clone().write_rows(rng.fork()));
    }

    /// Compares the final state with the history, or says why it cannot.
    pub async fn inspect_tail(&self) -> Option<String> {
        let open = self.checker.open().observations.connections;
        if open > 0 {
            return Some(format!("{open} clients still wait for a reply"));
        }
        let own_lists = self.checker.open().observations.tail.own_lists.clone();
        let mut lists = Vec::new();
        for key in own_lists.iter().map(String::as_str).chain([LIST]) {
            match Connection::new(self).ask(&["LRANGE", key, "0", "-1"]).await {
                Ok(reply) => lists.push(Vec::from_iter(items(reply).iter().map(number))),
                Err(failure) => return Some(format!("cannot read the list {key}: {failure:?}")),
            }
        }
        let rows = self.checker.open().observations.tail.rows.clone();
        for key in rows {
            match self.router.get_row(TABLE, key).await {
                Ok(row) => {
                    self.checker.open().require(row.is_some(), "async-rows", || format!("{key}"))
                }
                Err(error) => return Some(format!("cannot read the row {key}: {error}")),
            }
        }
        self.checker.open().check_tail(&lists);
        None
    }

    async fn append_numbers(self, mut rng: Rng, own_list: Option<String>) {
        self.wait_for_table(&mut rng).await;
        let (mut redis, mut unconfirmed) = (Connection::new(&self), Vec::new());
        let mut last = None;
        while !self.checker.open().is_closed {
            last = append(&mut redis, &mut rng, own_list.as_deref(), last).await;
            unconfirmed.extend(last);
            if rng.u32(..40) == 0 {
                match redis.ask(&["WAIT", "0", "0"]).await {
                    Ok(_) => {
                        let mut checker = self.checker.open();
                        checker.observations.tail.committed.extend(unconfirmed.drain(..));
                        checker.count("waits");
                    }
                    Err(Failure::Unknown) => {
                        unconfirmed.clear();
                        self.checker.open().count("failed-waits");
                    }
                    Err(Failure::NotDone) => {}
                }
            }
            pause(&mut rng, 60).await;
        }
    }

    async fn write_rows(self, mut rng: Rng) {
        let replicas = self.checker.open().allowed_replicas(3);
        let settings = Settings { replicas, ..Scheme::Hash(1).into() };
        while self.router.describe_table(TABLE).await.is_err() {
            let _made_or_not = self.router.create_table(TABLE, settings).await;
            pause(&mut rng, 300).await;
        }
        while !self.checker.open().is_closed {
            let key = self.checker.open().number();
            if self.router.put_row(TABLE, key, "").await.is_ok() {
                let mut checker = self.checker.open();
                checker.observations.tail.rows.insert(key);
                checker.count("kept-rows");
            }
            pause(&mut rng, 1_000).await;
        }
    }
}

/// Returns the number if it was acknowledged. `last` is the result of this client's previous call.
async fn append(
    redis: &mut Connection,
    rng: &mut Rng,
    own_list: Option<&str>,
    last: Option<u64>,
) -> Option<u64> {
    let (new, sent_at) = (redis.checker.open().number(), Instant::now());
    redis.checker.open().observations.tail.sent.insert(new);
    let word = new.to_string();
    let reply = match own_list {
        Some(list) => redis.ask(&["RPUSH", list, &word]).await,
        None if rng.u32(..4) == 0 => append_in_transaction(redis, &word).await,
        None => redis.ask(&["EVAL", APPEND, "1", LIST, &word]).await,
    };
    let mut checker = redis.checker.open();
    let history = &mut checker.observations.tail;
    if reply == Err(Failure::NotDone) {
        history.sent.remove(&new);
    }
    let returned = number(&reply.ok()?);
    let (predecessor, length) = if own_list.is_some() {
        let is_adjacent = |last: &u64| history.acknowledged[last].length == Some(returned - 1);
        (last.filter(is_adjacent).unwrap_or(0), Some(returned))
    } else {
        (returned, None)
    };
    let append = Append { predecessor, length, sent_at, acknowledged_at: Instant::now() };
    history.acknowledged.insert(new, append);
    checker.count("appends");
    Some(new)
}

async fn append_in_transaction(redis: &mut Connection, word: &str) -> CommandResult<Reply> {
    for words in [&["MULTI"][..], &["LINDEX", LIST, "-1"], &["RPUSH", LIST, word]] {
        redis.ask(words).await.expect("the connection's node queues it");
    }
    Ok(items(redis.ask(&["EXEC"]).await?).swap_remove(0))
}

impl TableChecker {
    fn check_tail(&mut self, lists: &[Vec<u64>]) {
        let history = self.observations.tail.clone();
        let mut kept = BTreeSet::new();
        for list in lists {
            for ((&before, &number), length) in [0].iter().chain(list).zip(list).zip(1..) {
                let follows = history.acknowledged.get(&number).is_none_or(|append| {
                    append.length.map_or(append.predecessor == before, |known| known == length)
                });
                let is_right = follows && history.sent.contains(&number) && kept.insert(number);
                self.require(is_right, "async-order", || format!("{number} follows {before}"));
            }
        }
        let lost =
            |number: u64| history.acknowledged.get(&number).filter(|_| !kept.contains(&number));
        for (&number, last) in history.acknowledged.iter().filter(|one| !kept.contains(one.0)) {
            self.count("lost-appends");
            self.require(!history.committed.contains(&number), "async-wait", || {
                format!("{number}")
            });
            let first = std::iter::successors(Some(last), |one| lost(one.predecessor)).last();
            let period = last.sent_at - first.unwrap_or(last).acknowledged_at;
            self.require(period <= MAX_PERIOD, "async-bound", || format!("{number}: {period:?}"));
        }
    }
}

const LIST: &str = "numbers";
const TABLE: &str = "kept";

const APPEND: &str = "local last = redis.call('lindex', KEYS[1], -1) \
    redis.call('rpush', KEYS[1], ARGV[1]) return last";

/// The promised second, on a leader whose clock is slow.
const MAX_PERIOD: Duration = Duration::from_millis(1_100);
