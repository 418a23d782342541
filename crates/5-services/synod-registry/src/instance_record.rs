//! The stored record of an instance: its definition, health and drain state.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_base::{LeaseId, Revision};
use synod_request::kv::KeyValue;

use crate::check::{Check, CheckResult, Probe, Status};
use crate::instance::Instance;
use crate::keys;

/// A registered instance. As JSON it is the record in the store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct InstanceRecord {
    /// The definition as registered.
    pub instance: Instance,
    /// The reason, if the instance is being drained.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draining: Option<String>,
    /// Keyed by check ID.
    #[serde(rename = "verdicts", skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) results: BTreeMap<String, CheckResult>,
    /// The TTL checks whose last report has not expired.
    #[serde(skip)]
    pub(crate) heartbeats: BTreeSet<String>,
    /// When it was registered.
    #[serde(skip)]
    pub created: Revision,
    /// When its record was last written.
    #[serde(skip)]
    pub modified: Revision,
    /// The record expires with this lease; `LeaseId::NONE` if it is permanent.
    #[serde(skip)]
    pub lease: LeaseId,
}

impl InstanceRecord {
    /// Returns `None` unless the value is a valid record of the instance that the key names. Otherwise,
    /// write access to one service would allow registering instances of another.
    pub(crate) fn read(found: &KeyValue) -> Option<InstanceRecord> {
        let record: InstanceRecord = serde_json::from_slice(&found.value).ok()?;
        let instance = &record.instance;
        let fits = keys::instance(&instance.service, &instance.id) == found.key;
        let (created, modified) = (found.create_revision, found.mod_revision);
        (fits && instance.validate().is_ok()).then_some(InstanceRecord {
            created,
            modified,
            lease: found.lease,
            ..record
        })
    }

    /// The status and output of one of its checks.
    #[must_use]
    pub fn state_of(&self, check: &Check) -> (Status, &str) {
        let is_expired =
            matches!(check.probe, Probe::Ttl { .. }) && !self.heartbeats.contains(&check.id);
        match self.results.get(&check.id) {
            Some(_) if is_expired => (Status::Critical, "TTL expired"),
            Some(result) => (result.status, &result.output),
            None if is_expired => (Status::Critical, ""),
            None => (check.initial, ""),
        }
    }

    /// The worst status among its checks.
    #[must_use]
    pub fn status(&self) -> Status {
        let all = self.instance.checks.iter().map(|check| self.state_of(check).0);
        all.max().unwrap_or(Status::Passing)
    }

    /// Whether the instance may receive new calls.
    #[must_use]
    pub fn is_routable(&self) -> bool {
        self.draining.is_none() && self.status() != Status::Critical
    }
}
