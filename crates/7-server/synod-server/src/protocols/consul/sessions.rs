//! Sessions: making, renewing and ending them. The leader ends those whose time, check or node is gone.

use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use futures_util::future::join_all;
use ring::rand::{SystemRandom, generate};
use serde_json::json;
use synod_api::consul::store::{KvScope, KvState, Session, SessionDefinition, keys};
use synod_api::consul::{
    ApiError, ConsistencyMode, Reply, SessionCall, WatchTarget, decode_ignoring_unknown, uuid,
};
use synod_base::LeaseId;
use synod_client::Kv;
use synod_registry::Catalog;
use synod_state::auth::Access;
use tokio::time::sleep;

use super::call::Call;
use super::{Consul, say};
use crate::protocols::directory::locked;

impl Consul {
    pub(super) async fn session(
        &self,
        call: &Call,
        what: SessionCall,
    ) -> Result<Response, ApiError> {
        if !matches!(what, SessionCall::Info(_) | SessionCall::List(_)) {
            self.settle_ledger(ConsistencyMode::Consistent).await?;
            call.may(Access::Write, keys::sessions()).await?;
        }
        match what {
            SessionCall::Create => self.create(decode_ignoring_unknown(&call.body)?).await.map(say),
            SessionCall::Renew(id) => self.renew(&id).await.map(say),
            SessionCall::Destroy(id) => {
                if let Some((session, _)) = self.ledger.read(|ledger| ledger.session(&id)) {
                    self.end(&session).await?;
                }
                Ok(say(Reply::json(&true)))
            }
            SessionCall::Info(id) => {
                self.show(call, |all| Vec::from_iter(all.session(&id).map(|found| found.0))).await
            }
            SessionCall::List(node) => {
                let is_there = |one: &&Arc<Session>| node.iter().all(|node| one.node == *node);
                self.show(call, |all| all.sessions().filter(is_there).cloned().collect()).await
            }
        }
    }

    async fn show(
        &self,
        call: &Call,
        choose: impl FnOnce(&KvState) -> Vec<Arc<Session>>,
    ) -> Result<Response, ApiError> {
        let standing = self.wait_for_ledger(call, &KvScope::Sessions).await?;
        let (index, chosen) = (self.for_ledger.index(&KvScope::Sessions), self.ledger.read(choose));
        let bytes = chosen.len() * SESSION_BYTES;
        let make = move || Ok(Reply::json(&Vec::from_iter(chosen.iter().map(|one| one.to_json()))));
        Ok(self.say_read(self.answers.make(bytes, make).await?, index, standing))
    }

    async fn create(&self, definition: SessionDefinition) -> Result<Reply, ApiError> {
        self.settle_services(ConsistencyMode::Consistent).await?;
        let bits = generate(&SystemRandom::new());
        let bits = bits.map_err(|_| {
            ApiError::new(500, "Cannot get random numbers from the operating system")
        })?;
        let id = uuid(u128::from_be_bytes(bits.expose()));
        let define = |all: &Catalog| definition.session(id, all, &mut locked(&self.checks));
        let session = self.directory.services.read(define)?;
        let lease = self.lease(session.lease_seconds()).await?;
        self.kv.txn(session.create_txn(lease.unwrap_or(LeaseId::NONE))).await?;
        Ok(Reply::json(&json!({ "ID": session.id })))
    }

    async fn renew(&self, id: &str) -> Result<Reply, ApiError> {
        if let Some((session, lease)) = self.ledger.read(|ledger| ledger.session(id))
            && (lease == LeaseId::NONE || self.kv.lease_keep_alive(lease).await?.1 > 0)
        {
            return Ok(Reply::json(&[session.to_json()]));
        }
        Err(ApiError::new(404, format!("Session id '{id}' not found")))
    }

    /// Returns when its keys are let go. Several may do this at a time.
    async fn end(&self, session: &Session) -> Result<(), ApiError> {
        if let Some((_, lease)) = self.ledger.read(|ledger| ledger.session(&session.id))
            && (lease == LeaseId::NONE || self.kv.lease_revoke(lease).await.is_err())
        {
            self.kv.txn(session.invalidate_txn()).await?;
        }
        // It takes no more keys, so each round leaves fewer, whoever wins it.
        loop {
            self.settle_ledger(ConsistencyMode::Consistent).await?;
            let delay = self.lease(self.ledger.read(|all| session.delay_seconds(all))).await?;
            match self.ledger.read(|ledger| session.cleanup_txn(ledger, delay)) {
                Some(step) => self.kv.txn(step).await?,
                None => return Ok(()),
            };
        }
    }

    async fn lease(&self, seconds: Option<i64>) -> Result<Option<LeaseId>, ApiError> {
        let Some(seconds) = seconds else { return Ok(None) };
        Ok(Some(self.kv.lease_grant(LeaseId::NONE, seconds).await?.1.id))
    }

    /// For ever. It sleeps until a session is lost.
    pub(super) async fn end_lost_sessions(&self) {
        loop {
            let seen = self.for_ledger.index(&KvScope::Sessions);
            let mortal = self.ledger.read(KvState::monitored_sessions);
            let is_other = |all: &KvState| (KvScope::Sessions.index(all) != seen).then_some(());
            let any_lost = |catalog: &Catalog| lost(&mortal, catalog).first().map(|_| ());
            tokio::select! {
                biased;
                () = self.directory.services.wait_for(any_lost), if !mortal.is_empty() => {}
                () = self.ledger.wait_for(is_other) => continue,
            }
            let leads = self.status().await.is_ok_and(|(own, status)| own.member == status.leader);
            if !leads || self.end_lost(&mortal).await.is_err() {
                sleep(PAUSE).await;
            }
        }
    }

    async fn end_lost(&self, mortal: &[(Arc<Session>, bool)]) -> Result<(), ApiError> {
        // The copy of the registry may be older than the sessions.
        self.settle_services(ConsistencyMode::Consistent).await?;
        let lost = self.directory.services.read(|catalog| lost(mortal, catalog));
        let endings: Vec<_> = lost.into_iter().map(|session| self.end(session)).collect();
        join_all(endings).await.into_iter().collect()
    }
}

/// The first that have ended, or must.
fn lost<'a>(mortal: &'a [(Arc<Session>, bool)], catalog: &Catalog) -> Vec<&'a Session> {
    let lost =
        mortal.iter().filter(|(session, has_ended)| *has_ended || !session.is_valid(catalog));
    lost.take(ENDED_AT_ONCE).map(|(session, _)| session.as_ref()).collect()
}

const ENDED_AT_ONCE: usize = 128;
/// While another node is to do it, or the store has no answer.
const PAUSE: Duration = Duration::from_millis(200);
/// About what one takes in an answer.
const SESSION_BYTES: usize = 512;
