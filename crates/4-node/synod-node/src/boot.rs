//! Starts a node: reconciles the WAL with the engine, or refuses to start.
//!
//! The order of the durable steps makes a crash between them harmless:
//! - *Bootstrap*: the initial state and a marker are synced to the engine, then the log's start to the
//!   WAL. After a crash in between, the marker and the empty log let the bootstrap resume.
//! - *Installed snapshot*: the engine is durable at the snapshot before the log's new start is. After a
//!   crash in between, the engine is ahead of the log at exactly the installed position.
//! - In any other case, an engine ahead of the log means that the log lost durable entries. The replica
//!   must not vote, so it does not start.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_base::disk::Disk;
use synod_base::{
    ClusterId, ConsensusProtocol, FormatVersion, HardState, Instant, LogIndex, LogStart, NodeId,
    Term,
};
use synod_consensus::{CoreStart, CoreStartError, CoreTicks, Membership, new_core};
pub use synod_groups::Timing;
use synod_groups::{HostConfig, KINDS, PartitionHost, Storage, term_at};
use synod_state::auth::Auth;
use synod_state::kv::{Kv, OpenError, PieceSize};
use synod_storage::engine::{Engine, EngineError, WriteBatch};
use synod_storage::files::FileStore;
use synod_storage::wal::{
    LogRecord, Recovered, RecoveredGroup, VerifiedWal, Wal, WalError, WalIdentity, WalLimits,
};
use thiserror::Error;

use crate::frame::COORDINATION;
use crate::member::Member;
use crate::meta::{Applied, MetaError, RecoveryMarkers};
use crate::node::{Node, NodeParts};
use crate::rules::Rules;
use crate::snapshot;
use crate::version::Versions;

/// A new group's log begins after this position, so that a later member, whose log begins at 0, is
/// brought up by a snapshot and does not miss the first members.
pub(crate) const BOOTSTRAP: LogStart = LogStart { index: LogIndex(10), term: Term(1) };

/// Folder of the log on the node's disk.
const WAL_DIR: &str = "wal";

/// How much log a node keeps.
#[derive(Clone, Copy, Debug)]
pub struct LogRetention {
    /// Once the log's payloads exceed this, the engine is made durable and the older three quarters of
    /// the applied entries are truncated. A follower that needs them gets a snapshot.
    pub compact_above_bytes: usize,
}

impl Default for LogRetention {
    fn default() -> Self {
        LogRetention { compact_above_bytes: 32 * 1024 * 1024 }
    }
}

/// A node's settings, fixed at startup.
#[derive(Clone, Debug)]
pub struct NodeConfig {
    pub node: NodeId,
    pub cluster: ClusterId,
    /// Published to the other members.
    pub name: String,
    /// Published to the other members.
    pub client_urls: Vec<String>,
    /// Seeds election timeouts and lease ids.
    pub seed: u64,
    /// It should rise with the wall clock. The log alone would repeat a start number after the return to an
    /// older copy of the data directory, and new requests would then get the results of earlier ones.
    pub min_start_number: u32,
    pub timing: Timing,
    pub rules: Rules,
    pub log_retention: LogRetention,
    pub wal_limits: WalLimits,
    /// Limits one step of a large range, and a chunk of a partition's snapshot.
    pub piece: PieceSize,
}

impl NodeConfig {
    fn for_host(&self, start_number: u32) -> HostConfig {
        HostConfig {
            node: self.node,
            start_number,
            seed: self.seed,
            timing: self.timing,
            mark_every_bytes: self.log_retention.compact_above_bytes,
            snapshot_chunk_bytes: self.piece.bytes as usize,
            kinds: KINDS,
        }
    }
}

/// What kind of start this is.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Start {
    /// The first start of a new cluster, with the same initial members on every node. Idempotent.
    Bootstrap(Vec<Member>, ConsensusProtocol, FormatVersion),
    /// The first start of a member that was added to a running cluster. Idempotent.
    Join,
    /// Any later start. Fails if the log is missing. A first start that crashed must be repeated as
    /// `Bootstrap` or `Join`.
    Restart,
}

/// Why a node does not start. Nothing on disk was changed that a later start would miss.
#[derive(Debug, Error)]
pub enum BootError {
    #[error(transparent)]
    Log(#[from] WalError),
    #[error(transparent)]
    Engine(#[from] EngineError),
    #[error(transparent)]
    Meta(#[from] MetaError),
    #[error(transparent)]
    State(#[from] OpenError),
    /// The log and the engine are inconsistent.
    #[error("engine/coordination does not match wal/: {0}")]
    Consensus(#[from] CoreStartError),
    /// A restart without a log: it was there when the first start ended.
    #[error("the write-ahead log is missing from wal/ (entries up to {applied} were applied)")]
    LogGone {
        /// Engine's applied index.
        applied: LogIndex,
    },
    /// A bootstrap or join over existing state.
    #[error("the data directory already contains a member's state")]
    NotEmpty,
    #[error("this node is not among the initial members")]
    NotAMember,
}

impl BootError {
    /// Whether files are corrupt, missing or outdated. The member must not vote again with them.
    #[doc(hidden)]
    #[must_use]
    pub fn is_damage(&self) -> bool {
        match self {
            BootError::Log(error) => matches!(error, WalError::Damaged { .. }),
            BootError::Consensus(error) => {
                !matches!(error, CoreStartError::Settings(_) | CoreStartError::Membership(_))
            }
            BootError::LogGone { .. } => true,
            BootError::Engine(error)
            | BootError::Meta(MetaError::Engine(error))
            | BootError::State(OpenError::Engine(error)) => {
                matches!(error, EngineError::Damaged(_))
            }
            _ => false,
        }
    }
}

impl From<synod_groups::OpenError> for BootError {
    fn from(error: synod_groups::OpenError) -> Self {
        match error {
            synod_groups::OpenError::Engine(error) => error.into(),
            synod_groups::OpenError::Consensus(error) => error.into(),
        }
    }
}

/// Recovers the WAL and the state, and builds the node.
pub fn boot(
    disk: Arc<dyn Disk>,
    engine: Arc<dyn Engine>,
    config: NodeConfig,
    start: Start,
    now: Instant,
) -> Result<(Node, Wal), BootError> {
    let identity = WalIdentity { cluster: config.cluster, node: config.node };
    let (wal, recovered) = VerifiedWal::read(disk.clone(), WAL_DIR, identity, config.wal_limits)?;
    let markers = RecoveryMarkers::load(&*engine)?;
    match markers.installing {
        Some(position) => snapshot::install(&*engine, position)?,
        // An interrupted transfer is never resumed.
        None => match snapshot::clear_staging(&*engine) {
            // The next transfer tries again.
            Ok(()) | Err(EngineError::NoSpace(_)) => {}
            Err(error) => return Err(error.into()),
        },
    }
    let applied = Applied::load(&*engine)?;
    let mut records = Vec::new();
    match start {
        Start::Bootstrap(members, protocol, format) => {
            bootstrap(&*engine, &config, members, protocol, format, &recovered)?
        }
        Start::Join => join(&applied, &recovered, &mut records)?,
        Start::Restart if !recovered.groups.contains_key(&COORDINATION) => {
            return Err(BootError::LogGone { applied: applied.position.index });
        }
        Start::Restart => {}
    }
    PartitionHost::check_logs(&*engine, &recovered)?;
    // Read again: a bootstrap has just written them.
    let markers = RecoveryMarkers::load(&*engine)?;
    let applied = Applied::load(&*engine)?;
    let group = reconcile(&applied, &markers, recovered.groups.get(&COORDINATION), &mut records);
    let start_number = (recovered.start_number + 1).max(config.min_start_number);
    records.push(LogRecord::NodeStart { start_number });
    let log_start = group.start.index;
    let core = new_core(CoreStart {
        node: config.node,
        seed: config.seed,
        hard_state: group.hard_state,
        start: group.start,
        entries: group.entries,
        committed: group.committed,
        membership: applied.membership.clone(),
        applied: applied.position.index,
        ticks: CoreTicks {
            heartbeat: config.timing.heartbeat_ticks,
            election: config.timing.election_ticks,
        },
    })?;
    let mut kv = Kv::open(Arc::clone(&engine))?;
    kv.set_cache_limit(Kv::cache_limit_bytes(&synod_base::MemoryBudget::default()));
    let auth = Auth::open(&*engine)?;
    let versions = Versions::load(&*engine, &kv, now)?;

    // Files are changed and deleted only after all checks.
    let mut wal = wal.open()?;
    let storage = Storage { engine: engine.clone(), files: FileStore::open(disk)? };
    let mut groups = PartitionHost::new(config.for_host(start_number), storage.clone());
    records.extend(groups.recover(recovered)?);
    wal.set_files(storage.files);
    groups.logged.on_write(&mut records);
    wal.append(&records)?;
    wal.sync()?;

    let parts = NodeParts { config, start_number, core, engine, kv, auth, applied, log_start };
    let mut node = Node::new(parts, groups, versions, now);
    node.on_log_bytes(wal.disk_bytes());
    Ok((node, wal))
}

fn bootstrap(
    engine: &dyn Engine,
    config: &NodeConfig,
    members: Vec<Member>,
    protocol: ConsensusProtocol,
    format: FormatVersion,
    recovered: &Recovered,
) -> Result<(), BootError> {
    if recovered.groups.contains_key(&COORDINATION) {
        // The log's start is written last: an earlier bootstrap was complete.
        return Ok(());
    }
    let applied = Applied::load(engine)?;
    if applied != Applied::default() && !RecoveryMarkers::load(engine)?.bootstrapping {
        return Err(BootError::NotEmpty);
    }
    if !members.iter().any(|member| member.id == config.node) {
        return Err(BootError::NotAMember);
    }
    let members: BTreeMap<NodeId, Member> = members.into_iter().map(|m| (m.id, m)).collect();
    let membership =
        Membership::of_voters(members.keys().copied().collect()).with_protocol(protocol);
    let format = Some(format).filter(|format| *format > FormatVersion::V4);
    let applied = Applied { position: BOOTSTRAP, membership, members, demoted: Vec::new(), format };
    let mut batch = WriteBatch::default();
    applied.save_position(&mut batch);
    applied.save_members(&mut batch);
    RecoveryMarkers { bootstrapping: true, ..RecoveryMarkers::default() }.save(&mut batch);
    engine.write(batch)?;
    engine.persist()?;
    Ok(())
}

/// Records an empty log explicitly, so that an empty WAL directory later means a lost log.
fn join(
    applied: &Applied,
    recovered: &Recovered,
    records: &mut Vec<LogRecord>,
) -> Result<(), BootError> {
    if recovered.groups.contains_key(&COORDINATION) {
        return Ok(());
    }
    if *applied != Applied::default() {
        return Err(BootError::NotEmpty);
    }
    records.push(LogRecord::Start { group: COORDINATION, start: LogStart::default() });
    Ok(())
}

/// Returns the log to start consensus with, and adds the records that make the WAL match it.
fn reconcile(
    applied: &Applied,
    markers: &RecoveryMarkers,
    recovered: Option<&RecoveredGroup>,
    records: &mut Vec<LogRecord>,
) -> RecoveredGroup {
    let mut group = recovered.cloned().unwrap_or_default();
    let last = group.entries.last().map_or(group.start.index, |entry| entry.index);
    let fresh = recovered.is_none();
    let restart_at = if fresh && markers.bootstrapping && applied.position == BOOTSTRAP {
        Some(BOOTSTRAP)
    } else {
        // Only the very position of an installed snapshot may lie past the log.
        markers.installed.filter(|installed| {
            applied.position.index >= installed.index
                && (last < installed.index
                    || term_at(&group, installed.index).is_some_and(|t| t != installed.term))
        })
    };
    if let Some(start) = restart_at {
        let term = group.hard_state.term.max(start.term);
        if term != group.hard_state.term {
            group.hard_state = HardState { term, voted_for: NodeId::NONE };
        }
        group.start = start;
        group.entries.clear();
        group.committed = None;
        records.push(LogRecord::Start { group: COORDINATION, start });
        records.push(LogRecord::HardState { group: COORDINATION, state: group.hard_state });
    }
    group
}
