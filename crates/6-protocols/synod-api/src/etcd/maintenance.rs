//! Conversions for the Maintenance service, whose requests concern one member.
//!
//! Alarms are not stored. NOSPACE is active while the node rejects writes because of a full disk or its
//! quota, and clears automatically. Alarms can therefore be listed but not raised manually. As in etcd, the
//! next rejected write raises a cleared alarm again; that of a full disk cannot be cleared. Each member
//! knows only its own alarms. Defragmentation is a no-op, because the engine reclaims space continuously.

use synod_base::{NodeId, Revision};
use synod_client::SnapshotChunk;
use synod_proto::etcdserverpb as pb;
use synod_request::{Header, NodeStatus, Reply, Request, Response};

use super::error::{Rejection, unexpected};
use super::header::header;

/// The error for a snapshot request to an in-memory node.
pub const SNAPSHOT_UNSUPPORTED: Rejection = Rejection::Unsupported(
    "synod: Snapshot is not supported because this node does not store its data on disk",
);
/// The error for an attempt to raise an alarm.
pub const ALARM_ACTIVATE_UNSUPPORTED: Rejection = Rejection::Unsupported(
    "synod: alarms cannot be activated manually; NOSPACE is raised and cleared automatically \
     based on disk space",
);

/// The error for an attempt to clear another member's alarm.
pub const ALARM_ELSEWHERE_UNSUPPORTED: Rejection = Rejection::Unsupported(
    "synod: each member manages only its own alarms; send this request to the member that raised \
     the alarm",
);

/// Maintenance.Status, from the node. `dbSize` is all that the node keeps on disk, its log with the
/// files prepared for later included; `dbSizeInUse` is the state without the log. (In etcd the first
/// is the database file without its log, and the second leaves out its free pages.)
pub fn status_response(reply: Reply) -> Result<pb::StatusResponse, Rejection> {
    let (from, status) = node_status(reply)?;
    let size = |bytes: u64| i64::try_from(bytes).unwrap_or(i64::MAX);
    let mut errors = Vec::new();
    if status.leader == NodeId::NONE {
        errors.push("etcdserver: no leader".to_owned());
    }
    if status.disk_full || status.quota_alarm {
        errors.push(format!("memberID:{} alarm:NOSPACE ", from.member.0));
    }
    Ok(pb::StatusResponse {
        header: header(&from),
        version: super::API_VERSION.to_owned(),
        db_size: size(status.disk_bytes),
        leader: status.leader.0,
        raft_index: status.commit_index.0,
        raft_term: status.term.0,
        raft_applied_index: status.applied_index.0,
        errors,
        db_size_in_use: size(status.state_bytes),
        is_learner: status.is_learner,
        storage_version: super::CLUSTER_VERSION.to_owned(),
        db_size_quota: size(status.quota_bytes),
        downgrade_info: Some(pb::DowngradeInfo::default()),
    })
}

/// Whether the node can serve: it knows a leader.
pub fn is_serving(reply: Reply) -> Result<bool, Rejection> {
    node_status(reply).map(|(_, status)| status.leader != NodeId::NONE)
}

/// Maintenance.Defragment, from the node's answer to [`Request::Status`].
pub fn defragment_response(reply: Reply) -> Result<pb::DefragmentResponse, Rejection> {
    let (from, _) = node_status(reply)?;
    Ok(pb::DefragmentResponse { header: header(&from) })
}

/// Converts a `Maintenance.Alarm` request for the node.
pub fn alarm_request(request: &pb::AlarmRequest) -> Result<Request, Rejection> {
    use pb::alarm_request::AlarmAction;
    let known = pb::AlarmType::try_from(request.alarm).is_ok();
    match AlarmAction::try_from(request.action) {
        Ok(AlarmAction::Deactivate) if known && is_no_space(request) => Ok(Request::DisarmQuota),
        Ok(AlarmAction::Get | AlarmAction::Deactivate) if known => Ok(Request::Status),
        Ok(AlarmAction::Activate) if known => Err(ALARM_ACTIVATE_UNSUPPORTED),
        _ => Err(Rejection::InvalidAlarm),
    }
}

/// Builds the response of `Maintenance.Alarm`: the alarms that are active, or that were cleared.
pub fn alarm_response(
    request: &pb::AlarmRequest,
    reply: Reply,
) -> Result<pb::AlarmResponse, Rejection> {
    use pb::alarm_request::AlarmAction;
    let (from, status) = node_status(reply)?;
    let no_space = pb::AlarmType::Nospace as i32;
    let is_active = (status.disk_full || status.quota_alarm) && is_no_space(request);
    if request.action == AlarmAction::Deactivate as i32 {
        if ![0, from.member.0].contains(&request.member_id) {
            return Err(ALARM_ELSEWHERE_UNSUPPORTED);
        }
        if is_active && status.disk_full {
            return Err(Rejection::AlarmActive);
        }
    }
    let alarm = pb::AlarmMember { member_id: from.member.0, alarm: no_space };
    let alarms = if is_active { vec![alarm] } else { Vec::new() };
    Ok(pb::AlarmResponse { header: header(&from), alarms })
}

/// Builds one `Maintenance.Snapshot` message. As in etcd, `remaining_bytes` excludes the trailing hash.
#[must_use]
pub fn snapshot_response(version: &str, chunk: SnapshotChunk) -> pb::SnapshotResponse {
    pb::SnapshotResponse {
        header: None,
        remaining_bytes: chunk.remaining_bytes,
        blob: chunk.bytes,
        version: version.to_owned(),
    }
}

/// Whether it is about NOSPACE, or about all alarms.
fn is_no_space(request: &pb::AlarmRequest) -> bool {
    [pb::AlarmType::None as i32, pb::AlarmType::Nospace as i32].contains(&request.alarm)
}

/// Converts a `Maintenance.HashKV` request for the node.
#[must_use]
pub fn hash_kv_request(request: &pb::HashKvRequest) -> Request {
    Request::HashKv { revision: Revision(request.revision) }
}

/// Builds the response of `Maintenance.HashKV` from the node's reply.
pub fn hash_kv_response(reply: Reply) -> Result<pb::HashKvResponse, Rejection> {
    match reply {
        Ok((from, Response::HashKv { hash, compact_revision, hash_revision })) => {
            Ok(pb::HashKvResponse {
                header: header(&from),
                hash,
                compact_revision: compact_revision.0,
                hash_revision: hash_revision.0,
            })
        }
        other => unexpected(other),
    }
}

/// Maintenance.Hash, from the node's answer to a hash of everything. (In etcd it is a hash of the file, which
/// no two members share.)
pub fn hash_response(reply: Reply) -> Result<pb::HashResponse, Rejection> {
    let pb::HashKvResponse { header, hash, .. } = hash_kv_response(reply)?;
    Ok(pb::HashResponse { header, hash })
}

/// Maintenance.Downgrade: there is no older release that reads this one's data.
#[must_use]
pub fn downgrade_refusal(request: &pb::DowngradeRequest) -> Rejection {
    match request.action() {
        pb::downgrade_request::DowngradeAction::Cancel => Rejection::NoDowngrade,
        _ => Rejection::DowngradeTarget,
    }
}

/// Converts a `Maintenance.MoveLeader` request for the node.
#[must_use]
pub fn move_leader_request(request: &pb::MoveLeaderRequest) -> Request {
    Request::MoveLeader { to: NodeId(request.target_id) }
}

/// Builds the response of `Maintenance.MoveLeader` from the node's reply.
pub fn move_leader_response(reply: Reply) -> Result<pb::MoveLeaderResponse, Rejection> {
    match reply {
        Ok((from, Response::Moved)) => Ok(pb::MoveLeaderResponse { header: header(&from) }),
        other => unexpected(other),
    }
}

fn node_status(reply: Reply) -> Result<(Header, NodeStatus), Rejection> {
    match reply {
        Ok((from, Response::Status(status))) => Ok((from, status)),
        other => unexpected(other),
    }
}

#[cfg(test)]
mod tests;
