//! [`Leader`]: runs what clients' nodes ask, for one term of one partition.
//!
//! It is ahead of the log. Its host must give out the answers of a turn only when that turn's patch and all
//! before it are committed, and leadership was proven after the turn; and must drop it with the term.

mod batches;
mod crossing;
mod facts;
mod listings;
mod posted;
mod receipts;
mod waiting;

use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{NodeId, ProposalId, Wire};
use synod_resp::partition::{Answer, Ask, Call};
use synod_storage::engine::{Engine, EngineError};

use crate::db::Db;
use crate::fail::{Fail, Halt, Result, damaged};
use crate::post::Post;
use crate::store::Store;
use listings::Listings;
use receipts::{Lane, LongReply};
use waiting::Waiters;

pub(crate) type Answers = Vec<(ProposalId, Answer)>;

/// A call that waits for something is answered after so long, and made again: nodes give up on calls.
pub(crate) const HOLD_MS: u64 = 1000;
/// Who has not called again after so long is gone.
pub(crate) const GONE_MS: u64 = 5000;

/// See the module's text.
pub struct Leader {
    node: NodeId,
    reign: u64,
    db: Db,
    inbox: VecDeque<(ProposalId, Bytes)>,
    inbox_bytes: usize,
    answers: Answers,
    waiters: Waiters,
    listings: Listings,
    long_replies: BTreeMap<Lane, LongReply>,
    /// For a receipt.
    scratch: Vec<u8>,
    /// When the sweep last ran, and from when on it has more to do.
    swept: u64,
    sweep_due: u64,
    /// From then on messages that were fetched are to be deleted.
    posted_due: u64,
    /// This turn ends when the store has spent so much.
    enough: usize,
    /// Keys written, and messages that somebody may get.
    changes: u64,
    deliveries: u64,
}

/// What a turn has led to.
#[derive(Debug)]
pub struct Output {
    /// Payloads for the log, with no other entry between them.
    pub patch: Vec<Bytes>,
    /// To calls of this turn, and of earlier ones.
    pub answers: Vec<Answered>,
}

/// The answer to a call.
#[derive(Debug)]
pub struct Answered {
    /// To which.
    pub id: ProposalId,
    /// An [`Answer`].
    pub bytes: Bytes,
    /// So many wait for it.
    pub clients: usize,
}

impl Leader {
    /// The engine must have every patch so far. `wall` is in milliseconds since 1970, here and below.
    pub fn new(
        engine: Arc<dyn Engine>,
        node: NodeId,
        reign: u64,
        seed: u64,
        wall: u64,
    ) -> Result<Self, EngineError> {
        let mut store = Store::open(engine, seed)?;
        store.head.time = advanced(store.head.time, wall);
        let post = Post::new(reign, store.head.time, store.head.next_id - 1);
        let mut leader = Leader {
            node,
            reign,
            db: Db::new(store, seed, post),
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            answers: Vec::new(),
            waiters: Waiters::default(),
            listings: Listings::default(),
            long_replies: BTreeMap::new(),
            scratch: Vec::new(),
            swept: 0,
            sweep_due: 0,
            posted_due: 0,
            enough: 0,
            changes: 0,
            deliveries: 0,
        };
        leader.recall_loans().and_then(|()| leader.recall_posted()).map_err(fatal)?;
        leader.enough = leader.db.spent + TURN_BYTES;
        Ok(leader)
    }

    /// Takes a [`Call`] for a later turn, unless too many wait.
    #[must_use]
    pub fn take(&mut self, id: ProposalId, call: Bytes) -> bool {
        let has_room = self.inbox_bytes <= MAX_INBOX_BYTES;
        if has_room {
            self.inbox_bytes += call.len();
            self.inbox.push_back((id, call));
        }
        has_room
    }

    /// Whether calls wait for a turn.
    #[must_use]
    pub fn has_calls(&self) -> bool {
        !self.inbox.is_empty()
    }

    /// Whether the next turn has a patch, as far as is known.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        self.db.patch_bytes() > 0
    }

    /// Whether the time has brought something to do.
    #[must_use]
    pub fn is_due(&self, wall: u64) -> bool {
        let now = advanced(self.db.now(), wall);
        now > self.sweep_due.min(self.posted_due)
            || self.db.post.is_due(now)
            || self.waiters.is_due(now)
            || self.listings.held().next().is_some()
            || !self.long_replies.is_empty()
    }

    /// Runs calls ahead of the turn that gives their patch and their answers. Those for which that turn has
    /// no time stay. For how many clients it has worked.
    pub fn work(&mut self, wall: u64, is_full: bool) -> Result<usize, EngineError> {
        let mut clients = 0;
        (self.db.head.time, self.db.is_full) = (advanced(self.db.now(), wall), is_full);
        // Before new calls, which could use up every turn.
        self.resume_listings().map_err(fatal)?;
        while !self.is_tired()
            && let Some((id, call)) = self.inbox.pop_front()
        {
            self.inbox_bytes -= call.len();
            let answer = self.serve(id, call).or_else(|fail| refusal(fail).map(Some))?;
            clients += answer.as_ref().map_or(1, clients_of);
            self.answers.extend(answer.map(|answer| (id, answer)));
            self.wake().map_err(fatal)?;
        }
        Ok(clients)
    }

    /// Works for some milliseconds, or for one long command.
    pub fn turn(
        &mut self,
        wall: u64,
        is_full: bool,
        piece_bytes: usize,
    ) -> Result<Output, EngineError> {
        self.work(wall, is_full)?;
        self.resume_listings().map_err(fatal)?;
        let (now, had_calls) = (self.db.now(), !self.answers.is_empty());
        // A sweep that is behind keeps step with those who make work for it.
        let is_behind = had_calls && self.sweep_due < self.swept;
        if self.db.patch_bytes() > 0 {
            self.sweep_due = self.sweep_due.min(now);
        }
        if is_behind || (now > self.sweep_due && now.abs_diff(self.swept) >= SWEEP_EVERY_MS) {
            self.db.settle();
            (self.swept, self.sweep_due) = (now, self.db.sweep().map_err(fatal)?);
            self.wake().map_err(fatal)?;
        }
        self.db.tend_filter()?;
        self.log_posted().map_err(fatal)?;
        self.waiters.tend(now, &mut self.answers);
        self.db.post.tend(now, &mut self.answers);
        self.long_replies.retain(|_, long| now.abs_diff(long.heard) <= GONE_MS);
        let answered = |(id, answer): (_, Answer)| Answered {
            id,
            bytes: answer.to_bytes(),
            clients: clients_of(&answer),
        };
        let answers = self.answers.drain(..).map(answered).collect();
        self.enough = self.db.spent + TURN_BYTES;
        Ok(Output { patch: self.db.take_patch(piece_bytes), answers })
    }

    /// The engine has so many patches.
    pub fn on_stored(&mut self, patches: u64) {
        self.db.on_stored(patches);
    }

    /// Its group has so many voters.
    pub fn on_voters(&mut self, voters: usize) {
        self.db.copies = voters as u64 / 2;
    }

    /// Nothing is to be popped for the clients of this node until they ask again.
    pub fn on_node_lost(&mut self, node: NodeId) {
        self.waiters.send_home(node, &mut self.answers);
    }

    /// Its term is over. For the calls that it still has nothing was done.
    #[must_use]
    pub fn end(self) -> Vec<ProposalId> {
        let queued = self.inbox.iter().map(|call| call.0).chain(self.answers.iter().map(|a| a.0));
        let queued = queued.chain(self.listings.held());
        queued.chain(self.waiters.held()).chain(self.db.post.held()).collect()
    }

    /// `None`: later.
    fn serve(&mut self, id: ProposalId, call: Bytes) -> Result<Option<Answer>> {
        let call = Call::from_bytes(call).ok().filter(|call| call.place < call.partitions);
        let Call { place, partitions, ask } = call.ok_or(MALFORMED)?;
        (self.db.place, self.db.partitions) = (place, partitions);
        self.db.cache.budget_bytes = (CACHE_BYTES / partitions as usize).max(LEAST_CACHE_BYTES);
        let now = self.db.now();
        match ask {
            Ask::Run(batch) if self.listings.blocks(&batch) => {
                self.listings.push(id, batch).map(|()| None)
            }
            Ask::Run(batch) => self.run(id, &batch),
            Ask::Many(batches) => self.run_many(id, batches).map(Some),
            Ask::More { ticket, from } => Ok(Some(self.more(id, ticket, from as usize))),
            Ask::Cross(step) => self.cross(id, step).map(Some),
            Ask::Facts(settings) => self.facts(&settings).map(|facts| Some(Answer::Facts(facts))),
            Ask::Listen(listen) => {
                self.db.post.listen(now, id, listen, &mut self.answers);
                Ok(None)
            }
        }
    }

    fn is_tired(&self) -> bool {
        self.db.spent + self.db.patch_bytes() > self.enough
    }
}

/// Time does not go back for a leader whose clock is a little behind the last one's. It does for a clock that
/// was set right, or no key would expire for as long as that was wrong.
fn advanced(time: u64, wall: u64) -> u64 {
    if time > wall + MAX_SKEW_MS { wall } else { time.max(wall) }
}

fn clients_of(answer: &Answer) -> usize {
    if let Answer::Many(many) = answer { many.count as usize } else { 1 }
}

/// What is answered when nothing was done.
fn refusal(fail: Fail) -> Result<Answer, EngineError> {
    Ok(match fail {
        Fail::Error(words) => Answer::Refused(words),
        Fail::Halt(halt) => match *halt {
            Halt::Needs(key) => Answer::Needs(key),
            Halt::Locked(holder) => Answer::Locked(holder),
            Halt::Exceeded(words) => Answer::Refused(words.into()),
            Halt::Wait { timeout, words, .. } => Answer::Waits { words, timeout },
            Halt::Engine(error) => return Err(error),
        },
    })
}

/// Of work that only the engine can make fail.
fn fatal(fail: Fail) -> EngineError {
    refusal(fail).map_or_else(|error| error, |answer| damaged(format!("{answer:?}")))
}

const MALFORMED: &str = "ERR the partition leader cannot decode the request from this node";

const MAX_SKEW_MS: u64 = 10_000;
const SWEEP_EVERY_MS: u64 = 10;
const TURN_BYTES: usize = 4 * 1024 * 1024;
const MAX_INBOX_BYTES: usize = 64 * 1024 * 1024;

/// Of all partitions together, and of one.
const CACHE_BYTES: usize = 64 * 1024 * 1024;
const LEAST_CACHE_BYTES: usize = 1024 * 1024;
