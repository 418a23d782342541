//! A counter that many clients add to: a decimal number in one key, changed by compare-and-set.
//!
//! Each addition counts exactly once, also when its answer is lost (`once.rs`). What the clones of one
//! counter want at the same time is written together, so many of them are no slower than one.

use std::ops::RangeInclusive;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};

use bytes::Bytes;
use synod_base::LeaseId;
use synod_request::kv::{KeyRange, PutRequest, TxnOp, TxnRequest};
use synod_request::{Happened, RequestError};
use tokio::sync::oneshot;

use crate::cas::{self, Seen};
use crate::changes::Changes;
use crate::error::ClientError;
use crate::kv::Kv;
use crate::once::{Committed, OnceWriter};
use crate::swap::{last_read, read, unchanged};

pub use crate::cas::NumberError;

/// A counter in one key; an absent key counts as 0.
#[derive(Debug)]
pub struct Counter<K: Kv> {
    shared: Arc<Shared<K>>,
}

impl<K: Kv> Clone for Counter<K> {
    fn clone(&self) -> Self {
        Counter { shared: self.shared.clone() }
    }
}

#[derive(Debug)]
struct Shared<K: Kv> {
    kv: K,
    key: Bytes,
    waiting: Mutex<Waiting>,
    writing: tokio::sync::Mutex<Writing<K>>,
}

/// Changes that nobody has begun to write.
#[derive(Debug, Default)]
struct Waiting {
    changes: Vec<Change>,
    /// Somebody writes, and will take them when that is done.
    is_busy: bool,
}

#[derive(Debug)]
struct Writing<K: Kv> {
    writer: OnceWriter<K>,
    /// The number as it was when it was last written or read here.
    seen: Option<Seen>,
}

#[derive(Debug)]
struct Change {
    wish: Wish,
    answer: oneshot::Sender<Changed>,
}

/// The number after it, or `None` if the change was not to be made with this one.
type Changed = Result<Option<i64>, NumberError>;

#[derive(Clone, Debug)]
enum Wish {
    Add { delta: i64 },
    AddWithin { delta: i64, bounds: RangeInclusive<i64> },
    Replace { expected: i64, number: i64 },
}

impl Wish {
    fn meet(&self, number: i64) -> Option<i64> {
        match self {
            Wish::Add { delta } => number.checked_add(*delta),
            Wish::AddWithin { delta, bounds } => {
                number.checked_add(*delta).filter(|sum| bounds.contains(sum))
            }
            Wish::Replace { expected, number: new } => (number == *expected).then_some(*new),
        }
    }
}

impl<K: Kv> Counter<K> {
    /// The counter in this key. Additions leave a key beside it for a minute, `KEY~` and a lease.
    pub fn new(kv: &K, key: impl Into<Bytes>) -> Self {
        let key = key.into();
        let writing = Writing { writer: OnceWriter::new(kv, &key), seen: None };
        let writing = tokio::sync::Mutex::new(writing);
        let shared = Shared { kv: kv.clone(), key, waiting: Mutex::default(), writing };
        Counter { shared: Arc::new(shared) }
    }

    /// Its value now.
    pub async fn value(&self) -> Result<i64, NumberError> {
        Ok(cas::read(&self.shared.kv, &self.shared.key).await?.number)
    }

    /// Adds `delta` (which may be negative) and answers with the sum.
    pub async fn add(&self, delta: i64) -> Result<i64, NumberError> {
        self.change(Wish::Add { delta }).await?.ok_or_else(|| self.overflow())
    }

    /// Adds `delta` if the sum is within these bounds; `None` if it is not.
    pub async fn add_within(&self, delta: i64, bounds: RangeInclusive<i64>) -> Changed {
        self.change(Wish::AddWithin { delta, bounds }).await
    }

    /// Puts `number` in the place of `expected`; false if another number is there.
    pub async fn replace(&self, expected: i64, number: i64) -> Result<bool, NumberError> {
        Ok(self.change(Wish::Replace { expected, number }).await?.is_some())
    }

    /// Adds `delta` for the request of this name, however often and by whoever it is repeated within an hour;
    /// answers with the sum as it was the first time.
    pub async fn add_once(&self, request: &str, delta: i64) -> Result<i64, NumberError> {
        let Shared { kv, key, .. } = &*self.shared;
        let marker: Bytes = [&key[..], b"~", request.as_bytes()].concat().into();
        let mut lease = LeaseId::NONE;
        for _ in 0..cas::MAX_ROUNDS {
            if let Some(done) = kv.get(marker.clone()).await?.1 {
                return cas::seen(&marker, Some(&done)).map(|seen| seen.number);
            }
            if lease == LeaseId::NONE {
                lease = kv.lease_grant(LeaseId::NONE, REMEMBERED_SECONDS).await?.1.id;
            }
            let seen = cas::read(kv, key).await?;
            let sum = seen.number.checked_add(delta).ok_or_else(|| self.overflow())?;
            let remember = PutRequest { lease, ..put(&marker, sum) };
            let request = TxnRequest {
                compare: vec![unchanged(key, seen.mod_revision), unchanged(&marker, NEVER)],
                success: vec![TxnOp::Put(put(key, sum)), TxnOp::Put(remember)],
                failure: Vec::new(),
            };
            match kv.txn(request).await {
                Ok((_, result)) if result.succeeded => return Ok(sum),
                Ok(_) => {}
                // The next round finds out: it cannot happen twice.
                Err(error) if error.happened() == Happened::Unknown => {}
                Err(error) => return Err(error.into()),
            }
        }
        Err(self.contended())
    }

    /// Follows its value.
    pub async fn watch(&self) -> Result<CounterWatch<K>, NumberError> {
        let changes = self.changes().await?;
        Ok(CounterWatch { counter: self.clone(), changes, last: None })
    }

    /// Waits until this holds for its value, and answers with it. A latch is a counter that others wait for.
    pub async fn wait_until(&self, holds: impl Fn(i64) -> bool) -> Result<i64, NumberError> {
        let mut watch = self.watch().await?;
        loop {
            let value = watch.next().await?;
            if holds(value) {
                return Ok(value);
            }
        }
    }

    /// Tells when it may have another value.
    pub(crate) async fn changes(&self) -> Result<Changes<K>, ClientError> {
        Changes::of(&self.shared.kv, KeyRange::one(self.shared.key.clone())).await
    }

    async fn change(&self, wish: Wish) -> Changed {
        let (answer, changed) = oneshot::channel();
        let is_busy = {
            let mut waiting = self.shared.waiting();
            waiting.changes.push(Change { wish, answer });
            std::mem::replace(&mut waiting.is_busy, true)
        };
        if !is_busy {
            let writing = self.shared.clone().write_all();
            // A caller that waits no longer must not take what others want with it.
            match tokio::runtime::Handle::try_current() {
                Ok(runtime) => drop(runtime.spawn(writing)),
                Err(_) => writing.await,
            }
        }
        changed.await.unwrap_or_else(|_| Err(ClientError::from(RequestError::Stopped).into()))
    }

    fn overflow(&self) -> NumberError {
        NumberError::Overflow { key: cas::name(&self.shared.key) }
    }

    fn contended(&self) -> NumberError {
        NumberError::Contended { key: cas::name(&self.shared.key) }
    }
}

impl<K: Kv> Shared<K> {
    fn waiting(&self) -> MutexGuard<'_, Waiting> {
        self.waiting.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes until nobody waits.
    async fn write_all(self: Arc<Self>) {
        let mut leaving = Leaving { shared: &self, is_done: false };
        let mut writing = self.writing.lock().await;
        loop {
            let changes = {
                let mut waiting = self.waiting();
                waiting.is_busy = !waiting.changes.is_empty();
                std::mem::take(&mut waiting.changes)
            };
            if changes.is_empty() {
                leaving.is_done = true;
                return;
            }
            let wishes: Vec<Wish> = changes.iter().map(|change| change.wish.clone()).collect();
            let answers = self.write(&mut writing, &wishes).await;
            for (at, change) in changes.into_iter().enumerate() {
                let answer =
                    answers.as_ref().map_or_else(|error| Err(error.clone()), |all| Ok(all[at]));
                // Who waits no longer needs none.
                drop(change.answer.send(answer));
            }
        }
    }

    /// Meets all wishes one after the other, in one write.
    async fn write(
        &self,
        writing: &mut Writing<K>,
        wishes: &[Wish],
    ) -> Result<Vec<Option<i64>>, NumberError> {
        for _ in 0..cas::MAX_ROUNDS {
            let remembered = writing.seen.take();
            let seen = match remembered {
                Some(seen) => seen,
                None => cas::read(&self.kv, &self.key).await?,
            };
            let mut number = seen.number;
            let meet = |wish: &Wish| {
                let met = wish.meet(number);
                number = met.unwrap_or(number);
                met
            };
            let answers: Vec<Option<i64>> = wishes.iter().map(meet).collect();
            if number == seen.number {
                if remembered.is_some() {
                    // Others may have changed it: such an answer needs a fresh read.
                    continue;
                }
                return Ok(answers);
            }
            let request = TxnRequest {
                compare: vec![unchanged(&self.key, seen.mod_revision)],
                success: vec![TxnOp::Put(put(&self.key, number)), read(&self.key)],
                failure: vec![read(&self.key)],
            };
            let (responses, is_done) = match writing.writer.commit(&request).await? {
                Committed::Yes(responses) => (responses, true),
                Committed::No(responses) => (Some(responses), false),
            };
            if let Some(responses) = responses {
                let found = last_read(responses.last())?;
                writing.seen = Some(cas::seen(&self.key, found.as_ref())?);
            }
            if is_done {
                return Ok(answers);
            }
        }
        Err(NumberError::Contended { key: cas::name(&self.key) })
    }
}

/// The runtime of a writer may end before it has: then nobody must wait for it, now or later.
struct Leaving<'a, K: Kv> {
    shared: &'a Shared<K>,
    is_done: bool,
}

impl<K: Kv> Drop for Leaving<'_, K> {
    fn drop(&mut self) {
        if !self.is_done {
            *self.shared.waiting() = Waiting::default();
        }
    }
}

/// The values of a counter, one after the other. Of values that follow each other quickly some are left out.
#[derive(Debug)]
pub struct CounterWatch<K: Kv> {
    counter: Counter<K>,
    changes: Changes<K>,
    last: Option<i64>,
}

impl<K: Kv> CounterWatch<K> {
    /// The value now, at the first call, then each further one. Cancel-safe.
    pub async fn next(&mut self) -> Result<i64, NumberError> {
        loop {
            let value = self.counter.value().await?;
            if self.last.replace(value) != Some(value) {
                return Ok(value);
            }
            self.changes.next().await?;
        }
    }
}

fn put(key: &Bytes, number: i64) -> PutRequest {
    PutRequest { key: key.clone(), value: number.to_string().into(), ..PutRequest::default() }
}

const NEVER: synod_base::Revision = synod_base::Revision(0);
const REMEMBERED_SECONDS: i64 = 3_600;
