//! Protects the keys under `synod/`, where tables, tasks, services and other features keep their records,
//! from clients of the key-value API.
//!
//! - A range delete that extends beyond `synod/` skips all of `synod/`.
//! - The table catalog, without which no row or Redis key can be found, is changed only by the table code
//!   of a node. Other writes that touch it are rejected, including a delete of all of `synod/`.
//! - The records that no client library writes are changed only by root, whatever other roles grant.
//!
//! A command is rewritten before it is proposed, never when it is applied. The log therefore holds only
//! commands that every released version applies in the same way.

use bytes::Bytes;
use synod_request::groups::LEDGER_KEY;
use synod_state::auth::{Auth, AuthRefusal, Identity};
use synod_state::kv::{
    Command, CommandResult, DeleteRangeRequest, KeyRange, Kv, TxnOp, TxnOpResult, TxnRequest,
    TxnResult,
};

/// The keys that start with `start`; `end` is the first key after them.
#[derive(Clone, Copy)]
struct Prefix {
    start: &'static [u8],
    end: &'static [u8],
}

const RESERVED: Prefix = Prefix { start: b"synod/", end: b"synod0" };
const CATALOG: Prefix = Prefix { start: b"synod/tables/", end: b"synod/tables0" };
const ROOT_ONLY: &[Prefix] = &[
    Prefix { start: b"synod/backup/", end: b"synod/backup0" },
    Prefix { start: b"synod/check-ids/", end: b"synod/check-ids0" },
    Prefix { start: b"synod/consul/alive/", end: b"synod/consul/alive0" },
    Prefix { start: b"synod/consul/delays/", end: b"synod/consul/delays0" },
    Prefix { start: b"synod/consul/locks/", end: b"synod/consul/locks0" },
    Prefix { start: b"synod/consul/sessions/", end: b"synod/consul/sessions0" },
    Prefix { start: b"synod/join-tokens/", end: b"synod/join-tokens0" },
    Prefix { start: b"synod/outbox/", end: b"synod/outbox0" },
    Prefix { start: b"synod/repairs/", end: b"synod/repairs0" },
    Prefix { start: b"synod/replaced/", end: b"synod/replaced0" },
    Prefix { start: b"synod/replacing/", end: b"synod/replacing0" },
    Prefix { start: b"synod/role-locks/", end: b"synod/role-locks0" },
    Prefix { start: b"synod/mesh/policy/root", end: b"synod/mesh/policy/roou" },
    Prefix { start: b"synod/sql/", end: b"synod/sql0" },
    Prefix { start: b"synod/sites/", end: b"synod/sites0" },
];
const TASK_CURSOR_PREFIX: &[u8] = b"synod/outbox/cursor/";

/// The command to propose instead of this one, if it has to be rewritten.
pub(crate) fn protect(who: &Identity, command: &Command) -> Result<Option<Command>, AuthRefusal> {
    let rewritten = match command {
        Command::Put(put) => return check_put(&put.key).map(|()| None),
        Command::DeleteRange(delete) => {
            split_delete(delete)?.map(|success| TxnRequest { success, ..TxnRequest::default() })
        }
        Command::Txn(txn) if is_catalog_update(who, txn) || !needs_rewrite(txn)? => None,
        Command::Txn(txn) => Some(rewrite(txn)?),
        Command::Compact { .. } | Command::LeaseGrant { .. } | Command::LeaseRevoke { .. } => None,
    };
    Ok(rewritten.map(Command::Txn))
}

/// Refuses a change of the keys that only root may change. The command has passed [`protect`].
pub(crate) fn check_root_only(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    command: &Command,
) -> Result<(), AuthRefusal> {
    let Err(refusal) = auth.check_root(who) else { return Ok(()) };
    let needs_root = match command {
        Command::Put(put) => is_root_only(&put.key),
        Command::DeleteRange(delete) => has_root_only(&delete.range),
        Command::Txn(txn) => changes_root_only(txn),
        Command::LeaseRevoke { id } => {
            kv.lease(*id).is_some_and(|lease| lease.keys.iter().any(|key| is_root_only(key)))
        }
        Command::Compact { .. } | Command::LeaseGrant { .. } => false,
    };
    if needs_root { Err(refusal) } else { Ok(()) }
}

fn changes_root_only(txn: &TxnRequest) -> bool {
    txn.success.iter().chain(&txn.failure).any(|op| match op {
        TxnOp::Range(_) => false,
        TxnOp::Put(put) => is_root_only(&put.key),
        TxnOp::DeleteRange(delete) => has_root_only(&delete.range),
        TxnOp::Txn(inner) => changes_root_only(inner),
    })
}

fn is_root_only(key: &[u8]) -> bool {
    ROOT_ONLY.iter().any(|prefix| key.starts_with(prefix.start))
}

fn has_root_only(range: &KeyRange) -> bool {
    ROOT_ONLY.iter().any(|prefix| prefix.overlaps(range))
}

/// Turns the result of the command that [`protect`] returned into the result of the original.
pub(crate) fn merge_results(original: &Command, result: &mut CommandResult) {
    let CommandResult::Txn(parts) = result else { return };
    match original {
        Command::Txn(txn) => merge_txn(txn, parts),
        _ => {
            if let TxnOpResult::DeleteRange { deleted, prev_kvs } =
                merge_deletes(parts.responses.drain(..))
            {
                *result = CommandResult::DeleteRange { deleted, prev_kvs };
            }
        }
    }
}

/// Whether a node enqueues the tasks of committed transactions.
pub(crate) fn is_task_delivery(who: &Identity, command: &Command) -> bool {
    let Command::Txn(txn) = command else { return false };
    *who == Identity::Node
        && txn.compare.iter().any(|own| own.range.key.starts_with(TASK_CURSOR_PREFIX))
}

/// Every update of the catalog is a node's transaction that is conditional on the ledger.
fn is_catalog_update(who: &Identity, txn: &TxnRequest) -> bool {
    *who == Identity::Node && txn.compare.first().is_some_and(|first| first.range.key == LEDGER_KEY)
}

fn check_put(key: &[u8]) -> Result<(), AuthRefusal> {
    if key.starts_with(CATALOG.start) { Err(AuthRefusal::PermissionDenied) } else { Ok(()) }
}

fn needs_rewrite(txn: &TxnRequest) -> Result<bool, AuthRefusal> {
    let mut is_needed = false;
    for op in txn.success.iter().chain(&txn.failure) {
        match op {
            TxnOp::Range(_) => {}
            TxnOp::Put(put) => check_put(&put.key)?,
            TxnOp::DeleteRange(delete) => is_needed |= split_delete(delete)?.is_some(),
            TxnOp::Txn(inner) => is_needed |= needs_rewrite(inner)?,
        }
    }
    Ok(is_needed)
}

fn rewrite(txn: &TxnRequest) -> Result<TxnRequest, AuthRefusal> {
    let branch = |ops: &[TxnOp]| {
        let mut rewritten = Vec::with_capacity(ops.len() + 1);
        for op in ops {
            match op {
                TxnOp::DeleteRange(delete) => {
                    rewritten.extend(split_delete(delete)?.unwrap_or_else(|| vec![op.clone()]));
                }
                TxnOp::Txn(inner) => rewritten.push(TxnOp::Txn(rewrite(inner)?)),
                TxnOp::Range(_) | TxnOp::Put(_) => rewritten.push(op.clone()),
            }
        }
        Ok(rewritten)
    };
    let (success, failure) = (branch(&txn.success)?, branch(&txn.failure)?);
    Ok(TxnRequest { compare: txn.compare.clone(), success, failure })
}

/// The one or two deletes that remain around `synod/`; `None` if the delete can stay as it is.
fn split_delete(delete: &DeleteRangeRequest) -> Result<Option<Vec<TxnOp>>, AuthRefusal> {
    let range = &delete.range;
    if range.is_single() {
        return check_put(&range.key).map(|()| None);
    }
    if !RESERVED.overlaps(range) {
        return Ok(None);
    }
    let to_op = |range| TxnOp::DeleteRange(DeleteRangeRequest { range, ..delete.clone() });
    let parts: Vec<TxnOp> = RESERVED.subtract_from(range).map(to_op).collect();
    match parts.is_empty() {
        false => Ok(Some(parts)),
        true if CATALOG.overlaps(range) => Err(AuthRefusal::PermissionDenied),
        true => Ok(None),
    }
}

fn merge_txn(original: &TxnRequest, result: &mut TxnResult) {
    let ops = if result.succeeded { &original.success } else { &original.failure };
    let mut parts = std::mem::take(&mut result.responses).into_iter();
    for op in ops {
        let merged = match op {
            TxnOp::DeleteRange(delete) => {
                let count = split_delete(delete).ok().flatten().map_or(1, |parts| parts.len());
                Some(merge_deletes(parts.by_ref().take(count)))
            }
            _ => parts.next(),
        };
        result.responses.extend(merged);
        if let (TxnOp::Txn(inner), Some(TxnOpResult::Txn(nested))) =
            (op, result.responses.last_mut())
        {
            merge_txn(inner, nested);
        }
    }
}

fn merge_deletes(parts: impl Iterator<Item = TxnOpResult>) -> TxnOpResult {
    let (mut total, mut previous) = (0, Vec::new());
    for part in parts {
        if let TxnOpResult::DeleteRange { deleted, prev_kvs } = part {
            total += deleted;
            previous.extend(prev_kvs);
        }
    }
    TxnOpResult::DeleteRange { deleted: total, prev_kvs: previous }
}

impl Prefix {
    fn overlaps(self, range: &KeyRange) -> bool {
        range.contains(self.start)
            || (range.key.starts_with(self.start) && range.contains(&range.key))
    }

    /// The parts of an overlapping range that lie before and after this prefix.
    fn subtract_from(self, range: &KeyRange) -> impl Iterator<Item = KeyRange> {
        let before = (&range.key[..] < self.start)
            .then(|| KeyRange { key: range.key.clone(), range_end: Bytes::from(self.start) });
        let after = range
            .contains(self.end)
            .then(|| KeyRange { key: Bytes::from(self.end), range_end: range.range_end.clone() });
        before.into_iter().chain(after)
    }
}
