//! [`Statuses`]: reports the reconciler's steps and operations to the node's supervisor.
//!
//! An operation's failures add up over its attempts. They are forgotten with the first round that no longer
//! plans it, and with the leadership.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_base::NodeId;
use synod_client::background::{LoopStatus, Panic};

use super::Target;
use super::planner::Operation;
use crate::error::TableError;
use crate::overview::Overview;

pub(super) struct Statuses {
    pub round: LoopStatus,
    pub placement: LoopStatus,
    pub replacement: LoopStatus,
    pub purges: LoopStatus,
    pub drafts: LoopStatus,
    pub reassignments: LoopStatus,
    pub scrub: LoopStatus,
    operations: BTreeMap<Target, Arc<LoopStatus>>,
    /// In this round.
    planned: BTreeSet<Target>,
    /// Names members that are down or full, which an operation sees only as a timeout.
    obstacles: String,
    /// A member with room is receiving a replica.
    is_copying: bool,
}

/// One attempt at an operation.
pub(super) struct Attempt {
    status: Arc<LoopStatus>,
    /// Reports the attempt if it hangs.
    _running: LoopStatus,
    action: String,
    obstacles: String,
    may_wait_for_copy: bool,
}

impl Default for Statuses {
    fn default() -> Self {
        Statuses {
            round: LoopStatus::new("reconciler"),
            placement: LoopStatus::new("placement"),
            replacement: LoopStatus::new("member-replacement"),
            purges: LoopStatus::new("purges"),
            drafts: LoopStatus::new("draft-removal"),
            reassignments: LoopStatus::new("reassignments"),
            scrub: LoopStatus::new("replica-scrub"),
            operations: BTreeMap::new(),
            planned: BTreeSet::new(),
            obstacles: String::new(),
            is_copying: false,
        }
    }
}

impl Statuses {
    pub fn start_round(&mut self, overview: &Overview) {
        let obstacle = |node: NodeId| match overview.survey(node) {
            None => Some("is down"),
            Some(host) => host.is_full.then_some("is out of space"),
        };
        let named = overview.members.iter().filter_map(|member| {
            obstacle(member.id).map(|what| format!("; {} {what}", overview.name(member.id)))
        });
        self.obstacles = named.take(MAX_NAMED_MEMBERS).collect();
        self.is_copying = overview.group_statuses().values().any(|own| {
            own.report.leads && own.report.learners.iter().any(|node| obstacle(*node).is_none())
        });
    }

    pub fn on_planned(&mut self, target: &Target) {
        self.planned.insert(target.clone());
    }

    pub fn attempt(&mut self, target: &Target, operation: &Operation) -> Attempt {
        let new = || Arc::new(LoopStatus::new("table-operations"));
        let status = self.operations.entry(target.clone()).or_insert_with(new).clone();
        Attempt {
            _running: status.long_attempt(),
            status,
            action: describe(operation),
            obstacles: self.obstacles.clone(),
            may_wait_for_copy: self.is_copying
                && matches!(target, Target::Group(_) | Target::Table(_)),
        }
    }

    pub fn end_round(&mut self, is_running: impl Fn(&Target) -> bool) {
        let planned = std::mem::take(&mut self.planned);
        self.operations.retain(|target, _| planned.contains(target) || is_running(target));
    }
}

impl Attempt {
    /// Returns whether it has succeeded.
    pub fn end(self, result: Result<Result<(), TableError>, Panic>) -> bool {
        let Attempt { status, action, obstacles, may_wait_for_copy, .. } = self;
        match &result {
            Ok(Ok(())) => status.succeed(),
            Ok(Err(TableError::Unavailable(why) | TableError::Unknown(why))) => {
                let error = format!("cannot {action}: {why}{obstacles}");
                match may_wait_for_copy {
                    true => status.fail_after(COPY_GRACE, error),
                    false => status.fail(error),
                }
            }
            Ok(Err(error)) => status.fail(format!("cannot {action}: {error}{obstacles}")),
            Err(panic) => status.fail_now(format!("the attempt to {action} {panic}")),
        }
        matches!(result, Ok(Ok(())))
    }
}

fn describe(operation: &Operation) -> String {
    match operation {
        Operation::Finish(table) => format!("finish creating, splitting or merging table {table}"),
        Operation::Mark(table) => format!("finish deleting or undeleting table {table}"),
        Operation::UpdateIndexes(table) => format!("build or remove the indexes of table {table}"),
        Operation::Reconfigure { table, group, .. } => {
            format!("move group {group} of table {table}")
        }
        Operation::SetConsensus { table, group, .. } => {
            format!("change the protocol of group {group} of table {table}")
        }
        Operation::Rebuild { table, group, .. } => {
            format!("rebuild a replica of group {group} of table {table}")
        }
        Operation::RemoveReplicas(node, _) => format!("delete unused replicas on member {node}"),
        Operation::Retire(_) => "delete unused partitions".into(),
        Operation::ResolveTxn { table, .. } => format!("resolve a transaction of table {table}"),
        Operation::Split { table, group, .. } => format!("split group {group} of table {table}"),
        Operation::Merge { table, .. } => format!("merge two partitions of table {table}"),
    }
}

/// An attempt times out after seconds, while the copy of a large partition continues.
const COPY_GRACE: Duration = Duration::from_mins(30);
const MAX_NAMED_MEMBERS: usize = 5;
