//! Transactions that happen exactly once, also when their answer is lost.
//!
//! A writer has a key of its own, its marker. Each of its transactions finds the marker as the one before has
//! left it, and changes it. When an answer is lost, the writer changes the marker by itself: if that
//! succeeds, the transaction has not happened and never will, and is sent again; if not, the marker says that
//! it has.
//!
//! The marker hangs on a lease, so that nothing is left of a writer that is gone. What cannot be found out
//! while the lease surely lives is told to the caller as unknown.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{LeaseId, Revision};
use synod_request::Happened;
use synod_request::kv::{Compare, KeyValue, PutRequest, TxnOp, TxnOpResult, TxnRequest};
use tokio::runtime::Handle;
use tokio::time::{Instant, sleep};

use crate::error::ClientError;
use crate::kv::Kv;
use crate::swap::{UNEXPECTED, last_read, read, unchanged};

/// Writes one transaction after the other.
#[derive(Debug)]
pub(crate) struct OnceWriter<K: Kv> {
    kv: K,
    /// The marker's key begins with it.
    beside: Bytes,
    marker: Option<Marker>,
    /// Of the last transaction.
    number: u64,
}

/// What came of a transaction.
#[derive(Debug)]
pub(crate) enum Committed {
    /// It did what it was to do; the answers are lost if `None`.
    Yes(Option<Vec<TxnOpResult>>),
    /// What it was to find was not there; the answers of the other branch.
    No(Vec<TxnOpResult>),
}

#[derive(Clone, Debug)]
struct Marker {
    key: Bytes,
    mod_revision: Revision,
    lease: LeaseId,
    ttl: Duration,
    /// It lives for a whole `ttl` from then on.
    renewed_at: Instant,
}

/// What the marker says of a transaction without an answer.
enum Found {
    Happened,
    NeverWill,
    Unknown,
}

impl<K: Kv> OnceWriter<K> {
    /// Its marker's key is this one and a tilde and a lease: who may write there may write both.
    pub(crate) fn new(kv: &K, beside: &Bytes) -> Self {
        OnceWriter { kv: kv.clone(), beside: beside.clone(), marker: None, number: 0 }
    }

    /// Does one branch, exactly once. The first must change something.
    pub(crate) async fn commit(&mut self, request: &TxnRequest) -> Result<Committed, ClientError> {
        loop {
            let marker = self.living_marker().await?;
            self.number += 1;
            let number = self.number.to_string();
            let mut marked = request.clone();
            marked.compare.push(still(&marker));
            marked.success.extend([marker.put(number.clone()), read(&marker.key)]);
            marked.failure.push(read(&marker.key));
            let (succeeded, mut responses) = match self.kv.txn(marked).await {
                Ok((_, result)) => (result.succeeded, result.responses),
                Err(error) if error.is_lease_not_found() => {
                    self.marker = None;
                    continue;
                }
                Err(error) if error.happened() == Happened::Unknown => {
                    match self.find_out(marker, &number).await {
                        Found::Happened => return Ok(Committed::Yes(None)),
                        Found::NeverWill => continue,
                        Found::Unknown => return Err(error),
                    }
                }
                Err(error) => return Err(error),
            };
            let found = last_read(responses.pop().as_ref())?;
            match found {
                Some(found) if succeeded => {
                    // The answer to the marker's put.
                    responses.pop();
                    self.keep(marker, &found);
                    return Ok(Committed::Yes(Some(responses)));
                }
                None if succeeded => return Err(UNEXPECTED),
                found if still_there(&marker, found.as_ref()) => {
                    return Ok(Committed::No(responses));
                }
                // Its lease has ended.
                _ => self.marker = None,
            }
        }
    }

    /// A marker whose lease lives long enough to find out what became of a transaction.
    async fn living_marker(&mut self) -> Result<Marker, ClientError> {
        if let Some(marker) = &mut self.marker {
            if marker.renewed_at.elapsed() < marker.ttl / 4 {
                return Ok(marker.clone());
            }
            let asked_at = Instant::now();
            if let (_, 1..) = self.kv.lease_keep_alive(marker.lease).await? {
                marker.renewed_at = asked_at;
                return Ok(marker.clone());
            }
        }
        let asked_at = Instant::now();
        let (_, granted) = self.kv.lease_grant(LeaseId::NONE, TTL_SECONDS).await?;
        let lease = granted.id;
        let key = [&self.beside[..], b"~", format!("{lease}").as_bytes()].concat().into();
        let ttl = Duration::from_secs(granted.ttl_seconds.unsigned_abs());
        let marker = Marker { key, mod_revision: Revision(0), lease, ttl, renewed_at: asked_at };
        self.marker = Some(marker.clone());
        Ok(marker)
    }

    async fn find_out(&mut self, marker: Marker, number: &str) -> Found {
        self.marker = None;
        let end = marker.renewed_at + marker.ttl * 3 / 4;
        let mut pause = FIRST_PAUSE;
        while Instant::now() < end {
            let stop = TxnRequest {
                compare: vec![still(&marker)],
                success: vec![marker.put(format!("not {number}")), read(&marker.key)],
                failure: vec![read(&marker.key)],
            };
            let answer = self.kv.txn(stop).await;
            match answer.map(|(_, result)| last_read(result.responses.last())) {
                Ok(Ok(Some(found))) => {
                    let happened = found.value == number;
                    self.keep(marker, &found);
                    return if happened { Found::Happened } else { Found::NeverWill };
                }
                // The lease has ended, whenever that was.
                Ok(_) => return Found::Unknown,
                Err(error) if error.is_lease_not_found() => return Found::Unknown,
                Err(_) if Handle::try_current().is_err() => return Found::Unknown,
                Err(_) => sleep(pause).await,
            }
            pause = (pause * 2).min(LONGEST_PAUSE);
        }
        Found::Unknown
    }

    fn keep(&mut self, marker: Marker, found: &KeyValue) {
        self.marker = Some(Marker { mod_revision: found.mod_revision, ..marker });
    }
}

impl Marker {
    fn put(&self, value: String) -> TxnOp {
        let (key, value) = (self.key.clone(), value.into());
        TxnOp::Put(PutRequest { key, value, lease: self.lease, ..PutRequest::default() })
    }
}

fn still(marker: &Marker) -> Compare {
    unchanged(&marker.key, marker.mod_revision)
}

fn still_there(marker: &Marker, found: Option<&KeyValue>) -> bool {
    found.map_or(Revision(0), |found| found.mod_revision) == marker.mod_revision
}

const TTL_SECONDS: i64 = 60;
const FIRST_PAUSE: Duration = Duration::from_millis(20);
const LONGEST_PAUSE: Duration = Duration::from_secs(1);
