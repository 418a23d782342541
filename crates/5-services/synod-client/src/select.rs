//! Waits for the first of several events: a lock, a message, a counter value, a key change or a timeout.
//! Only the selected choice takes effect.
//!
//! Choices are polled sequentially, so two cannot both complete. All watches are established before the
//! first poll, so no wakeup is lost.

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_request::kv::{KeyRange, KeyValue};
use thiserror::Error;
use tokio::sync::Notify;
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep_until};

use crate::cas::NumberError;
use crate::changes::ChangeListener;
use crate::channel::{Channel, ChannelError};
use crate::counter::Counter;
use crate::error::ClientError;
use crate::kv::Kv;
use crate::lock::LockHeld;
use crate::lock_mode::{self, LockMode};
use crate::queue::{OwnershipError, WaiterGuard, queue_prefix};

#[allow(deprecated, reason = "re-exports released names")]
pub use crate::deprecated::Won;

/// Something to wait for.
#[derive(Clone, Debug)]
pub enum Choice<K: Kv> {
    /// Acquire the lock of this name with this lease.
    Lock(Bytes, LeaseId),
    /// Receive a message.
    Receive(Channel<K>),
    /// The counter reaches at least this value.
    Reaches(Counter<K>, i64),
    /// The key's mod revision differs from this one (0: the key is absent).
    Differs(Bytes, Revision),
    /// This duration elapses.
    After(Duration),
}

/// The result of the selected [`Choice`].
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Selected {
    /// The lock is held.
    Locked(LockHeld),
    /// The message, which nobody else receives.
    Received(Bytes),
    /// The counter's value.
    Reached(i64),
    /// The current key-value pair; `None` if it was deleted.
    Changed(Option<KeyValue>),
    TimedOut,
}

/// A [`select`] failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SelectError {
    /// A request failed, or the lease has ended.
    #[error(transparent)]
    Ownership(#[from] OwnershipError),
    #[error(transparent)]
    Channel(#[from] ChannelError),
    #[error(transparent)]
    Number(#[from] NumberError),
}

impl From<ClientError> for SelectError {
    fn from(error: ClientError) -> Self {
        SelectError::Ownership(error.into())
    }
}

/// Waits for the first choice to complete, and returns its index and result. If several are ready, the
/// first in the list is selected.
pub async fn select<K: Kv>(
    kv: &K,
    choices: impl IntoIterator<Item = Choice<K>>,
) -> Result<(usize, Selected), SelectError> {
    let woken = Arc::new(Notify::new());
    let mut watching = JoinSet::new();
    let mut arms = Vec::new();
    for choice in choices {
        let (arm, changes) = Arm::begin(kv, choice).await?;
        if let Some(mut changes) = changes {
            let woken = woken.clone();
            watching.spawn(async move {
                loop {
                    if let Err(error) = changes.next().await {
                        return error;
                    }
                    woken.notify_one();
                }
            });
        }
        arms.push(arm);
    }
    let end = arms.iter().filter_map(Arm::end).min();
    loop {
        for (at, arm) in arms.iter_mut().enumerate() {
            if let Some(selected) = arm.try_complete(kv).await? {
                return Ok((at, selected));
            }
        }
        let time = async {
            match end {
                Some(end) => sleep_until(end).await,
                None => std::future::pending().await,
            }
        };
        tokio::select! {
            biased;
            () = woken.notified() => {}
            // After a watch has failed, a change could be missed.
            Some(Ok(error)) = watching.join_next() => return Err(error.into()),
            () = time => {}
        }
    }
}

/// One choice while it is waited for.
enum Arm<K: Kv> {
    /// Leaves the lock's queue unless it is selected.
    Lock(Bytes, Box<WaiterGuard<K>>),
    Receive(Channel<K>),
    Reaches(Counter<K>, i64),
    Differs(Bytes, Revision),
    After(Instant),
}

impl<K: Kv> Arm<K> {
    async fn begin(
        kv: &K,
        choice: Choice<K>,
    ) -> Result<(Self, Option<ChangeListener<K>>), SelectError> {
        Ok(match choice {
            Choice::Lock(name, lease) => {
                let changes =
                    ChangeListener::deletions(kv, KeyRange::prefix(queue_prefix(&name))).await?;
                let guard = lock_mode::enqueue(kv, &name, lease, LockMode::Write).await?;
                (Arm::Lock(name, Box::new(guard)), Some(changes))
            }
            Choice::Receive(channel) => {
                let changes = channel.changes().await?;
                (Arm::Receive(channel), Some(changes))
            }
            Choice::Reaches(counter, value) => {
                let changes = counter.changes().await?;
                (Arm::Reaches(counter, value), Some(changes))
            }
            Choice::Differs(key, seen) => {
                let changes = ChangeListener::of(kv, KeyRange::one(key.clone())).await?;
                (Arm::Differs(key, seen), Some(changes))
            }
            Choice::After(time) => (Arm::After(Instant::now() + time), None),
        })
    }

    fn end(&self) -> Option<Instant> {
        if let Arm::After(end) = self { Some(*end) } else { None }
    }

    async fn try_complete(&mut self, kv: &K) -> Result<Option<Selected>, SelectError> {
        Ok(match self {
            Arm::Lock(name, guard) => {
                let header =
                    lock_mode::check_acquired(kv, name, &guard.waiter, LockMode::Write).await?;
                header.map(|header| Selected::Locked(lock_mode::held(guard.disarm(), header)))
            }
            Arm::Receive(channel) => channel.try_receive().await?.map(Selected::Received),
            Arm::Reaches(counter, wanted) => {
                let value = counter.value().await?;
                (value >= *wanted).then_some(Selected::Reached(value))
            }
            Arm::Differs(key, seen) => {
                let (_, found) = kv.get(key.clone()).await?;
                let now = found.as_ref().map_or(Revision(0), |found| found.mod_revision);
                (now != *seen).then_some(Selected::Changed(found))
            }
            Arm::After(end) => (Instant::now() >= *end).then_some(Selected::TimedOut),
        })
    }
}
