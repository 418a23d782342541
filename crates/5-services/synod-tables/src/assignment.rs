//! The replicas of topics as Kafka's clients see and assign them.
//!
//! A partition's first `factor` nodes are *listed*. An even factor has one further, unlisted replica. An
//! operator's assignment pins the partition, and the reconciler moves it like any other.
//!
//! Placement reads only the table's record, whose `replicas` is the largest factor of its partitions. What
//! released versions could not decode there is in a [`ManualAssignments`] record.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::{GroupId, NodeId, wire};
use synod_request::Member;
use thiserror::Error;

use crate::catalog::{Catalog, Ledger, MAX_REPLICAS};
use crate::error::TableError;
use crate::overview::GroupStatus;
use crate::placement::{Host, ring_of};
use crate::ring::{Ring, position_of};
use crate::router::records::Records;
use crate::table::{Partition, Table};

/// Where a partition of a topic belongs.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Assignment {
    /// The preferred leader first.
    pub nodes: Vec<NodeId>,
    factor: u32,
    is_manual: bool,
    /// While a reassignment is in progress: what its cancellation restores.
    pub previous: Option<Box<Assignment>>,
}

/// An operator's request for one partition.
#[derive(Clone, Debug)]
pub struct Reassignment {
    pub group: GroupId,
    /// `None` cancels the reassignment in progress.
    pub replicas: Option<Vec<NodeId>>,
}

/// Why a partition keeps its assignment.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum AssignmentError {
    #[error("a partition must have 1 to {MAX_REPLICAS} replicas, on different brokers")]
    InvalidList,
    #[error(
        "one of the brokers takes no replicas: it is drained, has the weight 0, or has never started"
    )]
    NotAHost,
    #[error("the partition does not exist")]
    NoSuchPartition,
    #[error("no reassignment of this partition is in progress")]
    NotInProgress,
}

/// What the catalog says about the replicas of topics, besides their tables.
#[derive(Debug, Default)]
pub struct TopicLayout {
    /// It has only the nodes' placement settings.
    sites: Catalog,
    manual: BTreeMap<String, ManualAssignments>,
    /// The IDs of the deleted topics and tables that are kept.
    pub deleted: BTreeSet<GroupId>,
}

/// The factor and the previous assignment of those partitions of a topic that have a smaller factor than
/// their table, or are being reassigned. An entry counts only while its partition is pinned.
pub(crate) type ManualAssignments = BTreeMap<GroupId, (u32, Option<Box<Assignment>>)>;

/// The number of replicas for Kafka's replication factor. Two replicas would have no majority after one
/// failure, and four none after two.
#[must_use]
pub fn replicas_for_factor(factor: usize) -> usize {
    factor + usize::from(factor.is_multiple_of(2))
}

/// Checks the replicas that an operator has chosen for a partition.
pub fn check_replica_list(nodes: &[NodeId], hosts: &[Host]) -> Result<(), AssignmentError> {
    let is_distinct = BTreeSet::from_iter(nodes).len() == nodes.len();
    if !is_distinct || !(1..=MAX_REPLICAS as usize).contains(&nodes.len()) {
        return Err(AssignmentError::InvalidList);
    }
    let are_hosts = nodes.iter().all(|node| hosts.iter().any(|host| host.id == *node));
    are_hosts.then_some(()).ok_or(AssignmentError::NotAHost)
}

impl Assignment {
    fn all_of(table: &Table, manual: Option<&ManualAssignments>) -> Vec<Assignment> {
        let assignment = |own: &Partition| {
            let entry = manual.and_then(|all| all.get(&own.group)).filter(|_| own.is_pinned);
            let (factor, previous) = entry.cloned().unwrap_or((table.settings.replicas, None));
            Assignment { nodes: own.nodes.clone(), factor, is_manual: own.is_pinned, previous }
        };
        table.partitions.iter().map(assignment).collect()
    }

    /// The replicas that Kafka's clients know of.
    #[must_use]
    pub fn listed(&self) -> &[NodeId] {
        &self.nodes[..self.nodes.len().min(self.factor as usize)]
    }

    fn is_reached(&self, status: &GroupStatus<'_>) -> bool {
        status.report.leads
            && self.listed().contains(&status.node)
            && status.members().count() == self.nodes.len()
            && self.nodes.iter().all(|node| status.report.voters.contains(node))
    }
}

impl TopicLayout {
    pub(crate) fn new(records: &Records) -> Self {
        let ledger = Ledger { sites: records.catalog.ledger.sites.clone(), ..Ledger::default() };
        let sites = Catalog { tables: Vec::new(), ledger };
        let deleted = records.catalog.tables.iter().filter(|table| table.is_deleted());
        let deleted = deleted.map(Table::id).collect();
        TopicLayout { sites, manual: records.assignments.clone(), deleted }
    }

    /// One for each partition of this topic.
    #[must_use]
    pub fn assignments(&self, table: &Table) -> Vec<Assignment> {
        Assignment::all_of(table, self.manual.get(&table.name))
    }

    /// The members that take replicas.
    #[must_use]
    pub fn hosts(&self, members: &[Member]) -> Vec<Host> {
        self.sites.hosts(members)
    }

    /// The zone of the node with this name, if it has one.
    #[must_use]
    pub fn zone(&self, name: &str) -> Option<String> {
        Some(self.sites.site(name).zone).filter(|zone| !zone.is_empty())
    }
}

impl Records {
    /// Starts or cancels reassignments of a topic's partitions. `up` are the nodes that respond.
    pub fn reassign(
        &mut self,
        name: &str,
        requests: &[Reassignment],
        members: &[Member],
        up: &[NodeId],
    ) -> Result<Vec<Result<(), AssignmentError>>, TableError> {
        let (table, chooser) = (self.catalog.table(name)?, Chooser::new(self, members, up));
        let mut all = Assignment::all_of(table, self.assignments.get(name));
        // The others must all be created with the same voters.
        let started = &table.partitions[..table.started_count()];
        let apply = |request: &Reassignment| {
            let index = started.binary_search_by_key(&request.group, |own| own.group);
            let own = &mut all[index.or(Err(AssignmentError::NoSuchPartition))?];
            *own = match &request.replicas {
                None => *own.previous.take().ok_or(AssignmentError::NotInProgress)?,
                Some(listed) => {
                    let previous = own.previous.clone().unwrap_or_else(|| own.clone().into());
                    let new = chooser.assign(request.group, listed, &previous.nodes)?;
                    Assignment { previous: Some(previous), ..new }
                }
            };
            Ok(())
        };
        let results = requests.iter().map(apply).collect();
        self.store_assignments(name, all).map(|()| results)
    }

    /// Assigns a topic's last partitions, which the same edit has added.
    pub fn assign_new(
        &mut self,
        name: &str,
        lists: &[Vec<NodeId>],
        members: &[Member],
        up: &[NodeId],
    ) -> Result<(), TableError> {
        let (table, chooser) = (self.catalog.table(name)?, Chooser::new(self, members, up));
        let mut all = Assignment::all_of(table, self.assignments.get(name));
        if table.started_count() + lists.len() != all.len() {
            return Err(TableError::Unavailable("the topic's partitions have just changed".into()));
        }
        for (index, listed) in (table.started_count()..).zip(lists) {
            let assigned = chooser.assign(table.partitions[index].group, listed, &[]);
            all[index] = assigned.map_err(|error| TableError::Invalid(error.to_string()))?;
        }
        self.store_assignments(name, all)
    }

    /// Ends the reassignments of a topic's partitions that have exactly their new replicas.
    pub fn complete_reassignments(
        &mut self,
        name: &str,
        statuses: &BTreeMap<GroupId, GroupStatus<'_>>,
    ) -> Result<(), TableError> {
        let table = self.catalog.table(name)?;
        let mut all = Assignment::all_of(table, self.assignments.get(name));
        for (own, partition) in all.iter_mut().zip(&table.partitions) {
            if statuses.get(&partition.group).is_some_and(|status| own.is_reached(status)) {
                own.previous = None;
            }
        }
        self.store_assignments(name, all)
    }

    fn store_assignments(&mut self, name: &str, all: Vec<Assignment>) -> Result<(), TableError> {
        let index = self.catalog.index_of(name)?;
        let (table, mut manual) = (&mut self.catalog.tables[index], ManualAssignments::new());
        let largest = all.iter().map(|own| own.factor).max().expect("a table has a partition");
        table.settings.replicas = largest;
        for (partition, own) in table.partitions.iter_mut().zip(all) {
            partition.nodes = own.nodes;
            // Automatic placement would give it the table's factor.
            partition.is_pinned = own.is_manual || own.factor < largest;
            if own.factor < largest || own.previous.is_some() {
                manual.insert(partition.group, (own.factor, own.previous));
            }
        }
        match manual.is_empty() {
            true => self.assignments.remove(name),
            false => self.assignments.insert(name.into(), manual),
        };
        Ok(())
    }
}

/// Adds the unlisted replica to an operator's list.
struct Chooser<'a> {
    hosts: Vec<Host>,
    ring: Ring,
    up: &'a [NodeId],
}

impl<'a> Chooser<'a> {
    fn new(records: &Records, members: &[Member], up: &'a [NodeId]) -> Self {
        let hosts = records.catalog.hosts(members);
        Chooser { ring: ring_of(&hosts), hosts, up }
    }

    /// It prefers a node that is up, then another zone, and then the last of the `current` nodes, which
    /// needs no copy.
    fn assign(
        &self,
        group: GroupId,
        listed: &[NodeId],
        current: &[NodeId],
    ) -> Result<Assignment, AssignmentError> {
        check_replica_list(listed, &self.hosts)?;
        let mut nodes = listed.to_vec();
        if nodes.len() < replicas_for_factor(listed.len()) {
            let in_ring_order = self.ring.walk(position_of(group)).map(|index| &self.hosts[index]);
            let (taken, free): (Vec<&Host>, _) =
                in_ring_order.partition(|host| listed.contains(&host.id));
            let best = free.into_iter().min_by_key(|host| {
                let in_zone = taken.iter().filter(|other| other.zone == host.zone).count();
                let from_last = current.iter().rev().position(|node| *node == host.id);
                (!self.up.contains(&host.id), in_zone, from_last.unwrap_or(usize::MAX))
            });
            nodes.extend(best.map(|host| host.id));
        }
        Ok(Assignment { nodes, factor: listed.len() as u32, is_manual: true, previous: None })
    }
}

wire!(struct Assignment { nodes, factor, is_manual, previous });

#[cfg(test)]
mod tests;
