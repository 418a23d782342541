//! The bucket `lease`: granted TTLs by lease ID. etcd checkpoints the remaining TTL only occasionally, and
//! a new leader restarts it.

use prost::Message;
use synod_base::LeaseId;

use super::{RecordError, bucket};

#[derive(Clone, PartialEq, Message)]
struct Lease {
    #[prost(int64, tag = "1")]
    id: i64,
    #[prost(int64, tag = "2")]
    ttl: i64,
    #[prost(int64, tag = "3")]
    remaining_ttl: i64,
}

/// The value of a lease.
pub(crate) fn lease_value(id: LeaseId, ttl_seconds: i64) -> Vec<u8> {
    Lease { id: id.0, ttl: ttl_seconds, remaining_ttl: 0 }.encode_to_vec()
}

/// A lease's id and granted seconds.
pub(crate) fn read_lease(value: &[u8]) -> Result<(LeaseId, i64), RecordError> {
    let lease = Lease::decode(value)
        .map_err(|error| RecordError { bucket: bucket::LEASE, why: error.to_string() })?;
    Ok((LeaseId(lease.id), lease.ttl))
}
