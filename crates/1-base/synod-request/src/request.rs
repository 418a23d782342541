//! What a client can ask of a node and what it gets back. Any node takes any request: it forwards to
//! the leader what only the leader can decide.

use synod_base::{
    ClusterId, ConsensusProtocol, FormatVersion, LeaseId, LogIndex, NodeId, Revision, Term,
};
use thiserror::Error;

use crate::auth::{AuthAnswer, AuthCommand, AuthQuestion, AuthRefusal};
use crate::groups::{Call, CallResult};
use crate::kv::follow::{FollowCommand, FollowResult};
use crate::kv::{
    Command, CommandResult, LargeRange, RangePart, RangeRequest, RangeRest, RangeResult, Refusal,
    TxnRequest, TxnResult,
};
use crate::member::Member;

/// As the ID of a lease grant, it lets the node choose the ID, and says that the lease is for Synod's own
/// records. Older versions take it literally, so it is sent only after a grant was refused for lack of space.
pub const CONTROL_LEASE: LeaseId = LeaseId(i64::MIN + i64::from_be_bytes(*b"\0control"));

/// Names a request between the executor and the node; the executor picks it and gets it back with the
/// reply, exactly once.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash, Debug)]
pub struct RequestToken(pub u64);

/// A client's request. Watches go by [`crate::WatchRequest`].
#[derive(Clone, PartialEq, Debug)]
pub enum Request {
    /// A replicated change. A `LeaseGrant` with id 0 gets an id from the node, and one of a shorter
    /// time than `Timing::min_lease_seconds` gets that.
    Write(Command),
    Range {
        request: RangeRequest,
        /// Wait for a read barrier (strictly serializable), or answer at once from this node.
        linearizable: bool,
    },
    /// A read for those who pass the answer on: if it is large, it begins with [`Response::LargeRange`].
    RangeInParts {
        request: RangeRequest,
        /// As for `Range`.
        linearizable: bool,
    },
    /// The next keys of a large answer. Never waits for others.
    RangePart(RangeRest),
    /// A transaction that cannot write ([`TxnRequest::is_read_only`]).
    ReadTxn {
        request: TxnRequest,
        /// As for `Range`.
        linearizable: bool,
    },
    /// Starts the lease's time to live anew.
    LeaseKeepAlive {
        id: LeaseId,
    },
    /// How long a lease has left.
    LeaseTimeToLive {
        id: LeaseId,
        /// Answer with its keys, too.
        keys: bool,
    },
    /// All leases (linearizable).
    LeaseList,
    /// A hash of the key-value state of this node up to a revision (0: the latest).
    HashKv {
        revision: Revision,
    },
    /// What this node knows of itself; never waits.
    Status,
    /// Clears the quota alarm until another write is rejected. Returns the previous status.
    DisarmQuota,
    MemberList {
        /// As for `Range`.
        linearizable: bool,
    },
    /// A new member. Its id is made by the node that takes the request.
    MemberAdd {
        /// Where it will listen for peers: `host:port` or `http://host:port`.
        peer_urls: Vec<String>,
        learner: bool,
    },
    MemberRemove {
        id: NodeId,
    },
    MemberUpdate {
        id: NodeId,
        /// Where it listens for peers from now on.
        peer_urls: Vec<String>,
    },
    /// A learner becomes a voter.
    MemberPromote {
        id: NodeId,
    },
    /// Leadership goes to another member.
    MoveLeader {
        to: NodeId,
    },
    /// The protocol that this node's replica of the coordination group runs.
    Consensus,
    /// Changes the coordination group's protocol. The leader and the term stay the same.
    SetConsensus(ConsensusProtocol),
    /// Raises the cluster's format to the newest that this node supports.
    FinishUpgrade,
    /// A step of a move from etcd.
    Follow(Box<FollowCommand>),
    /// A change of users and roles.
    ChangeAuth(AuthCommand),
    /// A linearizable query about users and roles.
    AskAuth(AuthQuestion),
    /// About the groups that hold data. Only the program that holds the node may ask it.
    Groups {
        /// The node that executes the call.
        node: NodeId,
        call: Call,
    },
}

/// Where an answer comes from (etcdserverpb.ResponseHeader).
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default)]
pub struct Header {
    pub cluster: ClusterId,
    /// The node that answers.
    pub member: NodeId,
    /// The store's revision when the answer was made.
    pub revision: Revision,
    /// The node's term then.
    pub term: Term,
}

/// A successful answer.
#[derive(Clone, PartialEq, Debug)]
pub enum Response {
    Write(CommandResult),
    /// To `Range`, and to `RangeInParts` if it fits into one piece.
    Range(RangeResult),
    /// To `RangeInParts`: its keys are still to be read.
    LargeRange(LargeRange),
    RangePart(RangePart),
    /// To `ReadTxn`.
    Txn(TxnResult),
    /// To `LeaseKeepAlive`: the full time to live, or 0 if there is no such lease.
    LeaseKeepAlive {
        ttl_seconds: i64,
    },
    LeaseTimeToLive(LeaseTimeToLive),
    /// To `LeaseList`, ascending.
    LeaseList(Vec<LeaseId>),
    HashKv {
        /// CRC32C over the logical state.
        hash: u32,
        /// History begins here.
        compact_revision: Revision,
        /// Hashed up to here.
        hash_revision: Revision,
    },
    Status(NodeStatus),
    /// To `MemberList`, and to every change of membership: the members afterwards.
    Members {
        /// All of them, by id.
        members: Vec<Member>,
        /// The one that was added, changed or removed, for a change.
        subject: Option<Member>,
    },
    /// To `MoveLeader`.
    Moved,
    /// To `Consensus`, and to a `SetConsensus` that has taken effect.
    Consensus(ConsensusProtocol),
    /// To a `SetConsensus` that changed nothing. It is not a [`RequestError`], whose variants are released.
    ConsensusRefused(UnconfirmedMembers),
    /// To `FinishUpgrade`: the cluster's new format.
    Upgrade(Result<FormatVersion, UpgradeRefusal>),
    Follow(FollowResult),
    /// To `ChangeAuth` and `AskAuth`.
    Auth(AuthAnswer),
    Groups(CallResult),
}

/// The members that did not confirm that they support a change of the consensus protocol.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[error(
    "the consensus protocol was not changed, because these members run an older version of Synod \
     or are unreachable: {}. Upgrade, start or remove them, and try again",
    names(.0)
)]
pub struct UnconfirmedMembers(pub Vec<Member>);

/// Why the cluster keeps its format.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum UpgradeRefusal {
    #[error("these members run an older release: {}. Upgrade them first", names(.0))]
    Outdated(Vec<Member>),
    #[error("these members do not respond: {}. Start or remove them, and try again", names(.0))]
    Unreachable(Vec<Member>),
    #[error(
        "these members did not record the new format in their data directories: {}. The others \
         can no longer be rolled back. Check their logs, and try again",
        names(.0)
    )]
    NotStored(Vec<Member>),
    #[error("a member was added meanwhile. The others can no longer be rolled back. Try again")]
    MemberAdded,
}

/// A member that has never started has no name.
fn names(members: &[Member]) -> String {
    let name = |m: &Member| if m.name.is_empty() { m.id.to_string() } else { m.name.clone() };
    members.iter().map(name).collect::<Vec<_>>().join(", ")
}

/// How long a lease has left.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LeaseTimeToLive {
    /// Whole seconds left, rounded down; -1 if there is no such lease.
    pub remaining_seconds: i64,
    pub granted_seconds: i64,
    /// Its keys, if asked for.
    pub keys: Vec<bytes::Bytes>,
}

/// A node's view of itself.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct NodeStatus {
    /// The leader it knows, or `NodeId::NONE`.
    pub leader: NodeId,
    pub term: Term,
    /// Highest position known to be committed.
    pub commit_index: LogIndex,
    /// Highest position applied.
    pub applied_index: LogIndex,
    /// It does not vote.
    pub is_learner: bool,
    /// Bytes of state and log on disk, roughly: of the log, as far as the executor has told.
    pub disk_bytes: u64,
    /// The state's part of them.
    pub state_bytes: u64,
    /// What the quota counts: keys, values, their history, and this node's rows and Redis keys.
    pub stored_bytes: u64,
    /// What those may grow to: the quota, or as much as the disk has room for.
    pub quota_bytes: u64,
    /// A write was rejected for exceeding the quota. Cleared when a write fits again, or by the operator.
    pub quota_alarm: bool,
    /// Keys alive now.
    pub key_count: u64,
    /// First readable revision.
    pub compact_revision: Revision,
    /// The disk is full, so only writes that free space are accepted.
    pub disk_full: bool,
}

/// Whether a refused request happened.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Happened {
    /// It did not and will not.
    No,
    /// It may have, or may yet.
    Unknown,
}

/// Why there is no answer. [`RequestError::happened`] says what the caller may conclude.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum RequestError {
    /// The state refused it. Fix the request.
    #[error(transparent)]
    Refused(#[from] Refusal),
    /// Authenticate, or obtain the permission.
    #[error(transparent)]
    Forbidden(#[from] AuthRefusal),
    /// Larger than `MAX_REQUEST_BYTES`. Fix the request.
    #[error("request is too large")]
    TooLarge,
    /// No leader was found in time; never proposed. Retry, also elsewhere.
    #[error("no leader")]
    NoLeader,
    /// The leader changed while the write was under way. Read before you retry.
    #[error("leader changed")]
    LeaderChanged,
    /// No answer in time. Read before you retry.
    #[error("request timed out")]
    TimedOut,
    /// A read that found no quorum in time. Retry.
    #[error("request timed out")]
    ReadTimedOut,
    /// Too many requests wait. Retry later.
    #[error("too many requests")]
    Overloaded,
    /// The disk is full. Make room, then retry.
    #[error("database space exceeded")]
    DiskFull,
    /// The node is stopping, or has stopped on an error; it says which in its log. Go elsewhere.
    #[error("server stopped")]
    Stopped,
    /// No such member. Fix the request.
    #[error("member not found")]
    MemberNotFound,
    /// A member with that id or peer address is there already. Fix the request.
    #[error("peer urls already exist")]
    MemberExists,
    /// Not a usable peer address. Fix the request.
    #[error("given member URLs are invalid")]
    MemberUrlInvalid,
    /// The last voter cannot leave, too few would be left alive, or the member still holds partitions. Fix
    /// the cluster, or drain the member, first.
    #[error("re-configuration failed due to not enough started members")]
    NotEnoughMembers,
    /// The members are not connected for long enough to change them. Retry in some seconds.
    #[error("unhealthy cluster")]
    Unsteady,
    /// Another change of membership is under way. Retry.
    #[error("another membership change is under way")]
    ChangeInProgress,
    /// Promotion of a member that is no learner.
    #[error("can only promote a learner member")]
    NotLearner,
    /// Promotion of a learner that is still behind. Wait.
    #[error("can only promote a learner member which is in sync with leader")]
    LearnerNotReady,
    /// Leadership can only be moved by the leader. Go to it.
    #[error("not leader")]
    NotLeader,
    /// Leadership goes only to a voter.
    #[error("bad leader transferee")]
    BadTransferee,
}

impl RequestError {
    /// Whether the request happened.
    #[must_use]
    pub fn happened(&self) -> Happened {
        match self {
            RequestError::LeaderChanged | RequestError::TimedOut | RequestError::Stopped => {
                Happened::Unknown
            }
            _ => Happened::No,
        }
    }
}

/// What a request gets, exactly once.
pub type Reply = Result<(Header, Response), RequestError>;
