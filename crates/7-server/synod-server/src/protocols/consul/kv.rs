//! Consul's KV API. Locks depend on it, so without a leader only `stale` reads are answered.
//!
//! A write also changes lock records, which users cannot access. So the user's permission for the keys is
//! checked first, and then the node writes as itself.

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
use super::{Consul, Freshness, redirect};

impl Consul {
    pub(super) async fn get(&self, call: &Call, key: Bytes) -> Result<Response, ApiError> {
        let subject = KvScope::of(&key, &call.query)?;
        if let Some(path) = clean_path(call.uri.path())
            && Box::pin(self.is_found_only_at(&path, call, &subject)).await?
        {
            return Ok(redirect(&path, call.uri.query()));
        }
        let may_read = || async {
            match subject {
                KvScope::Prefix(_) => self.filter(call, subject.keys()).await,
                _ => call.may(Access::Read, subject.keys()).await.map(|()| None),
            }
        };
        let (freshness, filter) = self.wait_for_kv(call, &subject, may_read).await?;
        let index = self.kv_queries.index(&subject);
        let make = async {
            let query = call.query.clone();
            let found = self.kv_state.read(|kv_state| match &filter {
                Some(readable) => kv_state.find(&key, &query, Some(&|key| readable.has(key))),
                None => kv_state.find(&key, &query, None),
            })?;
            self.answers.make(found.bytes(), move || Ok(found.reply(&key, &query))).await
        };
        let reply = if filter.is_some() {
            make.await?
        } else {
            self.answers.shared(call, index, make).await?
        };
        Ok(self.read_response(reply, index, freshness))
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
        self.catch_up_kv(call.query.consistency_mode()?).await?;
        Ok(self.kv_state.read(|all| !all.contains(literal) && all.contains(&clean))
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
        self.catch_up_kv(ConsistencyMode::Consistent).await?;
        self.transact(call, &[operation]).await?.boolean_reply()
    }

    pub(super) async fn txn(&self, call: &Call) -> Result<Response, ApiError> {
        let operations = Operation::list(&call.body)?;
        let is_read = operations.iter().all(|one| one.permission().access == Access::Read);
        let mode =
            if is_read { call.query.consistency_mode()? } else { ConsistencyMode::Consistent };
        let freshness = self.catch_up_kv(mode).await?;
        let index = self.kv_state.read(KvScope::latest);
        let outcome = self.transact(call, &operations).await?;
        let reply = self.answers.make(outcome.bytes(), move || Ok(outcome.reply())).await?;
        Ok(self.read_response(reply, index, freshness))
    }

    async fn transact(&self, call: &Call, operations: &[Operation]) -> Result<Outcome, ApiError> {
        for round in 0..MAX_ROUNDS {
            for operation in operations {
                let Permission { access, range } = operation.permission();
                call.may(access, range).await?;
            }
            let plan = |kv_state: &KvState| Plan::of(kv_state, operations);
            let Plan { change, mut outcome } = self.kv_state.read(plan)?;
            let Some(change) = change else { return Ok(outcome) };
            let (header, result) = self.kv.txn(change).await?;
            if result.succeeded {
                outcome.confirm(header.revision, &result);
                return Ok(outcome);
            }
            sleep(Duration::from_millis(fastrand::u64(..=round))).await;
            self.catch_up_kv(ConsistencyMode::Consistent).await?;
        }
        Err(ApiError::new(429, "Too many concurrent updates to these keys; nothing was changed"))
    }

    /// Returns when a read of this may be answered, with the last result of `may_read`.
    pub(super) async fn wait_for_kv<T, F: Future<Output = Result<T, ApiError>>>(
        &self,
        call: &Call,
        subject: &KvScope,
        may_read: impl Fn() -> F,
    ) -> Result<(Freshness, T), ApiError> {
        let mode = call.query.consistency_mode()?;
        let freshness = self.catch_up_kv(mode).await?;
        let visible = may_read().await?;
        let Some(mut wait) = self.kv_queries.unless_new(subject, &call.query)? else {
            return Ok((freshness, visible));
        };
        // Who watches its lock must hear of it when this node is cut off: the lock may be lost unseen.
        let has_changed = tokio::select! {
            has_changed = wait.changed() => has_changed,
            () = self.leaderless(), if freshness == Freshness::Fresh => false,
        };
        if !has_changed {
            self.catch_up_kv(mode).await?;
        }
        // Rights may have ended meanwhile.
        Ok((freshness, may_read().await?))
    }

    /// Brings this node's copy as far as is asked for.
    pub(super) async fn catch_up_kv(&self, mode: ConsistencyMode) -> Result<Freshness, ApiError> {
        self.kv_state.loaded().await?;
        if mode == ConsistencyMode::Stale {
            return Ok(Freshness::Stale);
        }
        self.kv_state.catch_up(&self.kv).await?;
        Ok(Freshness::Fresh)
    }
}

/// One of those who change a key at a time wins each.
const MAX_ROUNDS: u64 = 100;
