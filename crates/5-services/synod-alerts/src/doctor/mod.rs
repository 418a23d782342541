//! The analysis behind `synod doctor`: turns data collected from a cluster into findings with advice.
//!
//! `nodes.rs` checks the nodes' metrics, which are available without a leader or a password. `workloads.rs`
//! checks services, task queues and alerts.

mod backup_files;
mod clocks;
mod nodes;
mod saturation;
mod security;
mod slow_nodes;
mod workloads;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::{Deserialize, Serialize};
use synod_registry::{RouterStatus, Service};
use synod_request::Member;

use crate::overview::Overview;
use crate::scrape::Scrape;

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::{Examination, Examined};
#[doc(hidden)]
pub use saturation::{StageLoad, stage_loads};

/// The data collected from a cluster.
#[derive(Debug, Default)]
pub struct Diagnostics {
    /// The members, or the configured endpoints if the member list is unavailable.
    pub nodes: Vec<NodeDiagnostics>,
    pub services: BTreeMap<String, Arc<Service>>,
    /// The IDs of instances whose drain did not finish during collection, and the routers that use them.
    pub drains: Vec<(String, Vec<String>)>,
    /// The router status that each node publishes.
    pub routers: Vec<RouterStatus>,
    /// Queues that have dead tasks, and how many.
    pub dead_tasks: Vec<(String, u64)>,
    pub board: Overview,
    /// What could not be collected, and the error.
    pub unseen: Vec<(&'static str, String)>,
}

/// The data collected from one node.
#[derive(Debug)]
pub struct NodeDiagnostics {
    /// Empty if the member has never published a client URL.
    pub endpoint: String,
    /// `None` if the member list is unavailable.
    pub member: Option<Member>,
    /// Two scrapes, the second taken a second after all nodes returned the first; or the error.
    pub pages: Result<[Scrape; 2], String>,
}

/// Something that an operator should know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct Finding {
    /// False for an informational note about a healthy cluster.
    pub is_problem: bool,
    /// The observation, in full sentences.
    pub what: String,
    /// The recommended action.
    pub advice: String,
}

impl NodeDiagnostics {
    /// Whether the node is reachable and knows a leader.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.pages.as_ref().is_ok_and(|[_, scrape]| scrape.is_set("etcd_server_has_leader"))
    }
}

impl Diagnostics {
    /// Returns the value, or records that `what` could not be collected.
    pub fn record_error<T>(&mut self, what: &'static str, answer: Result<T, String>) -> Option<T> {
        answer.map_err(|why| self.unseen.push((what, why))).ok()
    }

    /// Analyzes the data. Problems come before notes, and causes before their symptoms.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = nodes::findings(&self.nodes);
        findings.extend(workloads::findings(self));
        findings.sort_by_key(|finding| !finding.is_problem);
        findings
    }
}

fn problem(what: impl Into<String>, advice: impl Into<String>) -> Finding {
    Finding { is_problem: true, what: what.into(), advice: advice.into() }
}

fn note(what: impl Into<String>, advice: impl Into<String>) -> Finding {
    Finding { is_problem: false, ..problem(what, advice) }
}
