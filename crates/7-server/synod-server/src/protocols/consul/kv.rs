//! Consul's KV. Locks rest on it, so only who says `stale` is answered without a leader.
//!
//! A change also touches the records of locks, to which users have no rights. So their rights to the keys are
//! demanded first, and then the node writes in its own name.

use std::time::Duration;

use axum::http::Method;
use axum::response::Response;
use bytes::Bytes;
use synod_api::consul::store::{KvScope, KvState, Operation, Outcome, Plan};
use synod_api::consul::{ApiError, ConsistencyMode, Endpoint, Reply, WatchTarget, clean_path};
use synod_client::Kv;
use synod_state::auth::{Access, Permission};
use tokio::time::sleep;

use super::call::Call;
use super::{Consul, Standing, redirect};

impl Consul {
    pub(super) async fn get(&self, call: &Call, key: Bytes) -> Result<Response, ApiError> {
        let subject = KvScope::of(&key, &call.query)?;
        if let Some(path) = clean_path(call.uri.path())
            && Box::pin(self.is_found_only_at(&path, call, &subject)).await?
        {
            return Ok(redirect(&path, call.uri.query()));
        }
        let standing = self.wait_for_ledger(call, &subject).await?;
        let index = self.for_ledger.index(&subject);
        let make = async {
            let query = call.query.clone();
            let found = self.ledger.read(|ledger| ledger.find(&key, &query))?;
            self.answers.make(found.bytes(), move || Ok(found.reply(&key, &query))).await
        };
        Ok(self.say_read(self.answers.shared(call, index, make).await?, index, standing))
    }

    /// Consul redirects `kv/a//b` to `kv/a/b`. Here a key can have either name, so a read is
    /// redirected only if that leads from nothing to something that the client may read.
    async fn is_found_only_at(
        &self,
        clean_path: &str,
        call: &Call,
        literal: &KvScope,
    ) -> Result<bool, ApiError> {
        let Ok(Endpoint::Kv(key)) = Endpoint::of(clean_path) else { return Ok(false) };
        let Ok(clean) = KvScope::of(&key, &call.query) else { return Ok(false) };
        self.settle_ledger(call.query.consistency_mode()?).await?;
        Ok(self.ledger.read(|all| !all.contains(literal) && all.contains(&clean))
            && call.may(Access::Read, clean.keys()).await.is_ok())
    }

    pub(super) async fn put_or_delete(
        &self,
        call: &Call,
        method: &Method,
        key: Bytes,
    ) -> Result<Reply, ApiError> {
        let operation = match *method {
            Method::DELETE => Operation::delete(key, &call.query)?,
            _ => Operation::put(key, &call.query, call.body.clone())?,
        };
        self.settle_ledger(ConsistencyMode::Consistent).await?;
        self.transact(call, &[operation]).await?.boolean_reply()
    }

    pub(super) async fn txn(&self, call: &Call) -> Result<Response, ApiError> {
        let operations = Operation::list(&call.body)?;
        let is_read = operations.iter().all(|one| one.permission().access == Access::Read);
        let freshness =
            if is_read { call.query.consistency_mode()? } else { ConsistencyMode::Consistent };
        let standing = self.settle_ledger(freshness).await?;
        let index = self.ledger.read(KvScope::latest);
        let outcome = self.transact(call, &operations).await?;
        let reply = self.answers.make(outcome.bytes(), move || Ok(outcome.reply())).await?;
        Ok(self.say_read(reply, index, standing))
    }

    async fn transact(&self, call: &Call, operations: &[Operation]) -> Result<Outcome, ApiError> {
        for round in 0..MOST_ROUNDS {
            for operation in operations {
                let Permission { access, range } = operation.permission();
                call.may(access, range).await?;
            }
            let plan = |ledger: &KvState| Plan::of(ledger, operations);
            let Plan { change, mut outcome } = self.ledger.read(plan)?;
            let Some(change) = change else { return Ok(outcome) };
            let (header, result) = self.kv.txn(change).await?;
            if result.succeeded {
                outcome.confirm(header.revision, &result);
                return Ok(outcome);
            }
            sleep(Duration::from_millis(fastrand::u64(..=round))).await;
            self.settle_ledger(ConsistencyMode::Consistent).await?;
        }
        Err(ApiError::new(429, "Too many concurrent updates to these keys; nothing was changed"))
    }

    /// Returns when a read of this may be answered.
    pub(super) async fn wait_for_ledger(
        &self,
        call: &Call,
        subject: &KvScope,
    ) -> Result<Standing, ApiError> {
        let freshness = call.query.consistency_mode()?;
        let standing = self.settle_ledger(freshness).await?;
        call.may(Access::Read, subject.keys()).await?;
        let Some(mut wait) = self.for_ledger.unless_new(subject, &call.query)? else {
            return Ok(standing);
        };
        // Who watches its lock must hear of it when this node is cut off: the lock may be lost unseen.
        let has_changed = tokio::select! {
            has_changed = wait.changed() => has_changed,
            () = self.leaderless(), if standing == Standing::Fresh => false,
        };
        if !has_changed {
            self.settle_ledger(freshness).await?;
        }
        // Rights may have ended meanwhile.
        call.may(Access::Read, subject.keys()).await?;
        Ok(standing)
    }

    /// Brings this node's copy as far as is asked for.
    pub(super) async fn settle_ledger(
        &self,
        freshness: ConsistencyMode,
    ) -> Result<Standing, ApiError> {
        self.ledger.loaded().await?;
        if freshness == ConsistencyMode::Stale {
            return Ok(Standing::Stale);
        }
        self.ledger.catch_up(&self.kv).await?;
        Ok(Standing::Fresh)
    }
}

/// One of those who change a key at a time wins each.
const MOST_ROUNDS: u64 = 100;
