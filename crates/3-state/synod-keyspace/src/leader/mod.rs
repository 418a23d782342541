//! [`Leader`] executes requests for one partition during one term.
//!
//! It runs ahead of the log. Its host may release a turn's answers only after that turn's patch and all
//! earlier ones are committed, and leadership was confirmed after the turn. Only early answers, which
//! asynchronous commit produces, are exempt. The host must drop the leader when the term ends.

mod batches;
mod blocking;
mod buffers;
pub(crate) mod cross_partition;
mod direct_reads;
mod direct_writes;
mod invalidations;
mod listings;
mod long_replies;
mod moving;
mod publications;
mod receipts;
mod sites;
mod stats;
mod transfers;

pub(crate) use sites::continue_merge;

use std::collections::VecDeque;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::{FormatVersion, Interrupt, NodeId, ProposalId, Wire};
use synod_resp::limits::MAX_CALL_BYTES;
use synod_resp::partition::{Answer, Call, Request};
use synod_storage::engine::{Engine, EngineError};

use crate::db::Db;
use crate::error::{CommandError, Halt, Result, corruption};
use crate::hashing::Seed;
use crate::long_poll::{Answers, PollClock};
use crate::merging::Site;
use crate::pubsub::PubSub;
use crate::store::Store;
use blocking::Waiters;
use invalidations::Invalidations;
use listings::Listings;
use long_replies::LongReplies;
use receipts::{BatchId, Lane};
use sites::Replication;
use transfers::Transfers;

/// Executes commands speculatively, and turns their effects into patches.
pub struct Leader {
    node: NodeId,
    term: u64,
    format: FormatVersion,
    db: Db,
    inbox: VecDeque<(ProposalId, Bytes)>,
    inbox_bytes: usize,
    answers: Answers,
    /// The answers that need not wait for the commit.
    early_answers: Answers,
    /// Whether all answers to the last combined call were early.
    is_combined_early: bool,
    poll_clock: PollClock,
    waiters: Waiters,
    listings: Listings,
    transfers: Transfers,
    invalidations: Invalidations,
    /// The connection whose command has just run.
    origin: Option<Lane>,
    announced_expirations: u64,
    replication: Replication,
    long_replies: LongReplies,
    /// The last turn left calls in the inbox. The host passes no new ones until they are done.
    has_backlog: bool,
    /// When the host could last pass calls, by the poll clock. A caller's later silence means nothing.
    intake_ms: u64,
    transfer_limit_bytes: usize,
    /// A reusable buffer for encoding receipts.
    scratch: Vec<u8>,
    /// Empty between batches; only its capacity is kept.
    reply_buffer: Vec<u8>,
    swept_at_ms: u64,
    sweep_due_ms: u64,
    /// When delivered publications are next deleted.
    prune_due_ms: u64,
    /// The turn ends when the store's cost exceeds this.
    cost_limit: usize,
    /// The count of key writes. `deliveries` counts publications that may have a recipient.
    changes: u64,
    deliveries: u64,
}

/// The result of a turn.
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
    pub id: ProposalId,
    /// An encoded [`Answer`].
    pub bytes: Bytes,
    /// The number of client connections that wait for it.
    pub clients: usize,
}

impl Leader {
    /// The engine must contain every patch so far. Wall clock times are Unix milliseconds.
    pub fn new(
        engine: Arc<dyn Engine>,
        node: NodeId,
        term: u64,
        seed: u64,
        wall_clock_ms: u64,
    ) -> Result<Self, EngineError> {
        let mut store = Store::open(engine, seed)?;
        store.cache.budget_bytes = CACHE_BYTES;
        store.header.time = advance_time(store.header.time, wall_clock_ms);
        let pubsub = PubSub::new(term, store.header.time, store.header.next_id - 1);
        let mut leader = Leader {
            node,
            term,
            format: FormatVersion::CURRENT,
            poll_clock: PollClock::new(store.header.time),
            db: Db::new(store, seed, pubsub),
            inbox: VecDeque::new(),
            inbox_bytes: 0,
            answers: Vec::new(),
            early_answers: Vec::new(),
            is_combined_early: false,
            waiters: Waiters::default(),
            listings: Listings::default(),
            transfers: Transfers::default(),
            invalidations: Invalidations::new(term),
            origin: None,
            announced_expirations: 0,
            replication: Replication::default(),
            long_replies: LongReplies::default(),
            has_backlog: false,
            intake_ms: wall_clock_ms,
            transfer_limit_bytes: buffers::DEFAULT_TRANSFER_BYTES,
            scratch: Vec::new(),
            reply_buffer: Vec::new(),
            swept_at_ms: 0,
            sweep_due_ms: 0,
            prune_due_ms: 0,
            cost_limit: 0,
            changes: 0,
            deliveries: 0,
        };
        let epoch = Seed(seed).hash(&(node, (term, wall_clock_ms)).to_bytes());
        leader.db.site = Site::load(&mut leader.db, epoch).map_err(fatal)?;
        leader.db.load_move_rules().map_err(fatal)?;
        leader.load_settings().map_err(fatal)?;
        leader.load_loans().and_then(|()| leader.load_publications()).map_err(fatal)?;
        leader.cost_limit = leader.db.cost + TURN_BYTES;
        Ok(leader)
    }

    /// Lets another thread stop a running script.
    #[must_use]
    pub fn with_interrupt(mut self, interrupt: Interrupt) -> Self {
        interrupt.set_busy_after_ms(self.db.settings.busy_ms as u64);
        self.db.interrupt = interrupt;
        self
    }

    /// Queues an encoded [`Call`]. Returns false if the queue is full.
    #[must_use]
    pub fn take(&mut self, id: ProposalId, call: Bytes) -> bool {
        let is_fetch = self.is_fetch(&call);
        let has_room = is_fetch || self.inbox_bytes <= MAX_INBOX_BYTES;
        if has_room {
            self.inbox_bytes += call.len();
            match is_fetch {
                true => self.inbox.push_front((id, call)),
                false => self.inbox.push_back((id, call)),
            }
        }
        has_room
    }

    /// Whether calls wait for a turn, and not for long replies to be fetched.
    #[must_use]
    pub fn has_calls(&self) -> bool {
        self.inbox.front().is_some_and(|(_, call)| self.has_memory_for(call))
    }

    /// Whether the next turn has a patch, as far as is known.
    #[must_use]
    pub fn has_changes(&self) -> bool {
        self.db.patch_bytes() > 0
    }

    /// Whether a timer requires a turn.
    #[must_use]
    pub fn is_due(&self, wall_clock_ms: u64) -> bool {
        let now = advance_time(self.db.now(), wall_clock_ms);
        let poll_ms = self.poll_clock.at(now).now_ms;
        now > self.sweep_due_ms.min(self.prune_due_ms)
            || self.db.pubsub.is_due(poll_ms)
            || self.waiters.is_due(poll_ms)
            || self.invalidations.is_due(poll_ms)
            || self.db.eviction.backlog.is_some()
            || !self.transfers.is_empty()
            || self.replication.is_due(&self.db, now)
            || self.listings.held().next().is_some()
            || !self.long_replies.is_empty()
    }

    /// Executes queued calls within the budget of the next turn, which returns their patch and answers.
    /// Returns the number of clients served.
    pub fn work(&mut self, wall_clock_ms: u64, is_full: bool) -> Result<usize, EngineError> {
        let mut clients = 0;
        (self.db.header.time, self.db.is_full) =
            (advance_time(self.db.now(), wall_clock_ms), is_full);
        self.poll_clock = self.poll_clock.at(self.db.now());
        if !self.has_backlog {
            self.intake_ms = self.poll_clock.now_ms;
        }
        if self.waiters.has_ready() {
            // A direct write has left them.
            self.wake().map_err(fatal)?;
        }
        // Before new calls, which could use up every turn.
        self.resume_listings().map_err(fatal)?;
        while !self.is_over_budget()
            && self.has_calls()
            && let Some((id, call)) = self.inbox.pop_front()
        {
            self.inbox_bytes -= call.len();
            let answer =
                self.serve(id, call).or_else(|failure| failure_answer(failure).map(Some))?;
            clients += answer.as_ref().map_or(1, clients_of);
            let is_early = answer.as_ref().is_some_and(|answer| match answer {
                Answer::Combined(_) => self.is_combined_early,
                other => batches::is_early(other),
            });
            let answers = if is_early { &mut self.early_answers } else { &mut self.answers };
            answers.extend(answer.map(|answer| (id, answer)));
            self.wake().map_err(fatal)?;
        }
        Ok(clients)
    }

    /// The answers of `work` and `turn` that need not wait for the commit.
    pub fn take_early_answers(&mut self) -> Vec<Answered> {
        let now_ms = self.poll_clock.now_ms;
        let encode = |(id, answer)| answered(&mut self.transfers, now_ms, id, &answer);
        self.early_answers.drain(..).map(encode).collect()
    }

    /// Whether the next turn has work that a client waits for, or a large patch.
    #[must_use]
    pub fn is_turn_awaited(&self) -> bool {
        !self.inbox.is_empty()
            || !self.answers.is_empty()
            || self.waiters.has_ready()
            || !self.db.pubsub.unlogged.is_empty()
            || self.invalidations.has_news()
            || self.db.site.is_named()
            || self.db.patch_bytes() > MAX_UNAWAITED_BYTES
    }

    /// Works for some milliseconds, or for one long command.
    pub fn turn(
        &mut self,
        wall_clock_ms: u64,
        is_full: bool,
        fragment_bytes: usize,
    ) -> Result<Output, EngineError> {
        self.work(wall_clock_ms, is_full)?;
        self.resume_listings().map_err(fatal)?;
        let (now, had_calls) = (self.db.now(), !self.answers.is_empty() || self.has_changes());
        // A sweep that is behind runs in every turn with calls, to keep up with the writers.
        let is_behind = had_calls && self.sweep_due_ms < self.swept_at_ms;
        if self.db.patch_bytes() > 0 {
            self.sweep_due_ms = self.sweep_due_ms.min(now);
        }
        if is_behind
            || (now > self.sweep_due_ms && now.abs_diff(self.swept_at_ms) >= SWEEP_EVERY_MS)
        {
            self.db.end_command();
            (self.swept_at_ms, self.sweep_due_ms) =
                (now, self.db.without_limits(Db::sweep).map_err(fatal)?);
            self.wake().map_err(fatal)?;
        }
        self.db.counters.peak_bytes = self.db.counters.peak_bytes.max(self.db.header.bytes);
        self.evict().map_err(fatal)?;
        self.maintain_site().map_err(fatal)?;
        self.db.maintain_filter()?;
        self.log_publications().map_err(fatal)?;
        self.db.pubsub.expire_backlog(now);
        let poll_ms = self.poll_clock.now_ms;
        self.waiters.maintain(poll_ms, &mut self.answers);
        self.db.pubsub.maintain(poll_ms, &mut self.answers);
        self.invalidations.check_loans(poll_ms, &self.db.lent);
        self.invalidations.maintain(poll_ms, &mut self.answers);
        self.transfers.expire(poll_ms);
        if !self.inbox.front().is_some_and(|(_, call)| self.is_fetch(call)) {
            self.long_replies.expire(self.intake_ms);
        }
        self.has_backlog = self.has_calls();
        let encode = |(id, answer)| answered(&mut self.transfers, poll_ms, id, &answer);
        let answers = self.answers.drain(..).map(encode).collect();
        self.cost_limit = self.db.cost + TURN_BYTES;
        Ok(Output { patch: self.db.take_patch(fragment_bytes), answers })
    }

    /// Reports how many patches the engine contains.
    pub fn on_stored(&mut self, patches: u64) {
        self.db.on_stored(patches);
    }

    /// Large commands that add data fail if they would take the next patch beyond this size.
    pub fn limit_patch(&mut self, bytes: u64) {
        self.db.room_bytes = bytes;
    }

    /// Sets how much memory the cached cells may take.
    pub fn limit_cache(&mut self, bytes: usize) {
        self.db.cache.budget_bytes = bytes.max(MIN_CACHE_BYTES);
    }

    /// The memory that the cached cells take.
    #[must_use]
    pub fn cache_bytes(&self) -> usize {
        self.db.cache.bytes()
    }

    /// Reports the cluster's format, beyond which nothing may be stored.
    pub fn on_format(&mut self, format: FormatVersion) {
        self.format = format;
    }

    /// Reports the number of voters in the group.
    pub fn on_voters(&mut self, voters: usize) {
        self.db.synced_replicas = voters as u64 / 2;
    }

    /// Releases the node's blocked commands, so that nothing is popped for them until they poll again.
    pub fn on_node_lost(&mut self, node: NodeId) {
        self.waiters.release_node(node, &mut self.answers);
    }

    /// Ends the term, and returns the pending calls, none of which took effect.
    #[must_use]
    pub fn end(self) -> Vec<ProposalId> {
        let queued = self.inbox.iter().map(|call| call.0).chain(self.answers.iter().map(|a| a.0));
        let queued = queued
            .chain(self.listings.held())
            .chain(self.replication.held())
            .chain(self.invalidations.held());
        queued.chain(self.waiters.held()).chain(self.db.pubsub.held()).collect()
    }

    /// Returns `None` if the call is held open.
    fn serve(&mut self, id: ProposalId, call: Bytes) -> Result<Option<Answer>> {
        let is_large = call.len() > MAX_CALL_BYTES;
        let call = Call::from_bytes(call).ok().filter(|call| call.partition < call.partitions);
        let Call { partition, partitions, request } = call.ok_or(MALFORMED)?;
        (self.db.partition, self.db.partitions) = (partition, partitions);
        let poll_ms = self.poll_clock.now_ms;
        // A batch that has run gets its receipt, even if a limit was lowered since.
        if is_large
            && let Request::Run(batch) = &request
            && self.receipt(BatchId::of(id, batch.ticket))?.is_none()
        {
            transfers::check_size(&self.db.settings, batch)?;
        }
        match request {
            Request::Run(batch) if self.listings.blocks(&batch) => {
                self.listings.push(id, batch).map(|()| None)
            }
            Request::Run(batch) => self.run_for_client(id, &batch),
            Request::Combined(batches) => self.run_combined(id, batches).map(Some),
            Request::More { ticket, from } => {
                Ok(Some(self.next_reply_part(id, ticket, from as usize)))
            }
            Request::Txn(step) => self.run_txn_step(id, step).map(Some),
            Request::Site(request) => self.serve_site(id, *request),
            Request::Move { ticket, request } => {
                self.serve_move(BatchId::of(id, ticket), request).map(Some)
            }
            Request::Upload { number, from, total, part } => Ok(Some(self.transfers.upload(
                poll_ms,
                id,
                number,
                (from as usize, total as usize),
                &part,
                self.transfer_limit_bytes,
            ))),
            Request::Uploaded(number) => match self.transfers.take_upload(id, number) {
                Some(call) => self.serve(id, call),
                None => Ok(Some(Answer::TransferLost)),
            },
            Request::Download { number, from } => {
                Ok(Some(self.transfers.download(poll_ms, id, number, from as usize)))
            }
            Request::Invalidations { after, waits } => {
                Ok(self.invalidations.poll(poll_ms, id, after, waits))
            }
            Request::Stats(settings) => {
                self.stats(&settings).map(|stats| Some(Answer::Stats(stats)))
            }
            Request::Listen(listen) => {
                self.db.pubsub.listen(poll_ms, id, listen, &mut self.answers);
                Ok(None)
            }
        }
    }

    fn is_over_budget(&self) -> bool {
        self.db.cost + self.db.patch_bytes() > self.cost_limit
    }
}

/// Keeps time monotonic across small clock skew between leaders. A large backward correction is followed,
/// or no key would expire until the clock caught up.
fn advance_time(time: u64, wall_clock_ms: u64) -> u64 {
    if time > wall_clock_ms + MAX_SKEW_MS { wall_clock_ms } else { time.max(wall_clock_ms) }
}

fn answered(transfers: &mut Transfers, now_ms: u64, id: ProposalId, answer: &Answer) -> Answered {
    Answered { id, bytes: transfers.encode(now_ms, id, answer), clients: clients_of(answer) }
}

fn clients_of(answer: &Answer) -> usize {
    match answer {
        Answer::Combined(many) => many.count as usize,
        // Another site, or `synod move`, does not call again soon enough for a patch to wait for it.
        Answer::Site(_) | Answer::Move(_) => 0,
        _ => 1,
    }
}

/// The answer for a command that had no effect.
fn failure_answer(failure: CommandError) -> Result<Answer, EngineError> {
    Ok(match failure {
        CommandError::Reply(words) => Answer::Refused(words),
        CommandError::Halt(halt) => match *halt {
            Halt::NeedsKey(key) => Answer::NeedsKey(key),
            Halt::Locked(holder) => Answer::Locked(holder),
            Halt::Paused => Answer::Paused,
            Halt::Exceeded(words) => Answer::Refused(words.into()),
            Halt::Wait { timeout, words, .. } => Answer::Blocked { words, timeout },
            Halt::Engine(error) => return Err(error),
        },
    })
}

/// For operations in which only the engine can fail.
pub(crate) fn fatal(failure: CommandError) -> EngineError {
    failure_answer(failure).map_or_else(|error| error, |answer| corruption(format!("{answer:?}")))
}

const MALFORMED: &str = "ERR the partition leader cannot decode the request from this node";

const MAX_SKEW_MS: u64 = 10_000;
const SWEEP_EVERY_MS: u64 = 10;
const TURN_BYTES: usize = 4 * 1024 * 1024;
const MAX_UNAWAITED_BYTES: usize = 512 * 1024;
const MAX_INBOX_BYTES: usize = 64 * 1024 * 1024;

/// Until the host sets a limit.
const CACHE_BYTES: usize = 64 * 1024 * 1024;
const MIN_CACHE_BYTES: usize = 1024 * 1024;
