//! Creates, renews and destroys sessions. The leader ends those that expire or lose their check or node.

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
use synod_base::{LeaseId, lock};
use synod_client::Kv;
use synod_client::background::LoopStatus;
use synod_client::session::grant_control_lease;
use synod_client::single_node::while_leader;
use synod_registry::Catalog;
use synod_state::auth::Access;
use tokio::time::sleep;

use super::call::Call;
use super::{Consul, to_response};

impl Consul {
    pub(super) async fn session(
        &self,
        call: &Call,
        what: SessionCall,
    ) -> Result<Response, ApiError> {
        let mut limited_to = None;
        if !matches!(what, SessionCall::Info(_) | SessionCall::List(_)) {
            self.catch_up_kv(ConsistencyMode::Consistent).await?;
            limited_to = self.limit_sessions(call, Access::Write).await?;
        }
        let find = |id: &str| {
            let found = self.kv_state.read(|kv_state| kv_state.session(id));
            found.filter(|(session, _)| is_within(&limited_to, session))
        };
        match what {
            SessionCall::Create => {
                let team = self.users.borrow().team_of(&call.who).map(String::from);
                self.create(decode_ignoring_unknown(&call.body)?, team).await.map(to_response)
            }
            SessionCall::Renew(id) => self.renew(&id, find(&id)).await.map(to_response),
            SessionCall::Destroy(id) => {
                if let Some((session, _)) = find(&id) {
                    self.end(&session).await?;
                }
                Ok(to_response(Reply::json(&true)))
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

    /// The team to whose sessions the caller is limited; `None` if it has this access to all of them.
    async fn limit_sessions(
        &self,
        call: &Call,
        access: Access,
    ) -> Result<Option<String>, ApiError> {
        let Err(refusal) = call.may(access, keys::sessions()).await else { return Ok(None) };
        let team = self.users.borrow().team_of(&call.who).map(String::from);
        if team.is_some() && refusal.status == 403 { Ok(team) } else { Err(refusal) }
    }

    async fn show(
        &self,
        call: &Call,
        choose: impl FnOnce(&KvState) -> Vec<Arc<Session>>,
    ) -> Result<Response, ApiError> {
        let may_read = || self.limit_sessions(call, Access::Read);
        let (freshness, limited_to) = self.wait_for_kv(call, &KvScope::Sessions, may_read).await?;
        let (index, mut chosen) =
            (self.kv_queries.index(&KvScope::Sessions), self.kv_state.read(choose));
        chosen.retain(|session| is_within(&limited_to, session));
        let bytes = chosen.len() * SESSION_BYTES;
        let make = move || Ok(Reply::json(&Vec::from_iter(chosen.iter().map(|one| one.to_json()))));
        Ok(self.read_response(self.answers.make(bytes, make).await?, index, freshness))
    }

    async fn create(
        &self,
        definition: SessionDefinition,
        team: Option<String>,
    ) -> Result<Reply, ApiError> {
        self.catch_up_services(ConsistencyMode::Consistent).await?;
        let bits = generate(&SystemRandom::new());
        let bits = bits.map_err(|_| {
            ApiError::new(500, "Cannot get random numbers from the operating system")
        })?;
        let id = uuid(u128::from_be_bytes(bits.expose()));
        let define = |all: &Catalog| {
            definition.session(id, all, &mut lock(&self.checks), &|name| self.is_team(name))
        };
        let mut session = self.directory.services.read(define)?;
        session.team = team;
        let lease = self.lease(session.lease_seconds()).await?;
        self.kv.txn(session.create_txn(lease.unwrap_or(LeaseId::NONE))).await?;
        Ok(Reply::json(&json!({ "ID": session.id })))
    }

    async fn renew(
        &self,
        id: &str,
        found: Option<(Arc<Session>, LeaseId)>,
    ) -> Result<Reply, ApiError> {
        if let Some((session, lease)) = found
            && (lease == LeaseId::NONE || self.kv.lease_keep_alive(lease).await?.1 > 0)
        {
            return Ok(Reply::json(&[session.to_json()]));
        }
        Err(ApiError::new(404, format!("Session id '{id}' not found")))
    }

    /// Returns when its keys are let go. Several may do this at a time.
    async fn end(&self, session: &Session) -> Result<(), ApiError> {
        if let Some((_, lease)) = self.kv_state.read(|kv_state| kv_state.session(&session.id))
            && (lease == LeaseId::NONE || self.kv.lease_revoke(lease).await.is_err())
        {
            self.kv.txn(session.invalidate_txn()).await?;
        }
        // It takes no more keys, so each round leaves fewer, whoever wins it.
        loop {
            self.catch_up_kv(ConsistencyMode::Consistent).await?;
            let delay = match self.kv_state.read(|all| session.delay_seconds(all)) {
                Some(seconds) => Some(grant_control_lease(&self.kv, seconds).await?.id),
                None => None,
            };
            match self.kv_state.read(|kv_state| session.cleanup_txn(kv_state, delay)) {
                Some(step) => self.kv.txn(step).await?,
                None => return Ok(()),
            };
        }
    }

    async fn lease(&self, seconds: Option<i64>) -> Result<Option<LeaseId>, ApiError> {
        let Some(seconds) = seconds else { return Ok(None) };
        Ok(Some(self.kv.lease_grant(LeaseId::NONE, seconds).await?.1.id))
    }

    /// Runs forever. A node does nothing until a session can be lost.
    pub(super) async fn end_lost_sessions(&self) {
        loop {
            self.kv_state.wait_for(|all| all.monitored_sessions().first().map(drop)).await;
            while_leader(self.kv.node(), Box::pin(self.monitor_sessions())).await;
        }
    }

    async fn monitor_sessions(&self) {
        let status = LoopStatus::new("consul-sessions");
        loop {
            let seen = self.kv_queries.index(&KvScope::Sessions);
            let mortal = self.kv_state.read(KvState::monitored_sessions);
            let is_other = |all: &KvState| (KvScope::Sessions.index(all) != seen).then_some(());
            let any_lost = |catalog: &Catalog| lost(&mortal, catalog).first().map(|_| ());
            if self.directory.services.read(any_lost).is_none() {
                status.succeed();
            }
            tokio::select! {
                biased;
                () = self.directory.services.wait_for(any_lost), if !mortal.is_empty() => {}
                () = self.kv_state.wait_for(is_other) => continue,
            }
            let _attempt = status.long_attempt();
            if status.record(self.end_lost(&mortal).await.map_err(|error| error.reason)).is_none() {
                sleep(PAUSE).await;
            }
        }
    }

    async fn end_lost(&self, mortal: &[(Arc<Session>, bool)]) -> Result<(), ApiError> {
        // The copy of the registry may be older than the sessions.
        self.catch_up_services(ConsistencyMode::Consistent).await?;
        let lost = self.directory.services.read(|catalog| lost(mortal, catalog));
        let endings: Vec<_> = lost.into_iter().map(|session| self.end(session)).collect();
        join_all(endings).await.into_iter().collect()
    }
}

fn is_within(limited_to: &Option<String>, session: &Session) -> bool {
    limited_to.is_none() || session.team == *limited_to
}

/// The first that have ended, or must.
fn lost<'a>(mortal: &'a [(Arc<Session>, bool)], catalog: &Catalog) -> Vec<&'a Session> {
    let lost =
        mortal.iter().filter(|(session, has_ended)| *has_ended || !session.is_valid(catalog));
    lost.take(END_BATCH_SIZE).map(|(session, _)| session.as_ref()).collect()
}

const END_BATCH_SIZE: usize = 128;
/// While the store has no answer.
const PAUSE: Duration = Duration::from_millis(200);
/// About what one takes in an answer.
const SESSION_BYTES: usize = 512;
