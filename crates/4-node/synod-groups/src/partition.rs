//! [`Partition`]: the trait that a kind of replicated data implements.
//!
//! The host provides consensus, forwarding, membership changes, snapshots, backups and log truncation.
//! A partition keeps all its state in the engine and the files that it is opened with, and a copy of them
//! is its snapshot and its backup. It serves requests in either or both of two ways:
//!
//! - *Replicate, then execute* (rows). A `Write` is checked by [`Partition::check_command`], committed,
//!   and applied on every replica. A `Read` passes a read barrier and goes to [`Partition::query`].
//! - *Execute, then replicate* (Redis). An `Execute` goes to [`Partition::execute`] on the leader only,
//!   which returns its effects as log entries. The host holds the replies until they are committed. A
//!   connection on the leader's node can add to the same batch with [`Partition::execute_directly`].
//!
//! One task calls, in this order: `step_down`, `apply` for each entry, `write_files`, `flush`; then the
//! batch is written; then `on_written`, `query` for each read, `execute`, `status`. These may take any time.
//! The other functions run on the node's thread and must return quickly.

use std::any::Any;
use std::sync::Arc;

use bytes::Bytes;
use synod_base::limits::{MAX_ENTRY_BYTES, MAX_PEER_FRAME_BYTES};
use synod_base::{
    DecodeError, FormatVersion, Interrupt, LogIndex, LogStart, NodeId, ProposalId, Term,
};
use synod_request::groups::{CallError, PartitionKind};
use synod_state::rows::OutboxView;
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::files::FileSet;
use thiserror::Error;

use crate::readers::Reader;

/// The state machine of one replica. [`EngineError::Damaged`] quarantines it. Other errors stop the node.
pub trait Partition: Send {
    /// Loads the state. An empty engine holds the initial state.
    fn open(context: OpenContext) -> Result<Self, EngineError>
    where
        Self: Sized;

    /// Validates a command before it is proposed. It must reject everything that `apply` cannot
    /// decode, because such an entry would stop every replica.
    fn check_command(command: &Bytes, is_disk_full: bool) -> Result<(), CallError>
    where
        Self: Sized;

    /// Applies a committed entry. Its payload is empty, or a concatenation of commands, or an entry of
    /// an [`Execution`]. If clients wait on this node, each command adds its result to `results`.
    fn apply(
        &mut self,
        position: LogStart,
        payload: &Bytes,
        batch: &mut WriteBatch,
        results: Option<&mut Vec<Bytes>>,
    ) -> Result<(), ApplyError>;

    /// The ticket in a result of `apply` that only says that a later entry will produce the real one.
    fn deferred_ticket(&self, _result: &Bytes) -> Option<u64> {
        None
    }

    /// Called after each `apply`. Returns the results that it has produced for earlier commands, by ticket.
    fn take_deferred_results(&mut self) -> Vec<(u64, Bytes)> {
        Vec::new()
    }

    /// Writes to its files, and syncs them if `all` is set. After `NoSpace` it is called again.
    fn write_files(&mut self, _all: bool) -> Result<(), EngineError> {
        Ok(())
    }

    /// Adds buffered changes to the batch: all of them if `all` is set, otherwise as many as it likes.
    /// Returns the position up to which the engine is complete with this batch. Later entries are
    /// applied again after a restart.
    fn flush(&mut self, all: bool, batch: &mut WriteBatch) -> LogStart;

    /// Whether a batch must be written atomically. If not, a crash may leave any prefix of it, and a
    /// large batch does not block the engine's other writers.
    fn needs_atomic_writes(&self) -> bool {
        true
    }

    /// The engine has the batch.
    fn on_written(&mut self) {}

    /// Answers a read from the applied state. `None` if the query is malformed.
    fn query(&mut self, _query: Bytes) -> Result<Option<Bytes>, EngineError> {
        Ok(None)
    }

    /// Answers a read on its connection's thread, while this leader is idle and all its changes are
    /// committed. It must return `None` rather than read the disk, take long or change replicated state.
    /// Needs [`Kind::with_direct_reads`]. A request from another node is its encoding, as [`Bytes`].
    fn read_directly(&mut self, _request: &dyn Any, _wall_clock_ms: u64) -> Option<Vec<u8>> {
        None
    }

    /// A handle for reading the applied state on other threads. It is listed in
    /// [`Readers`](crate::Readers) while the replica is open.
    fn reader(&self) -> Option<Reader> {
        None
    }

    /// Executes calls on state that is ahead of the log. Before the first call of a term, all entries
    /// of earlier terms are applied and written. Needs [`Kind::executes_on_leader`].
    fn execute(&mut self, input: LeaderInput) -> Result<Execution, EngineError> {
        let rejected = input.calls.into_iter().map(|(id, _)| (id, CallError::Malformed)).collect();
        Ok(Execution { rejected, ..Execution::default() })
    }

    /// Like `execute` with [`Batching::KeepOpen`], for one request on its connection's thread. It stores the
    /// reply in the request. It must return `None` without an effect, rather than read the disk or take long.
    /// Needs [`Kind::executes_on_leader`] and [`Kind::with_direct_reads`].
    fn execute_directly(
        &mut self,
        _request: &mut dyn Any,
        _input: &DirectInput,
    ) -> Option<DirectExecution> {
        None
    }

    /// Whether `close_batch` can take the place of an `execute` that has no calls and closes the batch.
    fn can_close_batch(&self) -> bool {
        false
    }

    /// Returns the entries of the open batch, on the node's thread.
    fn close_batch(&mut self) -> Vec<Bytes> {
        Vec::new()
    }

    /// The term of `execute` has ended: discards what is ahead of the log. Returns the calls for which
    /// no [`Execution`] had a reply. They must have had no effect on the log.
    fn step_down(&mut self) -> Vec<ProposalId> {
        Vec::new()
    }

    /// Called before each task with this replica's part of the node's memory budget.
    fn limit_memory(&mut self, _limits: MemoryLimits) {}

    /// Called on each tick, except during a task. Returns whether it needs a task.
    fn tick(&mut self, _wall_clock_ms: u64) -> bool {
        false
    }

    /// Adapts a state from a backup, before it first runs in a new cluster. All replicas must make the same
    /// changes. The old cluster may have issued any ID or token below `first_id`.
    fn on_restored(&self, _first_id: u64, _batch: &mut WriteBatch) -> Result<(), EngineError> {
        Ok(())
    }

    /// The part of a stored value that is the same on all replicas at one log position.
    fn replicated_part(value: &[u8]) -> &[u8]
    where
        Self: Sized,
    {
        value
    }

    /// Answers a request from a read-only view of a completely flushed state. `None` if it is malformed.
    fn export(_view: Arc<dyn Engine>, _request: Bytes) -> Result<Option<Bytes>, EngineError>
    where
        Self: Sized,
    {
        Ok(None)
    }

    /// What the host needs to know until the next task has ended.
    fn status(&self) -> PartitionStatus;
}

/// An implementation of [`Partition`], as listed in [`KINDS`](crate::KINDS).
#[derive(Clone, Copy, Debug)]
pub struct Kind {
    pub(crate) id: PartitionKind,
    pub(crate) executes_on_leader: bool,
    pub(crate) has_direct_reads: bool,
    /// Nothing reads from its followers, so they learn of commits late and apply in batches.
    pub(crate) has_lazy_followers: bool,
    /// Its leader's calls and direct reads use only the state ahead of the log, so it applies in batches.
    pub(crate) has_lazy_leader: bool,
    pub(crate) max_command_bytes: usize,
    pub(crate) open: fn(OpenContext) -> Result<Box<dyn Partition>, EngineError>,
    pub(crate) check_command: fn(&Bytes, bool) -> Result<(), CallError>,
    pub(crate) replicated_part: fn(&[u8]) -> &[u8],
    pub(crate) export: Export,
    pub(crate) busy_rules: Option<BusyRules>,
    /// Encodes the command that takes the place of writes that were given up. It gets the cluster time in ms.
    pub(crate) loss_command: Option<fn(u64) -> Bytes>,
}

/// How a leader treats encoded calls once its partition has set [`Interrupt::busy_after`].
#[derive(Clone, Copy, Debug)]
pub(crate) struct BusyRules {
    /// Whether the call may take that long.
    pub may_run_long: fn(&Bytes) -> bool,
    /// The answer that refuses a waiting call. `None` if it must keep waiting.
    pub refusal: fn(&Bytes) -> Option<Bytes>,
}

type Export = fn(Arc<dyn Engine>, Bytes) -> Result<Option<Bytes>, EngineError>;

impl Kind {
    /// `P` implements the groups that have this ID in their record.
    #[must_use]
    pub const fn new<P: Partition + 'static>(id: PartitionKind) -> Self {
        Kind {
            id,
            executes_on_leader: false,
            has_direct_reads: false,
            has_lazy_followers: false,
            has_lazy_leader: false,
            busy_rules: None,
            loss_command: None,
            max_command_bytes: MAX_ENTRY_BYTES - HEADERS_BYTES,
            open: |context| Ok(Box::new(P::open(context)?)),
            check_command: P::check_command,
            replicated_part: P::replicated_part,
            export: P::export,
        }
    }

    /// Declares that it implements [`Partition::execute`].
    #[must_use]
    pub const fn executes_on_leader(self) -> Self {
        Kind { executes_on_leader: true, ..self }
    }

    /// Declares that it implements [`Partition::read_directly`].
    #[must_use]
    pub const fn with_direct_reads(self) -> Self {
        Kind { has_direct_reads: true, ..self }
    }

    /// Allows commands that need a larger log entry of their own.
    #[must_use]
    pub const fn with_max_command_bytes(self, max_command_bytes: usize) -> Self {
        assert!(MAX_ENTRY_BYTES + max_command_bytes + HEADERS_BYTES < MAX_PEER_FRAME_BYTES);
        Kind { max_command_bytes, ..self }
    }
}

/// More than a call and its frame add to a command.
const HEADERS_BYTES: usize = 64 * 1024;

/// What a partition is opened with.
pub struct OpenContext {
    /// The replica's own part of the node's engine. Write only through the batches of a task.
    pub engine: Arc<dyn Engine>,
    /// Its append-only files, for data that is too large for the engine.
    pub files: FileSet,
    /// The engine has all entries up to here.
    pub applied: LogStart,
    pub node: NodeId,
    /// Differs between replicas, so it must not influence `apply`'s results.
    pub seed: u64,
}

/// Why a committed entry cannot be applied.
#[derive(Debug, Error)]
pub enum ApplyError {
    #[error(transparent)]
    Malformed(#[from] DecodeError),
    #[error(transparent)]
    Engine(#[from] EngineError),
}

/// The state of a partition between two tasks.
#[derive(Clone, Debug, Default)]
pub struct PartitionStatus {
    /// An encoded `rows::Summary`, for placement and for `synod table show`.
    pub summary: Bytes,
    /// The size of its data. Counts against the node's quota.
    pub stored_bytes: u64,
    /// Applied but not flushed. Counts against the free disk space.
    pub unwritten_bytes: u64,
    /// The memory of its cache.
    pub cache_bytes: u64,
    /// The memory of the calls and replies that it holds in parts.
    pub transfer_bytes: u64,
    /// It needs another task to continue flushing.
    pub needs_flush: bool,
    /// If it was opened after an interrupted flush, the entry up to which that flush went. The stored state
    /// is inconsistent until the log has been applied this far.
    pub consistent_from: LogIndex,
    /// The messages that its leader has to deliver.
    pub outbox: Option<Arc<OutboxView>>,
    /// From this cluster time on, its leader's node has to look for expired rows.
    pub next_expiry_ms: Option<u64>,
}

/// What one replica may keep in memory.
#[derive(Clone, Copy, Debug, Default)]
pub struct MemoryLimits {
    /// While it executes calls as the leader.
    pub cache_bytes: usize,
    /// For the direct reads of a table.
    pub row_cache_bytes: usize,
    /// For applied changes that are not flushed.
    pub buffer_bytes: usize,
    /// For the calls and replies that it holds in parts.
    pub transfer_bytes: usize,
}

/// The input of [`Partition::execute`].
#[derive(Debug)]
pub struct LeaderInput {
    pub term: Term,
    /// In the order of arrival. Each must eventually be replied to, rejected or returned by `step_down`.
    pub calls: Vec<(ProposalId, Bytes)>,
    /// Nodes that no longer wait for the replies to their earlier calls.
    pub lost_nodes: Vec<NodeId>,
    pub batching: Batching,
    /// The host has a reason to close the batch, apart from the replies to `calls`.
    pub is_awaited: bool,
    pub voter_count: usize,
    /// The format of the cluster, as far as this node knows.
    pub format: FormatVersion,
    /// The cluster time since 1970, which may jump.
    pub wall_clock_ms: u64,
    /// Calls that add data must fail.
    pub is_disk_full: bool,
    /// A large call that adds data must fail if the entries of its batch would exceed this size.
    pub room_bytes: u64,
    /// The same throughout a term.
    pub interrupt: Interrupt,
}

/// The input of [`Partition::execute_directly`]. The disks have room for several megabytes.
#[derive(Clone, Copy, Debug)]
pub struct DirectInput {
    /// The leader's node and its start. The counter means nothing.
    pub caller: ProposalId,
    pub voter_count: usize,
    pub format: FormatVersion,
    pub wall_clock_ms: u64,
}

/// The output of [`Partition::execute_directly`].
#[derive(Clone, Copy, Debug)]
pub struct DirectExecution {
    /// The open batch will have entries.
    pub has_changes: bool,
    /// The reply need not wait for the commit.
    pub is_early: bool,
}

/// Advice on whether to keep entries and replies for a later [`Execution`], so that more calls share one
/// replication round. A partition may always close its batch.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Batching {
    /// The batch must be closed, unless nobody waits for that.
    Close,
    /// This many clients are expected to call now. Waiting pays if a round is expensive.
    AwaitClients(usize),
    /// A round is in progress, so waiting costs nothing.
    KeepOpen,
}

/// The output of [`Partition::execute`].
#[derive(Debug, Default)]
pub struct Execution {
    /// Appended with no other entry in between, but a leader change may leave only a prefix. Each is at
    /// most `MAX_ENTRY_BYTES` long.
    pub entries: Vec<Bytes>,
    /// Sent when all entries so far are committed and leadership was confirmed after this call.
    pub replies: Vec<HeldReply>,
    /// Replies that need not wait for the commit. The host decides whether they do.
    pub early_replies: Vec<HeldReply>,
    /// Calls that were not executed. They are answered immediately.
    pub rejected: Vec<(ProposalId, CallError)>,
    /// The number of clients whose requests it has executed.
    pub client_count: usize,
    /// It keeps the batch open, and so returns no entries or replies yet.
    pub is_open: bool,
    /// The open batch will have entries.
    pub has_open_changes: bool,
    /// All calls had early replies, so the open batch can wait for the next tick.
    pub is_unawaited: bool,
    /// It has not executed all calls yet, and gets no new ones until it has.
    pub has_backlog: bool,
}

/// A reply that depends on entries that may not be committed.
#[derive(Debug)]
pub struct HeldReply {
    pub id: ProposalId,
    pub bytes: Bytes,
    /// One call can carry the requests of several clients.
    pub client_count: usize,
}
