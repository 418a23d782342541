//! Read barriers. A ReadIndex round finds the index that this node must have applied to answer a batch of
//! requests linearizably (Raft dissertation, section 6.4).
//!
//! One round is in flight at a time, and requests that arrive meanwhile form the next. A context is never
//! reused, because that gives stale reads (etcd #20418): an unanswered round is retried under a new
//! context. A late response confirms only the requests that were in its own round. Ignoring it would
//! starve all reads while a round takes longer than the retry interval.

use std::collections::VecDeque;
use std::time::Duration;

use synod_base::{Instant, LogIndex, NodeId};
use synod_consensus::ReadContext;

/// How long to wait for a round's response before retrying.
const RETRY_INTERVAL: Duration = Duration::from_millis(300);

/// One request at the barrier.
#[derive(Debug)]
struct Waiting<T> {
    deadline: Instant,
    /// The counter of the last round that began before the request arrived.
    after_round: u64,
    request: T,
}

#[derive(Debug)]
struct Round<T> {
    context: ReadContext,
    retry_at: Instant,
    requests: Vec<Waiting<T>>,
}

/// All requests that wait for a barrier or for the applied index it named.
#[derive(Debug)]
pub struct Barrier<T> {
    node: NodeId,
    start_number: u32,
    counter: u64,
    queued: Vec<Waiting<T>>,
    round: Option<Round<T>>,
    /// Batches that wait for their read index to be applied.
    confirmed: VecDeque<(LogIndex, Vec<Waiting<T>>)>,
}

impl<T> Barrier<T> {
    /// Creates an empty barrier. `node` and `start_number` make its contexts unique.
    #[must_use]
    pub fn new(node: NodeId, start_number: u32) -> Self {
        Barrier {
            node,
            start_number,
            counter: 0,
            queued: Vec::new(),
            round: None,
            confirmed: VecDeque::new(),
        }
    }

    /// Queues a request for the next round.
    pub fn push(&mut self, deadline: Instant, request: T) {
        self.queued.push(Waiting { deadline, after_round: self.counter, request });
    }

    /// How many requests wait.
    #[must_use]
    pub fn waiting_count(&self) -> usize {
        self.queued.len()
            + self.round.as_ref().map_or(0, |round| round.requests.len())
            + self.confirmed.iter().map(|(_, requests)| requests.len()).sum::<usize>()
    }

    /// Whether requests wait for a round, and none is under way.
    pub fn wants_round(&self) -> bool {
        self.round.is_none() && !self.queued.is_empty()
    }

    /// Confirms the queued requests that need no round.
    pub(crate) fn confirm_queued(
        &mut self,
        index: LogIndex,
        mut skips_round: impl FnMut(&T) -> bool,
    ) {
        let requests = Vec::from_iter(self.queued.extract_if(.., |one| skips_round(&one.request)));
        if !requests.is_empty() {
            self.confirmed.push_back((index, requests));
        }
    }

    /// Starts a round if one is due. `read_index` returns whether the core accepted it.
    pub fn start_round(&mut self, now: Instant, read_index: impl FnOnce(ReadContext) -> bool) {
        if let Some(round) = &mut self.round {
            if now < round.retry_at {
                return;
            }
            // The retry also covers the requests that have arrived since.
            let mut requests = std::mem::take(&mut round.requests);
            requests.append(&mut self.queued);
            self.queued = requests;
            self.round = None;
        }
        if self.queued.is_empty() {
            return;
        }
        self.counter += 1;
        let context =
            ReadContext { node: self.node, start_number: self.start_number, counter: self.counter };
        if read_index(context) {
            let requests = std::mem::take(&mut self.queued);
            self.round = Some(Round { context, retry_at: now + RETRY_INTERVAL, requests });
        }
    }

    /// Makes the round in flight due for a retry, because a leader change loses it.
    pub fn on_term_change(&mut self) {
        if let Some(round) = &mut self.round {
            round.retry_at = Instant::ZERO;
        }
    }

    /// Confirms the requests that had arrived when this round began.
    pub fn on_answer(&mut self, context: ReadContext, index: LogIndex) {
        if let Some(round) = self.round.take_if(|round| round.context == context) {
            self.confirmed.push_back((index, round.requests));
        } else if let Some(round) = &mut self.round
            && (context.node, context.start_number) == (self.node, self.start_number)
            && context.counter < self.counter
            && let count @ 1.. =
                round.requests.partition_point(|own| own.after_round < context.counter)
        {
            self.confirmed.push_back((index, round.requests.drain(..count).collect()));
        }
    }

    /// Removes the requests whose read index is applied.
    pub fn take_ready(&mut self, applied: LogIndex) -> Vec<T> {
        let mut ready = Vec::new();
        // A later round never has a smaller index, except across a change of leader, where waiting a
        // little longer does no harm.
        while self.confirmed.front().is_some_and(|(index, _)| *index <= applied) {
            if let Some((_, requests)) = self.confirmed.pop_front() {
                ready.extend(requests.into_iter().map(|waiting| waiting.request));
            }
        }
        ready
    }

    /// Removes the requests whose deadline has passed.
    pub fn take_overdue(&mut self, now: Instant) -> Vec<T> {
        let mut overdue = Vec::new();
        let lists = std::iter::once(&mut self.queued)
            .chain(self.round.iter_mut().map(|round| &mut round.requests))
            .chain(self.confirmed.iter_mut().map(|(_, requests)| requests));
        for list in lists {
            overdue.extend(list.extract_if(.., |w| w.deadline <= now).map(|w| w.request));
        }
        overdue
    }

    /// When the round in flight is retried.
    #[must_use]
    pub fn next_deadline(&self) -> Option<Instant> {
        self.round.as_ref().map(|round| round.retry_at)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn at(millis: u64) -> Instant {
        Instant::ZERO + Duration::from_millis(millis)
    }

    #[test]
    fn an_answer_to_an_older_round_releases_only_its_own_requests() {
        let mut barrier = Barrier::new(NodeId(1), 1);
        let mut asked = Vec::new();
        barrier.push(at(5000), "early");
        barrier.start_round(at(0), |context| {
            asked.push(context);
            true
        });
        barrier.push(at(5000), "read");
        barrier.start_round(at(301), |context| {
            asked.push(context);
            true
        });
        assert_eq!(asked.len(), 2);
        assert_ne!(asked[0], asked[1]);
        barrier.on_answer(ReadContext { start_number: 0, ..asked[0] }, LogIndex(5));
        assert!(barrier.take_ready(LogIndex(9)).is_empty());
        barrier.on_answer(asked[0], LogIndex(5));
        assert_eq!(barrier.take_ready(LogIndex(9)), vec!["early"]);
        barrier.on_answer(asked[1], LogIndex(5));
        assert!(barrier.take_ready(LogIndex(4)).is_empty(), "not applied so far yet");
        assert_eq!(barrier.take_ready(LogIndex(5)), vec!["read"]);
    }

    #[test]
    fn requests_that_arrive_during_a_round_form_the_next() {
        let mut barrier = Barrier::new(NodeId(1), 1);
        let mut contexts = Vec::new();
        barrier.push(at(5000), 1);
        barrier.start_round(at(0), |c| {
            contexts.push(c);
            true
        });
        barrier.push(at(5000), 2);
        barrier.start_round(at(1), |_| panic!("one round at a time"));
        barrier.on_answer(contexts[0], LogIndex(1));
        assert_eq!(barrier.take_ready(LogIndex(1)), vec![1]);
        assert_eq!(barrier.take_overdue(at(5000)), vec![2]);
        assert_eq!(barrier.waiting_count(), 0);
    }
}
