//! Sessions, which hold keys. One ends in two steps: its sign of life goes, after which it can lock nothing;
//! then its keys are let go, and its record goes last. So any node can finish what another has begun.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use synod_base::{LeaseId, Revision};
use synod_registry::Catalog;
use synod_request::kv::{Change, KeyValue, PutRequest, TxnOp, TxnRequest};

use super::Ledger;
use super::entry::Hold;
use super::keys::{ALIVE, DELAYS, LOCKS, SESSIONS, VALUES, key};
use crate::consul::body::{Time, duration, seconds};
use crate::consul::services::{AGENT, CheckFinder, CheckPlace, NODES, SERF_HEALTH};
use crate::consul::{Failure, Reply};

/// The body of `session/create`.
#[derive(Debug, Default, Deserialize)]
#[serde(default)]
pub struct SessionDefinition {
    name: String,
    node: String,
    lock_delay: Option<Time>,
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

/// As JSON it is the record in the store.
#[derive(Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Session {
    /// A UUID.
    #[serde(skip)]
    pub id: String,
    /// It ends with this.
    pub node: String,
    name: String,
    lock_delay_ns: u64,
    deletes: bool,
    ttl: String,
    node_checks: Vec<String>,
    service_checks: Vec<ServiceCheck>,
    /// Where those checks are.
    bound_to: Vec<CheckPlace>,
    #[serde(skip)]
    created: Revision,
}

impl SessionDefinition {
    /// Refuses one whose node or checks are not there and well.
    pub fn session(
        self,
        id: String,
        catalog: &Catalog,
        finder: &mut CheckFinder,
    ) -> Result<Session, Failure> {
        self.validate()?;
        let lock_delay = match self.lock_delay {
            None => USUAL_DELAY,
            // Consul takes small numbers for seconds.
            Some(Time(small)) if small < Duration::from_micros(1) => small * 1_000_000_000,
            Some(Time(delay)) => delay,
        };
        let mut session = Session {
            id,
            node: if self.node.is_empty() { AGENT.to_owned() } else { self.node },
            name: self.name,
            lock_delay_ns: lock_delay.min(LONGEST_DELAY).as_nanos() as u64,
            deletes: self.behavior == "delete",
            ttl: self.ttl,
            node_checks: match (self.checks, self.node_checks) {
                (None, None) => vec![SERF_HEALTH.to_owned()],
                (old, new) => old.into_iter().chain(new).flatten().collect(),
            },
            service_checks: self.service_checks,
            ..Session::default()
        };
        if !session.holds(catalog) {
            return Err(Failure::new(500, "Missing node registration"));
        }
        let ids = session.node_checks.iter().chain(session.service_checks.iter().map(|c| &c.id));
        if ids.clone().count() > MOST_CHECKS {
            return Err(Failure::bad(format!("Session exceeds the limit of {MOST_CHECKS} checks")));
        }
        for id in ids.filter(|id| session.node != AGENT || *id != SERF_HEALTH) {
            let missing = || Failure::new(500, format!("Missing check '{id}' registration"));
            let place = finder.find(catalog, &session.node, id).ok_or_else(missing)?;
            if !place.is_well(catalog) {
                return Err(Failure::new(500, format!("Check '{id}' is in critical state")));
            }
            session.bound_to.push(place);
        }
        Ok(session)
    }

    fn validate(&self) -> Result<(), Failure> {
        if self.name.len() + self.ttl.len() > MOST_NAME_BYTES {
            return Err(Failure::bad(format!(
                "Session name exceeds the limit of {MOST_NAME_BYTES} bytes"
            )));
        }
        if !matches!(self.behavior.as_str(), "" | "release" | "delete") {
            return Err(Failure::bad(format!("Invalid Behavior setting '{}'", self.behavior)));
        }
        match duration(&self.ttl) {
            None if self.ttl.is_empty() => Ok(()),
            None => Err(Failure::bad(format!("Invalid Session TTL '{}'", self.ttl))),
            Some(ttl) if ttl.is_zero() || TTLS.contains(&ttl) => Ok(()),
            Some(ttl) => {
                let (nanos, bounds) = (ttl.as_nanos(), "must be between [10s=24h0m0s]");
                Err(Failure::new(500, format!("Invalid Session TTL '{nanos}', {bounds}")))
            }
        }
    }
}

impl Session {
    pub(super) fn read(id: &str, stored: &KeyValue) -> Option<Session> {
        let session = serde_json::from_slice(&stored.value).ok()?;
        Some(Session { id: id.to_owned(), created: stored.create_revision, ..session })
    }

    /// Twice its time to live, as in Consul: clients halve what they want because of that.
    #[must_use]
    pub fn lease_seconds(&self) -> Option<i64> {
        duration(&self.ttl).filter(|ttl| !ttl.is_zero()).map(|ttl| seconds(ttl * 2))
    }

    /// Makes it.
    #[must_use]
    pub fn beginning(&self, lease: LeaseId) -> TxnRequest {
        let record = Change::new().put(key(SESSIONS, &self.id), Reply::json(self).body);
        record.put_leased(key(ALIVE, &self.id), "", lease).into_txn()
    }

    /// Takes its sign of life away.
    #[must_use]
    pub fn ending(&self) -> TxnRequest {
        Change::new().delete(key(ALIVE, &self.id)).into_txn()
    }

    /// Whether the registry can end it.
    pub(super) fn is_bound(&self) -> bool {
        self.node != AGENT || !self.bound_to.is_empty()
    }

    /// Whether its node is there, and its checks are well.
    #[must_use]
    pub fn holds(&self, catalog: &Catalog) -> bool {
        (self.node == AGENT || catalog.instance(NODES, &self.node).is_some())
            && self.bound_to.iter().all(|place| place.is_well(catalog))
    }

    /// As it stands in answers.
    #[must_use]
    pub fn shown(&self) -> Value {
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

    /// For how long nobody may lock its keys after its end, if it has any.
    #[must_use]
    pub fn delay_seconds(&self, ledger: &Ledger) -> Option<i64> {
        let delay = Duration::from_nanos(self.lock_delay_ns).min(LONGEST_DELAY);
        self.keys(ledger).next().filter(|_| delay > NO_DELAY).map(|_| seconds(delay))
    }

    /// The next step after its end, with the lease of the delay; `None` when nothing of it is left.
    #[must_use]
    pub fn clearing(&self, ledger: &Ledger, delay: Option<LeaseId>) -> Option<TxnRequest> {
        ledger.sessions.get(&self.id)?;
        let (mut change, mut touches, mut names) = (Change::new(), Vec::new(), self.keys(ledger));
        for name in names.by_ref().take(KEYS_AT_ONCE) {
            let (hold, seen) = &ledger.holds[name];
            change = change.if_unchanged(key(LOCKS, name), *seen);
            if self.deletes || !ledger.values.contains_key(name) {
                change = change.delete(key(LOCKS, name)).delete(key(VALUES, name));
            } else {
                let free = Hold { index: hold.index, session: String::new() };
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

    fn keys<'a>(&self, ledger: &'a Ledger) -> impl Iterator<Item = &'a Bytes> {
        let from = ledger.held.range((self.id.clone(), Bytes::new())..);
        from.take_while(|(session, _)| *session == self.id).map(|(_, name)| name)
    }
}

const TTLS: std::ops::RangeInclusive<Duration> = Duration::from_secs(10)..=Duration::from_hours(24);
const USUAL_DELAY: Duration = Duration::from_secs(15);
const LONGEST_DELAY: Duration = Duration::from_secs(60);
/// Go's client cannot say zero, so its users say this.
const NO_DELAY: Duration = Duration::from_millis(1);
const MOST_CHECKS: usize = 32;
const MOST_NAME_BYTES: usize = 4096;
/// With three writes each they fit one transaction.
const KEYS_AT_ONCE: usize = 32;
