//! Locks, by etcd's recipe (see `queue.rs`): a lock taken here is seen by every etcd client, and the
//! other way round.
//!
//! A lock is advisory: after a pause its owner may have lost it without knowing. What it writes to the store
//! goes through [`LockHeld::fence`], which refuses a late owner. Another resource compares the fencing token,
//! [`LockHeld::revision`], and refuses a lower one than it has seen.

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_request::Header;

use crate::error::ClientError;
use crate::fence::Fenced;
use crate::kv::Kv;
use crate::line::{self, Share};
pub use crate::queue::OwnershipError;
use crate::queue::{self, Watched};

/// A lock that is held as long as its key exists.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct LockHeld {
    /// The owner's key, `<name>/<lease id in hex>`; deleting it releases the lock.
    pub key: Bytes,
    /// The key's create revision: the fencing token, higher for every later owner.
    pub revision: Revision,
    /// Of the read that saw the ownership.
    pub header: Header,
}

impl LockHeld {
    /// Writes that are refused once this lock is lost.
    #[must_use]
    pub fn fence<K: Kv>(&self, kv: &K) -> Fenced<K> {
        Fenced::new(kv, self.key.clone(), self.revision)
    }
}

/// Waits for the lock `name` and takes it with a lease that the caller keeps alive. The same lease
/// may ask again (also after an error with an unknown outcome) and gets the same place.
///
/// A caller that drops the future while it waits leaves the line.
pub async fn lock<K: Kv>(kv: &K, name: &[u8], lease: LeaseId) -> Result<LockHeld, OwnershipError> {
    lock_watched(kv, name, lease, Watched::ByNobody).await
}

pub(crate) async fn lock_watched<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    watched: Watched,
) -> Result<LockHeld, OwnershipError> {
    let taken = line::take_place(kv, name, lease, Share::Write).await?;
    let (header, place) = queue::wait_for_turn(kv, name, taken, watched).await?;
    Ok(LockHeld { key: place.key, revision: place.revision, header })
}

/// Takes the lock if it is free now.
pub async fn try_lock<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
) -> Result<Option<LockHeld>, OwnershipError> {
    line::try_enter(kv, name, lease, Share::Write).await
}

/// Takes the lock together with others who only read. Who waits for it alone is not overtaken.
pub async fn lock_shared<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
) -> Result<LockHeld, OwnershipError> {
    line::enter(kv, name, lease, Share::Read).await
}

/// The same if nobody has it alone now, or waits for that.
pub async fn try_lock_shared<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
) -> Result<Option<LockHeld>, OwnershipError> {
    line::try_enter(kv, name, lease, Share::Read).await
}

/// Takes several locks. Whoever takes some of the same waits, and never for each other.
pub async fn lock_all<K: Kv>(
    kv: &K,
    names: &[&[u8]],
    lease: LeaseId,
) -> Result<Vec<LockHeld>, OwnershipError> {
    let mut names = names.to_vec();
    names.sort_unstable();
    names.dedup();
    let mut held: Vec<LockHeld> = Vec::with_capacity(names.len());
    for name in names {
        match lock(kv, name, lease).await {
            Ok(one) => held.push(one),
            Err(error) => {
                for one in &held {
                    // What cannot be given back now goes with the lease.
                    drop(unlock(kv, one).await);
                }
                return Err(error);
            }
        }
    }
    Ok(held)
}

/// Takes `wanted` of the `permits` that the semaphore `name` has for all; more than there are means all.
/// Those of one lease are taken once. All who use it must name the same number.
pub async fn acquire<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    wanted: u32,
    permits: u32,
) -> Result<LockHeld, OwnershipError> {
    line::enter(kv, name, lease, of(wanted, permits)).await
}

/// The same if they are free now.
pub async fn try_acquire<K: Kv>(
    kv: &K,
    name: &[u8],
    lease: LeaseId,
    wanted: u32,
    permits: u32,
) -> Result<Option<LockHeld>, OwnershipError> {
    line::try_enter(kv, name, lease, of(wanted, permits)).await
}

fn of(wanted: u32, permits: u32) -> Share {
    let of = permits.max(1);
    Share::Permits { wanted: wanted.clamp(1, of), of }
}

/// The same for the owner's key and fencing token, as they were told to somebody else.
pub async fn release_key<K: Kv>(
    kv: &K,
    key: &Bytes,
    token: Revision,
) -> Result<(), OwnershipError> {
    match queue::leave(kv, key, token).await? {
        (_, true) => Ok(()),
        (_, false) => Err(OwnershipError::NotOwner),
    }
}

/// Releases what is held; an error if it was somebody else's by then.
pub async fn release<K: Kv>(kv: &K, held: &LockHeld) -> Result<(), OwnershipError> {
    match unlock(kv, held).await? {
        true => Ok(()),
        false => Err(OwnershipError::NotOwner),
    }
}

/// Releases the lock; false if it was lost before.
pub async fn unlock<K: Kv>(kv: &K, held: &LockHeld) -> Result<bool, ClientError> {
    let (_, was_held) = queue::leave(kv, &held.key, held.revision).await?;
    Ok(was_held)
}

/// Waits until the lock is lost or released. An error means that nobody can tell any more: treat it
/// as lost.
pub async fn lost<K: Kv>(kv: &K, held: &LockHeld) -> Result<(), ClientError> {
    queue::wait_until_gone(kv, &held.key, held.revision).await
}
