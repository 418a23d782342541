//! Translates Consul's operations into one optimistic transaction, which fails if anything they read
//! changed.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use serde_json::json;
use synod_base::Revision;
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, PutRequest, RangeRequest,
    TxnOp, TxnOpResult, TxnRequest, TxnResult,
};

use super::entry::{Entries, LockState};
use super::keys::{ALIVE, DELAYS, LOCKS, VALUES, key};
use super::operation::{Operation, Verb};
use super::overlay::{OperationError, Overlay, PENDING};
use super::state::{KvState, with_prefix};
use crate::consul::{ApiError, Reply};

/// The transaction and result for a list of operations.
#[derive(Debug)]
pub struct Plan {
    /// `None` if there is nothing to write. If its comparisons fail, plan again.
    pub change: Option<TxnRequest>,
    /// Valid once the transaction has succeeded.
    pub outcome: Outcome,
}

/// The results or errors of a list of operations.
#[derive(Debug, Default)]
pub struct Outcome {
    found: Entries,
    /// The range of `found` that each `get-tree` produced.
    trees: Vec<Range<usize>>,
    /// Each with the index of its operation.
    errors: Vec<(usize, OperationError)>,
}

impl Plan {
    /// Evaluates the operations against `state`.
    pub fn of(state: &KvState, operations: &[Operation]) -> Result<Plan, ApiError> {
        let (mut overlay, mut outcome) = (Overlay::on(state), Outcome::default());
        if let [one @ Operation { verb: Verb::DeleteTree, .. }] = operations {
            return Ok(Plan { change: Some(removal(KeyRange::prefix, &one.key)), outcome });
        }
        let (mut success, mut guarded, mut visited) = (Vec::new(), Vec::new(), 0);
        for (number, operation) in operations.iter().enumerate() {
            let is_tree = matches!(operation.verb, Verb::GetTree | Verb::DeleteTree);
            // Under a deleted prefix, no stored key is visible.
            let walks = is_tree && !overlay.is_cleared(&operation.key);
            if walks {
                visited += with_prefix(&state.values, &operation.key).take(MAX_VISITED + 1).count();
            }
            if visited > MAX_VISITED {
                let reason = format!(
                    "Tree operations in the transaction exceed the limit of {MAX_VISITED} keys"
                );
                return Err(ApiError::new(413, reason));
            }
            guarded.extend((walks || !is_tree).then_some(operation));
            let first = outcome.found.entries.len();
            match overlay.apply(operation) {
                Ok(entries) => entries.into_iter().try_for_each(|one| outcome.found.push(one))?,
                Err(error) => outcome.errors.push((number, error)),
            }
            if walks && operation.verb == Verb::GetTree {
                // No comparison detects a deletion within a range, so read which keys still exist.
                outcome.trees.push(first..outcome.found.entries.len());
                let (range, keys_only) = (operation.permission().range, true);
                success.push(TxnOp::Range(RangeRequest { range, keys_only, ..Default::default() }));
            }
        }
        let is_read = overlay.written.is_empty() && overlay.cleared.is_empty();
        if is_read || !outcome.errors.is_empty() {
            return Ok(Plan { change: None, outcome });
        }
        success.extend(writes(&overlay));
        // A blind write needs no comparison, so concurrent writers of one key do not conflict.
        let compare = match operations {
            [Operation { verb: Verb::Set, .. }] if success.len() == 1 => Vec::new(),
            [one @ Operation { verb: Verb::Delete, .. }] => {
                return Ok(Plan { change: Some(removal(KeyRange::one, &one.key)), outcome });
            }
            _ => guards(state, &guarded),
        };
        Ok(Plan { change: Some(TxnRequest { compare, success, failure: Vec::new() }), outcome })
    }
}

impl Outcome {
    /// Completes the results after the transaction has committed at `revision`.
    pub fn confirm(&mut self, revision: Revision, result: &TxnResult) {
        let entries = &mut self.found.entries;
        for (tree, response) in self.trees.iter().zip(&result.responses).rev() {
            let TxnOpResult::Range(there) = response else { continue };
            let there: BTreeSet<_> = there.kvs.iter().map(|kv| &kv.key[VALUES.len()..]).collect();
            let gone = entries.extract_if(tree.clone(), |entry| {
                entry.modified != PENDING && !there.contains(&entry.key[..])
            });
            gone.for_each(drop);
        }
        for entry in entries {
            entry.created = entry.created.min(revision);
            entry.modified = entry.modified.min(revision);
        }
    }

    /// The approximate size of the response.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.found.bytes()
    }

    /// The response to a PUT or DELETE: `true` or `false`.
    pub fn boolean_reply(&self) -> Result<Reply, ApiError> {
        match self.errors.first() {
            Some((_, OperationError::InvalidSession(why))) => Err(ApiError::new(500, why)),
            error => Ok(Reply::json(&error.is_none())),
        }
    }

    /// The response to a `txn` request.
    #[must_use]
    pub fn reply(&self) -> Reply {
        if self.errors.is_empty() {
            let results = Vec::from_iter(self.found.entries.iter().map(|kv| json!({ "KV": kv })));
            return Reply::json(&json!({ "Results": results, "Errors": null }));
        }
        let errors =
            Vec::from_iter(
                self.errors.iter().map(|(number, error)| {
                    let (OperationError::PreconditionFailed(why)
                    | OperationError::InvalidSession(why)) = error;
                    json!({ "OpIndex": number, "What": why })
                }),
            );
        Reply { status: 409, ..Reply::json(&json!({ "Results": null, "Errors": errors })) }
    }
}

/// Deletes values and their locks unconditionally.
fn removal(range: fn(Bytes) -> KeyRange, name: &Bytes) -> TxnRequest {
    let success = [VALUES, LOCKS].map(|space| delete(range(key(space, name)))).into();
    TxnRequest { compare: Vec::new(), success, failure: Vec::new() }
}

fn guards(state: &KvState, operations: &[&Operation]) -> Vec<Compare> {
    let mut guards = Vec::new();
    let mut guard = |range, result, revision| {
        let compare = Compare { range, result, target: CompareTarget::Mod(revision) };
        if !guards.contains(&compare) {
            guards.push(compare);
        }
    };
    for operation in operations {
        let (range, never) = (operation.permission().range, Revision(0));
        match state.values.get(&operation.key) {
            _ if !range.is_single() => guard(range, CompareResult::Less, state.index.next()),
            seen => guard(range, CompareResult::Equal, seen.map_or(never, |seen| seen.modified)),
        }
        if matches!(operation.verb, Verb::Lock | Verb::CheckSession) {
            guard(KeyRange::one(key(ALIVE, &operation.session)), CompareResult::Greater, never);
        }
        if operation.verb == Verb::Lock {
            guard(KeyRange::one(key(DELAYS, &operation.key)), CompareResult::Equal, never);
        }
    }
    guards
}

/// The store rejects a put inside a range that the same transaction deletes, so deletions skip written
/// keys.
fn writes(overlay: &Overlay<'_>) -> Vec<TxnOp> {
    let (state, mut writes) = (overlay.state, Vec::new());
    for prefix in &overlay.cleared {
        let values = with_prefix(&state.values, prefix).map(|(name, _)| name).collect();
        let locks = with_prefix(&state.locks, prefix).map(|(name, _)| name).collect();
        for (space, mut names) in [(VALUES, values), (LOCKS, locks)] as [(_, Vec<_>); 2] {
            names.extend(with_prefix(&overlay.written, prefix).map(|(name, _)| name));
            names.sort();
            for run in names.split(|name| overlay.written.contains_key(*name)) {
                let Some((first, last)) = run.first().zip(run.last()) else { continue };
                let range_end = [space, last, b"\0"].concat().into();
                writes.push(delete(KeyRange { key: key(space, first), range_end }));
            }
        }
    }
    for (name, entry) in &overlay.written {
        writes.push(write(key(VALUES, name), entry.as_ref().map(|entry| entry.stored())));
        let lock = entry.as_ref().map(|entry| entry.lock.clone()).unwrap_or_default();
        if lock != state.lock(name) {
            writes.push(write(
                key(LOCKS, name),
                (lock != LockState::default()).then(|| lock.stored()),
            ));
        }
    }
    writes
}

fn write(key: Bytes, value: Option<Bytes>) -> TxnOp {
    match value {
        Some(value) => TxnOp::Put(PutRequest { key, value, ..PutRequest::default() }),
        None => delete(KeyRange::one(key)),
    }
}

fn delete(range: KeyRange) -> TxnOp {
    TxnOp::DeleteRange(DeleteRangeRequest { range, prev_kv: false })
}

/// The total for all tree operations of one plan, because scanning them blocks the thread.
const MAX_VISITED: usize = 100_000;
