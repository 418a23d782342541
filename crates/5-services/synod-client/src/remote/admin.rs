//! Administrative requests: members, leases, compaction, snapshots and endpoint status.

use synod_base::{LeaseId, LogIndex, NodeId, Revision, Term};
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::auth_client::AuthClient;
use synod_proto::etcdserverpb::cluster_client::ClusterClient;
use synod_proto::etcdserverpb::maintenance_client::MaintenanceClient;
use synod_request::{Header, Member};

use super::login::{LOGIN_FAILED, NOT_ENABLED};
use super::{MAX_RESPONSE_BYTES, Remote, RetryPolicy, kv_client, lease_client};
use crate::error::ClientError;
use crate::kv::Answer;
use crate::snapshot::RemoteSnapshot;
use crate::wire;

/// The status that one endpoint reports.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct EndpointStatus {
    /// Identifies the member, and has its revision and term.
    pub header: Header,
    /// The server version.
    pub version: String,
    /// The leader it knows, or `NodeId::NONE`.
    pub leader: NodeId,
    pub term: Term,
    /// Highest position known to be committed.
    pub commit_index: LogIndex,
    /// Highest position applied.
    pub applied_index: LogIndex,
    /// Bytes on disk: of state and log if it is a Synod, of the database file if it is an etcd.
    pub disk_bytes: i64,
    /// It does not vote.
    pub is_learner: bool,
    /// Active alarms and other problems.
    pub errors: Vec<String>,
}

impl Remote {
    /// Lists the members, linearizably.
    pub async fn member_list(&self) -> Answer<Vec<Member>> {
        self.list_members(true).await
    }

    /// Lists the members from the node's local state, which needs no leader.
    pub async fn known_members(&self) -> Answer<Vec<Member>> {
        self.list_members(false).await
    }

    async fn list_members(&self, linearizable: bool) -> Answer<Vec<Member>> {
        let message = pb::MemberListRequest { linearizable };
        let call = |channel| async move { ClusterClient::new(channel).member_list(message).await };
        let response = self.send(RetryPolicy::Idempotent, call).await?.into_inner();
        Ok((wire::header(response.header), members(response.members)))
    }

    /// Adds a member with these peer URLs. Returns it and the new member list.
    pub async fn member_add(
        &self,
        peer_urls: Vec<String>,
        learner: bool,
    ) -> Answer<(Member, Vec<Member>)> {
        let message = pb::MemberAddRequest { peer_urls, is_learner: learner };
        let call = |channel| {
            let message = message.clone();
            async move { ClusterClient::new(channel).member_add(message).await }
        };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        let unexpected = ClientError::UnexpectedAnswer { request: "member add" };
        let added = wire::member(response.member.ok_or(unexpected)?);
        Ok((wire::header(response.header), (added, members(response.members))))
    }

    /// Removes a member. Returns the new member list.
    pub async fn member_remove(&self, id: NodeId) -> Answer<Vec<Member>> {
        let message = pb::MemberRemoveRequest { id: id.0 };
        let call =
            |channel| async move { ClusterClient::new(channel).member_remove(message).await };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(response.header), members(response.members)))
    }

    /// Promotes a learner to a voter. Returns the new member list.
    pub async fn member_promote(&self, id: NodeId) -> Answer<Vec<Member>> {
        let message = pb::MemberPromoteRequest { id: id.0 };
        let call =
            |channel| async move { ClusterClient::new(channel).member_promote(message).await };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(response.header), members(response.members)))
    }

    /// Discards the history before `revision`, so that earlier reads and watches fail. The servers free the
    /// disk space soon afterward.
    pub async fn compact(&self, revision: Revision) -> Answer<()> {
        let message = pb::CompactionRequest { revision: revision.0, physical: false };
        let call = |channel| async move { kv_client(channel).compact(message).await };
        let response = self.send(RetryPolicy::OnlyIfNotApplied, call).await?.into_inner();
        Ok((wire::header(response.header), ()))
    }

    /// Lists the IDs of all leases.
    pub async fn lease_list(&self) -> Answer<Vec<LeaseId>> {
        let call = |channel| async move {
            lease_client(channel).lease_leases(pb::LeaseLeasesRequest {}).await
        };
        let response = self.send(RetryPolicy::Idempotent, call).await?.into_inner();
        let leases = response.leases.into_iter().map(|lease| LeaseId(lease.id)).collect();
        Ok((wire::header(response.header), leases))
    }

    /// Streams a snapshot from the endpoint that responded last. `etcdutl` can read the file.
    pub async fn snapshot(&self) -> Result<RemoteSnapshot, ClientError> {
        let index = self.preferred();
        let call = |channel| async move {
            let client = MaintenanceClient::new(channel);
            client
                .max_decoding_message_size(MAX_RESPONSE_BYTES)
                .snapshot(pb::SnapshotRequest {})
                .await
        };
        let chunks = self.send_once(index, RetryPolicy::Idempotent, call).await?.into_inner();
        Ok(RemoteSnapshot { endpoint: self.endpoint(index).url.clone(), chunks })
    }

    /// Finds out by logging in without a name, because etcd 3.4 lacks `AuthStatus`.
    #[doc(hidden)]
    pub async fn is_auth_enabled(&self) -> Result<bool, ClientError> {
        let call = |channel| async move {
            match AuthClient::new(channel).authenticate(pb::AuthenticateRequest::default()).await {
                Err(status) if status.message() == NOT_ENABLED => Ok(false),
                Err(status) if status.message() != LOGIN_FAILED => Err(status),
                _ => Ok(true),
            }
        };
        self.send(RetryPolicy::Idempotent, call).await
    }

    /// The status of endpoint number `index`, in the order given to [`Remote::new`].
    pub async fn endpoint_status(&self, index: usize) -> Result<EndpointStatus, ClientError> {
        let call = |channel| async move {
            MaintenanceClient::new(channel).status(pb::StatusRequest {}).await
        };
        let response = self.send_once(index, RetryPolicy::Idempotent, call).await?.into_inner();
        Ok(EndpointStatus {
            header: wire::header(response.header),
            version: response.version,
            leader: NodeId(response.leader),
            term: Term(response.raft_term),
            commit_index: LogIndex(response.raft_index),
            applied_index: LogIndex(response.raft_applied_index),
            disk_bytes: response.db_size,
            is_learner: response.is_learner,
            errors: response.errors,
        })
    }
}

fn members(members: Vec<pb::Member>) -> Vec<Member> {
    members.into_iter().map(wire::member).collect()
}
