//! Consul's operations as one transaction of the store, which fails if something that they saw has changed.

use std::collections::BTreeSet;
use std::ops::Range;

use bytes::Bytes;
use serde_json::json;
use synod_base::Revision;
use synod_request::kv::{
    Compare, CompareResult, CompareTarget, DeleteRangeRequest, KeyRange, PutRequest, RangeRequest,
    TxnOp, TxnOpResult, TxnRequest, TxnResult,
};

use super::draft::{Draft, Objection, PENDING};
use super::entry::{Found, Hold};
use super::keys::{ALIVE, DELAYS, LOCKS, VALUES, key};
use super::ledger::{Ledger, below};
use super::operation::{Operation, Verb};
use crate::consul::{Failure, Reply};

/// What some operations come to.
#[derive(Debug)]
pub struct Plan {
    /// `None` if nothing is to be written. If it does not succeed, plan anew.
    pub change: Option<TxnRequest>,
    /// What is answered then.
    pub outcome: Outcome,
}

/// What a transaction gives back.
#[derive(Debug, Default)]
pub struct Outcome {
    found: Found,
    /// Which of those each `get-tree` gave.
    trees: Vec<Range<usize>>,
    /// By the number of the operation.
    objections: Vec<(usize, Objection)>,
}

impl Plan {
    /// As things stand in this ledger.
    pub fn of(ledger: &Ledger, operations: &[Operation]) -> Result<Plan, Failure> {
        let (mut draft, mut outcome) = (Draft::on(ledger), Outcome::default());
        if let [one @ Operation { verb: Verb::DeleteTree, .. }] = operations {
            return Ok(Plan { change: Some(removal(KeyRange::prefix, &one.key)), outcome });
        }
        let (mut success, mut guarded, mut visited) = (Vec::new(), Vec::new(), 0);
        for (number, operation) in operations.iter().enumerate() {
            let is_tree = matches!(operation.verb, Verb::GetTree | Verb::DeleteTree);
            // Below a prefix that was cleared, nothing of the store is seen any more.
            let walks = is_tree && !draft.is_cleared(&operation.key);
            if walks {
                visited += below(&ledger.values, &operation.key).take(MOST_VISITED + 1).count();
            }
            if visited > MOST_VISITED {
                let reason = format!(
                    "Tree operations in the transaction exceed the limit of {MOST_VISITED} keys"
                );
                return Err(Failure::new(413, reason));
            }
            guarded.extend((walks || !is_tree).then_some(operation));
            let first = outcome.found.entries.len();
            match draft.apply(operation) {
                Ok(entries) => entries.into_iter().try_for_each(|one| outcome.found.push(one))?,
                Err(objection) => outcome.objections.push((number, objection)),
            }
            if walks && operation.verb == Verb::GetTree {
                // No comparison sees that a key has left a range, so the store says which are there.
                outcome.trees.push(first..outcome.found.entries.len());
                let (range, keys_only) = (operation.needs().range, true);
                success.push(TxnOp::Range(RangeRequest { range, keys_only, ..Default::default() }));
            }
        }
        let is_read = draft.written.is_empty() && draft.cleared.is_empty();
        if is_read || !outcome.objections.is_empty() {
            return Ok(Plan { change: None, outcome });
        }
        success.extend(writes(&draft));
        // What depends on nothing compares nothing: many may write one key at a time.
        let compare = match operations {
            [Operation { verb: Verb::Set, .. }] if success.len() == 1 => Vec::new(),
            [one @ Operation { verb: Verb::Delete, .. }] => {
                return Ok(Plan { change: Some(removal(KeyRange::one, &one.key)), outcome });
            }
            _ => guards(ledger, &guarded),
        };
        Ok(Plan { change: Some(TxnRequest { compare, success, failure: Vec::new() }), outcome })
    }
}

impl Outcome {
    /// Its change was made at this revision.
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

    /// About how large the answer is.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.found.bytes()
    }

    /// The answer to a PUT or a DELETE.
    pub fn yes_or_no(&self) -> Result<Reply, Failure> {
        match self.objections.first() {
            Some((_, Objection::InvalidSession(why))) => Err(Failure::new(500, why)),
            objection => Ok(Reply::json(&objection.is_none())),
        }
    }

    /// The answer to a transaction.
    #[must_use]
    pub fn reply(&self) -> Reply {
        if self.objections.is_empty() {
            let results = Vec::from_iter(self.found.entries.iter().map(|kv| json!({ "KV": kv })));
            return Reply::json(&json!({ "Results": results, "Errors": null }));
        }
        let errors = Vec::from_iter(self.objections.iter().map(|(number, objection)| {
            let (Objection::Unmet(why) | Objection::InvalidSession(why)) = objection;
            json!({ "OpIndex": number, "What": why })
        }));
        Reply { status: 409, ..Reply::json(&json!({ "Results": null, "Errors": errors })) }
    }
}

/// Of whatever is there.
fn removal(range: fn(Bytes) -> KeyRange, name: &Bytes) -> TxnRequest {
    let success = [VALUES, LOCKS].map(|space| delete(range(key(space, name)))).into();
    TxnRequest { compare: Vec::new(), success, failure: Vec::new() }
}

fn guards(ledger: &Ledger, operations: &[&Operation]) -> Vec<Compare> {
    let mut guards = Vec::new();
    let mut guard = |range, result, revision| {
        let compare = Compare { range, result, target: CompareTarget::Mod(revision) };
        if !guards.contains(&compare) {
            guards.push(compare);
        }
    };
    for operation in operations {
        let (range, never) = (operation.needs().range, Revision(0));
        match ledger.values.get(&operation.key) {
            _ if !range.is_single() => guard(range, CompareResult::Less, ledger.index.next()),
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

/// The store takes no put within a range that the same transaction deletes: trees are deleted around them.
fn writes(draft: &Draft<'_>) -> Vec<TxnOp> {
    let (ledger, mut writes) = (draft.ledger, Vec::new());
    for prefix in &draft.cleared {
        let values = below(&ledger.values, prefix).map(|(name, _)| name).collect();
        let holds = below(&ledger.holds, prefix).map(|(name, _)| name).collect();
        for (space, mut names) in [(VALUES, values), (LOCKS, holds)] as [(_, Vec<_>); 2] {
            names.extend(below(&draft.written, prefix).map(|(name, _)| name));
            names.sort();
            for run in names.split(|name| draft.written.contains_key(*name)) {
                let Some((first, last)) = run.first().zip(run.last()) else { continue };
                let range_end = [space, last, b"\0"].concat().into();
                writes.push(delete(KeyRange { key: key(space, first), range_end }));
            }
        }
    }
    for (name, entry) in &draft.written {
        writes.push(write(key(VALUES, name), entry.as_ref().map(|entry| entry.stored())));
        let hold = entry.as_ref().map(|entry| entry.hold.clone()).unwrap_or_default();
        if hold != ledger.hold(name) {
            writes.push(write(key(LOCKS, name), (hold != Hold::default()).then(|| hold.stored())));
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

/// Keys in all trees of one plan. The node does nothing else while they are walked.
const MOST_VISITED: usize = 100_000;
