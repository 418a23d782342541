//! The holder of a lock, which a load must not cost its lease.

use anyhow::{Result, ensure};
use synod_client::lock::LockHeld;
use synod_client::{Kv, Remote, Session};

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
