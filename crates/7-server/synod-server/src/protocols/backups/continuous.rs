//! Ships the logs for `--recovery-window` on the node that holds a lock, and reports on every node how old
//! the newest moment is that can be restored.

use std::convert::Infallible;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering::Relaxed};
use std::time::Duration;

use futures_util::future::BoxFuture;
use prometheus_client::metrics::gauge::Gauge;
use synod_alerts::Alerts;
use synod_archive::ChainStore;
use synod_base::NodeId;
use synod_client::background::LoopStatus;
use synod_client::single_node::while_locked;
use synod_client::{Embedded, NodeHandle, OwnershipError};
use synod_recovery::{Pace, ShipError, Shipper, newest_moment_ms};
use synod_tables::Router;
use tokio::time::{Instant, sleep};

pub(super) struct Continuous {
    pub location: String,
    pub key_file: Option<PathBuf>,
    pub node: NodeHandle,
    pub own_id: NodeId,
    pub router: Router,
    pub age_seconds: Gauge,
    pub newest: NewestMoment,
}

/// The newest moment that can be restored in milliseconds since 1970, or 0 until this node hears of one.
#[derive(Clone, Default)]
pub(super) struct NewestMoment(pub Arc<AtomicU64>);

impl Continuous {
    pub async fn run(self) {
        tokio::select! {
            never = self.report_age() => match never {},
            never = Box::pin(self.take_turns()) => match never {},
            never = Box::pin(self.add_alert_rule()) => match never {},
        }
    }

    async fn add_alert_rule(&self) -> Infallible {
        let (alerts, (name, rule)) = (Alerts::new(&Embedded::new(self.node.clone())), ALERT_RULE);
        let status = LoopStatus::new("default-alert-rules");
        while status.record(alerts.add_default_rule(name, rule).await).is_none() {
            sleep(RETRY_DELAY).await;
        }
        std::future::pending().await
    }

    /// A node that fails releases the lock, because another may still reach the location.
    async fn take_turns(&self) -> Infallible {
        let (kv, status) = (Embedded::new(self.node.clone()), LoopStatus::new("continuous-backup"));
        loop {
            let ship: BoxFuture<'_, _> = Box::pin(self.ship(&status));
            let mut turn = Box::pin(while_locked(&kv, LOCK_NAME, LOCK_TTL_SECONDS, ship));
            let result = loop {
                tokio::select! {
                    result = &mut turn => break result,
                    () = sleep(RETRY_DELAY) => {}
                }
                // This node's last error is of no interest once another node has succeeded.
                if self.age_seconds.get() <= 2 * CUT_INTERVAL.as_secs() as i64 {
                    status.succeed();
                }
            };
            match result {
                Ok(Err(ShipError::Superseded)) | Err(OwnershipError::SessionLost) => {}
                Ok(Err(error)) => status.fail(error),
                Err(error) => status.fail(error),
            }
            sleep(RETRY_DELAY).await;
        }
    }

    async fn ship(&self, status: &LoopStatus) -> Result<Infallible, ShipError> {
        let store = ChainStore::open(&self.location, self.key_file.clone()).await?;
        let budget_bytes =
            usize::try_from(self.router.memory().total_bytes()).unwrap_or(usize::MAX);
        let file_bytes = (budget_bytes / FILES_PER_BUDGET).min(MAX_FILE_BYTES);
        let pace = Pace { cut_interval: CUT_INTERVAL, file_bytes, min_log_bytes: MIN_LOG_BYTES };
        let clock = || Some(self.node.clock().get()?.as_millis() as u64);
        let Continuous { node, router, .. } = self;
        let shipper = Shipper { node, router, store: &store, pace, clock: &clock, status };
        shipper.run(fastrand::Rng::new()).await
    }

    /// Until the node hears of a cut, the age counts from its start.
    async fn report_age(&self) -> Infallible {
        let (started_at, mut newest_ms) = (Instant::now(), None);
        loop {
            newest_ms = newest_moment_ms(&self.node, self.own_id).await.or(newest_ms);
            self.newest.0.store(newest_ms.unwrap_or(0), Relaxed);
            let age = match newest_ms {
                Some(time_ms) => {
                    Duration::from_millis(self.node.clock().now_ms().saturating_sub(time_ms))
                }
                None => started_at.elapsed(),
            };
            self.age_seconds.set(i64::try_from(age.as_secs()).unwrap_or(i64::MAX));
            sleep(REPORT_INTERVAL).await;
        }
    }
}

/// The limit is above the time of a failover.
const ALERT_RULE: (&str, &str) = ("continuous-backup", "synod_backup_cut_age_seconds over 120");

const LOCK_NAME: &[u8] = b"synod/backup/shipper";
const LOCK_TTL_SECONDS: i64 = 8;
const RETRY_DELAY: Duration = Duration::from_secs(2);
const REPORT_INTERVAL: Duration = Duration::from_secs(1);

const CUT_INTERVAL: Duration = Duration::from_secs(5);
const MAX_FILE_BYTES: usize = 16 << 20;
const FILES_PER_BUDGET: usize = 32;
/// A replay of this much takes seconds.
const MIN_LOG_BYTES: u64 = 256 << 20;
