//! Transactions that are applied exactly once, even if a response is lost.
//!
//! Each writer has a marker key. Every transaction requires the marker to be unchanged, and updates it.
//! After a lost response, the writer tries to update the marker alone. If that succeeds, the transaction
//! was not applied and never can be, so it is resent. Otherwise the marker shows that it was applied.
//!
//! The marker has a lease, so a crashed writer leaves nothing behind. An outcome that cannot be resolved
//! while the lease is certainly alive is reported as unknown.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{Backoff, LeaseId, Revision};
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
    /// The marker's key is `<key_prefix>~<lease>`.
    key_prefix: Bytes,
    marker: Option<Marker>,
    /// The sequence number of the last transaction.
    number: u64,
}

/// The outcome of a transaction.
#[derive(Debug)]
pub(crate) enum Committed {
    /// The success branch ran. `None` if its responses were lost.
    Yes(Option<Vec<TxnOpResult>>),
    /// A comparison failed. Contains the responses of the failure branch.
    No(Vec<TxnOpResult>),
}

#[derive(Clone, Debug)]
struct Marker {
    key: Bytes,
    mod_revision: Revision,
    lease: LeaseId,
    ttl: Duration,
    /// The lease lives for at least `ttl` from this instant.
    renewed_at: Instant,
}

/// What the marker shows about a transaction whose response was lost.
enum Resolution {
    Happened,
    Aborted,
    Unknown,
}

impl<K: Kv> OnceWriter<K> {
    /// The marker is stored next to `key_prefix`, so that one prefix permission covers both.
    pub(crate) fn new(kv: &K, key_prefix: &Bytes) -> Self {
        OnceWriter { kv: kv.clone(), key_prefix: key_prefix.clone(), marker: None, number: 0 }
    }

    /// Runs a transaction exactly once. Its success branch must write something.
    pub(crate) async fn commit(&mut self, request: &TxnRequest) -> Result<Committed, ClientError> {
        loop {
            let marker = self.live_marker().await?;
            self.number += 1;
            let number = self.number.to_string();
            let mut marked = request.clone();
            marked.compare.push(marker_unchanged(&marker));
            marked.success.extend([marker.put(number.clone()), read(&marker.key)]);
            marked.failure.push(read(&marker.key));
            let (succeeded, mut responses) = match self.kv.txn(marked).await {
                Ok((_, result)) => (result.succeeded, result.responses),
                Err(error) if error.is_lease_not_found() => {
                    self.marker = None;
                    continue;
                }
                Err(error) if error.happened() == Happened::Unknown => {
                    match self.resolve(marker, &number).await {
                        Resolution::Happened => return Ok(Committed::Yes(None)),
                        Resolution::Aborted => continue,
                        Resolution::Unknown => return Err(error),
                    }
                }
                Err(error) => return Err(error),
            };
            let found = last_read(responses.pop().as_ref())?;
            match found {
                Some(found) if succeeded => {
                    // Drop the response to the marker's put.
                    responses.pop();
                    self.store_marker(marker, &found);
                    return Ok(Committed::Yes(Some(responses)));
                }
                None if succeeded => return Err(UNEXPECTED),
                found if is_marker_unchanged(&marker, found.as_ref()) => {
                    return Ok(Committed::No(responses));
                }
                // Its lease has ended.
                _ => self.marker = None,
            }
        }
    }

    /// Returns a marker whose lease will live long enough to resolve a transaction.
    async fn live_marker(&mut self) -> Result<Marker, ClientError> {
        if let Some(marker) = &mut self.marker {
            if marker.renewed_at.elapsed() < marker.ttl / 4 {
                return Ok(marker.clone());
            }
            let requested_at = Instant::now();
            if let (_, 1..) = self.kv.lease_keep_alive(marker.lease).await? {
                marker.renewed_at = requested_at;
                return Ok(marker.clone());
            }
        }
        let requested_at = Instant::now();
        let (_, granted) = self.kv.lease_grant(LeaseId::NONE, TTL_SECONDS).await?;
        let lease = granted.id;
        let key = [&self.key_prefix[..], b"~", format!("{lease}").as_bytes()].concat().into();
        let ttl = Duration::from_secs(granted.ttl_seconds.unsigned_abs());
        let marker =
            Marker { key, mod_revision: Revision(0), lease, ttl, renewed_at: requested_at };
        self.marker = Some(marker.clone());
        Ok(marker)
    }

    async fn resolve(&mut self, marker: Marker, number: &str) -> Resolution {
        self.marker = None;
        let end = marker.renewed_at + marker.ttl * 3 / 4;
        let mut backoff = BACKOFF.with_jitter(marker.lease.0 as u64);
        while Instant::now() < end {
            let stop = TxnRequest {
                compare: vec![marker_unchanged(&marker)],
                success: vec![marker.put(format!("not {number}")), read(&marker.key)],
                failure: vec![read(&marker.key)],
            };
            let answer = self.kv.txn(stop).await;
            match answer.map(|(_, result)| last_read(result.responses.last())) {
                Ok(Ok(Some(found))) => {
                    let happened = found.value == number;
                    self.store_marker(marker, &found);
                    return if happened { Resolution::Happened } else { Resolution::Aborted };
                }
                // The lease expired, before or after the transaction.
                Ok(_) => return Resolution::Unknown,
                Err(error) if error.is_lease_not_found() => return Resolution::Unknown,
                Err(_) if Handle::try_current().is_err() => return Resolution::Unknown,
                Err(_) => sleep(backoff.next_delay()).await,
            }
        }
        Resolution::Unknown
    }

    fn store_marker(&mut self, marker: Marker, found: &KeyValue) {
        self.marker = Some(Marker { mod_revision: found.mod_revision, ..marker });
    }
}

impl Marker {
    fn put(&self, value: String) -> TxnOp {
        let (key, value) = (self.key.clone(), value.into());
        TxnOp::Put(PutRequest { key, value, lease: self.lease, ..PutRequest::default() })
    }
}

fn marker_unchanged(marker: &Marker) -> Compare {
    unchanged(&marker.key, marker.mod_revision)
}

fn is_marker_unchanged(marker: &Marker, found: Option<&KeyValue>) -> bool {
    found.map_or(Revision(0), |found| found.mod_revision) == marker.mod_revision
}

const TTL_SECONDS: i64 = 60;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(20), Duration::from_secs(1));
