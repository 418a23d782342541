//! Runs health checks. A lock elects one checker, and is requested only once there is something to check.
//! Only status changes are written.
//!
//! The next probe corrects a late write by a former lock holder. `status_counter.rs` applies the success
//! and failure thresholds, and `reaper.rs` decides when to deregister an instance.

use std::collections::BTreeMap;
use std::io;
use std::sync::Arc;
use std::time::Duration;

use synod_base::Revision;
use synod_base::checksum::crc32c_append;
use synod_client::background::{LoopStatus, catch_panic, essential};
use synod_client::single_node::while_locked;
use synod_client::{Advice, Kv, OwnershipError};
use synod_request::kv::Change;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::catalog::{Catalog, Service, View};
use crate::check::{Check, CheckResult, Probe, Status};
use crate::error::RegistryError;
use crate::instance::Instance;
use crate::instance_record::InstanceRecord;
use crate::keys;
use crate::reaper::Reaper;
use crate::registry::Registry;
use crate::status_counter::StatusCounter;

/// Performs the IO of probes.
pub trait Prober: Send + Sync + 'static {
    /// Probes once. The future is dropped when the check times out.
    fn probe(&self, probe: &Probe) -> impl Future<Output = CheckResult> + Send;

    /// As [`probe`](Prober::probe), but fails if this process lacks the resources for it. The check then
    /// keeps its status.
    #[doc(hidden)]
    fn try_probe(&self, probe: &Probe) -> impl Future<Output = io::Result<CheckResult>> + Send {
        async move { Ok(self.probe(probe).await) }
    }

    /// Whether this prober supports the probe. If not, [`probe`](Prober::probe) returns the reason, and a
    /// routable instance only gets a warning, because the fault is not its own.
    fn is_able(&self, _probe: &Probe) -> bool {
        true
    }
}

impl<K: Kv> Registry<K> {
    /// Runs health checks whenever this caller holds the checker lock. `view` must cover all services.
    /// Returns only if the store permanently rejects a request.
    pub async fn check(&self, view: &View, prober: impl Prober) -> RegistryError {
        let slots = Semaphore::new(MAX_CONCURRENT_PROBES);
        let checker =
            Arc::new(Checker { registry: self.clone(), view: view.clone(), prober, slots });
        let status = LoopStatus::new("health-checks");
        loop {
            let mut turn = Box::pin(async {
                view.wait_for(|all| all.needs_checker().then_some(())).await;
                while_locked(&self.kv, keys::CHECKER, LEASE_SECONDS, checker.follow()).await
            });
            // A refusal comes at once. Waiting for the lock, or holding it, is no failure.
            let ended = match timeout(POLL_INTERVAL, &mut turn).await {
                Ok(ended) => ended,
                Err(_) => {
                    status.succeed();
                    turn.await
                }
            };
            match ended.inspect_err(|error| status.fail(format!("cannot take the lock: {error}"))) {
                Err(OwnershipError::Client(error)) if error.advice() == Advice::Fix => {
                    return error.into();
                }
                _ => sleep(POLL_INTERVAL).await,
            }
        }
    }
}

struct Checker<K, P> {
    registry: Registry<K>,
    view: View,
    prober: P,
    slots: Semaphore,
}

/// The instances of a service as of an index, each with the tasks that probe it.
#[derive(Default)]
struct ServiceProbes {
    index: Revision,
    instances: BTreeMap<String, (Arc<InstanceRecord>, JoinSet<()>)>,
}

impl<K: Kv, P: Prober> Checker<K, P> {
    async fn follow(self: &Arc<Self>) {
        let status = LoopStatus::periodic("deregistration");
        let mut services: BTreeMap<String, ServiceProbes> = BTreeMap::new();
        let (began, mut reaper, mut seen) = (Instant::now(), Reaper::default(), None);
        loop {
            let changes = |all: &Catalog| {
                (seen.replace(all.index()) != Some(all.index())).then(|| changed(&services, all))
            };
            let changes =
                timeout(POLL_INTERVAL, self.view.wait_for(changes)).await.unwrap_or_default();
            for (name, service) in changes {
                reaper.on_service(&name, &service, began.elapsed());
                let before = services.remove(&name).unwrap_or_default();
                if !service.instances.is_empty() {
                    services.insert(name, self.probe_all(&service, before));
                }
            }
            let mut removed = Ok(true);
            for record in reaper.due(began.elapsed()).into_iter().take(MAX_REMOVED) {
                let key = keys::instance(&record.instance.service, &record.instance.id);
                let removal = Change::new().if_unchanged(key.clone(), record.modified).delete(key);
                // On failure, the next iteration retries.
                removed = removed.and(self.registry.commit(removal).await);
            }
            status.record(removed);
            sleep(DEBOUNCE).await;
        }
    }

    fn probe_all(self: &Arc<Self>, service: &Service, mut before: ServiceProbes) -> ServiceProbes {
        let mut instances = BTreeMap::new();
        for (id, record) in &service.instances {
            let running = before.instances.remove(id).filter(|(known, _)| {
                // Restart the probes of an instance whose results were reset.
                is_same(known, record) && known.results.len() <= record.results.len()
            });
            let tasks = running.map(|(_, tasks)| tasks).unwrap_or_else(|| {
                let checks = record.instance.checks.iter().filter(|one| !one.probe.is_reported());
                let probes = checks.map(|check| self.clone().probe(record.clone(), check.clone()));
                probes.map(|probe| essential("health-checks", probe)).collect()
            });
            instances.insert(id.clone(), (record.clone(), tasks));
        }
        ServiceProbes { index: service.index, instances }
    }

    async fn probe(self: Arc<Self>, record: Arc<InstanceRecord>, check: Check) {
        let jitter_ms =
            u64::from(crc32c_append(0, record.instance.id.as_bytes())) % check.interval_ms;
        let mut next = Instant::now() + Duration::from_millis(jitter_ms);
        let mut status_counter = StatusCounter::default();
        let (status, id) = (LoopStatus::new("health-checks"), &record.instance.id);
        // Probe a new instance at once, so that it can receive calls. Later probes are spread over the
        // interval.
        let mut is_new = !record.results.contains_key(&check.id);
        loop {
            if !std::mem::take(&mut is_new) {
                sleep_until(next).await;
                next = Instant::now() + Duration::from_millis(check.interval_ms);
            }
            // A response that triggers a bug must not stop one node after another.
            match catch_panic(self.probe_once(&record, &check, &mut status_counter)).await {
                Ok(Ok(())) => status.succeed(),
                Ok(Err(error)) => status.fail(error),
                Err(panic) => status.fail_now(format!("the check of {id} {panic}")),
            }
        }
    }

    async fn probe_once(
        &self,
        record: &InstanceRecord,
        check: &Check,
        status_counter: &mut StatusCounter,
    ) -> Result<(), String> {
        let slot = self.slots.acquire().await;
        let max_wait = Duration::from_millis(check.timeout_ms);
        let found = timeout(max_wait, self.prober.try_probe(&check.probe)).await;
        drop(slot);
        let late =
            |_| CheckResult::new(Status::Critical, &format!("no response within {max_wait:?}"));
        let Instance { service, id, .. } = &record.instance;
        let found = found.unwrap_or_else(|elapsed| Ok(late(elapsed)));
        let found = found.map_err(|error| format!("cannot probe {id}: {error}"))?;
        let known = |all: &Catalog| Some(all.instance(service, id)?.results.get(&check.id)?.status);
        let known = self.view.read(known);
        let before = known.unwrap_or(check.initial);
        let status = match self.prober.is_able(&check.probe) {
            true => status_counter.after(check, before, found.status),
            false => before.max(Status::Warning),
        };
        if known != Some(status) {
            let store_result = |now: &mut InstanceRecord| {
                if is_same(now, record) {
                    now.results.insert(check.id.clone(), CheckResult { status, ..found.clone() });
                }
            };
            // The next probe tries again.
            let stored = self.registry.update(service, id, store_result).await;
            stored.map_err(|error| format!("cannot store the health of {id}: {error}"))?;
        }
        Ok(())
    }
}

/// The services that were added, changed or removed relative to `known`.
fn changed(known: &BTreeMap<String, ServiceProbes>, all: &Catalog) -> Vec<(String, Arc<Service>)> {
    let new = all.services().keys().filter(|name| !known.contains_key(*name));
    let others = known.iter().filter(|(name, probed)| probed.index != all.index_of(name));
    new.chain(others.map(|(name, _)| name)).map(|name| (name.clone(), all.service(name))).collect()
}

/// Whether both are the same registration with the same checks, so that results carry over.
fn is_same(a: &InstanceRecord, b: &InstanceRecord) -> bool {
    (a.created, a.lease, &a.instance.checks) == (b.created, b.lease, &b.instance.checks)
}

const LEASE_SECONDS: i64 = 5;
/// Each probe may hold a socket.
const MAX_CONCURRENT_PROBES: usize = 512;
/// Instances deregistered per iteration.
const MAX_REMOVED: usize = 100;
const POLL_INTERVAL: Duration = Duration::from_secs(1);
/// Catalog changes within this time are processed together.
const DEBOUNCE: Duration = Duration::from_millis(50);
