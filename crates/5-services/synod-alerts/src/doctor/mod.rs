//! What is wrong with a cluster now and what to do about it, from what somebody has asked of it.
//!
//! Nodes are judged by their metrics (`nodes.rs`), which they give without a leader and without a password.
//! What runs on them is in `work.rs`.

mod nodes;
mod work;

use std::collections::BTreeMap;
use std::sync::Arc;

use serde::Serialize;
use synod_registry::{RouterNote, Service};
use synod_request::Member;

use crate::board::Board;
use crate::page::Page;

/// All that was found out about a cluster.
#[derive(Debug, Default)]
pub struct Examination {
    /// The members; if nobody tells them, the endpoints that were given.
    pub nodes: Vec<Examined>,
    /// The registry.
    pub services: BTreeMap<String, Arc<Service>>,
    /// Ids of instances whose drain did not end while it was watched, and who still uses them.
    pub drains: Vec<(String, Vec<String>)>,
    /// What the nodes say as routers.
    pub routers: Vec<RouterNote>,
    /// Queues that have dead tasks, and how many.
    pub dead_tasks: Vec<(String, u64)>,
    /// The alerts.
    pub board: Board,
    /// What could not be looked at, and why.
    pub unseen: Vec<(&'static str, String)>,
}

/// One node.
#[derive(Debug)]
pub struct Examined {
    /// Where it was asked; empty if it has never said where it listens.
    pub endpoint: String,
    /// Who it is, if anybody has told.
    pub member: Option<Member>,
    /// Its metrics, and the same again a second after all nodes had given theirs; or why there are none.
    pub pages: Result<[Page; 2], String>,
}

/// Something that an operator should know.
#[derive(Clone, PartialEq, Eq, Debug, Serialize)]
pub struct Finding {
    /// False for what is worth knowing of a cluster that is well.
    pub is_problem: bool,
    /// What is so.
    pub what: String,
    /// What to do.
    pub advice: String,
}

impl Examined {
    /// Whether it answers, and knows a leader.
    #[must_use]
    pub fn has_leader(&self) -> bool {
        self.pages.as_ref().is_ok_and(|[_, page]| page.says("etcd_server_has_leader"))
    }
}

impl Examination {
    /// The answer; or it is noted that this could not be looked at.
    pub fn seen<T>(&mut self, what: &'static str, answer: Result<T, String>) -> Option<T> {
        answer.map_err(|why| self.unseen.push((what, why))).ok()
    }

    /// Problems first, and among them causes before what follows from them.
    #[must_use]
    pub fn findings(&self) -> Vec<Finding> {
        let mut findings = nodes::findings(&self.nodes);
        findings.extend(work::findings(self));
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
