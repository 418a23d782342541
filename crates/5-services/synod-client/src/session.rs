//! A session: a lease that is kept alive as long as its owner lives.
//!
//! Locks, elections and registrations are attached to its lease. The session is lost when the server
//! reports that the lease is gone, or when no keep-alive has succeeded for a whole TTL. That is measured
//! from when the last successful one was *sent*, so the owner stops before the server deletes its keys.

use std::future::Future;
use std::time::Duration;

use synod_base::LeaseId;
use synod_request::{CONTROL_LEASE, RequestError};
use tokio::sync::watch;
use tokio::task::JoinHandle;
use tokio::time::Instant;

use crate::background::essential;
use crate::election::{self, Leadership};
use crate::error::ClientError;
use crate::kv::{Kv, LeaseGranted};
use crate::lock::{self, LockHeld};
use crate::queue::{LeaseMonitor, OwnershipError};

/// Keep-alives per time to live: two may be lost.
const KEEP_ALIVES_PER_TTL: u32 = 3;

/// A keep-alive times out after half of the remaining TTL, but no sooner than this: the server may only be
/// busy.
const MIN_KEEP_ALIVE_TIMEOUT: Duration = Duration::from_secs(1);

/// A lease that a background task keeps alive. Dropping the session stops the task; the lease then ends
/// by itself. [`Session::close`] ends it at once.
#[derive(Debug)]
pub struct Session<K: Kv> {
    kv: K,
    lease: LeaseId,
    ttl: Duration,
    lost: watch::Receiver<bool>,
    keep_alive_task: JoinHandle<()>,
}

impl<K: Kv> Session<K> {
    /// Grants a lease of this many seconds and keeps it alive. Call it inside a tokio runtime.
    pub async fn open(kv: &K, ttl_seconds: i64) -> Result<Self, ClientError> {
        let requested_at = Instant::now();
        let (_, granted) = kv.lease_grant(LeaseId::NONE, ttl_seconds).await?;
        Ok(Session::start(kv, granted.id, granted.ttl_seconds, requested_at))
    }

    /// As [`Session::open`], with a lease from [`grant_control_lease`].
    #[doc(hidden)]
    pub async fn open_for_control(kv: &K, ttl_seconds: i64) -> Result<Self, ClientError> {
        let requested_at = Instant::now();
        let granted = grant_control_lease(kv, ttl_seconds).await?;
        Ok(Session::start(kv, granted.id, granted.ttl_seconds, requested_at))
    }

    fn start(kv: &K, lease: LeaseId, ttl_seconds: i64, requested_at: Instant) -> Self {
        let ttl = Duration::from_secs(ttl_seconds.max(1).unsigned_abs());
        let (sender, lost) = watch::channel(false);
        let keep_alive_task = tokio::spawn({
            let kv = kv.clone();
            essential("session", async move {
                keep_alive_until_lost(&kv, lease, ttl, requested_at).await;
                sender.send_replace(true);
            })
        });
        Session { kv: kv.clone(), lease, ttl, lost, keep_alive_task }
    }

    /// The lease to attach keys to.
    #[must_use]
    pub fn lease(&self) -> LeaseId {
        self.lease
    }

    /// The granted time to live.
    #[must_use]
    pub fn ttl(&self) -> Duration {
        self.ttl
    }

    /// Whether the lease has, or may have, expired.
    #[must_use]
    pub fn is_lost(&self) -> bool {
        *self.lost.borrow()
    }

    /// Resolves when the session is lost; at once if it is.
    pub fn lost(&self) -> impl Future<Output = ()> + Send + use<K> {
        let mut lost = self.lost.clone();
        async move {
            // An error means that the keep-alive task has stopped, so the lease will expire.
            drop(lost.wait_for(|lost| *lost).await);
        }
    }

    /// Waits for the lock `name`, as long as the session lives.
    pub async fn lock(&self, name: &[u8]) -> Result<LockHeld, OwnershipError> {
        tokio::select! {
            biased;
            held = lock::lock_monitored(&self.kv, name, self.lease, LeaseMonitor::Session) => held,
            () = self.lost() => Err(OwnershipError::SessionLost),
        }
    }

    /// Takes the lock `name` if it is free now.
    pub async fn try_lock(&self, name: &[u8]) -> Result<Option<LockHeld>, OwnershipError> {
        tokio::select! {
            biased;
            held = lock::try_lock(&self.kv, name, self.lease) => held,
            () = self.lost() => Err(OwnershipError::SessionLost),
        }
    }

    /// Waits to lead `name`, as long as the session lives.
    pub async fn campaign(&self, name: &[u8], value: &[u8]) -> Result<Leadership, OwnershipError> {
        let value = bytes::Bytes::copy_from_slice(value);
        tokio::select! {
            biased;
            led = election::campaign(&self.kv, name, self.lease, value) => led,
            () = self.lost() => Err(OwnershipError::SessionLost),
        }
    }

    /// Ends the lease now; all its keys are deleted in one revision.
    pub async fn close(self) -> Result<(), ClientError> {
        self.keep_alive_task.abort();
        match self.kv.lease_revoke(self.lease).await {
            Ok(_) => Ok(()),
            Err(error) if error.is_lease_not_found() => Ok(()),
            Err(error) => Err(error),
        }
    }
}

impl<K: Kv> Drop for Session<K> {
    fn drop(&mut self) {
        self.keep_alive_task.abort();
    }
}

/// Grants a lease for Synod's own records. One of up to a minute is also granted while the store is full.
#[doc(hidden)]
pub async fn grant_control_lease<K: Kv>(
    kv: &K,
    ttl_seconds: i64,
) -> Result<LeaseGranted, ClientError> {
    match kv.lease_grant(LeaseId::NONE, ttl_seconds).await {
        Err(ClientError::Request(RequestError::DiskFull)) => {}
        answer => return Ok(answer?.1),
    }
    Ok(kv.lease_grant(CONTROL_LEASE, ttl_seconds).await?.1)
}

async fn keep_alive_until_lost<K: Kv>(
    kv: &K,
    lease: LeaseId,
    ttl: Duration,
    requested_at: Instant,
) {
    let mut deadline = requested_at + ttl;
    let interval = ttl / KEEP_ALIVES_PER_TTL;
    let mut next_at = requested_at + interval;
    loop {
        tokio::time::sleep_until(next_at.min(deadline)).await;
        let sent_at = Instant::now();
        let timeout = ((deadline - sent_at) / 2).max(MIN_KEEP_ALIVE_TIMEOUT);
        let answer = kv.lease_keep_alive(lease);
        match tokio::time::timeout_at(deadline.min(sent_at + timeout), answer).await {
            Ok(Ok((_, ttl_seconds))) if ttl_seconds > 0 => {
                deadline = sent_at + ttl;
                next_at = sent_at + interval;
            }
            Ok(Ok(_)) => return,
            Ok(Err(_)) => next_at = Instant::now() + interval / KEEP_ALIVES_PER_TTL,
            // Retry at once: a remote client now uses another endpoint.
            Err(_) => next_at = Instant::now(),
        }
        if Instant::now() >= deadline {
            return;
        }
    }
}
