//! One virtual machine: a node, its log on a virtual disk, its engine, its own clock.
//!
//! The host does what the real executor does, in the same order, but every step that takes time (a
//! sync, making the engine durable) ends at a later moment, and a crash may come in between.

use std::collections::{BTreeSet, VecDeque};
use std::sync::Arc;
use std::time::Duration;

use synod_base::disk::{Crash, VirtualDisk};
use synod_base::{ClusterId, FormatVersion, Instant, NodeId, Revision};
use synod_node::{
    BootError, Effects, LogBatch, LogRetention, Member, Node, NodeConfig, PieceSize, RequestToken,
    Rules, Start, Timing, Tuning, VoterPolicy, boot,
};
use synod_storage::engine::MemoryEngine;
use synod_storage::files::BypassLimits;
use synod_storage::wal::{Wal, WalError, WalLimits};

use crate::check::votes::DurableVotes;
use crate::etcd::server::Front;
use crate::history::TrueTime;
use crate::world::hardware::Hardware;

/// The cluster all simulated hosts belong to.
pub const CLUSTER: ClusterId = ClusterId(0x5ee0);

/// Tiny limits, so that ranges of a few keys are already answered in parts.
const SMALL_PIECE: PieceSize = PieceSize { visited_keys: 4, keys: 2, bytes: 200 };

/// A host's monotonic clock against true time: starts anywhere, runs a little fast or slow, may jump
/// ahead (never back).
#[derive(Clone, Copy, Debug)]
pub struct Clock {
    offset: u64,
    /// Parts per million.
    drift: i64,
    since: TrueTime,
}

impl Clock {
    /// A clock with this start and drift.
    #[must_use]
    pub fn new(offset: u64, drift: i64) -> Self {
        Clock { offset, drift, since: 0 }
    }

    /// The clock's value at true time `now`.
    #[must_use]
    pub fn at(&self, now: TrueTime) -> Instant {
        let elapsed = i128::from(now - self.since);
        let skewed = elapsed + elapsed * i128::from(self.drift) / 1_000_000;
        Instant::from_nanos(self.offset + u64::try_from(skewed.max(0)).unwrap_or(0))
    }

    /// True time at which it will show `instant`, at the earliest `now`.
    #[must_use]
    pub fn when(&self, now: TrueTime, instant: Instant) -> TrueTime {
        let ahead = instant.as_nanos().saturating_sub(self.at(now).as_nanos());
        // A slow clock needs longer; one microsecond more makes up for rounding.
        now + ahead + ahead / 1_000 + u64::from(ahead > 0) * 1_000
    }

    /// Jumps ahead.
    pub fn jump(&mut self, now: TrueTime, by: Duration) {
        self.offset = self.at(now).as_nanos() + u64::try_from(by.as_nanos()).unwrap_or(0);
        self.since = now;
    }
}

/// A running node and its open log.
pub struct Process {
    pub node: Node,
    /// The simulated etcd API server.
    pub front: Front,
    /// Pending requests from within the process, which bypass `front`.
    pub own_requests: BTreeSet<RequestToken>,
    pub wal: Wal,
    /// Batches and chunks of any size are written as extents.
    pub bypasses_wal: bool,
    /// Appended, not yet synced; in order.
    pub syncing: VecDeque<LogBatch>,
    /// Not appended yet, because the disk was full.
    pub refused: VecDeque<LogBatch>,
    pub votes: DurableVotes,
    /// When the node last knew the cluster time, and its value.
    pub cluster_time: Option<(TrueTime, Duration)>,
}

/// One virtual machine.
pub struct Host {
    pub id: NodeId,
    pub disk: VirtualDisk,
    pub engine: MemoryEngine,
    /// That of its data directory.
    pub format: FormatVersion,
    pub clock: Clock,
    /// How far its wall clock is ahead.
    pub wall_error_days: i64,
    /// What runs on it; `None` while it is down.
    pub process: Option<Process>,
    /// Incremented by each start. Events scheduled for an older generation are ignored.
    pub generation: u32,
    pub paused_until: TrueTime,
    /// The earliest wake-up that is scheduled.
    pub wake_at: Option<TrueTime>,
    /// A sync takes up to this long.
    pub sync_nanos: u64,
    /// Unless it is 0, syncs end only at multiples of this time.
    pub sync_interval_nanos: u64,
    /// When the sync under way ends.
    pub sync_ends: TrueTime,
    /// No new sync ends before this.
    pub hangs_until: TrueTime,
    /// How many more times it loses power right after a vote was handed to the log.
    pub vote_crashes: u32,
    /// Last revision of this host that the oracle has seen.
    pub seen: Revision,
    /// How it starts for the first time.
    pub first_start: Start,
    /// It was started at least once with success.
    pub started: bool,
    /// Its member was removed from the cluster: it is not started again.
    pub retired: bool,
    /// Applies from the next start.
    pub tuning: Tuning,
    pub has_leader_leases: bool,
    /// For tests that assert how soon something happens.
    pub has_instant_tasks: bool,
    pub voter_policy: VoterPolicy,
    /// Only for measurements. Such a host must not restart.
    pub(crate) hardware: Option<Hardware>,
    seed: u64,
    retention: LogRetention,
}

impl Host {
    /// A machine that has never run.
    #[must_use]
    pub fn new(id: NodeId, seed: u64, clock: Clock, first_start: Start, retention: usize) -> Self {
        Host {
            format: match first_start {
                Start::Bootstrap(.., format) => format,
                Start::Join | Start::Restart => FormatVersion::V4,
            },
            id,
            disk: VirtualDisk::new(seed),
            engine: MemoryEngine::new(),
            clock,
            wall_error_days: 0,
            process: None,
            generation: 0,
            paused_until: 0,
            wake_at: None,
            sync_nanos: 200_000,
            sync_interval_nanos: 0,
            sync_ends: 0,
            hangs_until: 0,
            vote_crashes: 0,
            seen: Revision(0),
            first_start,
            started: false,
            retired: false,
            voter_policy: VoterPolicy::default(),
            has_leader_leases: false,
            has_instant_tasks: false,
            hardware: None,
            // The hosts of a cluster differ. Short windows let the rules act within a run.
            tuning: match seed % 8 {
                0 => Tuning::NONE,
                1 | 2 => Tuning::ALL,
                _ => {
                    let mut tuning = Tuning::ALL;
                    tuning.window = Duration::from_millis(300);
                    tuning
                }
            },
            seed,
            retention: LogRetention { compact_above_bytes: retention },
        }
    }

    /// Starts the node; the error says why it does not start.
    pub fn start(&mut self, now: TrueTime) -> Result<(), BootError> {
        assert!(self.process.is_none(), "one process at a time");
        self.generation += 1;
        let config = NodeConfig {
            node: self.id,
            cluster: CLUSTER,
            name: format!("n{}", self.id.0),
            client_urls: vec![format!("http://10.0.0.{}:2379", self.id.0)],
            seed: self.seed,
            min_start_number: 0,
            timing: Timing::default(),
            rules: Rules::default(),
            log_retention: self.retention,
            wal_limits: WalLimits { segment_bytes: 64 * 1024, max_spares: 1 },
            piece: if self.hardware.is_some() { PieceSize::default() } else { SMALL_PIECE },
        };
        let start = if self.started { Start::Restart } else { self.first_start.clone() };
        let disk = Arc::new(self.disk.clone());
        let engine = Arc::new(self.engine.clone());
        let (mut node, wal) = boot(disk, engine, config, start, self.clock.at(now))?;
        node.set_tuning(self.tuning);
        node.set_leader_leases(self.has_leader_leases);
        // States are tiny here, so only a low rate ever delays a chunk.
        let is_slow = self.seed.is_multiple_of(4) && self.hardware.is_none();
        node.set_transfer_rate(if is_slow { 128 * 1024 } else { 0 });
        node.set_voter_policy(self.voter_policy);
        self.started = true;
        self.seen = node.kv().revision();
        let (syncing, refused) = (VecDeque::new(), VecDeque::new());
        let front = Front::default();
        let own_requests = BTreeSet::new();
        let votes = DurableVotes::new(node.status().term);
        self.process = Some(Process {
            node,
            front,
            own_requests,
            wal,
            bypasses_wal: false,
            syncing,
            refused,
            votes,
            cluster_time: None,
        });
        self.wake_at = None;
        self.sync_ends = now;
        Ok(())
    }

    /// Kills the process. `crash` decides which unsynced writes survive.
    pub fn crash(&mut self, crash: Crash, rng: &mut fastrand::Rng) {
        self.process = None;
        self.disk.crash(crash);
        self.engine.crash(crash, rng);
    }

    /// What its wall clock shows.
    pub(crate) fn read_wall_clock(&self, now: TrueTime) -> Duration {
        let error = Duration::from_hours(24 * self.wall_error_days.unsigned_abs());
        let right = wall_clock(self.id, now);
        if self.wall_error_days < 0 { right - error } else { right + error }
    }

    /// Whether a process runs.
    #[must_use]
    pub fn is_up(&self) -> bool {
        self.process.is_some()
    }

    /// Whether the node considers itself leader. It then expires leases, so its clock must not jump.
    #[must_use]
    pub fn claims_leadership(&self) -> bool {
        self.process.as_ref().is_some_and(|p| p.node.status().leader == self.id)
    }
}

impl Process {
    /// One turn of the node.
    pub fn turn(&mut self, now: Instant) -> Effects {
        let mut effects = Effects::default();
        self.node.turn(now, &mut effects);
        effects
    }

    /// Appends a batch, unless earlier ones still wait for space. Returns whether it was appended.
    pub fn append(&mut self, batch: LogBatch) -> Result<bool, WalError> {
        if !self.refused.is_empty() {
            self.refused.push_back(batch);
            return Ok(false);
        }
        if self.bypasses_wal && !batch.number.is_multiple_of(16) {
            let limits = BypassLimits { min_extent_bytes: 1, min_sync_bytes: 1 };
            self.wal.write_extents(&mut batch.records.iter(), limits)?;
        }
        match self.wal.append(&batch.records) {
            Ok(()) => {
                self.syncing.push_back(batch);
                Ok(true)
            }
            Err(WalError::NoSpace) => {
                self.refused.push_back(batch);
                Ok(false)
            }
            Err(error) => Err(error),
        }
    }
}

/// The members of a cluster of `count`.
#[must_use]
pub fn members(count: u64) -> Vec<Member> {
    let member = |number: u64| Member {
        id: NodeId(number),
        peer_urls: vec![peer_url(number)],
        ..Member::default()
    };
    (1..=count).map(member).collect()
}

/// A host's peer URL. It is only a label, because frames are routed by node ID.
#[must_use]
pub fn peer_url(number: u64) -> String {
    format!("http://10.0.0.{number}:2380")
}

/// An exclusive bound on the difference between two wall clocks that are set correctly.
pub(crate) const MAX_WALL_SKEW: Duration = Duration::from_millis(50);

/// When every run begins, since 1970.
const WALL_EPOCH: Duration = Duration::from_hours(500_000);

/// A host's Unix time. The skew uses no randomness, so it affects only the runs that read it.
pub(crate) fn wall_clock(host: NodeId, now: TrueTime) -> Duration {
    WALL_EPOCH + Duration::from_nanos(now) + MAX_WALL_SKEW / 5 * (host.0 % 5) as u32
}
