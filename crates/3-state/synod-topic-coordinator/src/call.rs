//! The calls that brokers make. Each reply is an encoded `Result<T, ErrorCode>`, and each call names its `T`.
//! A call that returns nothing has `true` there.

use std::collections::{BTreeMap, BTreeSet};

use synod_base::wire;
use synod_kafka_wire::batch::Producer;
use synod_kafka_wire::messages::{
    ConsumerGroupHeartbeatRequest, ConsumerGroupHeartbeatResponse, HeartbeatRequest,
    JoinGroupRequest, LeavingMember, SyncGroupRequest,
};

/// The group ID of a topic's first partition. A topic that is created again has another.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct TopicId(pub u32);

impl TopicId {
    const UUID_PREFIX: u128 = u128::from_be_bytes(*b"synod-topic\0\0\0\0\0");

    /// As clients see it.
    #[must_use]
    pub fn to_uuid(self) -> u128 {
        Self::UUID_PREFIX | u128::from(self.0)
    }

    /// A foreign UUID gives an ID that no topic has.
    #[must_use]
    pub fn from_uuid(uuid: u128) -> Self {
        TopicId(u32::try_from(uuid ^ Self::UUID_PREFIX).unwrap_or(0))
    }
}

/// A partition of a topic.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug)]
pub struct PartitionId {
    pub topic: TopicId,
    pub index: i32,
}

/// A group's position in a partition.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Offset {
    pub offset: i64,
    pub leader_epoch: i32,
    pub metadata: String,
    /// When its retention starts. In a call it counts from now, and is 0 unless the client has asked for a
    /// longer retention. In an open transaction it orders the partition's pending offsets, from 0.
    pub committed_ms: u64,
}

/// Offsets of one group.
pub type Offsets = BTreeMap<PartitionId, Offset>;

/// A request to the coordinator.
#[derive(Clone, Debug)]
pub enum Call {
    Group {
        id: String,
        call: GroupCall,
    },
    /// Returns `Vec<ListedGroup>`.
    ListGroups,
    /// Returns `(Offsets, BTreeSet<PartitionId>)`. The set has those that an open transaction will change.
    FetchOffsets {
        group: String,
        only: Option<BTreeSet<PartitionId>>,
    },
    /// Returns a `Producer` without a transactional ID.
    NewProducer,
    /// Returns a [`TxnReply`].
    Txn {
        id: String,
        producer: Producer,
        call: TxnCall,
    },
    /// Returns `Vec<Transaction>` without offsets: for this transactional ID, or for all.
    ListTxns(Option<String>),
    /// Aborts the transactions that have timed out. Returns `Vec<Markers>` for those that are decided.
    UnfinishedTxns,
    /// All markers of the transaction with this number are written.
    CompleteTxn {
        id: String,
        txn: u64,
    },
    /// Deletes these groups even if they have members, and these transactional IDs. An open transaction is
    /// aborted instead, and a later call finds it complete. Since format 6.
    Forget {
        groups: Vec<String>,
        txns: Vec<String>,
    },
}

/// A request about one group.
#[derive(Clone, Debug)]
pub enum GroupCall {
    /// Returns a `JoinGroupResponse`. If the group is still rebalancing after two seconds, its error is
    /// `REQUEST_TIMED_OUT`, and the call must be repeated with its member ID.
    Join {
        request: JoinGroupRequest,
        client: Client,
        needs_member_id: bool,
    },
    /// Returns a `SyncGroupResponse`, and times out in the same way.
    Sync(SyncGroupRequest),
    Heartbeat(HeartbeatRequest),
    /// Returns `Vec<ErrorCode>`.
    Leave(Vec<LeavingMember>),
    /// Returns a [`HeartbeatReply`].
    ConsumerHeartbeat(ConsumerHeartbeat),
    /// Returns a `DescribedGroup`.
    DescribeClassic,
    /// Returns a `DescribedConsumerGroup` without the names of the assigned topics.
    DescribeConsumer,
    Commit {
        committer: Committer,
        offsets: Offsets,
    },
    /// Takes each partition with its topic's name. Returns the `BTreeSet<PartitionId>` that is still in use.
    DeleteOffsets(Vec<(String, PartitionId)>),
    Delete,
    /// Returns the `Option<String>` member ID that this instance ID has. Since format 5.
    FindInstance(String),
    /// The `Join` of a static member without a member ID. It is refused unless `FindInstance` would still
    /// return `replaces`, so that a delayed call cannot fence a later one. Since format 5.
    JoinInstance {
        request: JoinGroupRequest,
        client: Client,
        replaces: Option<String>,
        /// The cluster time at which the broker got the request. `FindInstance` can be delayed too, so the
        /// call is also refused if `replaces` comes from a later request.
        received_ms: u64,
    },
}

/// Where a member runs.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Client {
    pub id: String,
    pub host: String,
}

/// The member that commits offsets.
#[derive(Clone, Debug)]
pub struct Committer {
    /// Or the member epoch. Negative for a client that is not a member.
    pub generation: i32,
    pub member_id: String,
    pub instance_id: Option<String>,
}

/// A heartbeat of KIP-848.
#[derive(Clone, Debug)]
pub struct ConsumerHeartbeat {
    pub request: ConsumerGroupHeartbeatRequest,
    pub client: Client,
    /// Of the broker's list of topics.
    pub revision: i64,
    /// After `NeedsTopics`: the topics of the subscription, with their partition counts.
    pub topics: Option<BTreeMap<TopicId, i32>>,
}

/// The reply to a [`ConsumerHeartbeat`].
#[derive(Clone, Debug)]
pub enum HeartbeatReply {
    Response(ConsumerGroupHeartbeatResponse),
    /// The subscription or the list of topics has changed. Repeat the call with the matching topics.
    NeedsTopics(Subscription),
}

/// The topics that a member wants.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Subscription {
    pub names: Vec<String>,
    /// Empty if there is none.
    pub regex: String,
}

impl Subscription {
    /// The order of the names means nothing.
    pub(crate) fn new(names: Vec<String>, regex: String) -> Self {
        Subscription { names: Vec::from_iter(BTreeSet::from_iter(names)), regex }
    }
}

/// A request of a transactional producer.
#[derive(Clone, Debug)]
pub enum TxnCall {
    /// Fences earlier producers. The call's producer is `Producer::NONE`, unless it raises its own epoch.
    Init {
        timeout_ms: i32,
    },
    /// Starts a transaction if none is open, and adds these partitions.
    Add(BTreeSet<PartitionId>),
    CommitOffsets {
        group: String,
        committer: Committer,
        offsets: Offsets,
    },
    /// Only asks for the number of the latest transaction.
    Current,
    /// It names the transaction, so that a delayed call cannot end the next one.
    End {
        txn: u64,
        commit: bool,
    },
    /// Ends the transaction and its epoch (KIP-890), so that no delayed request of the client reaches the
    /// next one. The reply has the producer for that. Since format 4.
    EndEpoch {
        commit: bool,
    },
}

/// The reply to a [`TxnCall`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum TxnReply {
    Done {
        producer: Producer,
        txn: u64,
    },
    /// Write these markers, complete that transaction, and repeat the call.
    Unfinished(Markers),
}

/// A transaction that is decided, but whose partitions may not know it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Markers {
    pub id: String,
    pub producer: Producer,
    pub txn: u64,
    pub commit: bool,
    pub partitions: BTreeSet<PartitionId>,
}

wire!(struct TopicId { 0 });
wire!(struct PartitionId { topic, index });
wire!(struct Offset { offset, leader_epoch, metadata, committed_ms });
wire!(enum Call {
    0 => Group { id, call }, 1 => ListGroups, 2 => FetchOffsets { group, only }, 3 => NewProducer,
    4 => Txn { id, producer, call }, 5 => ListTxns(id), 6 => UnfinishedTxns,
    7 => CompleteTxn { id, txn }, 8 => Forget { groups, txns },
});
wire!(enum GroupCall {
    0 => Join { request, client, needs_member_id }, 1 => Sync(request), 2 => Heartbeat(request),
    3 => Leave(members), 4 => ConsumerHeartbeat(heartbeat), 5 => DescribeClassic,
    6 => DescribeConsumer, 7 => Commit { committer, offsets }, 8 => DeleteOffsets(partitions),
    9 => Delete, 10 => FindInstance(id),
    11 => JoinInstance { request, client, replaces, received_ms },
});
wire!(struct Client { id, host });
wire!(struct Committer { generation, member_id, instance_id });
wire!(struct ConsumerHeartbeat { request, client, revision, topics });
wire!(enum HeartbeatReply { 0 => Response(response), 1 => NeedsTopics(subscription) });
wire!(struct Subscription { names, regex });
wire!(enum TxnCall {
    0 => Init { timeout_ms }, 1 => Add(partitions),
    2 => CommitOffsets { group, committer, offsets }, 3 => Current, 4 => End { txn, commit },
    5 => EndEpoch { commit },
});
wire!(enum TxnReply { 0 => Done { producer, txn }, 1 => Unfinished(markers) });
wire!(struct Markers { id, producer, txn, commit, partitions });
