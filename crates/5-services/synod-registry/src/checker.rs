//! Probing instances. Of all who offer to, the holder of a lock does it; nobody asks for that lock before
//! there is something to check. Only a change of status is written.
//!
//! What a former holder writes late is corrected by the next probe. When a row of results changes a status is
//! in `streak.rs`, when an instance is removed in `sweep.rs`.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use synod_base::Revision;
use synod_base::checksum::crc32c_append;
use synod_client::{Advice, Kv, OwnershipError, Session};
use synod_request::kv::Change;
use tokio::sync::Semaphore;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep, sleep_until, timeout};

use crate::catalog::{Catalog, Service, View};
use crate::check::{Check, Probe, Status, Verdict};
use crate::error::RegistryError;
use crate::instance::Instance;
use crate::keys;
use crate::listed::Listed;
use crate::registry::Registry;
use crate::streak::Streak;
use crate::sweep::Sweep;

/// What reaches instances.
pub trait Prober: Send + Sync + 'static {
    /// Looks once. The future is dropped when the check's time is over.
    fn probe(&self, probe: &Probe) -> impl Future<Output = Verdict> + Send;

    /// If not, [`probe`](Prober::probe) says why, and an instance that takes calls goes on with a warning:
    /// the fault is not its own.
    fn is_able(&self, _probe: &Probe) -> bool {
        true
    }
}

impl<K: Kv> Registry<K> {
    /// Checks the instances of a view of all services whenever nobody else does. It ends only if the store
    /// does not allow that.
    pub async fn check(&self, view: &View, prober: impl Prober) -> RegistryError {
        let slots = Semaphore::new(MOST_AT_A_TIME);
        let checker =
            Arc::new(Checker { registry: self.clone(), view: view.clone(), prober, slots });
        loop {
            view.wait_for(|all| all.needs_checker().then_some(())).await;
            match checker.take_turn().await {
                Err(OwnershipError::Client(error)) if error.advice() == Advice::Fix => {
                    return error.into();
                }
                _ => sleep(PAUSE).await,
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
struct Probed {
    index: Revision,
    instances: BTreeMap<String, (Arc<Listed>, JoinSet<()>)>,
}

impl<K: Kv, P: Prober> Checker<K, P> {
    async fn take_turn(self: &Arc<Self>) -> Result<(), OwnershipError> {
        let session = Session::open(&self.registry.kv, LEASE_SECONDS).await?;
        let held = session.lock(keys::CHECKER).await?;
        tokio::select! {
            biased;
            () = session.lost() => {}
            _ = synod_client::lock::lost(&self.registry.kv, &held) => {}
            () = self.follow() => {}
        }
        Ok(session.close().await?)
    }

    async fn follow(self: &Arc<Self>) {
        let mut services: BTreeMap<String, Probed> = BTreeMap::new();
        let (began, mut sweep, mut seen) = (Instant::now(), Sweep::default(), None);
        loop {
            let changes = |all: &Catalog| {
                (seen.replace(all.index()) != Some(all.index())).then(|| changed(&services, all))
            };
            let changes = timeout(PAUSE, self.view.wait_for(changes)).await.unwrap_or_default();
            for (name, service) in changes {
                sweep.on_service(&name, &service, began.elapsed());
                let before = services.remove(&name).unwrap_or_default();
                if !service.instances.is_empty() {
                    services.insert(name, self.probe_all(&service, before));
                }
            }
            for listed in sweep.due(began.elapsed()).into_iter().take(MOST_REMOVED) {
                let key = keys::instance(&listed.instance.service, &listed.instance.id);
                let removal = Change::new().if_unchanged(key.clone(), listed.modified).delete(key);
                // It is still due at the next look.
                drop(self.registry.make(removal).await);
            }
            sleep(GATHER).await;
        }
    }

    fn probe_all(self: &Arc<Self>, service: &Service, mut before: Probed) -> Probed {
        let mut instances = BTreeMap::new();
        for (id, listed) in &service.instances {
            let going = before.instances.remove(id).filter(|(known, _)| {
                // What has lost its verdicts is probed at once.
                is_same(known, listed) && known.verdicts.len() <= listed.verdicts.len()
            });
            let tasks = going.map(|(_, tasks)| tasks).unwrap_or_else(|| {
                let checks = listed.instance.checks.iter().filter(|one| !one.probe.is_reported());
                checks.map(|check| self.clone().probe(listed.clone(), check.clone())).collect()
            });
            instances.insert(id.clone(), (listed.clone(), tasks));
        }
        Probed { index: service.index, instances }
    }

    async fn probe(self: Arc<Self>, listed: Arc<Listed>, check: Check) {
        let spread = u64::from(crc32c_append(0, listed.instance.id.as_bytes())) % check.interval_ms;
        let mut next = Instant::now() + Duration::from_millis(spread);
        let mut streak = Streak::default();
        // A new instance gets no calls until this; afterwards all are spread over the interval.
        let mut is_new = !listed.verdicts.contains_key(&check.id);
        loop {
            if !std::mem::take(&mut is_new) {
                sleep_until(next).await;
                next = Instant::now() + Duration::from_millis(check.interval_ms);
            }
            // Boxed: many thousands of these tasks sleep.
            Box::pin(self.probe_once(&listed, &check, &mut streak)).await;
        }
    }

    async fn probe_once(&self, listed: &Listed, check: &Check, streak: &mut Streak) {
        let slot = self.slots.acquire().await;
        let patience = Duration::from_millis(check.timeout_ms);
        let found = timeout(patience, self.prober.probe(&check.probe)).await;
        drop(slot);
        let late = |_| Verdict::new(Status::Critical, &format!("no response within {patience:?}"));
        let found = found.unwrap_or_else(late);
        let Instance { service, id, .. } = &listed.instance;
        let known =
            |all: &Catalog| Some(all.instance(service, id)?.verdicts.get(&check.id)?.status);
        let known = self.view.read(known);
        let before = known.unwrap_or(check.initial);
        let status = match self.prober.is_able(&check.probe) {
            true => streak.after(check, before, found.status),
            false => before.max(Status::Warning),
        };
        if known != Some(status) {
            let note = |now: &mut Listed| {
                if is_same(now, listed) {
                    now.verdicts.insert(check.id.clone(), Verdict { status, ..found.clone() });
                }
            };
            // The next probe tries again.
            drop(self.registry.update(service, id, note).await);
        }
    }
}

/// The services that are not as they are known, those that have gone among them.
fn changed(known: &BTreeMap<String, Probed>, all: &Catalog) -> Vec<(String, Arc<Service>)> {
    let new = all.services().keys().filter(|name| !known.contains_key(*name));
    let others = known.iter().filter(|(name, probed)| probed.index != all.index_of(name));
    new.chain(others.map(|(name, _)| name)).map(|name| (name.clone(), all.service(name))).collect()
}

/// Whether what is found of the one holds of the other.
fn is_same(a: &Listed, b: &Listed) -> bool {
    (a.created, a.lease, &a.instance.checks) == (b.created, b.lease, &b.instance.checks)
}

const LEASE_SECONDS: i64 = 5;
/// Probes; each may have a socket.
const MOST_AT_A_TIME: usize = 512;
/// Between two looks at the catalog.
const MOST_REMOVED: usize = 100;
const PAUSE: Duration = Duration::from_secs(1);
/// Changes that follow each other so closely are looked at together.
const GATHER: Duration = Duration::from_millis(50);
