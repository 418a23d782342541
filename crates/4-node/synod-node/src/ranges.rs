//! Ranges: small ones are answered at once, large ones in steps, one a turn, so that they hold up nothing
//! else. Values of large ones are read on other threads ([`Reading`]), and those for a reader that takes
//! parts only when it takes them.
//!
//! What a range reads is of the revision at which it began, and so is its header: a client that watches
//! from there on misses nothing. A compaction leaves that history in place until the range has ended,
//! or its reader has not asked for too long.

use std::collections::VecDeque;
use std::sync::{Arc, Weak};
use std::time::Duration;

use synod_base::limits::MAX_WAITING_PROPOSALS;
use synod_base::{Instant, Revision};
use synod_state::kv::{
    Hold, RangeAnswer, RangeRequest, RangeRest, RangeResult, RangeWalk, Refusal,
};
use synod_storage::engine::EngineError;

use crate::effects::Reading;
use crate::node::Node;
use crate::request::{Header, Reply, RequestError, RequestToken, Response};

/// Large ranges that may be under way; one more is refused.
const MAX_LARGE_RANGES: usize = 1024;

/// Work on ranges in one turn, in keys that are gone through: one or two milliseconds. What is left waits
/// for the next turn.
const WORK_PER_TURN: u64 = 8192;

/// Reading a value takes so many times as long as going by.
const WORK_PER_VALUE: u64 = 16;

/// A range may take so much longer than other requests: it may go through many millions of keys.
const PATIENCE: Duration = Duration::from_secs(60);

/// Who has not asked for the next part for so long loses it, if it has been compacted.
const READER_PATIENCE: Duration = Duration::from_secs(60);

/// So long a reader that asks again and again, but slowly, can keep compacted history in place.
const LONGEST_HOLD: Duration = Duration::from_secs(600);

/// What the state says to a read.
type Outcome = Result<Result<RangeResult, Refusal>, EngineError>;

/// A range whose keys are being gone through.
#[derive(Debug)]
struct Walking {
    token: RequestToken,
    deadline: Instant,
    header: Header,
    walk: RangeWalk,
    /// Taken when it had to wait.
    hold: Option<Arc<Hold>>,
}

/// All ranges that are under way.
#[derive(Debug, Default)]
pub(crate) struct Ranges {
    walking: VecDeque<Walking>,
    /// Done since the last turn.
    work: u64,
    held: Vec<Held>,
}

/// History that somebody reads.
#[derive(Debug)]
struct Held {
    hold: Weak<Hold>,
    /// Unless its reader asks before.
    until: Instant,
    /// Even if it does.
    at_most_until: Instant,
}

impl Held {
    fn new(now: Instant, hold: &Arc<Hold>) -> Self {
        let (until, at_most_until) = (now + READER_PATIENCE, now + LONGEST_HOLD);
        Held { hold: Arc::downgrade(hold), until, at_most_until }
    }
}

impl Ranges {
    /// Whether there is something to do at once.
    pub fn is_busy(&self) -> bool {
        !self.walking.is_empty()
    }

    fn hold(&mut self, now: Instant, revision: Revision) -> Arc<Hold> {
        let hold = Arc::new(Hold { revision });
        self.held.push(Held::new(now, &hold));
        hold
    }

    /// Its owner is still there. Refused if what it held has been given up, and is compacted.
    fn renew(
        &mut self,
        now: Instant,
        hold: &Arc<Hold>,
        compacted: Revision,
    ) -> Result<(), Refusal> {
        let held = self.held.iter_mut().find(|held| held.hold.as_ptr() == Arc::as_ptr(hold));
        match held {
            Some(held) => held.until = now + READER_PATIENCE,
            None if hold.revision < compacted => return Err(Refusal::Compacted { compacted }),
            None => self.held.push(Held::new(now, hold)),
        }
        Ok(())
    }

    /// The state was replaced by that of another replica, which may have removed what was held here.
    pub fn on_store_replaced(&mut self) {
        self.held.clear();
    }

    /// The lowest revision that is held. Forgets those whose owner has gone, or rests.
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
            let outcome = self.machine.kv.range(&request);
            return self.answer_range(token, self.header(), outcome);
        }
        let walk = match self.machine.kv.start_range(request, in_parts) {
            Ok(walk) => walk,
            Err(refusal) => return self.reply(token, Err(refusal.into())),
        };
        let deadline = now + self.config.timing.request_timeout + PATIENCE;
        let walking = Walking { token, deadline, header: self.header(), walk, hold: None };
        if self.machine.ranges.work < WORK_PER_TURN {
            self.go_through(now, walking);
        } else {
            self.put_off(now, walking);
        }
    }

    /// Reads the next keys of a large answer.
    pub(crate) fn read_part(&mut self, now: Instant, token: RequestToken, rest: RangeRest) {
        let compacted = self.machine.kv.compacted_revision();
        if let Err(refusal) = self.machine.ranges.renew(now, &rest.hold, compacted) {
            return self.reply(token, Err(refusal.into()));
        }
        match self.machine.kv.next_part(rest, self.config.piece) {
            Ok((range, rest)) => {
                let header = self.header();
                self.host.readings.push(Reading { token, header, range, part: true, rest });
            }
            Err(error) => self.fail_range(token, error),
        }
    }

    /// Goes on with those that wait, one after the other.
    pub(crate) fn step_ranges(&mut self, now: Instant) {
        self.machine.ranges.work = 0;
        while self.machine.ranges.work < WORK_PER_TURN
            && let Some(walking) = self.machine.ranges.walking.pop_front()
        {
            self.go_through(now, walking);
        }
    }

    /// Tells the state which history is still read.
    pub(crate) fn keep_what_is_read(&mut self, now: Instant) {
        let lowest = self.machine.ranges.lowest_held(now);
        self.machine.kv.keep_history(lowest);
    }

    /// Those whose time is over.
    pub(crate) fn take_overdue_ranges(&mut self, now: Instant) -> Vec<RequestToken> {
        let walking = &mut self.machine.ranges.walking;
        let overdue = walking.iter().filter(|w| w.deadline <= now).map(|w| w.token).collect();
        walking.retain(|w| w.deadline > now);
        overdue
    }

    fn go_through(&mut self, now: Instant, mut walking: Walking) {
        let piece = self.config.piece;
        let compacted = self.machine.kv.compacted_revision();
        if let Some(hold) = &walking.hold
            && let Err(refusal) = self.machine.ranges.renew(now, hold, compacted)
        {
            return self.reply(walking.token, Err(refusal.into()));
        }
        let visited_before = walking.walk.visited_keys();
        let is_done = self.machine.kv.step_range(&mut walking.walk, piece);
        self.machine.ranges.work += 1 + walking.walk.visited_keys() - visited_before;
        if !is_done {
            return self.put_off(now, walking);
        }
        let Walking { token, header, walk, hold, .. } = walking;
        let ranges = &mut self.machine.ranges;
        let hold = |revision| hold.unwrap_or_else(|| ranges.hold(now, revision));
        match self.machine.kv.finish_range(walk, piece, hold) {
            Ok(RangeAnswer::Here(result)) => {
                self.machine.ranges.work += WORK_PER_VALUE * result.kvs.len() as u64;
                self.reply(token, Ok((header, Response::Range(result))));
            }
            Ok(RangeAnswer::InParts(large)) => {
                self.reply(token, Ok((header, Response::LargeRange(large))));
            }
            Ok(RangeAnswer::Elsewhere(range)) => {
                self.host.readings.push(Reading { token, header, range, part: false, rest: None });
            }
            Err(error) => self.fail_range(token, error),
        }
    }

    fn put_off(&mut self, now: Instant, mut walking: Walking) {
        let ranges = &mut self.machine.ranges;
        // Those that have not begun wait like any other read.
        let most = match walking.walk.visited_keys() {
            0 => MAX_WAITING_PROPOSALS,
            _ => MAX_LARGE_RANGES,
        };
        if ranges.walking.len() >= most {
            return self.reply(walking.token, Err(RequestError::Overloaded));
        }
        walking.hold.get_or_insert_with(|| ranges.hold(now, walking.walk.revision()));
        ranges.walking.push_back(walking);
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
