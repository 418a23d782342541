//! `etcdserverpb.Cluster`.

use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::cluster_server::Cluster;

use super::EtcdService;
use super::unary::unary_calls;
use crate::etcd::cluster::{self, ListenerPosition};

#[tonic::async_trait]
impl Cluster for EtcdService {
    unary_calls! {
        member_add(MemberAddRequest) -> MemberAddResponse:
            |message| cluster::member_add_request(message), cluster::member_add_response,
            by ListenerPosition;
        member_remove(MemberRemoveRequest) -> MemberRemoveResponse:
            |message| cluster::member_remove_request(&message), cluster::member_remove_response,
            by ListenerPosition;
        member_update(MemberUpdateRequest) -> MemberUpdateResponse:
            |message| cluster::member_update_request(message), cluster::member_update_response,
            by ListenerPosition;
        member_list(MemberListRequest) -> MemberListResponse:
            |message| cluster::member_list_request(&message), cluster::member_list_response,
            by ListenerPosition;
        member_promote(MemberPromoteRequest) -> MemberPromoteResponse:
            |message| cluster::member_promote_request(&message), cluster::member_promote_response,
            by ListenerPosition;
    }
}
