//! `synod move follow` for etcd: copies what a snapshot has beyond Synod's position, and then watches.
//!
//! It returns to the snapshot whenever a watch cannot continue from the position. `history.rs` checks each
//! snapshot and each connection of the watch before anything from it is applied.

use std::collections::{BTreeMap, BTreeSet};
use std::hash::{BuildHasher, RandomState};
use std::io::Write;
use std::ops::ControlFlow;
use std::time::{Duration, Instant};

use bytes::Bytes;
use futures_util::FutureExt;
use synod::client::{ClientError, Kv, RequestError, WatchSpec};
use synod::kv::{Event, EventKind, KeyRange, KeyValue, Refusal};
use synod_base::{LeaseId, Revision};
use synod_state::kv::follow::{FollowCommand, FollowRefusal, FollowStatus, Step, UNMOVABLE_PREFIX};
use tokio::runtime::Runtime;
use tokio::time::timeout;

use super::history;
use super::source::{Etcd, EtcdError, count_keys, has_code};
use super::target::{RETRY_INTERVAL, Synod, is_transient, refused};
use super::verify::Keys;
use crate::cli::import::ProgressMeter;
use crate::cli::moving::Follow;
use crate::cli::{Failure, Outcome, output};

pub(in crate::cli::moving) fn follow(command: &Follow) -> Outcome {
    if command.replace {
        return Err(Failure::WrongUse("--replace is for Redis; etcd needs a new cluster".into()));
    }
    let runtime = tokio::runtime::Builder::new_current_thread().enable_all().build()?;
    let mut follower = runtime.block_on(Box::pin(Follower::begin(command)))?;
    while !follower.status.position.is_finished {
        (follower.step, follower.step_bytes) = (Step::default(), 0);
        follower.needs_snapshot |= follower.status.position.partial.is_some();
        let outcome = match follower.needs_snapshot {
            true => follower.copy(&runtime),
            false => runtime.block_on(Box::pin(follower.watch())),
        };
        match outcome {
            Ok(()) => continue,
            Err(EtcdError::Request(error)) if is_transient(&error) => {
                eprintln!("synod: etcd: {error}; trying again");
            }
            Err(EtcdError::Synod(error)) if is_transient(&error) => {
                eprintln!("synod: {error}; trying again");
            }
            Err(error) => return Err(error.into()),
        }
        std::thread::sleep(RETRY_INTERVAL);
        runtime.block_on(follower.send(&FollowCommand::Status))?;
    }
    runtime.block_on(Box::pin(super::renewals::pass_on(&follower.etcd, &follower.synod)))?;
    Ok(writeln!(std::io::stdout(), "the move is finished")?)
}

struct Follower {
    etcd: Etcd,
    synod: Synod,
    id: u64,
    status: FollowStatus,
    needs_snapshot: bool,
    /// Not sent yet.
    step: Step,
    step_bytes: usize,
    /// etcd's sub revision of the last event that was added to a step.
    last_sub: u32,
}

/// Why a watch has ended.
enum End {
    /// The move is finished, or the connection has ended.
    Closed,
    /// etcd has left out a revision.
    Gap,
}

impl Follower {
    async fn begin(command: &Follow) -> Result<Follower, EtcdError> {
        let etcd = Etcd::connect(&command.source, command.target.cluster.timeout)?;
        let mut synod = Synod::connect(&command.target.cluster, &etcd)?;
        let source = etcd.header().await?.cluster;
        if synod.remote.member_list().await.map_err(Failure::from)?.0.cluster == source {
            return Err(failed("the URL and --endpoints name the same cluster"));
        }
        if count_keys(&etcd.remote, UNMOVABLE_PREFIX, Revision(0)).await? > 0 {
            return Err(failed(
                "etcd has keys under synod/tables/, which is reserved; delete them",
            ));
        }
        synod.check_protection(&etcd).await?;
        let id = RandomState::new().hash_one(0);
        let status = synod.send(&FollowCommand::Begin { source: source.0, follower: id }).await?;
        synod.timeout = Duration::MAX;
        let (step, needs_snapshot) = (Step::default(), false);
        Ok(Follower { etcd, synod, id, status, needs_snapshot, step, step_bytes: 0, last_sub: 0 })
    }

    /// Blocks, because a snapshot is read through a callback.
    fn copy(&mut self, runtime: &Runtime) -> Result<(), EtcdError> {
        runtime.block_on(self.source_revision())?;
        let snapshot = runtime.block_on(self.etcd.snapshot())?;
        let copied = (self.status.revision, self.status.position.partial.unwrap_or(u32::MAX));
        let is_reserved = |kv: &KeyValue| kv.key.starts_with(UNMOVABLE_PREFIX.as_bytes());

        // Compaction leaves no trace of a deleted key, so a copied key without an old event was deleted.
        let mut deleted = runtime.block_on(self.copied_keys())?;
        let (mut compacted, mut newest, mut total) = (snapshot.compacted, Revision(1), 0);
        let scan = snapshot.events(&mut |sub, Event { kv, .. }| {
            newest = kv.mod_revision;
            total += u64::from((newest, sub) > copied);
            if is_reserved(&kv) {
                compacted = compacted.max(newest);
            } else if newest <= snapshot.compacted.max(copied.0) {
                deleted.remove(&kv.key);
            }
            ControlFlow::Continue(())
        });
        scan.map_err(Failure::from)?;
        if newest.max(compacted) < copied.0 {
            return Err(failed(WENT_BACK));
        }
        if self.status.position.partial.is_none() {
            runtime.block_on(history::check_snapshot(&snapshot, &self.synod, copied.0))?;
        }
        runtime.block_on(self.flush(Some(copied.1)))?;
        // A watch may start at the compacted revision, which must therefore get only its own deletions.
        let deleted_at =
            if snapshot.compacted == copied.0.next() { snapshot.compacted } else { copied.0 };

        let mut meter = ProgressMeter::new("copy", Some(total), output::count);
        let (mut done, mut sent) = (0, Ok(()));
        let scan = snapshot.events(&mut |sub, event| {
            if (event.kv.mod_revision, sub) > copied && !is_reserved(&event.kv) {
                let ttl = snapshot.leases.get(&event.kv.lease).copied();
                sent = runtime.block_on(async {
                    if event.kv.mod_revision > deleted_at {
                        self.delete(&mut deleted, deleted_at).await?;
                    }
                    self.add(sub, event, ttl).await
                });
                done += 1;
                meter.show(done);
            }
            if sent.is_ok() { ControlFlow::Continue(()) } else { ControlFlow::Break(()) }
        });
        scan.map_err(Failure::from).and(sent)?;
        runtime.block_on(self.delete(&mut deleted, deleted_at))?;
        self.step.compacted = compacted;
        self.needs_snapshot = false;
        Ok(runtime.block_on(self.flush(None))?)
    }

    /// Adds the deletions as the last events of this revision.
    async fn delete(&mut self, keys: &mut BTreeSet<Bytes>, mod_revision: Revision) -> Outcome {
        while let Some(key) = keys.pop_first() {
            let kv = KeyValue { key, mod_revision, ..KeyValue::default() };
            self.add(u32::MAX, Event { kind: EventKind::Delete, kv }, None).await?;
        }
        Ok(())
    }

    async fn copied_keys(&self) -> Result<BTreeSet<Bytes>, EtcdError> {
        let mut keys = Keys::copied(&self.synod.remote, self.status.revision);
        let mut names = BTreeSet::new();
        while let Some(kv) = keys.next().await.map_err(EtcdError::Synod)? {
            names.insert(kv.key);
        }
        Ok(names)
    }

    /// Returns when the move is finished, the connection has ended, or a snapshot is needed.
    async fn watch(&mut self) -> Result<(), EtcdError> {
        match self.apply_changes().await {
            Err(EtcdError::Request(ClientError::WatchCanceled { compact_revision, .. }))
                if compact_revision > Revision(0) => {}
            Err(EtcdError::Request(ClientError::Request(RequestError::Refused(
                Refusal::Compacted { .. },
            )))) => {}
            // The response is too large.
            Err(EtcdError::Request(error)) if has_code(&error, "OutOfRange") => {}
            Ok(End::Gap) => {}
            outcome => return outcome.map(drop),
        }
        if !self.status.position.is_finished {
            eprintln!("etcd cannot send the next changes; catching up from a snapshot");
            self.needs_snapshot = true;
        }
        Ok(())
    }

    async fn apply_changes(&mut self) -> Result<End, EtcdError> {
        self.source_revision().await?;
        // One revision early, because some versions of etcd omit the deletions of a compacted revision.
        let start_revision = self.status.revision;
        let spec = WatchSpec { range: KeyRange::prefix(""), start_revision, ..Default::default() };
        let mut watcher = self.etcd.remote.watch(spec).await?;
        Box::pin(history::check_server(&self.etcd, &self.synod, start_revision)).await?;
        self.show_lag().await?;
        let (mut revision, mut shown) = (start_revision, Instant::now());
        let mut ttls: BTreeMap<LeaseId, Option<i64>> = BTreeMap::new();
        while !self.status.position.is_finished && !watcher.has_lost_stream() {
            if shown.elapsed() >= REPORT_INTERVAL {
                self.show_lag().await?;
                self.copy_compaction().await?;
                (shown, ttls) = (Instant::now(), BTreeMap::new());
            }
            let mut next = timeout(IDLE_INTERVAL, watcher.next()).await.ok();
            while let Some(batch) = next.take().filter(|_| !watcher.has_lost_stream()) {
                for event in batch?.events.into_iter().map(|watched| watched.event) {
                    let sub = match event.kv.mod_revision {
                        own if own <= start_revision => continue,
                        own if own == revision => self.last_sub + 1,
                        own if own == revision.next() => 0,
                        _ => return Ok(End::Gap),
                    };
                    revision = event.kv.mod_revision;
                    let ttl = match ttls.get(&event.kv.lease) {
                        Some(ttl) => *ttl,
                        None if event.kv.lease == LeaseId::NONE => None,
                        None => self.etcd.ttl(event.kv.lease).await?,
                    };
                    ttls.insert(event.kv.lease, ttl);
                    self.add(sub, event, ttl).await?;
                }
                if self.step.events.len() < STEP_EVENTS && self.step_bytes < STEP_BYTES / 2 {
                    next = watcher.next().now_or_never();
                }
            }
            self.flush(None).await?;
        }
        Ok(End::Closed)
    }

    async fn show_lag(&self) -> Result<(), EtcdError> {
        let behind = self.source_revision().await?.0 - self.status.revision.0;
        eprintln!("following: revision {}, {behind} behind", self.status.revision);
        Ok(())
    }

    async fn source_revision(&self) -> Result<Revision, EtcdError> {
        match self.etcd.header().await? {
            header if header.cluster.0 != self.status.position.source => {
                Err(refused(FollowRefusal::OtherSource).into())
            }
            header if header.revision < self.status.revision => Err(failed(WENT_BACK)),
            header => Ok(header.revision),
        }
    }

    /// etcd names its compacted revision only when it cancels a watch.
    async fn copy_compaction(&mut self) -> Result<(), EtcdError> {
        let start_revision = self.status.compacted.max(Revision(1));
        match count_keys(&self.etcd.remote, UNMOVABLE_PREFIX, start_revision).await {
            Err(ClientError::Request(RequestError::Refused(Refusal::Compacted { .. }))) => {}
            counted => return Ok(counted.map(drop)?),
        }
        let spec = WatchSpec { range: KeyRange::one("\0"), start_revision, ..Default::default() };
        let first = async { self.etcd.remote.watch(spec).await?.next().await };
        // After any other outcome, the next report asks again.
        let outcome = timeout(IDLE_INTERVAL, Box::pin(first)).await;
        if let Ok(Err(ClientError::WatchCanceled { compact_revision, .. })) = outcome {
            self.step.compacted = compact_revision.min(self.status.revision);
            self.flush(None).await?;
        }
        Ok(())
    }

    async fn add(&mut self, sub: u32, event: Event, ttl: Option<i64>) -> Outcome {
        let bytes = EVENT_BYTES + event.kv.key.len() + event.kv.value.len();
        if self.step_bytes > 0 && self.step_bytes + bytes > STEP_BYTES {
            Box::pin(self.flush((self.needs_snapshot || sub > 0).then_some(self.last_sub))).await?;
        }
        self.step.leases.extend(ttl.map(|ttl| (event.kv.lease, ttl)));
        self.step.events.push(event);
        self.step_bytes += bytes;
        self.last_sub = sub;
        Ok(())
    }

    async fn flush(&mut self, partial: Option<u32>) -> Outcome {
        let step = Step { partial, ..std::mem::take(&mut self.step) };
        let (sequence, events) = (self.status.position.sequence + 1, step.events.len());
        self.step_bytes = 0;
        self.send(&FollowCommand::Apply { follower: self.id, sequence, step }).await?;
        if events > 0 && self.status.position.sequence != sequence {
            let why = "etcd was written to after the move's finish; Synod lacks these writes";
            return Err(Failure::Failed(why.into()));
        }
        Ok(())
    }

    async fn send(&mut self, command: &FollowCommand) -> Outcome {
        self.status = Box::pin(self.synod.send(command)).await?;
        let position = self.status.position;
        if position.follower != self.id && !position.is_finished {
            return Err(refused(FollowRefusal::Replaced));
        }
        Ok(())
    }
}

fn failed(why: &str) -> EtcdError {
    EtcdError::Other(Failure::Failed(why.into()))
}

const WENT_BACK: &str = "etcd is at an older revision than its copy; keep the copy with `synod \
                         move finish --force`, or move etcd to a new cluster";
const STEP_BYTES: usize = 1024 * 1024;
/// A step takes no further responses of the watch once it has this many.
const STEP_EVENTS: usize = 1000;
/// Covers an event's numbers and its lease.
const EVENT_BYTES: usize = 64;
const IDLE_INTERVAL: Duration = Duration::from_millis(500);
const REPORT_INTERVAL: Duration = Duration::from_secs(5);
