//! Commands that wait for a key. When it is written they run again, the longest waiting first, before any
//! other command does.
//!
//! The client's node keeps the timeout, and asks again and again with one ticket. What is popped between
//! two of its calls is in the receipt.

use std::collections::{BTreeMap, BTreeSet, VecDeque};

use bytes::Bytes;
use synod_base::{NodeId, ProposalId};
use synod_resp::partition::{Answer, Batch, Named};

use super::batches::as_one;
use super::receipts::{Lane, Stub};
use super::{Answers, GONE_MS, HOLD_MS, Leader, refusal};
use crate::db::Kind;
use crate::fail::Result;

#[derive(Default)]
pub(super) struct Waiters {
    count: u64,
    lanes: BTreeMap<Lane, Waiter>,
    /// For each key, by their places.
    lines: BTreeMap<Named, BTreeMap<u64, Lane>>,
    /// Written, and waited for.
    ready: VecDeque<Named>,
    is_ready: BTreeSet<Named>,
    tended: u64,
}

struct Waiter {
    stub: Stub,
    place: u64,
    batch: Batch,
    keys: BTreeSet<Named>,
    kind: Kind,
    timeout: u64,
    heard: u64,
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
        let (stub, heard, waiters) = (Stub::of(id, batch.ticket), self.db.now(), &mut self.waiters);
        match waiters.lanes.get_mut(&stub.lane) {
            Some(own) if own.stub == stub => {
                own.release(&mut self.answers);
                (own.heard, own.held) = (heard, Some(id));
                return None;
            }
            Some(later) if later.stub.number > stub.number => return Some(Answer::Forgotten),
            _ => waiters.remove_up_to(stub, &mut self.answers),
        }
        if let Some(words) = &words {
            batch.commands[0].clone_from(words);
        }
        let spec = synod_resp::commands::find(&batch.commands[0]).expect("it has just run");
        let keys = spec.keys_in(&batch.commands[0]).map(|name| (batch.db, name.clone()));
        // The second key of a move is where the element goes.
        let is_move = matches!(spec.name, "blmove" | "brpoplpush");
        let keys: BTreeSet<Named> = keys.take(if is_move { 1 } else { usize::MAX }).collect();
        waiters.count += 1;
        let place = waiters.count;
        for key in &keys {
            waiters.lines.entry(key.clone()).or_default().insert(place, stub.lane);
        }
        let waiter = Waiter { stub, place, batch, keys, kind, timeout, heard, held: None };
        waiters.lanes.insert(stub.lane, waiter);
        Some(Answer::Waits { words, timeout })
    }

    /// Tells of what was written, and serves those who have waited for it.
    pub(super) fn wake(&mut self) -> Result<()> {
        self.announce();
        while let Some(key) = self.waiters.ready.pop_front() {
            self.waiters.is_ready.remove(&key);
            let (caller, mut from) = (std::mem::take(&mut self.db.caller), 0);
            while let Some(line) = self.waiters.lines.get(&key)
                && let Some((&place, &lane)) = line.range(from..).next()
            {
                from = place + 1;
                self.db.settle();
                let kind = self.db.within(key.0, |db| db.peek(&key.1))?.map(|object| object.kind);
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

    fn run_again(&mut self, lane: Lane, key: &Named) -> Result<()> {
        let Waiter { stub, batch, .. } = &self.waiters.lanes[&lane];
        let (stub, batch) = (*stub, batch.clone());
        if self.is_tired() && batch.commands[0][0].eq_ignore_ascii_case(b"xread") {
            // All get the same entries, however many they are: the others in later turns.
            self.waiters.remove_up_to(stub, &mut self.answers);
            return Ok(());
        }
        self.enter(&batch)?;
        self.db.caller.woken_by = Some(key.1.clone());
        let done = self.db.attempt(|db| as_one(db, &batch));
        self.announce();
        let answer = done.map(|reply| self.ran(stub, 1, reply)).or_else(refusal)?;
        if matches!(answer, Answer::Ran(_) | Answer::Refused(_)) {
            self.sign(stub, &answer)?;
            self.answers.extend(self.waiters.remove(lane).held.map(|id| (id, answer)));
        }
        Ok(())
    }
}

impl Waiters {
    pub fn on_written(&mut self, key: Named) {
        if self.lines.contains_key(&key) && self.is_ready.insert(key.clone()) {
            self.ready.push_back(key);
        }
    }

    pub fn on_all_written(&mut self) {
        self.ready
            .extend(self.lines.keys().filter(|key| self.is_ready.insert((*key).clone())).cloned());
    }

    /// Its lane has gone on to this batch.
    pub fn remove_up_to(&mut self, stub: Stub, answers: &mut Answers) {
        if self.lanes.get(&stub.lane).is_some_and(|own| own.stub.number <= stub.number) {
            self.remove(stub.lane).release(answers);
        }
    }

    pub fn send_home(&mut self, node: NodeId, answers: &mut Answers) {
        while let Some((&lane, _)) = self.lanes.range((node, 0)..=(node, u32::MAX)).next() {
            self.remove(lane).release(answers);
        }
    }

    pub fn is_due(&self, now: u64) -> bool {
        !self.lanes.is_empty() && now.abs_diff(self.tended) >= HOLD_MS / 4
    }

    pub fn tend(&mut self, now: u64, answers: &mut Answers) {
        if !self.is_due(now) {
            return;
        }
        self.tended = now;
        let mut gone = Vec::new();
        for (lane, own) in &mut self.lanes {
            if own.held.is_some() && now.abs_diff(own.heard) >= HOLD_MS {
                own.heard = now;
                own.release(answers);
            } else if now.abs_diff(own.heard) > GONE_MS {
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
            let line = self.lines.get_mut(key).expect("it stands there");
            line.remove(&waiter.place);
            if line.is_empty() {
                self.lines.remove(key);
            }
        }
        waiter
    }
}

impl Waiter {
    /// Answers its call, if it has one, with nothing new.
    fn release(&mut self, answers: &mut Answers) {
        if let Some(id) = self.held.take() {
            let words = Some(self.batch.commands[0].clone());
            answers.push((id, Answer::Waits { words, timeout: self.timeout }));
        }
    }
}
