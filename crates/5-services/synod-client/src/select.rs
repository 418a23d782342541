//! Waiting for whichever comes first: a lock, a message, a counter, a change, a time. One of them wins and is
//! taken; the others are as if nobody had waited.
//!
//! All are looked at one after the other, so no two can be taken. The watches stand before the first look, so
//! no wake-up is lost.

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
use crate::changes::Changes;
use crate::channel::{Channel, ChannelError};
use crate::counter::Counter;
use crate::error::ClientError;
use crate::kv::Kv;
use crate::line::{self, Share};
use crate::lock::LockHeld;
use crate::queue::{LeaveOnDrop, OwnershipError, line_of};

/// Something to wait for.
#[derive(Clone, Debug)]
pub enum Choice<K: Kv> {
    /// The lock of this name, under this lease.
    Lock(Bytes, LeaseId),
    /// A message.
    Receive(Channel<K>),
    /// That a counter has this value or more.
    Reaches(Counter<K>, i64),
    /// That a key is not any more as it was when its mod revision was this one (0: when it was not there).
    Differs(Bytes, Revision),
    /// That so much time is over.
    After(Duration),
}

/// What came first.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Won {
    /// The lock is held.
    Locked(LockHeld),
    /// The message, which nobody else receives.
    Received(Bytes),
    /// The counter's value.
    Reached(i64),
    /// The key as it is now, if it is there.
    Changed(Option<KeyValue>),
    /// The time is over.
    TimedOut,
}

/// Why nothing can be waited for.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum SelectError {
    /// The store has no answer, or the lease has ended.
    #[error(transparent)]
    Ownership(#[from] OwnershipError),
    /// Of a channel.
    #[error(transparent)]
    Channel(#[from] ChannelError),
    /// Of a counter.
    #[error(transparent)]
    Number(#[from] NumberError),
}

impl From<ClientError> for SelectError {
    fn from(error: ClientError) -> Self {
        SelectError::Ownership(error.into())
    }
}

/// Waits for the first of these, and says which it was. Of several that are there at once the first in the
/// list wins.
pub async fn select<K: Kv>(
    kv: &K,
    choices: impl IntoIterator<Item = Choice<K>>,
) -> Result<(usize, Won), SelectError> {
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
            if let Some(won) = arm.look(kv).await? {
                return Ok((at, won));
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
            // Without it a change could pass unseen.
            Some(Ok(error)) = watching.join_next() => return Err(error.into()),
            () = time => {}
        }
    }
}

/// One choice while it is waited for.
enum Arm<K: Kv> {
    /// A place in the line, which is left unless it wins.
    Lock(Bytes, Box<LeaveOnDrop<K>>),
    Receive(Channel<K>),
    Reaches(Counter<K>, i64),
    Differs(Bytes, Revision),
    After(Instant),
}

impl<K: Kv> Arm<K> {
    async fn begin(kv: &K, choice: Choice<K>) -> Result<(Self, Option<Changes<K>>), SelectError> {
        Ok(match choice {
            Choice::Lock(name, lease) => {
                let changes = Changes::deletions(kv, KeyRange::prefix(line_of(&name))).await?;
                let place = line::take_place(kv, &name, lease, Share::Write).await?;
                (Arm::Lock(name, Box::new(place)), Some(changes))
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
                let changes = Changes::of(kv, KeyRange::one(key.clone())).await?;
                (Arm::Differs(key, seen), Some(changes))
            }
            Choice::After(time) => (Arm::After(Instant::now() + time), None),
        })
    }

    fn end(&self) -> Option<Instant> {
        if let Arm::After(end) = self { Some(*end) } else { None }
    }

    async fn look(&mut self, kv: &K) -> Result<Option<Won>, SelectError> {
        Ok(match self {
            Arm::Lock(name, place) => {
                let header = line::look(kv, name, &place.place, Share::Write).await?;
                header.map(|header| Won::Locked(line::held(place.stay(), header)))
            }
            Arm::Receive(channel) => channel.try_receive().await?.map(Won::Received),
            Arm::Reaches(counter, wanted) => {
                let value = counter.value().await?;
                (value >= *wanted).then_some(Won::Reached(value))
            }
            Arm::Differs(key, seen) => {
                let (_, found) = kv.get(key.clone()).await?;
                let now = found.as_ref().map_or(Revision(0), |found| found.mod_revision);
                (now != *seen).then_some(Won::Changed(found))
            }
            Arm::After(end) => (Instant::now() >= *end).then_some(Won::TimedOut),
        })
    }
}
