//! Blocked commands. When their key is written they rerun in arrival order, before any other command.
//!
//! The client's node tracks the timeout and polls with the same ticket. An element popped between two polls
//! is kept in the receipt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use synod_base::{NodeId, ProposalId};
use synod_resp::partition::{Answer, Batch, DbKey};

use super::batches::run_atomically;
use super::receipts::{BatchId, Lane};
use super::{Leader, failure_answer};
use crate::error::Result;
use crate::kind::Kind;
use crate::long_poll::{Answers, CALLER_TIMEOUT_MS, LONG_POLL_MS};

#[derive(Default)]
pub(super) struct Waiters {
    count: u64,
    lanes: BTreeMap<Lane, Waiter>,
    /// The waiters of each key, in arrival order.
    queues: BTreeMap<DbKey, BTreeMap<u64, Lane>>,
    /// Modified keys that have waiters.
    ready: VecDeque<DbKey>,
    is_ready: BTreeSet<DbKey>,
    maintained_at_ms: u64,
}

struct Waiter {
    batch_id: BatchId,
    position: u64,
    batch: Batch,
    keys: BTreeSet<DbKey>,
    kind: Kind,
    timeout: u64,
    last_seen_ms: u64,
    held: Option<ProposalId>,
}

impl Leader {
    /// The first call is answered at once, so that the client's node knows.
    pub(super) fn wait(
        &mut self,
        id: ProposalId,
        mut batch: Batch,
        kind: Kind,
        timeout: u64,
        words: Option<Vec<Bytes>>,
    ) -> Option<Answer> {
        let (batch_id, last_seen_ms, waiters) =
            (BatchId::of(id, batch.ticket), self.poll_clock.now_ms, &mut self.waiters);
        match waiters.lanes.get_mut(&batch_id.lane) {
            Some(own) if own.batch_id == batch_id => {
                own.release(&mut self.answers);
                (own.last_seen_ms, own.held) = (last_seen_ms, Some(id));
                return None;
            }
            Some(later) if later.batch_id.number > batch_id.number => {
                return Some(Answer::Forgotten);
            }
            _ => waiters.remove_up_to(batch_id, &mut self.answers),
        }
        if let Some(words) = &words {
            batch.commands[0].clone_from(words);
        }
        let spec = synod_resp::commands::find(&batch.commands[0]).expect("it has just run");
        let keys = spec.keys_in(&batch.commands[0]).map(|name| (batch.db, name.clone()));
        // The second key of a move is where the element goes.
        let is_move = matches!(spec.name, "blmove" | "brpoplpush");
        let keys: BTreeSet<DbKey> = keys.take(if is_move { 1 } else { usize::MAX }).collect();
        waiters.count += 1;
        let position = waiters.count;
        for key in &keys {
            waiters.queues.entry(key.clone()).or_default().insert(position, batch_id.lane);
        }
        let waiter =
            Waiter { batch_id, position, batch, keys, kind, timeout, last_seen_ms, held: None };
        waiters.lanes.insert(batch_id.lane, waiter);
        Some(Answer::Blocked { words, timeout })
    }

    /// Publishes the last command's effects and reruns the commands that they unblock.
    pub(super) fn wake(&mut self) -> Result<()> {
        self.publish_effects();
        while let Some(key) = self.waiters.ready.pop_front() {
            self.waiters.is_ready.remove(&key);
            let (caller, mut from) = (std::mem::take(&mut self.db.caller), 0);
            while let Some(queue) = self.waiters.queues.get(&key)
                && let Some((&position, &lane)) = queue.range(from..).next()
            {
                from = position + 1;
                self.db.end_command();
                let kind = self.db.with_db(key.0, |db| db.peek(&key.1))?.map(|object| object.kind);
                let wanted = self.waiters.lanes[&lane].kind;
                // Readers of a group are told when its stream has gone.
                if kind == Some(wanted) || wanted == Kind::Stream {
                    self.run_again(lane, &key)?;
                } else if kind.is_none() {
                    break;
                }
            }
            self.db.caller = caller;
        }
        Ok(())
    }

    fn run_again(&mut self, lane: Lane, key: &DbKey) -> Result<()> {
        let Waiter { batch_id, batch, .. } = &self.waiters.lanes[&lane];
        let (batch_id, batch) = (*batch_id, batch.clone());
        if self.is_over_budget() && batch.commands[0][0].eq_ignore_ascii_case(b"xread") {
            // `XREAD` consumes nothing, so the remaining readers can poll again in later turns.
            self.waiters.remove_up_to(batch_id, &mut self.answers);
            return Ok(());
        }
        self.set_caller(&batch)?;
        self.db.caller.woken_by = Some(key.1.clone());
        let done = self.db.atomically(|db| run_atomically(db, &batch));
        self.publish_effects();
        let answer = done
            .map(|reply| self.executed_answer(batch_id, 1, reply, None))
            .or_else(failure_answer)?;
        if matches!(answer, Answer::Executed(_) | Answer::Refused(_)) {
            self.write_receipt(batch_id, &answer)?;
            self.answers.extend(self.waiters.remove(lane).held.map(|id| (id, answer)));
        }
        Ok(())
    }
}

impl Waiters {
    pub fn on_written(&mut self, key: DbKey) {
        if self.queues.contains_key(&key) && self.is_ready.insert(key.clone()) {
            self.ready.push_back(key);
        }
    }

    /// Whether blocked commands must run before any other.
    pub fn has_ready(&self) -> bool {
        !self.ready.is_empty()
    }

    pub fn on_all_written(&mut self) {
        self.ready
            .extend(self.queues.keys().filter(|key| self.is_ready.insert((*key).clone())).cloned());
    }

    /// Releases the lane's waiter unless it is newer than this batch.
    pub fn remove_up_to(&mut self, batch_id: BatchId, answers: &mut Answers) {
        if self.lanes.get(&batch_id.lane).is_some_and(|own| own.batch_id.number <= batch_id.number)
        {
            self.remove(batch_id.lane).release(answers);
        }
    }

    pub fn release_node(&mut self, node: NodeId, answers: &mut Answers) {
        while let Some((&lane, _)) = self.lanes.range((node, 0)..=(node, u32::MAX)).next() {
            self.remove(lane).release(answers);
        }
    }

    pub fn is_due(&self, now: u64) -> bool {
        !self.lanes.is_empty() && now.abs_diff(self.maintained_at_ms) >= LONG_POLL_MS / 4
    }

    pub fn maintain(&mut self, now: u64, answers: &mut Answers) {
        if !self.is_due(now) {
            return;
        }
        self.maintained_at_ms = now;
        let mut gone = Vec::new();
        for (lane, own) in &mut self.lanes {
            if own.held.is_some() && now.abs_diff(own.last_seen_ms) >= LONG_POLL_MS {
                own.last_seen_ms = now;
                own.release(answers);
            } else if now.abs_diff(own.last_seen_ms) > CALLER_TIMEOUT_MS {
                gone.push(*lane);
            }
        }
        gone.into_iter().for_each(|lane| drop(self.remove(lane)));
    }

    pub fn held(&self) -> impl Iterator<Item = ProposalId> {
        self.lanes.values().filter_map(|waiter| waiter.held)
    }

    fn remove(&mut self, lane: Lane) -> Waiter {
        let waiter = self.lanes.remove(&lane).expect("it waits");
        for key in &waiter.keys {
            let queue = self.queues.get_mut(key).expect("it stands there");
            queue.remove(&waiter.position);
            if queue.is_empty() {
                self.queues.remove(key);
            }
        }
        waiter
    }
}

impl Waiter {
    /// Answers the held call, if any, with `Blocked`.
    fn release(&mut self, answers: &mut Answers) {
        if let Some(id) = self.held.take() {
            let words = Some(self.batch.commands[0].clone());
            answers.push((id, Answer::Blocked { words, timeout: self.timeout }));
        }
    }
}
