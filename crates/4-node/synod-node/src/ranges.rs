//! Range requests. Small ones are answered immediately. Large ones are scanned in bounded steps, so that
//! they block nothing else. Their values are read on other threads ([`DeferredRead`]), and on demand if
//! the client reads in parts.
//!
//! A range and its header have the revision at which it began, so a client that watches from there misses
//! nothing. Compaction retains that history until the range ends or its reader times out.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{Instant, Revision};
use synod_state::kv::{
    Hold, RangeAnswer, RangeRequest, RangeRest, RangeResult, RangeWalk, Refusal,
};
use synod_storage::engine::EngineError;

use crate::effects::DeferredRead;
use crate::node::Node;
use crate::request::{Header, Reply, RequestError, RequestToken, Response};

/// Large ranges that may be under way; one more is refused.
const MAX_LARGE_RANGES: usize = 1024;

/// The scan budget of a turn, in visited keys: one or two milliseconds.
const WORK_PER_TURN: u64 = 8192;

/// The cost of reading a value, in visited keys.
const WORK_PER_VALUE: u64 = 16;

/// Added to the request timeout, because a range can scan many millions of keys.
const EXTRA_TIMEOUT: Duration = Duration::from_secs(60);

/// A reader that requests no part for this long no longer holds back compaction.
const READER_IDLE_TIMEOUT: Duration = Duration::from_secs(60);

/// How long even an active reader can retain compacted history.
const MAX_HOLD: Duration = Duration::from_secs(600);

type Outcome = Result<Result<RangeResult, Refusal>, EngineError>;

/// A range whose keys are being scanned.
#[derive(Debug)]
struct Scan {
    token: RequestToken,
    deadline: Instant,
    header: Header,
    walk: RangeWalk,
    /// Acquired when the scan is first deferred.
    hold: Option<Arc<Hold>>,
}

/// All ranges that are under way.
#[derive(Debug, Default)]
pub(crate) struct Ranges {
    scans: VecDeque<Scan>,
    /// The part of `WORK_PER_TURN` that is spent.
    work: u64,
    held: Vec<Held>,
}

/// A reader's hold on history.
#[derive(Debug)]
struct Held {
    hold: Weak<Hold>,
    /// The idle deadline, extended by each request.
    until: Instant,
    /// Never extended.
    at_most_until: Instant,
}

impl Held {
    fn new(now: Instant, hold: &Arc<Hold>) -> Self {
        let (until, at_most_until) = (now + READER_IDLE_TIMEOUT, now + MAX_HOLD);
        Held { hold: Arc::downgrade(hold), until, at_most_until }
    }
}

impl Ranges {
    /// Whether there is something to do at once.
    pub fn is_busy(&self) -> bool {
        !self.scans.is_empty()
    }

    fn hold(&mut self, now: Instant, revision: Revision) -> Arc<Hold> {
        let hold = Arc::new(Hold { revision });
        self.held.push(Held::new(now, &hold));
        hold
    }

    /// Extends a hold. Fails if it has expired and its revision is compacted.
    fn renew(
        &mut self,
        now: Instant,
        hold: &Arc<Hold>,
        compacted: Revision,
    ) -> Result<(), Refusal> {
        let held = self.held.iter_mut().find(|held| held.hold.as_ptr() == Arc::as_ptr(hold));
        match held {
            Some(held) => held.until = now + READER_IDLE_TIMEOUT,
            None if hold.revision < compacted => return Err(Refusal::Compacted { compacted }),
            None => self.held.push(Held::new(now, hold)),
        }
        Ok(())
    }

    /// Drops all holds after a snapshot, whose sender may have compacted their history.
    pub fn on_store_replaced(&mut self) {
        self.held.clear();
    }

    /// The lowest held revision. Removes the holds that were dropped or have expired.
    fn lowest_held(&mut self, now: Instant) -> Option<Revision> {
        self.held.retain(|held| {
            held.hold.strong_count() > 0 && now < held.until.min(held.at_most_until)
        });
        self.held.iter().filter_map(|held| Some(held.hold.upgrade()?.revision)).min()
    }
}

impl Node {
    /// Answers a range from what is applied, now or later.
    pub(crate) fn read_range(
        &mut self,
        now: Instant,
        token: RequestToken,
        request: RangeRequest,
        in_parts: bool,
    ) {
        if request.range.is_single() {
            let outcome = self.state.kv.range(&request);
            return self.answer_range(token, self.header(), outcome);
        }
        let walk = match self.state.kv.start_range(request, in_parts) {
            Ok(walk) => walk,
            Err(refusal) => return self.reply(token, Err(refusal.into())),
        };
        let deadline = now + self.config.timing.request_timeout + EXTRA_TIMEOUT;
        let scan = Scan { token, deadline, header: self.header(), walk, hold: None };
        if self.state.ranges.work < WORK_PER_TURN {
            self.step_scan(now, scan);
        } else {
            self.defer_scan(now, scan);
        }
    }

    /// Reads the next keys of a large answer.
    pub(crate) fn read_part(&mut self, now: Instant, token: RequestToken, rest: RangeRest) {
        let compacted = self.state.kv.compacted_revision();
        if let Err(refusal) = self.state.ranges.renew(now, &rest.hold, compacted) {
            return self.reply(token, Err(refusal.into()));
        }
        match self.state.kv.next_part(rest, self.config.piece) {
            Ok((range, rest)) => {
                let header = self.header();
                self.io.deferred_reads.push(DeferredRead {
                    token,
                    header,
                    range,
                    part: true,
                    rest,
                });
            }
            Err(error) => self.fail_range(token, error),
        }
    }

    /// Advances the deferred scans round-robin, within the turn's budget.
    pub(crate) fn step_ranges(&mut self, now: Instant) {
        self.state.ranges.work = 0;
        while self.state.ranges.work < WORK_PER_TURN
            && let Some(scan) = self.state.ranges.scans.pop_front()
        {
            self.step_scan(now, scan);
        }
    }

    /// Tells the state which history is still read.
    pub(crate) fn pin_read_history(&mut self, now: Instant) {
        let lowest = self.state.ranges.lowest_held(now);
        self.state.kv.keep_history(lowest);
    }

    pub(crate) fn take_overdue_ranges(&mut self, now: Instant) -> Vec<RequestToken> {
        let scans = &mut self.state.ranges.scans;
        let overdue = scans.iter().filter(|w| w.deadline <= now).map(|w| w.token).collect();
        scans.retain(|w| w.deadline > now);
        overdue
    }

    fn step_scan(&mut self, now: Instant, mut scan: Scan) {
        let piece = self.config.piece;
        let compacted = self.state.kv.compacted_revision();
        if let Some(hold) = &scan.hold
            && let Err(refusal) = self.state.ranges.renew(now, hold, compacted)
        {
            return self.reply(scan.token, Err(refusal.into()));
        }
        let visited_before = scan.walk.visited_keys();
        let is_done = self.state.kv.step_range(&mut scan.walk, piece);
        self.state.ranges.work += 1 + scan.walk.visited_keys() - visited_before;
        if !is_done {
            return self.defer_scan(now, scan);
        }
        let Scan { token, header, walk, hold, .. } = scan;
        let ranges = &mut self.state.ranges;
        let hold = |revision| hold.unwrap_or_else(|| ranges.hold(now, revision));
        match self.state.kv.finish_range(walk, piece, hold) {
            Ok(RangeAnswer::Here(result)) => {
                self.state.ranges.work += WORK_PER_VALUE * result.kvs.len() as u64;
                self.reply(token, Ok((header, Response::Range(result))));
            }
            Ok(RangeAnswer::InParts(large)) => {
                self.reply(token, Ok((header, Response::LargeRange(large))));
            }
            Ok(RangeAnswer::Elsewhere(range)) => {
                self.io.deferred_reads.push(DeferredRead {
                    token,
                    header,
                    range,
                    part: false,
                    rest: None,
                });
            }
            Err(error) => self.fail_range(token, error),
        }
    }

    fn defer_scan(&mut self, now: Instant, mut scan: Scan) {
        let ranges = &mut self.state.ranges;
        // Scans that have not started share the limit of other waiting reads.
        let most = match scan.walk.visited_keys() {
            0 => MAX_WAITING_PROPOSALS,
            _ => MAX_LARGE_RANGES,
        };
        if ranges.scans.len() >= most {
            return self.reply(scan.token, Err(RequestError::Overloaded));
        }
        scan.hold.get_or_insert_with(|| ranges.hold(now, scan.walk.revision()));
        ranges.scans.push_back(scan);
    }

    fn answer_range(&mut self, token: RequestToken, header: Header, outcome: Outcome) {
        let reply: Reply = match outcome {
            Ok(Ok(range)) => Ok((header, Response::Range(range))),
            Ok(Err(refusal)) => Err(refusal.into()),
            Err(error) => return self.fail_range(token, error),
        };
        self.reply(token, reply);
    }

    fn fail_range(&mut self, token: RequestToken, error: EngineError) {
        self.stop_on(error);
        self.reply(token, Err(RequestError::Stopped));
    }
}
