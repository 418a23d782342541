//! [`Transaction`]: the producer and the latest transaction of one transactional ID.
//!
//! The decision is durable before any marker is written, and the next transaction starts only after all
//! markers are. Any broker may write them, any number of times.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{Wire, wire};
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::Producer;

use crate::call::{Markers, Offsets, PartitionId, TxnCall, TxnReply};
use crate::context::Context;
use crate::records::{Key, MAX_RECORD_BYTES};

/// The record of a transactional ID.
#[derive(Clone, Debug)]
pub struct Transaction {
    pub id: String,
    pub producer: Producer,
    /// The same client before a timeout or its own request raised the epoch. It may ask for the new one.
    previous: Option<Producer>,
    pub timeout_ms: i32,
    pub state: TxnState,
    /// Increases with each transaction of the cluster.
    pub number: u64,
    pub started_ms: u64,
    pub(crate) updated_ms: u64,
    pub partitions: BTreeSet<PartitionId>,
    /// By group. They become visible when it is complete.
    pub(crate) offsets: BTreeMap<String, Offsets>,
}

/// The progress of a transaction.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TxnState {
    Empty,
    Ongoing,
    Prepared { commit: bool },
    Complete { commit: bool },
}

wire!(struct Transaction {
    id, producer, previous, timeout_ms, state, number, started_ms, updated_ms, partitions, offsets,
});
wire!(enum TxnState {
    0 => Empty, 1 => Ongoing, 2 => Prepared { commit }, 3 => Complete { commit },
});

impl TxnState {
    /// Kafka's names of the states.
    pub const NAMES: [&str; 6] =
        ["Empty", "Ongoing", "PrepareAbort", "PrepareCommit", "CompleteAbort", "CompleteCommit"];

    /// One of [`TxnState::NAMES`].
    #[must_use]
    pub fn name(self) -> &'static str {
        Self::NAMES[match self {
            TxnState::Empty => 0,
            TxnState::Ongoing => 1,
            TxnState::Prepared { commit } => 2 + usize::from(commit),
            TxnState::Complete { commit } => 4 + usize::from(commit),
        }]
    }
}

impl Transaction {
    pub(crate) fn new(id: String) -> Self {
        Transaction {
            id,
            producer: Producer::NONE,
            previous: None,
            timeout_ms: 0,
            state: TxnState::Empty,
            number: 0,
            started_ms: 0,
            updated_ms: 0,
            partitions: BTreeSet::new(),
            offsets: BTreeMap::new(),
        }
    }

    pub(crate) fn on_call(
        &mut self,
        caller: Producer,
        call: TxnCall,
        context: &mut Context,
    ) -> Result<TxnReply, ErrorCode> {
        let has_ended = matches!(call, TxnCall::EndEpoch { .. }) && self.previous == Some(caller);
        if !has_ended && !matches!(call, TxnCall::Init { .. }) {
            ErrorCode::INVALID_PRODUCER_ID_MAPPING.unless(caller.id == self.producer.id)?;
            ErrorCode::PRODUCER_FENCED.unless(caller.epoch == self.producer.epoch)?;
        }
        match (call, self.state) {
            (_, TxnState::Prepared { .. }) | (TxnCall::Current, _) => {}
            (TxnCall::Init { timeout_ms }, _) => {
                self.init(Some(caller).filter(|own| own.id != Producer::NONE.id), context)?;
                self.timeout_ms = timeout_ms;
            }
            (TxnCall::Add(partitions), _) => {
                ErrorCode::INVALID_REQUEST.unless(self.has_room_for(&partitions))?;
                self.begin(context);
                self.partitions.extend(partitions);
            }
            (TxnCall::CommitOffsets { group, offsets, .. }, TxnState::Ongoing) => {
                ErrorCode::INVALID_COMMIT_OFFSET_SIZE.unless(self.has_room_for(&offsets))?;
                self.offsets.entry(group).or_default().extend(offsets);
                self.set_state(TxnState::Ongoing, context);
            }
            (TxnCall::End { txn, commit }, TxnState::Ongoing) if txn == self.number => {
                self.set_state(TxnState::Prepared { commit }, context);
            }
            (TxnCall::End { commit, .. }, state) if state == TxnState::Complete { commit } => {}
            // A client also aborts if it does not know whether its first partition was added.
            (TxnCall::End { commit: false, .. }, TxnState::Empty) => {}
            (TxnCall::EndEpoch { commit }, state) if has_ended => {
                ErrorCode::PRODUCER_FENCED.unless(state == TxnState::Complete { commit })?;
                if self.needs_new_id(context) {
                    self.producer = context.new_producer();
                    context.changed.insert(Key::Txn(self.id.clone()));
                }
            }
            // An abort ends the epoch even if nothing was added, because a batch may be on its way.
            (TxnCall::EndEpoch { commit }, state) if state == TxnState::Ongoing || !commit => {
                self.begin(context);
                self.previous = Some(caller);
                self.decide_and_fence(commit, context);
            }
            _ => return Err(ErrorCode::INVALID_TXN_STATE),
        }
        let done = TxnReply::Done { producer: self.producer, txn: self.number };
        Ok(self.markers().map_or(done, TxnReply::Unfinished))
    }

    /// Starts a transaction unless one is open.
    fn begin(&mut self, context: &mut Context) {
        if self.state != TxnState::Ongoing {
            (self.number, self.started_ms) = (context.next_number(), context.wall_clock_ms);
        }
        self.previous = None;
        self.set_state(TxnState::Ongoing, context);
    }

    fn init(&mut self, caller: Option<Producer>, context: &mut Context) -> Result<(), ErrorCode> {
        let is_new = self.producer == Producer::NONE;
        let is_repeated = caller.is_some() && caller == self.previous;
        let is_current = caller.is_none_or(|caller| caller == self.producer);
        ErrorCode::PRODUCER_FENCED.unless(is_new || is_repeated || is_current)?;
        self.previous = caller;
        if self.state == TxnState::Ongoing {
            self.decide_and_fence(false, context);
            return Ok(());
        }
        if is_new || self.needs_new_id(context) {
            self.producer = context.new_producer();
        } else if !is_repeated {
            self.producer.epoch += 1;
        }
        self.set_state(TxnState::Empty, context);
        Ok(())
    }

    /// One epoch always remains for the markers. After a restore, the following epochs may be in use.
    fn needs_new_id(&self, context: &Context) -> bool {
        self.producer.epoch >= i16::MAX - 1 || self.producer.id as u64 <= context.restored_number
    }

    fn decide_and_fence(&mut self, commit: bool, context: &mut Context) {
        self.producer.epoch = self.producer.epoch.saturating_add(1);
        self.set_state(TxnState::Prepared { commit }, context);
    }

    /// Aborts it if it has timed out.
    pub(crate) fn unfinished(&mut self, context: &mut Context) -> Option<Markers> {
        // Another leader's clock may have been ahead.
        self.started_ms = self.started_ms.min(context.wall_clock_ms);
        let has_timed_out = context.wall_clock_ms - self.started_ms > self.timeout_ms as u64;
        if has_timed_out {
            self.abort(context);
        }
        self.markers()
    }

    /// It does nothing to a transaction that is decided.
    pub(crate) fn abort(&mut self, context: &mut Context) {
        if self.state == TxnState::Ongoing {
            self.previous = Some(self.producer);
            self.decide_and_fence(false, context);
        }
    }

    fn markers(&self) -> Option<Markers> {
        let TxnState::Prepared { commit } = self.state else { return None };
        let (id, partitions) = (self.id.clone(), self.partitions.clone());
        Some(Markers { id, producer: self.producer, txn: self.number, commit, partitions })
    }

    pub(crate) fn set_state(&mut self, state: TxnState, context: &mut Context) {
        let is_valid = match state {
            TxnState::Empty => !self.is_open(),
            TxnState::Ongoing => !matches!(self.state, TxnState::Prepared { .. }),
            TxnState::Prepared { .. } => self.state == TxnState::Ongoing,
            TxnState::Complete { commit } => self.state == TxnState::Prepared { commit },
        };
        assert!(is_valid, "a transaction cannot go from {:?} to {state:?}", self.state);
        (self.state, self.updated_ms) = (state, context.wall_clock_ms);
        context.changed.insert(Key::Txn(self.id.clone()));
    }

    fn has_room_for(&self, addition: &impl Wire) -> bool {
        self.to_bytes().len() + addition.to_bytes().len() <= MAX_RECORD_BYTES
    }

    /// Whether it has started and is not complete.
    #[must_use]
    pub fn is_open(&self) -> bool {
        matches!(self.state, TxnState::Ongoing | TxnState::Prepared { .. })
    }

    pub(crate) fn without_offsets(&self) -> Self {
        Transaction { offsets: BTreeMap::new(), ..self.clone() }
    }
}
