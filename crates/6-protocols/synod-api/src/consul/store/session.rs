//! Sessions, which hold locks on keys.
//!
//! A session ends in two steps. First its `alive` key is deleted, after which it cannot acquire locks. Then
//! its locks are released, and its record is deleted last, so any node can finish an interrupted cleanup.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_base::{LeaseId, Revision};
use synod_registry::Catalog;
use synod_request::kv::{Change, KeyValue, PutRequest, TxnOp, TxnRequest};

use super::KvState;
use super::entry::LockState;
use super::keys::{ALIVE, DELAYS, LOCKS, SESSIONS, VALUES, key};
use crate::consul::body::{GoDuration, duration, seconds};
use crate::consul::services::{AGENT, CheckFinder, CheckLocation, IsTeam, NODES, SERF_HEALTH};
use crate::consul::{ApiError, Reply, ensure_default_tenancy};

/// The body of `session/create`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct SessionDefinition {
    namespace: String,
    partition: String,
    name: String,
    node: String,
    lock_delay: Option<GoDuration>,
    behavior: String,
    ttl: String,
    checks: Option<Vec<String>>,
    node_checks: Option<Vec<String>>,
    service_checks: Vec<ServiceCheck>,
}

#[derive(Debug, Serialize, Deserialize)]
struct ServiceCheck {
    #[serde(rename = "ID")]
    id: String,
}

/// A session. Its JSON form is the stored record.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Session {
    /// A UUID, stored in the key.
    #[serde(skip)]
    pub id: String,
    /// Deregistering this node invalidates the session.
    pub node: String,
    name: String,
    lock_delay_ns: u64,
    deletes: bool,
    ttl: String,
    node_checks: Vec<String>,
    service_checks: Vec<ServiceCheck>,
    /// The resolved node and service checks.
    bound_to: Vec<CheckLocation>,
    /// The team of its creator, whose members may use it. Teams exist only from format 6.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub team: Option<String>,
    #[serde(skip)]
    created: Revision,
}

impl SessionDefinition {
    /// Builds the session. Fails if its node or a check is missing, or a check is critical.
    pub fn session(
        self,
        id: String,
        catalog: &Catalog,
        finder: &mut CheckFinder,
        is_team: IsTeam<'_>,
    ) -> Result<Session, ApiError> {
        ensure_default_tenancy(&[&self.namespace, &self.partition])?;
        self.validate()?;
        let lock_delay = match self.lock_delay {
            None => DEFAULT_DELAY,
            // Consul interprets small numbers as seconds.
            Some(GoDuration(small)) if small < Duration::from_micros(1) => small * 1_000_000_000,
            Some(GoDuration(delay)) => delay,
        };
        let mut session = Session {
            id,
            node: if self.node.is_empty() { AGENT.to_owned() } else { self.node },
            name: self.name,
            lock_delay_ns: lock_delay.min(MAX_DELAY).as_nanos() as u64,
            deletes: self.behavior == "delete",
            ttl: self.ttl,
            node_checks: match (self.checks, self.node_checks) {
                (None, None) => vec![SERF_HEALTH.to_owned()],
                (old, new) => old.into_iter().chain(new).flatten().collect(),
            },
            service_checks: self.service_checks,
            ..Session::default()
        };
        if !session.is_valid(catalog) {
            return Err(ApiError::new(500, "Missing node registration"));
        }
        let ids = session.node_checks.iter().chain(session.service_checks.iter().map(|c| &c.id));
        if ids.clone().count() > MAX_CHECKS {
            return Err(ApiError::bad_request(format!(
                "Session exceeds the limit of {MAX_CHECKS} checks"
            )));
        }
        for id in ids.filter(|id| session.node != AGENT || *id != SERF_HEALTH) {
            let missing = || ApiError::new(500, format!("Missing check '{id}' registration"));
            let location = finder.find(catalog, &session.node, id, is_team).ok_or_else(missing)?;
            if !location.is_healthy(catalog) {
                return Err(ApiError::new(500, format!("Check '{id}' is in critical state")));
            }
            session.bound_to.push(location);
        }
        Ok(session)
    }

    fn validate(&self) -> Result<(), ApiError> {
        if self.name.len() + self.ttl.len() > MAX_NAME_BYTES {
            return Err(ApiError::bad_request(format!(
                "Session name exceeds the limit of {MAX_NAME_BYTES} bytes"
            )));
        }
        if !matches!(self.behavior.as_str(), "" | "release" | "delete") {
            return Err(ApiError::bad_request(format!(
                "Invalid Behavior setting '{}'",
                self.behavior
            )));
        }
        match duration(&self.ttl) {
            None if self.ttl.is_empty() => Ok(()),
            None => Err(ApiError::bad_request(format!("Invalid Session TTL '{}'", self.ttl))),
            Some(ttl) if ttl.is_zero() || TTLS.contains(&ttl) => Ok(()),
            Some(ttl) => {
                let (nanos, bounds) = (ttl.as_nanos(), "must be between [10s=24h0m0s]");
                Err(ApiError::new(500, format!("Invalid Session TTL '{nanos}', {bounds}")))
            }
        }
    }
}

impl Session {
    /// Decodes one of the records in [`keys::sessions`](super::keys::sessions).
    #[must_use]
    pub fn decode(stored: &KeyValue) -> Option<Session> {
        Session::read(std::str::from_utf8(stored.key.strip_prefix(SESSIONS)?).ok()?, stored)
    }

    pub(super) fn read(id: &str, stored: &KeyValue) -> Option<Session> {
        let session = serde_json::from_slice(&stored.value).ok()?;
        Some(Session { id: id.to_owned(), created: stored.create_revision, ..session })
    }

    /// The lease's TTL: twice the session's, as in Consul, whose clients halve their TTL to compensate.
    #[must_use]
    pub fn lease_seconds(&self) -> Option<i64> {
        duration(&self.ttl).filter(|ttl| !ttl.is_zero()).map(|ttl| seconds(ttl * 2))
    }

    /// The transaction that stores the session.
    #[must_use]
    pub fn create_txn(&self, lease: LeaseId) -> TxnRequest {
        let record = Change::new().put(key(SESSIONS, &self.id), Reply::json(self).body);
        record.put_leased(key(ALIVE, &self.id), "", lease).into_txn()
    }

    /// The transaction that deletes the session's `alive` key.
    #[must_use]
    pub fn invalidate_txn(&self) -> TxnRequest {
        Change::new().delete(key(ALIVE, &self.id)).into_txn()
    }

    /// Whether a change in the registry can invalidate it.
    pub(super) fn is_bound(&self) -> bool {
        self.node != AGENT || !self.bound_to.is_empty()
    }

    /// Whether its node exists and all its checks are healthy.
    #[must_use]
    pub fn is_valid(&self, catalog: &Catalog) -> bool {
        (self.node == AGENT || catalog.instance(NODES, &self.node).is_some())
            && self.bound_to.iter().all(|location| location.is_healthy(catalog))
    }

    /// The session's representation in responses.
    #[must_use]
    pub fn to_json(&self) -> Value {
        json!({
            "ID": self.id,
            "Name": self.name,
            "Node": self.node,
            "LockDelay": self.lock_delay_ns,
            "Behavior": if self.deletes { "delete" } else { "release" },
            "TTL": self.ttl,
            "NodeChecks": self.node_checks,
            "ServiceChecks": self.service_checks.first().map(|_| &self.service_checks),
            "CreateIndex": self.created.0,
            "ModifyIndex": self.created.0,
        })
    }

    /// The lock delay after invalidation; `None` if it has no delay or holds no locks.
    #[must_use]
    pub fn delay_seconds(&self, state: &KvState) -> Option<i64> {
        let delay = Duration::from_nanos(self.lock_delay_ns).min(MAX_DELAY);
        self.keys(state).next().filter(|_| delay > NO_DELAY).map(|_| seconds(delay))
    }

    /// The next transaction that releases an invalid session's locks; `None` when cleanup is complete.
    /// `delay` is the lease for the lock delay.
    #[must_use]
    pub fn cleanup_txn(&self, state: &KvState, delay: Option<LeaseId>) -> Option<TxnRequest> {
        state.sessions.get(&self.id)?;
        let (mut change, mut touches, mut names) = (Change::new(), Vec::new(), self.keys(state));
        for name in names.by_ref().take(KEYS_PER_TXN) {
            let (lock, seen) = &state.locks[name];
            change = change.if_unchanged(key(LOCKS, name), *seen);
            if self.deletes || !state.values.contains_key(name) {
                change = change.delete(key(LOCKS, name)).delete(key(VALUES, name));
            } else {
                let free = LockState { index: lock.index, session: String::new() };
                change = change.put(key(LOCKS, name), free.stored());
                let (key, ignore_value) = (key(VALUES, name), true);
                touches.push(TxnOp::Put(PutRequest { key, ignore_value, ..Default::default() }));
            }
            if let Some(lease) = delay {
                change = change.put_leased(key(DELAYS, name), "", lease);
            }
        }
        if names.next().is_none() {
            change = change.delete(key(SESSIONS, &self.id));
        }
        let mut step = change.into_txn();
        step.success.extend(touches);
        Some(step)
    }

    fn keys<'a>(&self, state: &'a KvState) -> impl Iterator<Item = &'a Bytes> {
        let from = state.held.range((self.id.clone(), Bytes::new())..);
        from.take_while(|(session, _)| *session == self.id).map(|(_, name)| name)
    }
}

const TTLS: std::ops::RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_hours(24);
const DEFAULT_DELAY: Duration = Duration::from_secs(15);
const MAX_DELAY: Duration = Duration::from_secs(60);
/// The Go client cannot send zero, so its users send this instead.
const NO_DELAY: Duration = Duration::from_millis(1);
const MAX_CHECKS: usize = 32;
const MAX_NAME_BYTES: usize = 4096;
/// With three writes each they fit one transaction.
const KEYS_PER_TXN: usize = 32;
