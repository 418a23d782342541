//! [`TransactionResult`]: what the partitions have found, in the order of the caller's steps.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::{DecodeError, Decoder, Encoder, Wire, wire};
use synod_request::rows::{MAX_TXN_STEPS, PartResult, TxnResult};

use super::{Action, Transaction};

/// What a [`Transaction`] has found.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct TransactionResult {
    /// All conditions and bounds held, so it was committed.
    pub succeeded: bool,
    /// One for each read.
    pub values: Vec<Option<Bytes>>,
    /// The new number for each addition. Empty unless it succeeded.
    pub sums: Vec<i64>,
    /// This is the result of an earlier attempt with the same request ID.
    pub repeated: bool,
    /// The first step that kept it from succeeding. A cluster before 0.4.0 may not tell.
    pub failed: Option<FailedStep>,
}

/// Why a [`Transaction`] did not succeed.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub enum FailedStep {
    /// This one of its conditions, counted from 0, is false.
    Condition(u32),
    /// This one of its additions, counted from 0, is out of bounds or overflows.
    Addition(u32),
}

impl Transaction {
    /// The steps that can fail, with their indexes among all steps.
    #[doc(hidden)]
    pub fn fallible_steps(&self) -> impl Iterator<Item = (usize, FailedStep)> {
        let (mut conditions, mut additions) = (0u32.., 0u32..);
        // A longer transaction is refused anyway.
        self.steps.iter().take(MAX_TXN_STEPS).enumerate().filter_map(
            move |(index, step)| match step.action {
                Action::Expect(_) | Action::Finds { .. } => {
                    Some((index, FailedStep::Condition(conditions.next()?)))
                }
                Action::Add { .. } => Some((index, FailedStep::Addition(additions.next()?))),
                _ => None,
            },
        )
    }
}

impl TransactionResult {
    /// `positions` has, for each step, the number under which the partitions report it.
    pub(crate) fn new(txn: &Transaction, positions: &[u32], all: PartResult) -> Self {
        let PartResult { has_failed, false_conditions, values, sums } = all;
        let (mut values, sums) = (BTreeMap::from_iter(values), BTreeMap::from_iter(sums));
        let mut result = TransactionResult {
            succeeded: !has_failed,
            values: positions.iter().filter_map(|position| values.remove(position)).collect(),
            ..TransactionResult::default()
        };
        if !has_failed {
            result.sums = positions.iter().filter_map(|own| sums.get(own).copied()).collect();
        } else if txn.wants_failed_step {
            let first = txn.fallible_steps().find(|(index, step)| match step {
                FailedStep::Condition(_) => false_conditions.contains(&positions[*index]),
                FailedStep::Addition(_) => !sums.contains_key(&positions[*index]),
            });
            result.failed = first.map(|(_, step)| step);
        }
        result
    }

    pub(crate) fn of_plain(TxnResult { succeeded, values }: TxnResult) -> Self {
        TransactionResult { succeeded, values, ..TransactionResult::default() }
    }
}

/// Without a failed step, it has the encoding of 0.3.0. Nothing may follow it.
impl Wire for TransactionResult {
    fn put(&self, out: &mut Encoder) {
        self.succeeded.put(out);
        self.values.put(out);
        self.sums.put(out);
        self.repeated.put(out);
        if let Some(failed) = &self.failed {
            failed.put(out);
        }
    }

    fn take(input: &mut Decoder) -> Result<Self, DecodeError> {
        let ((succeeded, values), (sums, repeated)) = Wire::take(input)?;
        let failed = if input.remaining() > 0 { Some(Wire::take(input)?) } else { None };
        Ok(TransactionResult { succeeded, values, sums, repeated, failed })
    }
}

wire!(enum FailedStep { 0 => Condition(index), 1 => Addition(index) });
