//! Calls to a node's partition host, which runs all groups except coordination.
//!
//! A call names its target node, and is forwarded at most once. The caller (`synod-tables`) finds a
//! group's leader and retries.

use bytes::Bytes;
pub use synod_base::ConsensusProtocol;
use synod_base::{
    DecodeError, Decoder, FormatVersion, GroupId, LogIndex, LogStart, NodeId, Revision, Term, Wire,
    wire,
};
use thiserror::Error;

use crate::key_feed::ReadKeyChanges;
use crate::logs::LogCall;
use crate::member::Member;
use crate::repair::RepairCall;

/// The coordination key that every catalog change writes. It is accepted even on a full disk, or the
/// table that filled the disk could not be dropped.
pub const LEDGER_KEY: &str = "synod/tables/.ledger";

/// This key exists only while a table uses another protocol than Raft.
#[doc(hidden)]
pub const PROTOCOLS_KEY: &str = "synod/tables/.consensus";

/// This key exists only while a deleted topic's name has been reused. Older versions skip it.
#[doc(hidden)]
pub const REUSED_KEY: &str = "synod/tables/.reused";

/// This key exists only while a replaced table is kept. Older versions skip it.
#[doc(hidden)]
pub const REPLACED_KEY: &str = "synod/tables/.replaced";

/// The keys that all tables share. Removing a table may rewrite any of them, so a full disk accepts them.
#[doc(hidden)]
pub const SHARED_CATALOG_KEYS: [&str; 4] = [LEDGER_KEY, PROTOCOLS_KEY, REUSED_KEY, REPLACED_KEY];

/// Followed by the name of a table. The value is a format byte, the table's first group and its kind.
#[doc(hidden)]
pub const KIND_PREFIX: &str = "synod/tables/.kind/";

/// The kind of data that a group holds. The numbers are stored, and a group's kind never changes.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct PartitionKind(pub u32);

impl PartitionKind {
    /// A part of a table.
    pub const ROWS: Self = PartitionKind(1);
    /// A range of Redis hash slots.
    pub const REDIS: Self = PartitionKind(2);
    /// A partition of a topic.
    pub const TOPIC: Self = PartitionKind(3);
    /// The consumer groups and transactions of all topics.
    pub const TOPIC_COORDINATOR: Self = PartitionKind(4);
    /// The paths of all files.
    pub const FILE_INDEX: Self = PartitionKind(5);
    /// A share of the chunks of all files.
    pub const FILE_CHUNKS: Self = PartitionKind(6);
    /// A share of the tasks of one queue.
    pub const TASKS: Self = PartitionKind(7);
}

/// A request to one node's partition host.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Call {
    /// Fails with `NotLeader` on a follower.
    Leader { group: GroupId, call: LeaderCall },
    /// Creates the initial replicas of new groups. A group's voters must be the same on every node and in
    /// every retry. Does nothing for a group that the node has ever hosted.
    Create {
        kind: PartitionKind,
        protocol: ConsensusProtocol,
        /// Each group with its voters. The first voter campaigns immediately.
        groups: Vec<(GroupId, Vec<NodeId>)>,
    },
    /// `Create` as format version 2 sends and accepts it: for Raft groups whose kind is inferred.
    CreateUntyped(Vec<(GroupId, Vec<NodeId>)>),
    /// Removes replicas. A position is one at which the node was not a member. `None` deletes the group.
    Remove(Vec<(GroupId, Option<LogStart>)>),
    /// Reports all replicas on the node.
    HostReport,
    /// Answers with an encoded list of the node's [`Quarantine`](crate::repair::Quarantine)s.
    Quarantines,
    /// Concerns the node's replica of a damaged partition.
    Repair { group: GroupId, call: RepairCall },
    /// Answers with an encoded `Option<KeyChanges>`. It is never sent to another node.
    KeyChanges(Box<ReadKeyChanges>),
    /// Answers with the encoded `Option<CatalogChanges>` after this revision of the ledger: none if they are
    /// many or compacted. It is never sent to another node.
    CatalogChanges(Revision),
    /// Answers with an encoded `Vec<u64>`: the size of each team's keys. It is never sent to another node.
    TeamKeyBytes(Vec<String>),
    /// Replaces the limits on the sizes of teams' keys. It is never sent to another node.
    LimitTeamKeys(Vec<(String, u64)>),
    /// Reports the cluster's members.
    ClusterView,
    /// Reports the replicas on the node that do not run Raft.
    Protocols,
    /// Concerns the views of replicas that the node keeps for the backup with this ID.
    Backup { backup: u64, call: BackupCall },
    /// Reports the groups whose clients would be served best by a particular leader.
    PreferredLeaders,
    /// Answers with an encoded `Vec<NodeId>`: the members that are too slow to lead. It is never sent to
    /// another node.
    SlowMembers,
    /// Answers with an encoded `Vec<(GroupId, Vec<VoterProgress>)>`, for the topic partitions that it leads.
    Progress,
    /// Answers with an encoded `u64`: how many more bytes the node's partitions may take. Since format 5.
    Room,
    /// `HostReport` and `Progress` for these groups only, which are ascending. The answer is the encoded
    /// pair of their results. Since format 6.
    ReportOn(Vec<GroupId>),
    /// Concerns the logs of all groups on the node. Since format 6.
    Logs(LogCall),
}

/// Whether a partition's table is deleted but kept. It then serves no reads or writes, even to a node whose
/// copy of the catalog is stale. Since format 5.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct DeletionMark {
    /// A partition keeps the mark with the highest number, so a delayed one has no effect.
    pub number: u32,
    pub is_deleted: bool,
}

/// The encoded command `ForgetSequences` of a topic's partition. Since format 6.
pub const FORGET_SEQUENCES_COMMAND: &[u8] = &[51];

/// What changes of the catalog have written, in order.
pub type CatalogChanges = Vec<CatalogWrite>;

/// A write to one key of the catalog.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct CatalogWrite {
    pub key: Bytes,
    pub revision: Revision,
    /// `None` for a deletion.
    pub value: Option<Bytes>,
}

/// How far a reachable voter has come, as its leader knows it.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct VoterProgress {
    pub node: NodeId,
    /// Its last durable entry.
    pub durable: LogIndex,
    /// The time since it was last caught up. `u64::MAX` if it has not been since it became reachable.
    pub lag_ms: u64,
}

/// A step of a backup, or of a comparison of replicas, on one node.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum BackupCall {
    /// Keeps a view of the replica as it is, even if it is a follower or has no leader.
    Capture(GroupId),
    /// Reads the next keys of a view, starting at `from` and ending before `to`.
    Read { group: GroupId, from: Bytes, to: Option<Bytes> },
    /// Keeps the views from expiring.
    Renew,
    /// Drops the views, and resumes the groups that the backup has paused.
    Release,
    /// A follower applies no further entries until `CaptureAt`, for at most two seconds.
    Hold(GroupId),
    /// A held follower applies the entries up to this index, and keeps a view.
    CaptureAt { group: GroupId, index: LogIndex },
    /// Like `Read`, but with a checksum in place of the pairs. It is the same on all intact replicas.
    Checksum { group: GroupId, from: Bytes },
    /// Answers a request of the partition's kind from a view.
    Export { group: GroupId, request: Bytes },
    /// Answers with the next bytes of a view's segment file, or none at its end. The caller verifies them.
    ReadFile { group: GroupId, number: u64, position: u64 },
}

/// Consecutive keys of a replica's state. A key starts with the number of its engine space.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct StateChunk {
    /// Keys and values in turn, each with its length.
    pub pairs: Bytes,
    /// Where to continue, unless the range is complete.
    pub next: Option<Bytes>,
}

impl StateChunk {
    /// Decodes the contents of [`StateChunk::pairs`].
    pub fn decode_pairs(pairs: Bytes) -> Result<Vec<(Bytes, Bytes)>, DecodeError> {
        let (mut input, mut decoded) = (Decoder::new(pairs), Vec::new());
        while input.remaining() > 0 {
            decoded.push(Wire::take(&mut input)?);
        }
        Ok(decoded)
    }
}

/// A request that only a group's leader can serve.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum LeaderCall {
    /// Replicates and applies a command of the partition.
    Write(Bytes),
    /// Answers a query of the partition, linearizably.
    Read(Bytes),
    /// The answer is an encoded `(LogIndex, Vec<VoterProgress>)`, with the leader's last applied entry.
    Progress,
    /// Takes the next step towards these voters, with the first as leader.
    Reconfigure(Vec<NodeId>),
    /// Executes a call on the leader, which replicates its effects. For Redis, a
    /// `synod_resp::partition::Call`.
    Execute(Bytes),
    /// Takes the next step towards this protocol. All members must be reachable and support it.
    SetConsensus(ConsensusProtocol),
    /// Stops proposing for at most two seconds, and keeps a view of the state for this backup.
    Pause(u64),
    /// Resumes proposing. `Done` if the log still ended at this position when the call arrived, and otherwise
    /// `InProgress`.
    Confirm { backup: u64, position: LogStart },
    /// Stops a long `Execute` call, if it allows that. The answer is an encoded `bool`: whether it did.
    Interrupt,
    /// Whether calls are being refused because of a long one. The answer is an encoded `Option<bool>`, which
    /// is `None` if they never are.
    IsBusy,
    /// Waits until all that the leader has executed in this term is committed. The answer is an encoded
    /// `bool`, which is false if the leader has another term. Sent to other nodes since format 6.
    Commit(Term),
    /// Several commands that are applied independently, in this order. The answer is an encoded
    /// `Vec<CallResult>`. None may be a command whose result comes with a later entry. Since format 6.
    Writes(Vec<Bytes>),
}

/// When the reply to a request that a connection has executed directly may be sent.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum ReplyTime {
    /// The partition commits asynchronously.
    Now,
    /// After a [`LeaderCall::Commit`] that was made for any request of this batch.
    AfterCommit(OpenBatch),
}

/// The requests whose effects a leader will replicate together.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct OpenBatch {
    pub leader: NodeId,
    pub group: GroupId,
    pub term: Term,
    /// Increases within the term.
    pub number: u64,
}

/// The response to a successful call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Outcome {
    /// The partition's encoded response.
    Answer(Bytes),
    /// The requested state has been reached.
    Done,
    /// `Reconfigure` or `SetConsensus` needs more steps. Repeat the call.
    InProgress,
    HostReport(HostReport),
    ClusterView(ClusterView),
    /// Sorted by group.
    Protocols(Vec<(GroupId, ConsensusProtocol)>),
    /// The view contains all entries up to here, and no others.
    Captured(LogStart),
    /// Like `Captured`, but the view has only the readable parts of some segment files.
    CapturedDamaged(LogStart),
    StateChunk(StateChunk),
    PreferredLeaders(Vec<(GroupId, NodeId)>),
}

/// Why a call failed. Only after `Unknown` can it have taken effect.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Error)]
pub enum CallError {
    /// Retry on the given node, unless it is `NodeId::NONE`.
    #[error("no leader was found")]
    NotLeader(NodeId),
    /// Retry on another node.
    #[error("no replica was found")]
    NoReplica,
    /// The call was not sent. Retry on another node, or later.
    #[error("the partition's nodes are unreachable")]
    Unreachable,
    /// Retry later.
    #[error("too many requests")]
    Overloaded,
    /// Retry after freeing space.
    #[error("a disk is full: it has too few free bytes or inodes")]
    DiskFull,
    #[error("the request is malformed")]
    Malformed,
    /// The call was sent, and no response arrived.
    #[error("timed out waiting for a response")]
    Unknown,
    /// Returned only for calls that older versions never make, because they cannot decode it.
    #[error("node {0} runs an older version of Synod: upgrade it first")]
    OutdatedNode(NodeId),
    /// Only for reads of a view, and for repairs.
    #[error("one of its files is corrupt or unreadable")]
    UnreadableFile,
}

/// The result of a [`Call`].
pub type CallResult = Result<Outcome, CallError>;

/// All replicas of one node.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct HostReport {
    /// The node has no space for bulk data, so it should get no new replicas.
    pub is_full: bool,
    /// The highest group ID that the node has ever hosted.
    pub highest: GroupId,
    /// Sorted by group.
    pub replicas: Vec<ReplicaReport>,
}

/// The local status of one replica.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ReplicaReport {
    pub group: GroupId,
    /// The replica considers itself leader.
    pub leads: bool,
    /// The replica is quiesced: it neither ticks nor sends.
    pub rests: bool,
    /// Its stored data can be relied on: the membership below is durable, and it is not quarantined.
    pub remembers: bool,
    /// Its last applied entry.
    pub applied: LogStart,
    /// As of `applied`, in ascending order.
    pub voters: Vec<NodeId>,
    /// As of `applied`, in ascending order.
    pub learners: Vec<NodeId>,
    /// Reads and writes accepted as leader since the replica started.
    pub calls: u64,
    /// The partition's encoded summary, whose format depends on its kind.
    pub summary: Bytes,
}

/// Up to this size, all members send heartbeats to each other, and poll each other at fixed intervals.
#[doc(hidden)]
pub const SMALL_CLUSTER_MEMBERS: usize = 9;

/// Whether nodes must avoid periodic work for each member.
#[doc(hidden)]
#[must_use]
pub fn is_large_cluster(member_count: usize) -> bool {
    member_count > SMALL_CLUSTER_MEMBERS
}

/// What background tasks need to know about their node. Its size does not depend on the cluster.
#[doc(hidden)]
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct NodeSummary {
    /// The node leads the coordination group.
    pub leads: bool,
    pub is_learner: bool,
    /// The node is or was slow, and leaves to others what they can do.
    pub is_handing_over: bool,
    /// Partitions are in use, on this node or on a peer.
    pub has_groups: bool,
    pub member_count: usize,
    /// What all members can read.
    pub format: FormatVersion,
}

/// The cluster as one node knows it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ClusterView {
    /// The node leads the coordination group.
    pub leads: bool,
    /// Partitions are in use, on this node or on a peer.
    pub has_groups: bool,
    /// A leader commits entries, but the node has not applied them for seconds.
    pub is_behind: bool,
    /// What all members can read.
    pub format: FormatVersion,
    /// The protocol of the coordination group.
    pub protocol: ConsensusProtocol,
    /// Sorted by ID.
    pub members: Vec<Member>,
}

wire!(struct PartitionKind { 0 });
wire!(enum Call {
    0 => Leader { group, call }, 1 => CreateUntyped(groups), 2 => Remove(groups), 3 => HostReport,
    4 => ClusterView, 5 => Create { kind, protocol, groups }, 6 => Protocols,
    7 => Backup { backup, call }, 8 => PreferredLeaders, 80 => KeyChanges(read),
    45 => Quarantines, 46 => Repair { group, call }, 71 => ReportOn(groups), 81 => SlowMembers,
    82 => CatalogChanges(since), 83 => TeamKeyBytes(teams), 84 => LimitTeamKeys(limits),
    70 => Progress, 9 => Room, 100 => Logs(call),
});
wire!(struct CatalogWrite { key, revision, value });
wire!(struct VoterProgress { node, durable, lag_ms });
wire!(enum BackupCall {
    0 => Capture(group), 1 => Read { group, from, to }, 2 => Renew, 3 => Release,
    4 => Hold(group), 5 => CaptureAt { group, index }, 6 => Checksum { group, from },
    7 => Export { group, request },
    20 => ReadFile { group, number, position },
});
wire!(struct StateChunk { pairs, next });
wire!(enum LeaderCall {
    0 => Write(command), 1 => Read(query), 2 => Reconfigure(voters), 3 => Execute(call),
    4 => SetConsensus(protocol), 5 => Pause(backup), 6 => Confirm { backup, position },
    7 => Interrupt, 57 => IsBusy,
    70 => Progress, 71 => Commit(term), 72 => Writes(commands),
});
wire!(enum Outcome {
    0 => Answer(answer), 1 => Done, 2 => InProgress, 3 => HostReport(host_report),
    4 => ClusterView(view), 5 => Protocols(groups), 6 => Captured(position), 7 => StateChunk(chunk),
    8 => PreferredLeaders(groups),
    45 => CapturedDamaged(position),
});
wire!(enum CallError {
    0 => NotLeader(leader), 1 => NoReplica, 2 => Unreachable, 3 => Overloaded, 4 => DiskFull,
    5 => Malformed, 6 => Unknown, 7 => OutdatedNode(node), 8 => UnreadableFile,
});
wire!(struct HostReport { is_full, highest, replicas });
wire!(struct ReplicaReport {
    group, leads, rests, remembers, applied, voters, learners, calls, summary
});
wire!(struct ClusterView { leads, has_groups, is_behind, format, protocol, members });
wire!(struct DeletionMark { number, is_deleted });
wire!(struct Member { id, name, is_learner, peer_urls, client_urls });
