//! An instance that is registered as long as its process lives.
//!
//! Unlike a lock's session it never gives up: a store without a leader ends no lease, and an instance that
//! was removed while it could not be heard comes back.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_base::LeaseId;
use synod_client::{Advice, Kv};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::RegistryError;
use crate::instance::Instance;
use crate::listed::Listed;
use crate::registry::Registry;

/// Keeps an instance registered. Dropped, the instance goes when its lease ends.
#[derive(Debug)]
pub struct Announcement<K> {
    kept: Arc<Kept<K>>,
    keeper: JoinHandle<()>,
}

#[derive(Debug)]
struct Kept<K> {
    registry: Registry<K>,
    instance: Instance,
    /// Granted anew under the same id if it has ended: it tells this process from a successor.
    lease: LeaseId,
    ttl_seconds: i64,
    is_leaving: AtomicBool,
}

impl<K: Kv> Registry<K> {
    /// Registers an instance that goes so many seconds after this process has.
    pub async fn announce(
        &self,
        instance: &Instance,
        ttl_seconds: i64,
    ) -> Result<Announcement<K>, RegistryError> {
        instance.validate()?;
        let (_, granted) = self.kv.lease_grant(LeaseId::NONE, ttl_seconds).await?;
        self.register_under(instance, granted.id, None).await?;
        let kept = Arc::new(Kept {
            registry: self.clone(),
            instance: instance.clone(),
            lease: granted.id,
            ttl_seconds: granted.ttl_seconds,
            is_leaving: AtomicBool::new(false),
        });
        Ok(Announcement { keeper: tokio::spawn(kept.clone().keep()), kept })
    }
}

impl<K: Kv> Announcement<K> {
    /// Drains the instance, waits so long at most until nobody routes there, and removes it either way. Go on
    /// serving until this returns.
    pub async fn leave(self, patience: Duration) -> Result<(), RegistryError> {
        self.kept.is_leaving.store(true, Ordering::Relaxed);
        let drained = Box::pin(self.kept.drain(patience)).await;
        if let Err(RegistryError::NotDraining { .. } | RegistryError::UnknownInstance { .. }) =
            drained
        {
            // It was replaced or removed, which routers follow without saying so.
            sleep(patience.min(GRACE)).await;
        }
        self.withdraw().await;
        drained
    }

    /// Removes the instance at once, or else when its lease ends.
    pub async fn withdraw(self) {
        self.keeper.abort();
        drop(self.kept.registry.kv.lease_revoke(self.kept.lease).await);
    }
}

impl<K> Drop for Announcement<K> {
    fn drop(&mut self) {
        self.keeper.abort();
    }
}

impl<K: Kv> Kept<K> {
    async fn keep(self: Arc<Self>) {
        let interval = Duration::from_secs(self.ttl_seconds.max(1).unsigned_abs()) / 3;
        let mut draining = None;
        loop {
            sleep(interval).await;
            let patience = interval.max(LEAST_PATIENCE);
            while !matches!(timeout(patience, self.renew(&mut draining)).await, Ok(Ok(()))) {
                sleep(PAUSE).await;
            }
        }
    }

    /// `draining` is what the record said last: an operator's drain outlasts the lease.
    async fn renew(&self, draining: &mut Option<String>) -> Result<(), RegistryError> {
        let Kept { registry, instance, lease, .. } = self;
        if registry.kv.lease_keep_alive(*lease).await?.1 <= 0 {
            registry.kv.lease_grant(*lease, self.ttl_seconds).await?;
        }
        match registry.registered(&instance.service, &instance.id).await {
            Ok(listed) if listed.lease == *lease => *draining = listed.draining,
            // A successor has the id now.
            Ok(_) => {}
            Err(_) if self.is_leaving.load(Ordering::Relaxed) => {}
            Err(RegistryError::UnknownInstance { .. }) => {
                registry.register_under(instance, *lease, draining.as_deref()).await?;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn drain(&self, patience: Duration) -> Result<(), RegistryError> {
        let (began, Instance { service, id, .. }) = (Instant::now(), &self.instance);
        let mark = |listed: &mut Listed| {
            if listed.lease == self.lease {
                listed.draining.get_or_insert_with(|| "shutting down".to_owned());
            }
        };
        loop {
            match self.registry.update(service, id, mark).await {
                Err(RegistryError::Client(error))
                    if error.advice() != Advice::Fix && began.elapsed() < patience =>
                {
                    sleep(PAUSE).await;
                }
                marked => break marked?,
            }
        }
        self.registry.drained(service, id, patience.saturating_sub(began.elapsed())).await
    }
}

const GRACE: Duration = Duration::from_secs(2);
const PAUSE: Duration = Duration::from_millis(200);
const LEAST_PATIENCE: Duration = Duration::from_secs(1);
