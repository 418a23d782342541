//! Which consensus protocol a simulation runs, and random changes of it during faults.

use std::collections::BTreeMap;

use synod_base::{ConsensusProtocol, GroupId, NodeId};
use synod_node::{Reply, Request, RequestToken, Response};
use synod_request::groups::{Call, LeaderCall, Outcome};

use super::{Alarm, Kind, Run};
use crate::faults::Fault;

/// Applies to the coordination group and to all partitions.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, clap::ValueEnum)]
pub enum Consensus {
    #[default]
    Raft,
    Paxos,
    /// Groups start with either protocol, and change it at random.
    Changing,
}

impl Consensus {
    /// Raft gets hubs only under `Changing`, so that the recorded seeds of Raft keep their traces.
    pub(super) fn faults(self) -> impl Iterator<Item = Fault> {
        Fault::ALL.into_iter().filter(move |fault| *fault != Fault::Hub || self != Consensus::Raft)
    }

    /// The first protocol of the coordination group, which new tables inherit.
    /// The protocol with which a cluster starts.
    pub fn initial(self, seed: u64) -> ConsensusProtocol {
        match self {
            Consensus::Raft => ConsensusProtocol::Raft,
            Consensus::Paxos => ConsensusProtocol::Paxos,
            Consensus::Changing => ConsensusProtocol::ALL[seed as usize % 2],
        }
    }
}

#[derive(Default)]
pub(super) struct ProtocolChanges {
    /// The partition that was called last, and where. Changing that one hits a group under load.
    busy_partition: Option<(NodeId, GroupId)>,
    /// The protocol that each unanswered call asks a partition for.
    calls: BTreeMap<RequestToken, (GroupId, ConsensusProtocol)>,
    /// The last protocol that each group has confirmed. `None` is the coordination group.
    confirmed: BTreeMap<Option<GroupId>, ConsensusProtocol>,
    coordination_count: u64,
    partition_count: u64,
}

impl ProtocolChanges {
    /// Sees each request of the tables' programs.
    pub(super) fn on_request(&mut self, request: &Request) {
        if let Request::Groups { node, call: Call::Leader { group, .. } } = request {
            self.busy_partition = Some((*node, *group));
        }
    }

    /// Adds the changes that were observed, which are a lower bound.
    pub(super) fn count(&self, kind: Kind, counters: &mut BTreeMap<&'static str, u64>) {
        counters.insert("protocol_changes", self.coordination_count);
        if matches!(
            kind,
            Kind::Tables
                | Kind::Redis
                | Kind::RedisSites
                | Kind::RedisMove
                | Kind::RedisAsync
                | Kind::Topics
                | Kind::Files
                | Kind::Shop
                | Kind::Workflows
                | Kind::Tasks
        ) {
            counters.insert("partition_protocol_changes", self.partition_count);
        }
    }

    pub(super) fn on_reply(&mut self, token: RequestToken, reply: &Reply) {
        let (group, protocol, count) = match (reply, self.calls.remove(&token)) {
            (Ok((_, Response::Consensus(protocol))), _) => {
                (None, *protocol, &mut self.coordination_count)
            }
            (Ok((_, Response::Groups(Ok(Outcome::Done)))), Some((group, protocol))) => {
                (Some(group), protocol, &mut self.partition_count)
            }
            _ => return,
        };
        *count +=
            u64::from(self.confirmed.insert(group, protocol).is_some_and(|old| old != protocol));
    }
}

impl Run {
    /// A partition is changed directly, which is faster than through the catalog. The reconciler then
    /// changes it back.
    pub(super) fn change_protocol(&mut self) {
        if self.consensus != Consensus::Changing || self.world.now >= self.heal_at {
            return;
        }
        let protocol = ConsensusProtocol::ALL[self.rng.usize(..2)];
        let (host, token) = (self.random_host(), RequestToken(self.number()));
        if self.rng.u32(..4) == 0 {
            self.world.ask(host, token, Request::SetConsensus(protocol));
        } else if let Some((node, group)) = self.protocol_changes.busy_partition {
            let call = Call::Leader { group, call: LeaderCall::SetConsensus(protocol) };
            self.protocol_changes.calls.insert(token, (group, protocol));
            self.world.ask(host, token, Request::Groups { node, call });
        }
        self.alarm_in(200, Alarm::ProtocolChange);
    }
}
