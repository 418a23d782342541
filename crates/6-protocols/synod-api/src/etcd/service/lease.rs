//! `etcdserverpb.Lease`.

use std::pin::Pin;

use futures_util::stream::{self, Stream, StreamExt};
use synod_client::NodeHandle;
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::lease_server::Lease;
use tonic::{Request, Response, Status, Streaming};

use super::EtcdService;
use super::identity::node_for;
use super::unary::unary_calls;
use crate::etcd::lease;

/// One answer per request, in order; an error ends the stream, as does the end of the requests.
pub(super) fn keep_alives<S>(
    node: NodeHandle,
    requests: S,
) -> impl Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send
where
    S: Stream<Item = Result<pb::LeaseKeepAliveRequest, Status>> + Send + Unpin,
{
    stream::unfold(Some(requests), move |requests| {
        let node = node.clone();
        async move {
            let mut requests = requests?;
            let request = match requests.next().await? {
                Ok(request) => request,
                Err(status) => return Some((Err(status), None)),
            };
            let reply = node.request(lease::keep_alive_request(&request)).await;
            match lease::keep_alive_response(&request, reply) {
                Ok(response) => Some((Ok(response), Some(requests))),
                Err(rejection) => Some((Err(rejection.into()), None)),
            }
        }
    })
}

#[tonic::async_trait]
impl Lease for EtcdService {
    unary_calls! {
        lease_grant(LeaseGrantRequest) -> LeaseGrantResponse:
            |message| lease::grant_request(&message), lease::grant_response;
        lease_revoke(LeaseRevokeRequest) -> LeaseRevokeResponse:
            |message| lease::revoke_request(&message), lease::revoke_response;
        lease_leases(LeaseLeasesRequest) -> LeaseLeasesResponse:
            |_| lease::leases_request(), lease::leases_response;
    }

    type LeaseKeepAliveStream =
        Pin<Box<dyn Stream<Item = Result<pb::LeaseKeepAliveResponse, Status>> + Send>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Result<Response<Self::LeaseKeepAliveStream>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let answers = keep_alives(node, request.into_inner());
        Ok(Response::new(Box::pin(answers)))
    }

    async fn lease_time_to_live(
        &self,
        request: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Result<Response<pb::LeaseTimeToLiveResponse>, Status> {
        let node = node_for(&self.node, request.extensions())?;
        let request = request.get_ref();
        let reply = node.request(lease::time_to_live_request(request)).await;
        Ok(Response::new(lease::time_to_live_response(request, reply)?))
    }
}
