//! An instance as the registry knows it: what was said of it, and how it is.

use std::collections::{BTreeMap, BTreeSet};

use serde::{Deserialize, Serialize};
use synod_base::{LeaseId, Revision};
use synod_request::kv::KeyValue;

use crate::check::{Check, Probe, Status, Verdict};
use crate::instance::Instance;
use crate::keys;

/// A registered instance. As JSON it is the record in the store.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
#[serde(default)]
pub struct Listed {
    /// What was said of it.
    pub instance: Instance,
    /// Why it is to get no new calls, if so.
    #[serde(skip_serializing_if = "Option::is_none")]
    pub draining: Option<String>,
    /// By check.
    #[serde(skip_serializing_if = "BTreeMap::is_empty")]
    pub(crate) verdicts: BTreeMap<String, Verdict>,
    /// Checks whose last report still holds.
    #[serde(skip)]
    pub(crate) pulses: BTreeSet<String>,
    /// When it was registered.
    #[serde(skip)]
    pub created: Revision,
    /// When its record was last written.
    #[serde(skip)]
    pub modified: Revision,
    /// It goes with this, if it is one.
    #[serde(skip)]
    pub lease: LeaseId,
}

impl Listed {
    /// `None` for what is no record of the instance that its key names. Who may write one service cannot so
    /// speak for another.
    pub(crate) fn read(found: &KeyValue) -> Option<Listed> {
        let listed: Listed = serde_json::from_slice(&found.value).ok()?;
        let instance = &listed.instance;
        let fits = keys::instance(&instance.service, &instance.id) == found.key;
        let (created, modified) = (found.create_revision, found.mod_revision);
        (fits && instance.validate().is_ok()).then_some(Listed {
            created,
            modified,
            lease: found.lease,
            ..listed
        })
    }

    /// How one of its checks is, and why.
    #[must_use]
    pub fn state_of(&self, check: &Check) -> (Status, &str) {
        let is_silent =
            matches!(check.probe, Probe::Ttl { .. }) && !self.pulses.contains(&check.id);
        match self.verdicts.get(&check.id) {
            Some(_) if is_silent => (Status::Critical, "TTL expired"),
            Some(verdict) => (verdict.status, &verdict.output),
            None if is_silent => (Status::Critical, ""),
            None => (check.initial, ""),
        }
    }

    /// The worst of its checks.
    #[must_use]
    pub fn status(&self) -> Status {
        let all = self.instance.checks.iter().map(|check| self.state_of(check).0);
        all.max().unwrap_or(Status::Passing)
    }

    /// Whether new calls may go there.
    #[must_use]
    pub fn takes_calls(&self) -> bool {
        self.draining.is_none() && self.status() != Status::Critical
    }
}
