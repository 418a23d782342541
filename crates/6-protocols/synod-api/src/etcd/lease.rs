//! Lease: grant, revoke, keep alive, time to live, list.

use synod_base::LeaseId;
use synod_proto::etcdserverpb as pb;
use synod_request::kv::{Command, CommandResult, Refusal};
use synod_request::{Reply, Request, RequestError, Response};

use super::error::{Rejection, unexpected};
use super::header::header;

/// Converts a `Lease.LeaseGrant` request. ID 0 lets the node choose. The TTL is raised to one second here,
/// and the node may raise it further.
#[must_use]
pub fn grant_request(request: &pb::LeaseGrantRequest) -> Request {
    let ttl_seconds = request.ttl.max(1);
    Request::Write(Command::LeaseGrant { id: LeaseId(request.id), ttl_seconds })
}

/// Builds the response of `Lease.LeaseGrant` from the node's reply.
pub fn grant_response(reply: Reply) -> Result<pb::LeaseGrantResponse, Rejection> {
    match reply {
        Ok((from, Response::Write(CommandResult::LeaseGrant { id, ttl_seconds }))) => {
            Ok(pb::LeaseGrantResponse {
                header: header(&from),
                id: id.0,
                ttl: ttl_seconds,
                error: String::new(),
            })
        }
        other => unexpected(other),
    }
}

/// Converts a `Lease.LeaseRevoke` request for the node.
#[must_use]
pub fn revoke_request(request: &pb::LeaseRevokeRequest) -> Request {
    Request::Write(Command::LeaseRevoke { id: LeaseId(request.id) })
}

/// Builds the response of `Lease.LeaseRevoke` from the node's reply.
pub fn revoke_response(reply: Reply) -> Result<pb::LeaseRevokeResponse, Rejection> {
    match reply {
        Ok((from, Response::Write(CommandResult::LeaseRevoke))) => {
            Ok(pb::LeaseRevokeResponse { header: header(&from) })
        }
        other => unexpected(other),
    }
}

/// One message of Lease.LeaseKeepAlive, to the node.
#[must_use]
pub fn keep_alive_request(request: &pb::LeaseKeepAliveRequest) -> Request {
    Request::LeaseKeepAlive { id: LeaseId(request.id) }
}

/// Builds a `Lease.LeaseKeepAlive` response. A missing lease gives a TTL of 0 instead of an error.
pub fn keep_alive_response(
    request: &pb::LeaseKeepAliveRequest,
    reply: Reply,
) -> Result<pb::LeaseKeepAliveResponse, Rejection> {
    match reply {
        Ok((from, Response::LeaseKeepAlive { ttl_seconds })) => Ok(pb::LeaseKeepAliveResponse {
            header: header(&from),
            id: request.id,
            ttl: ttl_seconds,
        }),
        Err(RequestError::Refused(Refusal::LeaseNotFound)) => {
            Ok(pb::LeaseKeepAliveResponse { header: None, id: request.id, ttl: 0 })
        }
        other => unexpected(other),
    }
}

/// Converts a `Lease.LeaseTimeToLive` request for the node.
#[must_use]
pub fn time_to_live_request(request: &pb::LeaseTimeToLiveRequest) -> Request {
    Request::LeaseTimeToLive { id: LeaseId(request.id), keys: request.keys }
}

/// Lease.LeaseTimeToLive, from the node. A lease that is gone is no error but a TTL of -1.
pub fn time_to_live_response(
    request: &pb::LeaseTimeToLiveRequest,
    reply: Reply,
) -> Result<pb::LeaseTimeToLiveResponse, Rejection> {
    match reply {
        Ok((from, Response::LeaseTimeToLive(left))) => Ok(pb::LeaseTimeToLiveResponse {
            header: header(&from),
            id: request.id,
            ttl: left.remaining_seconds,
            granted_ttl: left.granted_seconds,
            keys: left.keys,
        }),
        Err(RequestError::Refused(Refusal::LeaseNotFound)) => Ok(pb::LeaseTimeToLiveResponse {
            id: request.id,
            ttl: -1,
            ..pb::LeaseTimeToLiveResponse::default()
        }),
        other => unexpected(other),
    }
}

/// Converts a `Lease.LeaseLeases` request for the node.
#[must_use]
pub fn leases_request() -> Request {
    Request::LeaseList
}

/// Builds the response of `Lease.LeaseLeases` from the node's reply.
pub fn leases_response(reply: Reply) -> Result<pb::LeaseLeasesResponse, Rejection> {
    match reply {
        Ok((from, Response::LeaseList(ids))) => {
            let leases = ids.into_iter().map(|id| pb::LeaseStatus { id: id.0 }).collect();
            Ok(pb::LeaseLeasesResponse { header: header(&from), leases })
        }
        other => unexpected(other),
    }
}

#[cfg(test)]
mod tests;
