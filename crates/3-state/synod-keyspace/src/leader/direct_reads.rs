//! Runs a batch of short reads outside a turn, with the ordinary handlers.
//!
//! It gives up at a cell that is not cached, a key that has expired or is lent, or too much work. The batch
//! then runs in a turn, which also reports any error.

use synod_resp::commands::{self, Spec};
use synod_resp::partition::{Batch, Call, Mode, Request};

use super::batches::reserve_replies;
use super::{Leader, advance_time};
use crate::commands::run_spec;

impl Leader {
    /// Returns the replies to all commands of the call, or has no effect. All patches must be committed, and
    /// the host must know that it still leads.
    pub fn read_directly(&mut self, call: &Call, wall_clock_ms: u64) -> Option<Vec<u8>> {
        let Request::Run(batch) = &call.request else { return None };
        if batch.mode != Mode::Each || self.has_changes() {
            return None;
        }
        self.set_caller(batch).ok()?;
        (self.db.partition, self.db.partitions) = (call.partition, call.partitions);
        self.db.header.time = advance_time(self.db.now(), wall_clock_ms);
        let (cost, lookups) = (self.db.cost, (self.db.counters.hits, self.db.counters.misses));
        let access_bytes = std::mem::replace(&mut self.db.settings.access_bytes, MAX_COST);
        self.db.is_cache_only = true;
        let replies = self.run_reads(batch);
        self.db.is_cache_only = false;
        self.db.settings.access_bytes = access_bytes;
        // The next turn keeps its whole budget.
        self.db.cost = cost;
        self.db.end_command();
        assert!(!self.has_changes(), "a direct read has changed the state");
        if replies.is_none() {
            (self.db.counters.hits, self.db.counters.misses) = lookups;
        }
        replies
    }

    fn run_reads(&mut self, batch: &Batch) -> Option<Vec<u8>> {
        if batch.commands.len() > 1 {
            let names = batch.commands.iter().filter_map(|words| words.get(1));
            self.db.prefetch(names.map(|name| (batch.db, &name[..])));
        }
        self.db.end_command();
        let cost_limit = self.db.cost + MAX_COST;
        let mut replies = Vec::with_capacity(REPLY_BYTES * batch.commands.len());
        for (index, words) in batch.commands.iter().enumerate() {
            self.db.cost += words.iter().map(|word| word.len() + WORD_COST).sum::<usize>();
            let spec = commands::find(words).ok()?;
            if self.db.cost > cost_limit || !is_simple_read(spec) {
                return None;
            }
            run_spec(&mut self.db, spec, words, 0).ok()?.encode(batch.protocol, &mut replies);
            if index == 0 {
                reserve_replies(&mut replies, batch);
            }
        }
        Some(replies)
    }
}

/// These write nothing, and take time only in proportion to their arguments and to what the store charges.
#[rustfmt::skip]
fn is_simple_read(spec: &Spec) -> bool {
    const NAMES: &[&str] = &[
        "get", "mget", "exists", "hget", "hmget", "hgetall", "ttl", "pttl", "type", "strlen",
        "getrange", "getbit", "hexists", "hlen", "hkeys", "hvals", "llen", "lindex", "lrange",
        "scard", "sismember", "smembers", "zcard", "zscore", "zrank", "zrevrank", "zcount",
        "zrange", "zrevrange", "zrangebyscore", "xlen",
    ];
    NAMES.contains(&spec.name)
}

/// As the store counts work: about a quarter of a millisecond.
pub(super) const MAX_COST: usize = 64 * 1024;
const WORD_COST: usize = 16;

/// Most replies fit in this.
const REPLY_BYTES: usize = 256;
