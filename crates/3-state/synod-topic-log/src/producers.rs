//! [`Producers`]: the sequence numbers and open transactions of one partition's producers.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::wire;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::{BatchHeader, Producer};
use synod_kafka_wire::messages::DescribedProducer;
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use crate::records::Section;

pub(crate) struct Producers {
    states: BTreeMap<i64, ProducerState>,
    /// The first offsets of the open transactions.
    unstable: BTreeSet<i64>,
    changed: BTreeSet<i64>,
}

#[derive(Default)]
struct ProducerState {
    id: i64,
    epoch: i16,
    /// Of this epoch, oldest first.
    batches: Vec<RecentBatch>,
    /// It has written in some epoch, so a new one must start with sequence number 0.
    has_written: bool,
    last_seen_ms: i64,
    /// The number of its latest transaction.
    txn: u64,
    is_txn_open: bool,
    txn_first_offset: Option<i64>,
}

struct RecentBatch {
    sequence: i32,
    next_sequence: i32,
    offset: i64,
}

wire!(struct ProducerState {
    id, epoch, batches, has_written, last_seen_ms, txn, is_txn_open, txn_first_offset,
});
wire!(struct RecentBatch { sequence, next_sequence, offset });

impl Producers {
    pub fn load(engine: &dyn Engine) -> Result<Self, EngineError> {
        let states: Vec<ProducerState> = Section::Producers.load(engine)?;
        Ok(Producers {
            unstable: states.iter().filter_map(|state| state.txn_first_offset).collect(),
            states: states.into_iter().map(|state| (state.id, state)).collect(),
            changed: BTreeSet::new(),
        })
    }

    pub fn save(&mut self, changes: &mut WriteBatch) {
        for id in std::mem::take(&mut self.changed) {
            Section::Producers.save(id as u64, self.states.get(&id), changes);
        }
    }

    /// Decides whether a batch may be appended. Returns its offset if it already was.
    pub fn check(
        &self,
        batch: &BatchHeader,
        follows_first_batch: bool,
    ) -> Result<Option<i64>, ErrorCode> {
        let unknown = ProducerState::default();
        let state = self.states.get(&batch.producer.id).unwrap_or(&unknown);
        ErrorCode::INVALID_PRODUCER_EPOCH.unless(batch.producer.epoch >= state.epoch)?;
        let is_same_epoch = batch.producer.epoch == state.epoch;
        let recent = if is_same_epoch { &state.batches[..] } else { &[] };
        let sequences = (batch.base_sequence, next_sequence(batch));
        if let Some(same) = recent.iter().find(|old| (old.sequence, old.next_sequence) == sequences)
        {
            return Ok(Some(same.offset));
        }
        ErrorCode::INVALID_TXN_STATE.unless(match batch.is_transactional() {
            true => state.is_txn_open && is_same_epoch,
            false => !state.is_txn_open,
        })?;
        ErrorCode::OUT_OF_ORDER_SEQUENCE_NUMBER.unless(match recent.last() {
            Some(last) => batch.base_sequence == last.next_sequence,
            None => batch.base_sequence == 0 || !(state.has_written || follows_first_batch),
        })?;
        Ok(None)
    }

    /// The header has the assigned offset.
    pub fn on_appended(&mut self, batch: &BatchHeader, now_ms: i64) {
        let (state, offset) = (self.update(batch.producer, now_ms), batch.base_offset);
        if state.batches.len() == RECENT_BATCHES {
            state.batches.remove(0);
        }
        let (sequence, next_sequence) = (batch.base_sequence, next_sequence(batch));
        let is_next = state.batches.last().is_none_or(|last| last.next_sequence == sequence);
        assert!(is_next, "the sequence numbers of one epoch are consecutive");
        assert_eq!(state.epoch, batch.producer.epoch, "a fenced producer appends nothing");
        state.batches.push(RecentBatch { sequence, next_sequence, offset });
        state.has_written = true;
        if state.is_txn_open && state.txn_first_offset.is_none() {
            state.txn_first_offset = Some(offset);
            self.unstable.insert(offset);
        }
    }

    /// An earlier transaction can be open only after a restore of partitions from different moments.
    pub fn open_txn_before(&self, producer: Producer, txn: u64) -> Option<u64> {
        let state = self.states.get(&producer.id)?;
        (state.is_txn_open && state.txn < txn).then_some(state.txn)
    }

    pub fn begin_txn(&mut self, producer: Producer, txn: u64, now_ms: i64) {
        let state = self.update(producer, now_ms);
        if txn > state.txn {
            (state.txn, state.is_txn_open) = (txn, true);
        }
    }

    /// Returns the first offset of the transaction, if it was open and has records here.
    pub fn end_txn(&mut self, producer: Producer, txn: u64, now_ms: i64) -> Option<i64> {
        let state = self.update(producer, now_ms);
        if txn < state.txn {
            return None;
        }
        (state.txn, state.is_txn_open) = (txn, false);
        let first_offset = state.txn_first_offset.take()?;
        self.unstable.take(&first_offset)
    }

    pub fn first_unstable_offset(&self) -> Option<i64> {
        self.unstable.first().copied()
    }

    /// The producer and the number of the transaction that holds back the last stable offset.
    pub fn oldest_txn(&self) -> Option<(Producer, u64)> {
        let first = Some(self.first_unstable_offset()?);
        let state = self.states.values().find(|state| state.txn_first_offset == first)?;
        Some((Producer { id: state.id, epoch: state.epoch }, state.txn))
    }

    pub fn open_txn(&self, id: i64) -> Option<(i16, u64)> {
        self.states.get(&id).filter(|state| state.is_txn_open).map(|state| (state.epoch, state.txn))
    }

    pub fn describe(&self) -> Result<Vec<DescribedProducer>, ErrorCode> {
        ErrorCode::MESSAGE_TOO_LARGE.unless(self.states.len() <= MAX_DESCRIBED)?;
        let last_sequence = |batch: &RecentBatch| (batch.next_sequence - 1) & i32::MAX;
        Ok(Vec::from_iter(self.states.values().map(|state| DescribedProducer {
            id: state.id,
            epoch: state.epoch.into(),
            last_sequence: state.batches.last().map_or(-1, last_sequence),
            last_timestamp: state.last_seen_ms,
            // As in the markers.
            coordinator_epoch: if state.txn == 0 { -1 } else { 0 },
            txn_start_offset: state.txn_first_offset.unwrap_or(-1),
        })))
    }

    /// The epochs stay, so a fenced producer stays fenced.
    pub fn forget_sequences(&mut self) {
        for state in self.states.values_mut() {
            (state.batches, state.has_written) = (Vec::new(), false);
            self.changed.insert(state.id);
        }
    }

    pub fn expire(&mut self, now_ms: i64, expiry_ms: i64) {
        let idle = self.states.extract_if(.., |_, state| {
            !state.is_txn_open && now_ms.saturating_sub(state.last_seen_ms) > expiry_ms
        });
        self.changed.extend(idle.map(|(id, _)| id));
    }

    fn update(&mut self, Producer { id, epoch }: Producer, now_ms: i64) -> &mut ProducerState {
        self.changed.insert(id);
        let state = self.states.entry(id).or_default();
        (state.id, state.last_seen_ms) = (id, now_ms);
        if epoch > state.epoch {
            state.epoch = epoch;
            state.batches.clear();
        }
        state
    }
}

/// Sequence numbers wrap from `i32::MAX` to 0.
fn next_sequence(batch: &BatchHeader) -> i32 {
    batch.base_sequence.wrapping_add(batch.last_offset_delta).wrapping_add(1) & i32::MAX
}

/// An idempotent producer has at most this many batches in flight.
const RECENT_BATCHES: usize = 5;
/// The description must fit into a frame.
const MAX_DESCRIBED: usize = 100_000;
