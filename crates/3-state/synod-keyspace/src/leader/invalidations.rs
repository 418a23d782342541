//! The names of recently changed keys, for the nodes that have clients with `CLIENT TRACKING`.
//!
//! They are only in this leader's memory, and only while a node asks for them. A node whose position is not
//! among them invalidates everything, so neither a leader change nor an overflow loses an invalidation.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_base::ProposalId;
use synod_resp::partition::{Answer, DbKey, Invalidation, TermSeq, TxnId};

use super::receipts::Lane;
use crate::long_poll::{Answers, CALLER_TIMEOUT_MS, LONG_POLL_MS};

pub(super) struct Invalidations {
    /// The position before the first of `recent`.
    start: TermSeq,
    recent: VecDeque<Invalidation>,
    bytes: usize,
    /// `None` while no node is interested.
    last_poll_ms: Option<u64>,
    /// Each with its position and its time of arrival.
    waiting: Vec<(ProposalId, TermSeq, u64)>,
    /// The loans at the last check, each with the number of checks that it has lasted.
    loans: BTreeMap<TxnId, u32>,
    loans_checked_ms: u64,
}

impl Invalidations {
    pub fn new(term: u64) -> Self {
        let (start, recent) = (TermSeq { term, count: 0 }, VecDeque::new());
        Invalidations {
            start,
            recent,
            bytes: 0,
            last_poll_ms: None,
            waiting: Vec::new(),
            loans: BTreeMap::new(),
            loans_checked_ms: 0,
        }
    }

    /// Records the writes of one command.
    #[inline]
    pub fn add(&mut self, origin: Option<Lane>, written: &[DbKey], is_flush: bool) {
        if self.last_poll_ms.is_none() {
            return;
        } else if is_flush {
            self.push(Invalidation { origin: None, keys: None });
        }
        for some in written.chunks(KEYS_PER_INVALIDATION) {
            let mut keys = Vec::from_iter(some.iter().map(|key| Bytes::copy_from_slice(&key.1)));
            keys.dedup();
            self.push(Invalidation { origin, keys: Some(keys) });
        }
    }

    /// Returns `None` if the call is held open.
    pub fn poll(
        &mut self,
        now: u64,
        id: ProposalId,
        after: TermSeq,
        waits: bool,
    ) -> Option<Answer> {
        self.last_poll_ms = Some(now);
        if waits {
            self.waiting.push((id, after, now));
        }
        (!waits).then(|| self.answer(after))
    }

    pub fn is_due(&self, now: u64) -> bool {
        self.waiting.iter().any(|(.., since)| now.abs_diff(*since) >= LONG_POLL_MS)
    }

    /// Whether a held call has changes to report.
    pub fn has_news(&self) -> bool {
        self.waiting.iter().any(|(_, after, _)| *after != self.end())
    }

    pub fn held(&self) -> impl Iterator<Item = ProposalId> {
        self.waiting.iter().map(|(id, ..)| *id)
    }

    /// Invalidates keys that stay lent. Their command may have committed without returning them, and only
    /// the next access would do that.
    pub fn check_loans(&mut self, now: u64, lent: &BTreeMap<DbKey, TxnId>) {
        if self.last_poll_ms.is_none() || now.abs_diff(self.loans_checked_ms) < LONG_POLL_MS / 2 {
            return;
        }
        let age = |id: &TxnId| (*id, self.loans.get(id).map_or(0, |age| age.saturating_add(1)));
        (self.loans, self.loans_checked_ms) = (lent.values().map(age).collect(), now);
        let overdue = lent.iter().filter(|(_, id)| self.loans[*id] == 1);
        let keys = Vec::from_iter(overdue.map(|(key, _)| key.clone()));
        self.add(None, &keys, false);
    }

    pub fn maintain(&mut self, now: u64, answers: &mut Answers) {
        for poll @ (id, after, since) in std::mem::take(&mut self.waiting) {
            self.last_poll_ms = Some(now);
            match after != self.end() || now.abs_diff(since) >= LONG_POLL_MS {
                true => answers.push((id, self.answer(after))),
                false => self.waiting.push(poll),
            }
        }
        if self.last_poll_ms.take_if(|at| now.abs_diff(*at) > CALLER_TIMEOUT_MS).is_some() {
            // The gap stands for the writes that are not recorded from now on.
            self.start.count = self.end().count + 1;
            (self.recent, self.bytes) = Default::default();
        }
    }

    fn answer(&self, after: TermSeq) -> Answer {
        let start = if (self.start..=self.end()).contains(&after) { after } else { self.end() };
        let mut bytes = 0;
        let fits = |own: &&Invalidation| {
            bytes += cost(own);
            bytes <= ANSWER_BYTES.max(cost(own))
        };
        let rest = self.recent.range((start.count - self.start.count) as usize..);
        Answer::Invalidations { start, list: rest.take_while(fits).cloned().collect() }
    }

    fn end(&self) -> TermSeq {
        TermSeq { count: self.start.count + self.recent.len() as u64, ..self.start }
    }

    fn push(&mut self, invalidation: Invalidation) {
        self.bytes += cost(&invalidation);
        self.recent.push_back(invalidation);
        while self.bytes > MAX_BYTES
            && let Some(oldest) = self.recent.pop_front()
        {
            self.bytes -= cost(&oldest);
            self.start.count += 1;
        }
    }
}

fn cost(invalidation: &Invalidation) -> usize {
    let keys = invalidation.keys.iter().flatten().map(|key| size_of::<Bytes>() + key.len());
    size_of::<Invalidation>() + keys.sum::<usize>()
}

const KEYS_PER_INVALIDATION: usize = 128;
const ANSWER_BYTES: usize = 4 * 1024 * 1024;
const MAX_BYTES: usize = 16 * 1024 * 1024;
