//! Refuses gateway routes that use secrets which their author cannot read. The node that receives the write
//! checks it before it is proposed, so it holds for every client and protocol.

use synod_routing::store::CurrentRoutes;
use synod_routing::{authors, secrets};
use synod_state::auth::{Access, Auth, AuthRefusal, Identity};
use synod_state::kv::{Command, KeyRange, Kv, PutRequest, RangeRequest, TxnOp, TxnRequest};

pub(super) fn check(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    command: &Command,
) -> Result<(), AuthRefusal> {
    if !auth.is_enabled() {
        return Ok(());
    }
    match command {
        Command::Put(put) => check_put(auth, kv, who, put),
        Command::Txn(txn) => check_txn(auth, kv, who, txn),
        _ => Ok(()),
    }
}

fn check_txn(auth: &Auth, kv: &Kv, who: &Identity, txn: &TxnRequest) -> Result<(), AuthRefusal> {
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
        TxnOp::Put(put) => check_put(auth, kv, who, put),
        TxnOp::Txn(inner) => check_txn(auth, kv, who, inner),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => Ok(()),
    })
}

fn check_put(auth: &Auth, kv: &Kv, who: &Identity, put: &PutRequest) -> Result<(), AuthRefusal> {
    let may_read = |range: KeyRange| auth.check(who, Access::Read, &range).is_ok();
    if !authors::holds_routes(&put.key)
        || put.ignore_value
        || may_read(KeyRange::prefix(secrets::PREFIX))
    {
        return Ok(());
    }
    // Only an author can make the node parse a file.
    auth.check(who, Access::Write, &KeyRange::one(put.key.clone()))?;
    // Without the current routes, every route counts as new.
    let current = current_routes(kv).unwrap_or_default();
    let is_granted = |name: &str| may_read(KeyRange::one(format!("{}{name}", secrets::PREFIX)));
    match authors::may_store(&put.value, &current, &is_granted) {
        true => Ok(()),
        false => Err(AuthRefusal::PermissionDenied),
    }
}

fn current_routes(kv: &Kv) -> Option<bytes::Bytes> {
    let request = RangeRequest { range: CurrentRoutes::range(), ..Default::default() };
    Some(kv.range(&request).ok()?.ok()?.kvs.first()?.value.clone())
}
