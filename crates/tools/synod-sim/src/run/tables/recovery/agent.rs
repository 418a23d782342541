//! [`Agent`]: what a host runs for the continuous backup: the real shipper, the steps of a base, and a client
//! that changes leases and users.
//!
//! The hosts take turns without a lock. Until the cluster is healed, one may take over at any time, while the
//! old one goes on until it notices.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::sync::{Arc, Mutex};
use std::task::ready;
use std::time::Duration;

use bytes::Bytes;
use fastrand::Rng;
use synod_base::{LeaseId, NodeId, lock};
use synod_client::NodeHandle;
use synod_client::background::LoopStatus;
use synod_node::{Request, StoreReplay};
use synod_recovery::{
    CapturedBase, Chain, Pace, PendingBase, ShipError, Shipper, newest_moment_ms,
};
use synod_request::auth::{AuthCommand, PasswordHash};
use synod_request::kv::{Command, PutRequest};
use synod_request::logs::COORDINATION;
use synod_storage::engine::{Engine, EngineError, EngineRead, MemoryEngine};
use synod_tables::{Capture, Router, Section};
use tokio::task::JoinSet;
use tokio::time::{Instant, Sleep, sleep};

use super::super::checker::Shared;
use super::super::work::pause;
use super::location::{Base, Location};
use super::moments::Moments;

#[derive(Clone)]
pub(super) struct Agent {
    pub id: NodeId,
    pub node: NodeHandle,
    pub router: Router,
    pub engine: MemoryEngine,
    pub checker: Shared,
    pub location: Location,
    pub moments: Arc<Mutex<Moments>>,
    pub pace: Pace,
    /// One for the shipper, and one for the bases.
    pub turns: [Turn; 2],
}

/// The host whose turn it is, and until when.
#[derive(Clone, Default)]
pub(super) struct Turn(Arc<Mutex<Option<(NodeId, Instant)>>>);

impl Agent {
    pub fn start(self, tasks: &mut JoinSet<()>, rng: &mut Rng) {
        tasks.spawn(self.clone().ship(rng.fork()));
        tasks.spawn(self.clone().take_bases(rng.fork()));
        tasks.spawn(self.clone().change_store(rng.fork()));
        tasks.spawn(self.note_announcements());
    }

    async fn ship(self, mut rng: Rng) {
        let Agent { node, router, location: store, .. } = &self;
        let status = LoopStatus::new("continuous-backup");
        let clock = || node.clock().get().map(|_| lock(&self.moments).begin(&self.checker));
        let shipper =
            Shipper { node, router, store, pace: self.pace, clock: &clock, status: &status };
        loop {
            let shipping = self.with_stalls(rng.fork(), Box::pin(shipper.run(rng.fork())));
            if let Some(Err(ShipError::Superseded)) = self.in_turn(0, &mut rng, shipping).await {
                self.checker.open().count("superseded_shippers");
            }
        }
    }

    /// Waits for this host's turn, and runs `work`. `None` if another host has taken over.
    async fn in_turn<T>(
        &self,
        index: usize,
        rng: &mut Rng,
        work: impl Future<Output = T>,
    ) -> Option<T> {
        let Turn(turn) = &self.turns[index];
        loop {
            pause(rng, 500).await;
            let is_free = lock(turn).is_none_or(|(_, until)| until <= Instant::now());
            if is_free || (!self.checker.open().is_healed && rng.u32(..POLLS_PER_TAKEOVER) == 0) {
                break;
            }
        }
        let is_holder = || lock(turn).is_some_and(|(holder, _)| holder == self.id);
        let hold = async {
            loop {
                *lock(turn) = Some((self.id, Instant::now() + TURN_TIMEOUT));
                sleep(TURN_TIMEOUT / 3).await;
                if !is_holder() {
                    return pause(rng, 3_000).await;
                }
            }
        };
        let result = tokio::select! {
            biased;
            () = hold => None,
            result = work => Some(result),
        };
        lock(turn).take_if(|(holder, _)| *holder == self.id);
        result
    }

    /// Suspends `work` now and then, as a busy machine does. A pause of the leaders can end meanwhile.
    async fn with_stalls<T>(&self, mut rng: Rng, work: impl Future<Output = T>) -> T {
        let (mut work, mut stall) = (pin!(work), None::<Pin<Box<Sleep>>>);
        poll_fn(|context| {
            if stall.is_none() && !self.checker.open().is_healed && rng.u32(..POLLS_PER_STALL) == 0
            {
                stall = Some(Box::pin(sleep(Duration::from_millis(rng.u64(..300)))));
            }
            if let Some(sleep) = &mut stall {
                ready!(sleep.as_mut().poll(context));
            }
            stall = None;
            work.as_mut().poll(context)
        })
        .await
    }

    async fn take_bases(self, mut rng: Rng) {
        loop {
            let is_scheduled = !self.checker.open().is_healed && rng.u32(..30) == 0;
            let base = Box::pin(self.take_base(is_scheduled, rng.u64(..)));
            let _taken_or_not = self.in_turn(1, &mut rng, base).await;
        }
    }

    async fn take_base(&self, is_scheduled: bool, id: u64) -> Result<(), ShipError> {
        let (router, kv) = (&self.router, self.router.store());
        let chain = Chain::load(kv).await?.0;
        let Some(chain) = chain.filter(|chain| is_scheduled || chain.needs_base()) else {
            return Ok(());
        };
        let pending = PendingBase::begin(&chain, &self.location).await?;
        let (backup, ()) = router.capture(id, |_| ()).await?;
        let mut chunks = self.read_and_release(&backup).await?;
        let source = (format!("{id:x}"), &backup);
        let captured = pending.capture(router, kv, source, true, |_| self.engine.snapshot());
        let CapturedBase { name, header, rest, store } = captured.await?;
        let store = store.and_then(|view| export_store(&*view));
        chunks.extend(self.read_and_release(&rest).await?);
        chunks.extend(store.map_err(|error| ShipError::Location(error.to_string()))?);
        let size_bytes = chunks.iter().map(|(_, pairs)| pairs.len() as u64).sum();
        self.location.put_base(&name, Base { header, chunks }).await?;
        PendingBase::record(kv, &name, size_bytes).await
    }

    async fn read_and_release(&self, capture: &Capture) -> Result<Chunks, ShipError> {
        let read = |partition| async move {
            let (mut next, mut chunks) = (Some(Bytes::new()), Chunks::new());
            while let Some(from) = next {
                let pairs;
                (pairs, next) =
                    self.router.read_captured(capture.id, partition, Section::Data, from).await?;
                chunks.push((partition.group, pairs));
            }
            Ok::<_, ShipError>(chunks)
        };
        let reads = Vec::from_iter(capture.partitions.iter().map(read));
        let chunks = futures_util::future::try_join_all(reads).await;
        self.router.release(capture).await;
        Ok(chunks?.concat())
    }

    /// The workloads have no users, and most have no leases.
    async fn change_store(self, mut rng: Rng) {
        while !self.checker.open().is_healed {
            let (name, role) = (format!("user-{}", rng.u32(..2)), format!("role-{}", rng.u32(..2)));
            let (id, key) = (LeaseId(rng.i64(1..3)), format!("leased/{}", rng.u32(..4)).into());
            let password = Some(PasswordHash(rng.u64(..).to_string()));
            let request = match rng.u32(..12) {
                0 | 1 => Request::ChangeAuth(AuthCommand::UserAdd { name, password }),
                2 => Request::ChangeAuth(AuthCommand::UserDelete { name }),
                3 => Request::ChangeAuth(AuthCommand::RoleAdd { role }),
                4 => Request::ChangeAuth(AuthCommand::UserGrantRole { name, role }),
                5..8 => Request::Write(Command::LeaseGrant { id, ttl_seconds: 3 }),
                _ => Request::Write(Command::Put(PutRequest { key, lease: id, ..<_>::default() })),
            };
            let _done_or_not = self.node.request(request).await;
            pause(&mut rng, 2_000).await;
        }
    }

    /// Reads the newest moment that can be restored, as the metric of its age does.
    async fn note_announcements(self) {
        loop {
            let newest_ms = newest_moment_ms(&self.node, self.id).await;
            lock(&self.moments).announced.extend(newest_ms);
            sleep(Duration::from_secs(1)).await;
        }
    }
}

fn export_store(view: &dyn EngineRead) -> Result<Chunks, EngineError> {
    let mut chunks = Chunks::new();
    StoreReplay::export::<EngineError>(view, &mut |pairs| {
        chunks.push((COORDINATION, pairs));
        Ok(())
    })?;
    Ok(chunks)
}

type Chunks = Vec<(synod_base::GroupId, Bytes)>;

const TURN_TIMEOUT: Duration = Duration::from_millis(900);
const POLLS_PER_TAKEOVER: u32 = 80;
const POLLS_PER_STALL: u32 = 40;
