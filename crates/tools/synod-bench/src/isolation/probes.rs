//! The clients of coordination: timed puts and lease renewals on every node, and the holder of a lock.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::{Duration, Instant};

use anyhow::{Result, ensure};
use synod_base::LeaseId;
use synod_client::lock::LockHeld;
use synod_client::{Kv, Remote, Session};
use synod_request::kv::PutRequest;
use tokio::task::JoinSet;

use super::samples::Samples;

/// The samples of all nodes together.
pub struct Latencies {
    pub puts: Samples,
    pub renewals: Samples,
}

/// Probes every node until `work` ends. Each probe has its own task, so a stall of one cannot hide a stall
/// from another.
pub async fn during<T>(nodes: &[Remote], work: impl Future<Output = T>) -> Result<(Latencies, T)> {
    let stop = Arc::new(AtomicBool::new(false));
    let (mut puts, mut renewals) = (JoinSet::new(), JoinSet::new());
    for node in nodes {
        let (_, lease) = node.lease_grant(LeaseId::NONE, PROBE_TTL_SECONDS).await?;
        puts.spawn(Probe::Put.repeat(node.clone(), stop.clone()));
        renewals.spawn(Probe::Renew(lease.id).repeat(node.clone(), stop.clone()));
    }
    let output = work.await;
    stop.store(true, Ordering::Relaxed);
    let [puts, renewals] = [puts.join_all().await, renewals.join_all().await]
        .map(|by_node| by_node.into_iter().fold(Samples::default(), Samples::merge));
    Ok((Latencies { puts, renewals }, output))
}

#[derive(Clone, Copy)]
enum Probe {
    Put,
    Renew(LeaseId),
}

impl Probe {
    async fn repeat(self, node: Remote, stop: Arc<AtomicBool>) -> Samples {
        let mut samples = Samples::default();
        while !stop.load(Ordering::Relaxed) {
            let start = Instant::now();
            let result = self.send(&node).await;
            samples.record(start.elapsed(), result);
            tokio::time::sleep(PROBE_PAUSE).await;
        }
        samples
    }

    async fn send(self, node: &Remote) -> Result<()> {
        match self {
            Probe::Put => {
                let (key, value) = ("probe".into(), vec![0; VALUE_BYTES].into());
                node.put(PutRequest { key, value, ..PutRequest::default() }).await?;
            }
            Probe::Renew(lease) => {
                let (_, ttl_seconds) = node.lease_keep_alive(lease).await?;
                ensure!(ttl_seconds > 0, "the lease has expired");
            }
        }
        Ok(())
    }
}

/// A lock whose lease only the SDK's session renews, at its usual interval.
pub struct HeldLock {
    session: Session<Remote>,
    lock: LockHeld,
}

impl HeldLock {
    pub async fn acquire(node: &Remote) -> Result<HeldLock> {
        let session = Session::open(node, LOCK_TTL_SECONDS.into()).await?;
        let ttl = session.ttl();
        ensure!(ttl.as_secs() == u64::from(LOCK_TTL_SECONDS), "the lease was granted for {ttl:?}");
        Ok(HeldLock { lock: session.lock(b"lock").await?, session })
    }

    /// Whether both the cluster and the holder still consider the lock held.
    pub async fn is_kept(&self, node: &Remote) -> Result<bool> {
        let (_, key) = node.get(self.lock.key.clone()).await?;
        Ok(key.is_some() && !self.session.is_lost())
    }
}

pub const LOCK_TTL_SECONDS: u32 = 2;

/// Outlasts any stall, so that renewals are measured to the end.
const PROBE_TTL_SECONDS: i64 = 3600;

/// The longest latency understates a stall by at most this much.
const PROBE_PAUSE: Duration = Duration::from_millis(10);

const VALUE_BYTES: usize = 256;
