//! Which consensus protocol each table should run, and which one its partitions do run.

use synod_base::{ConsensusProtocol, GroupId, NodeId, wire};

use crate::overview::Overview;
use crate::table::Table;

/// The desired protocols of the tables that do not use Raft. This is a catalog record of its own, because
/// released versions could not decode a table's record with another field.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct TableProtocols(
    /// By the table's first group, which never changes and is never reused.
    Vec<(GroupId, ConsensusProtocol)>,
);

/// The protocols of the coordination group and of all tables.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct ConsensusReport {
    /// On the node that responded. New tables get this protocol by default.
    pub coordination: ConsensusProtocol,
    /// Sorted by name.
    pub tables: Vec<TableConsensus>,
}

/// The desired and the running protocols of one table.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct TableConsensus {
    pub name: String,
    pub desired: ConsensusProtocol,
    /// In the table's order. `None` if no replica of the partition responded.
    pub partitions: Vec<(GroupId, Option<ConsensusProtocol>)>,
}

/// One node's replicas that do not run Raft, sorted by group.
pub(crate) type NodeProtocols = (NodeId, Vec<(GroupId, ConsensusProtocol)>);

impl TableProtocols {
    /// The desired protocol of a table.
    #[must_use]
    pub fn of(&self, table: &Table) -> ConsensusProtocol {
        protocol_in(&self.0, table.partitions[0].group)
    }

    pub(crate) fn set(&mut self, table: &Table, protocol: ConsensusProtocol) {
        let first = table.partitions[0].group;
        self.0.retain(|(group, _)| *group != first);
        self.0.extend((protocol != ConsensusProtocol::Raft).then_some((first, protocol)));
        self.0.sort_unstable();
    }

    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Takes each partition's protocol from its leader, or else from its most advanced replica.
    pub(crate) fn compare(
        &self,
        overview: &Overview,
        nodes: &[NodeProtocols],
    ) -> Vec<TableConsensus> {
        let statuses = overview.group_statuses();
        let running = |group: GroupId| {
            let node = statuses.get(&group)?.node;
            let (_, listed) = nodes.iter().find(|(id, _)| *id == node)?;
            Some(protocol_in(listed, group))
        };
        let of_table = |table: &Table| TableConsensus {
            name: table.name.clone(),
            desired: self.of(table),
            partitions: table.partitions.iter().map(|p| (p.group, running(p.group))).collect(),
        };
        overview.catalog.tables.iter().map(of_table).collect()
    }
}

impl ConsensusReport {
    /// The entry of the table with this name.
    #[must_use]
    pub fn table(&self, name: &str) -> Option<&TableConsensus> {
        self.tables.iter().find(|table| table.name == name)
    }
}

impl TableConsensus {
    /// The partitions that are not known to run the desired protocol.
    pub fn pending(&self) -> impl Iterator<Item = GroupId> {
        let pending = self.partitions.iter().filter(|(_, runs)| *runs != Some(self.desired));
        pending.map(|(group, _)| *group)
    }
}

fn protocol_in(sorted: &[(GroupId, ConsensusProtocol)], group: GroupId) -> ConsensusProtocol {
    let found = sorted.binary_search_by_key(&group, |(group, _)| *group);
    found.map_or(ConsensusProtocol::Raft, |index| sorted[index].1)
}

wire!(struct TableProtocols { 0 });
wire!(struct ConsensusReport { coordination, tables });
wire!(struct TableConsensus { name, desired, partitions });
