//! Refuses gateway routes that use secrets which their author cannot read, and instances with the tag
//! `gateway` from users who may not change routes. The node that receives the write checks it before it is
//! proposed, so it holds for every client and protocol.

use synod_registry::keys::SERVICES;
use synod_routing::store::CurrentRoutes;
use synod_routing::{authors, secrets};
use synod_state::auth::{Access, Auth, AuthRefusal, Identity};
use synod_state::kv::{
    Command, Compare, CompareResult, CompareTarget, KeyRange, KeyValue, Kv, PutRequest,
    RangeRequest, TxnOp, TxnRequest,
};

/// Returns the conditions that must hold when the command is applied.
pub(super) fn check(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    command: &Command,
) -> Result<Vec<Compare>, AuthRefusal> {
    let mut conditions = Vec::new();
    let mut check_put = |put: &PutRequest| {
        conditions.extend(check_instance(auth, kv, who, put)?);
        check_routes(auth, kv, who, put)
    };
    match command {
        _ if !auth.is_enabled() => {}
        Command::Put(put) => check_put(put)?,
        Command::Txn(txn) => check_txn(txn, &mut check_put)?,
        _ => {}
    }
    Ok(conditions)
}

fn check_txn(
    txn: &TxnRequest,
    check_put: &mut impl FnMut(&PutRequest) -> Result<(), AuthRefusal>,
) -> Result<(), AuthRefusal> {
    txn.success.iter().chain(&txn.failure).try_for_each(|op| match op {
        TxnOp::Put(put) => check_put(put),
        TxnOp::Txn(inner) => check_txn(inner, check_put),
        TxnOp::Range(_) | TxnOp::DeleteRange(_) => Ok(()),
    })
}

/// The owner of a published instance may still drain it and report its health, as long as its address stays.
fn check_instance(
    auth: &Auth,
    kv: &Kv,
    who: &Identity,
    put: &PutRequest,
) -> Result<Option<Compare>, AuthRefusal> {
    if !put.key.starts_with(SERVICES.as_bytes())
        || auth.check(who, Access::Write, &CurrentRoutes::range()).is_ok()
    {
        return Ok(None);
    }
    // Only an owner can make the node parse a record.
    let range = KeyRange::one(put.key.clone());
    auth.check(who, Access::Write, &range)?;
    let Some(address) = authors::published_address(&put.value) else { return Ok(None) };
    let published = stored(kv, range.clone())
        .filter(|old| authors::published_address(&old.value) == Some(address))
        .ok_or(AuthRefusal::PermissionDenied)?;
    let target = CompareTarget::Mod(published.mod_revision);
    Ok(Some(Compare { range, result: CompareResult::Equal, target }))
}

fn check_routes(auth: &Auth, kv: &Kv, who: &Identity, put: &PutRequest) -> Result<(), AuthRefusal> {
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
    let current = stored(kv, CurrentRoutes::range()).map(|found| found.value).unwrap_or_default();
    let is_granted = |name: &str| may_read(KeyRange::one(format!("{}{name}", secrets::PREFIX)));
    match authors::may_store(&put.value, &current, &is_granted) {
        true => Ok(()),
        false => Err(AuthRefusal::PermissionDenied),
    }
}

fn stored(kv: &Kv, range: KeyRange) -> Option<KeyValue> {
    let request = RangeRequest { range, ..Default::default() };
    kv.range(&request).ok()?.ok()?.kvs.pop()
}
