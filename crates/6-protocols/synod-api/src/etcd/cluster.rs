//! Conversions for the Cluster service. Peer URLs are validated by the node.

use synod_base::NodeId;
use synod_proto::etcdserverpb as pb;
use synod_request::{Header, Member, Reply, Request, Response};

use super::error::{Rejection, unexpected};
use super::header::header;

/// A request extension: which listener a client has come through, if each advertises one URL of its own.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct ListenerPosition {
    pub index: usize,
    pub count: usize,
}

impl ListenerPosition {
    /// Leaves each member only its client URL at this position. One with another number of URLs keeps all.
    pub(crate) fn narrow(mut reply: Reply, Self { index, count }: Self) -> Reply {
        if let Ok((_, Response::Members { members, .. })) = &mut reply {
            for member in members.iter_mut().filter(|member| member.client_urls.len() == count) {
                member.client_urls = vec![member.client_urls.swap_remove(index)];
            }
        }
        reply
    }
}

/// Converts a `Cluster.MemberAdd` request for the node.
#[must_use]
pub fn member_add_request(request: pb::MemberAddRequest) -> Request {
    Request::MemberAdd { peer_urls: request.peer_urls, learner: request.is_learner }
}

/// Builds the response of `Cluster.MemberAdd` from the node's reply.
pub fn member_add_response(reply: Reply) -> Result<pb::MemberAddResponse, Rejection> {
    match reply {
        Ok((from, Response::Members { members, subject: Some(added) })) => {
            Ok(pb::MemberAddResponse {
                header: header(&from),
                member: Some(member(added)),
                members: all(members),
            })
        }
        other => unexpected(other),
    }
}

/// Converts a `Cluster.MemberRemove` request for the node.
#[must_use]
pub fn member_remove_request(request: &pb::MemberRemoveRequest) -> Request {
    Request::MemberRemove { id: NodeId(request.id) }
}

/// Builds the response of `Cluster.MemberRemove` from the node's reply.
pub fn member_remove_response(reply: Reply) -> Result<pb::MemberRemoveResponse, Rejection> {
    let (from, members) = members(reply)?;
    Ok(pb::MemberRemoveResponse { header: header(&from), members })
}

/// Converts a `Cluster.MemberUpdate` request for the node.
#[must_use]
pub fn member_update_request(request: pb::MemberUpdateRequest) -> Request {
    Request::MemberUpdate { id: NodeId(request.id), peer_urls: request.peer_urls }
}

/// Builds the response of `Cluster.MemberUpdate` from the node's reply.
pub fn member_update_response(reply: Reply) -> Result<pb::MemberUpdateResponse, Rejection> {
    let (from, members) = members(reply)?;
    Ok(pb::MemberUpdateResponse { header: header(&from), members })
}

/// Converts a `Cluster.MemberPromote` request for the node.
#[must_use]
pub fn member_promote_request(request: &pb::MemberPromoteRequest) -> Request {
    Request::MemberPromote { id: NodeId(request.id) }
}

/// Builds the response of `Cluster.MemberPromote` from the node's reply.
pub fn member_promote_response(reply: Reply) -> Result<pb::MemberPromoteResponse, Rejection> {
    let (from, members) = members(reply)?;
    Ok(pb::MemberPromoteResponse { header: header(&from), members })
}

/// Converts a `Cluster.MemberList` request for the node.
#[must_use]
pub fn member_list_request(request: &pb::MemberListRequest) -> Request {
    Request::MemberList { linearizable: request.linearizable }
}

/// Builds the response of `Cluster.MemberList` from the node's reply.
pub fn member_list_response(reply: Reply) -> Result<pb::MemberListResponse, Rejection> {
    let (from, members) = members(reply)?;
    Ok(pb::MemberListResponse { header: header(&from), members })
}

fn members(reply: Reply) -> Result<(Header, Vec<pb::Member>), Rejection> {
    match reply {
        Ok((from, Response::Members { members, .. })) => Ok((from, all(members))),
        other => unexpected(other),
    }
}

fn all(members: Vec<Member>) -> Vec<pb::Member> {
    members.into_iter().map(member).collect()
}

fn member(member: Member) -> pb::Member {
    let Member { id, name, peer_urls, client_urls, is_learner } = member;
    pb::Member { id: id.0, name, peer_urls, client_urls, is_learner }
}

#[cfg(test)]
mod tests;
