//! Recognizes the writes that cancel a task, which a full store accepts within an allowance.
//!
//! Most cancellations only delete. Two need puts (`synod-tasks/src/removal.rs`): the other tasks of a bundle
//! get keys of their own, and a marker tells the worker of a running task to stop.

use synod_base::LeaseId;
use synod_state::kv::{Command, PutRequest, TxnOp};

/// What the command may add to the store; `None` unless it is a cancellation.
pub(crate) fn cancellation_bytes(command: &Command) -> Option<u64> {
    let Command::Txn(txn) = command else { return None };
    let (mut puts, mut bundle) = (Vec::new(), None);
    for op in &txn.success {
        match op {
            TxnOp::Put(put) if !put.ignore_value => puts.push(put),
            TxnOp::DeleteRange(delete) => bundle = bundle.or(parse_bundle(&delete.range.key)),
            _ => return None,
        }
    }
    let is_cancellation = match (bundle, &puts[..]) {
        (Some((place, count)), _) => {
            puts.len() < count && puts.iter().all(|put| place_of(&put.key) == Some(place))
        }
        (None, [put]) => is_marker(put),
        (None, _) => false,
    };
    let bytes = puts.iter().map(|put| (put.key.len() + put.value.len()) as u64);
    (is_cancellation && txn.failure.is_empty()).then(|| bytes.sum())
}

/// A queue, and the kind of one of its keys.
type Place<'a> = (&'a str, &'a str);

fn place_of(key: &[u8]) -> Option<Place<'_>> {
    let (queue, rest) = str::from_utf8(key.strip_prefix(b"synod/tasks/")?).ok()?.split_once('/')?;
    Some((queue, rest.split_once('/')?.0))
}

/// The place of a bundle, and the number of its tasks.
fn parse_bundle(key: &[u8]) -> Option<(Place<'_>, usize)> {
    let place = place_of(key).filter(|(_, kind)| ["ready", "later"].contains(kind))?;
    Some((place, str::from_utf8(key).ok()?.rsplit_once('+')?.1.parse().ok()?))
}

fn is_marker(put: &PutRequest) -> bool {
    matches!(place_of(&put.key), Some((_, "canceled")))
        && put.lease != LeaseId::NONE
        && put.value == "true"
}
