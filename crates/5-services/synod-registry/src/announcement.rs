//! Keeps an instance registered while its process is alive.
//!
//! Unlike a lock's session, it never gives up. Leases do not expire while the store has no leader, and an
//! instance that expired during a network partition is registered again.

use std::sync::Arc;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use synod_base::LeaseId;
use synod_client::background::{LoopStatus, essential};
use synod_client::{Advice, Kv};
use tokio::task::JoinHandle;
use tokio::time::{Instant, sleep, timeout};

use crate::error::RegistryError;
use crate::instance::Instance;
use crate::instance_record::InstanceRecord;
use crate::registry::Registry;

/// Keeps an instance registered. After it is dropped, the instance expires with its lease.
#[derive(Debug)]
pub struct Announcement<K> {
    registration: Arc<Registration<K>>,
    keep_alive_task: JoinHandle<()>,
}

#[derive(Debug)]
struct Registration<K> {
    registry: Registry<K>,
    instance: Instance,
    /// Granted again with the same ID after it expires, because it distinguishes this process from a
    /// successor.
    lease: LeaseId,
    ttl_seconds: i64,
    is_leaving: AtomicBool,
}

impl<K: Kv> Registry<K> {
    /// Registers an instance that expires `ttl_seconds` after this process dies.
    pub async fn announce(
        &self,
        instance: &Instance,
        ttl_seconds: i64,
    ) -> Result<Announcement<K>, RegistryError> {
        instance.validate()?;
        let (_, granted) = self.kv.lease_grant(LeaseId::NONE, ttl_seconds).await?;
        self.register_with_lease(instance, granted.id, None).await?;
        let registration = Arc::new(Registration {
            registry: self.clone(),
            instance: instance.clone(),
            lease: granted.id,
            ttl_seconds: granted.ttl_seconds,
            is_leaving: AtomicBool::new(false),
        });
        Ok(Announcement {
            keep_alive_task: tokio::spawn(essential(
                "registration",
                registration.clone().keep_alive(),
            )),
            registration,
        })
    }
}

impl<K: Kv> Announcement<K> {
    /// Drains the instance, waits up to `max_wait` for routers to release it, and then removes it in any
    /// case. Keep serving until this returns.
    pub async fn leave(self, max_wait: Duration) -> Result<(), RegistryError> {
        self.registration.is_leaving.store(true, Ordering::Relaxed);
        let drained = Box::pin(self.registration.drain(max_wait)).await;
        if let Err(RegistryError::NotDraining { .. } | RegistryError::UnknownInstance { .. }) =
            drained
        {
            // It was replaced or removed, which routers do not acknowledge.
            sleep(max_wait.min(GRACE)).await;
        }
        self.withdraw().await;
        drained
    }

    /// Removes the instance immediately. If that fails, it expires with its lease.
    pub async fn withdraw(self) {
        self.keep_alive_task.abort();
        drop(self.registration.registry.kv.lease_revoke(self.registration.lease).await);
    }
}

impl<K> Drop for Announcement<K> {
    fn drop(&mut self) {
        self.keep_alive_task.abort();
    }
}

impl<K: Kv> Registration<K> {
    async fn keep_alive(self: Arc<Self>) {
        let interval = Duration::from_secs(self.ttl_seconds.max(1).unsigned_abs()) / 3;
        let (status, mut draining) = (LoopStatus::new("registration"), None);
        loop {
            sleep(interval).await;
            let max_wait = interval.max(MIN_KEEP_ALIVE_TIMEOUT);
            loop {
                match timeout(max_wait, self.renew(&mut draining)).await {
                    Ok(Ok(())) => break status.succeed(),
                    Ok(Err(error)) => status.fail(error),
                    Err(_) => status.fail("the store does not respond"),
                }
                sleep(RETRY_DELAY).await;
            }
        }
    }

    /// `draining` is the last stored drain reason, so that an operator's drain survives the lease's expiry.
    async fn renew(&self, draining: &mut Option<String>) -> Result<(), RegistryError> {
        let Registration { registry, instance, lease, .. } = self;
        if registry.kv.lease_keep_alive(*lease).await?.1 <= 0 {
            registry.kv.lease_grant(*lease, self.ttl_seconds).await?;
        }
        match registry.registered(&instance.service, &instance.id).await {
            Ok(record) if record.lease == *lease => *draining = record.draining,
            // A successor has the id now.
            Ok(_) => {}
            Err(_) if self.is_leaving.load(Ordering::Relaxed) => {}
            Err(RegistryError::UnknownInstance { .. }) => {
                registry.register_with_lease(instance, *lease, draining.as_deref()).await?;
            }
            Err(error) => return Err(error),
        }
        Ok(())
    }

    async fn drain(&self, max_wait: Duration) -> Result<(), RegistryError> {
        let (began, Instance { service, id, .. }) = (Instant::now(), &self.instance);
        let mark = |record: &mut InstanceRecord| {
            if record.lease == self.lease {
                record.draining.get_or_insert_with(|| "shutting down".to_owned());
            }
        };
        loop {
            match self.registry.update(service, id, mark).await {
                Err(RegistryError::Client(error))
                    if error.advice() != Advice::Fix && began.elapsed() < max_wait =>
                {
                    sleep(RETRY_DELAY).await;
                }
                marked => break marked?,
            }
        }
        self.registry.drained(service, id, max_wait.saturating_sub(began.elapsed())).await
    }
}

const GRACE: Duration = Duration::from_secs(2);
const RETRY_DELAY: Duration = Duration::from_millis(200);
const MIN_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(1);
