//! What a node can be asked about the groups that hold data, beside coordination.
//!
//! A call names the node that is to do it, and is passed on to that one at most once. Finding a group's
//! leader and trying again is the caller's business (`synod-tables`).

use bytes::Bytes;
use synod_base::{GroupId, LogStart, NodeId, wire};
use thiserror::Error;

use crate::member::Member;

/// The key of coordination that every change of the map of groups writes. A full disk still takes it, or the
/// table that has filled the disk could not be removed.
pub const LEDGER_KEY: &str = "synod/tables/.ledger";

/// The kind of data that a group holds. The numbers are stored, and a group's kind never changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionKind(pub u32);

impl PartitionKind {
    /// A part of a table.
    pub const ROWS: Self = PartitionKind(1);
    /// A range of Redis hash slots.
    pub const REDIS: Self = PartitionKind(2);
}

/// How a group is replicated.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ConsensusProtocol {
    Raft,
}

/// What a node is to do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Call {
    /// As the leader of this group.
    Leader {
        /// Which.
        group: GroupId,
        /// What.
        duty: Duty,
    },
    /// Make the first replicas of new groups, each with these voters: the same list on every node, every
    /// time. Does nothing for a group that the node has had to do with.
    Create { kind: PartitionKind, protocol: ConsensusProtocol, groups: Vec<(GroupId, Vec<NodeId>)> },
    /// `Create` as format version 2 sends and accepts it: for Raft groups whose kind is inferred.
    CreateUntyped(Vec<(GroupId, Vec<NodeId>)>),
    /// Give up replicas: the node was no member at this applied position; without one, the group is over.
    Dismiss(Vec<(GroupId, Option<LogStart>)>),
    /// Tell of all replicas.
    Survey,
    /// Tell who is in the cluster.
    Roster,
}

/// What only a group's leader does.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Duty {
    /// Agree on a command of the group's machine, and apply it.
    Write(Bytes),
    /// Answer a query of the group's machine, linearizably.
    Read(Bytes),
    /// Take the next step towards these voters, with the first as the leader.
    Steer(Vec<NodeId>),
    /// Do what Redis's clients ask (`synod_resp::partition::Call`).
    Serve(Bytes),
}

/// What a call has led to.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The machine's answer.
    Answer(Bytes),
    /// It is as it was asked for.
    Done,
    /// To `Steer`: ask again.
    Underway,
    /// To `Survey`.
    Survey(Survey),
    /// To `Roster`.
    Roster(Roster),
}

/// Why a call was not done. Only after `Unknown` may it have happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum CallError {
    /// Ask this node, unless it is `NodeId::NONE`.
    #[error("no leader was found")]
    NotLeader(NodeId),
    /// Ask another node.
    #[error("no replica was found")]
    NoReplica,
    /// It was not sent. Ask another node, or later.
    #[error("the partition's nodes are unreachable")]
    Unreachable,
    /// Ask later.
    #[error("too many requests")]
    Overloaded,
    /// Make room.
    #[error("a disk is full")]
    DiskFull,
    /// Fix the caller.
    #[error("the request is malformed")]
    Malformed,
    /// It was sent, and no answer came.
    #[error("timed out waiting for a response")]
    Unknown,
}

/// What a call gets.
pub type CallResult = Result<Outcome, CallError>;

/// All replicas of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Survey {
    /// It has no room, and should get no further work.
    pub is_full: bool,
    /// The highest group that it has ever had to do with.
    pub highest: GroupId,
    /// By group.
    pub replicas: Vec<Report>,
}

/// One replica, as it sees itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Report {
    /// Of which group.
    pub group: GroupId,
    /// It believes that it leads.
    pub leads: bool,
    /// It neither ticks nor sends.
    pub rests: bool,
    /// It would know the members below after a crash, too.
    pub remembers: bool,
    /// Its last applied entry.
    pub applied: LogStart,
    /// As of that entry, ascending.
    pub voters: Vec<NodeId>,
    /// Likewise.
    pub learners: Vec<NodeId>,
    /// Reads and writes that it has taken as a leader since its start.
    pub calls: u64,
    /// What its machine says of itself.
    pub summary: Bytes,
}

/// The cluster as one node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Roster {
    /// It leads coordination.
    pub leads: bool,
    /// Groups beside coordination are in use, here or on a peer.
    pub has_groups: bool,
    /// By id.
    pub members: Vec<Member>,
}

wire!(struct PartitionKind { 0 });
wire!(enum ConsensusProtocol { 0 => Raft });
wire!(enum Call {
    0 => Leader { group, duty }, 1 => CreateUntyped(groups), 2 => Dismiss(groups), 3 => Survey,
    4 => Roster, 5 => Create { kind, protocol, groups },
});
wire!(enum Duty { 0 => Write(command), 1 => Read(query), 2 => Steer(voters), 3 => Serve(call) });
wire!(enum Outcome {
    0 => Answer(answer), 1 => Done, 2 => Underway, 3 => Survey(survey), 4 => Roster(roster),
});
wire!(enum CallError {
    0 => NotLeader(leader), 1 => NoReplica, 2 => Unreachable, 3 => Overloaded, 4 => DiskFull,
    5 => Malformed, 6 => Unknown,
});
wire!(struct Survey { is_full, highest, replicas });
wire!(struct Report { group, leads, rests, remembers, applied, voters, learners, calls, summary });
wire!(struct Roster { leads, has_groups, members });
wire!(struct Member { id, name, is_learner, peer_urls, client_urls });
