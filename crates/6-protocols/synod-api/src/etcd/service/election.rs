//! `v3electionpb.Election`: runs `synod-client`'s election on the server. A canceled call leaves the queue.

use std::pin::Pin;

use futures_util::stream::{self, Stream};
use synod_base::{LeaseId, Revision};
use synod_client::Embedded;
use synod_client::election::{self, Leadership, Observer};
use synod_proto::v3electionpb as pb;
use synod_proto::v3electionpb::election_server::Election;
use synod_request::Header;
use tonic::{Request, Response, Status};

use super::EtcdService;
use super::identity::node_for;
use super::lock::session;
use crate::etcd::Rejection;
use crate::etcd::header::header;
use crate::etcd::kv::{check_size, key_value};

fn leadership(key: Option<pb::LeaderKey>) -> Result<Leadership, Rejection> {
    let pb::LeaderKey { name, key, rev, lease } = key.ok_or(Rejection::LeaderKeyMissing)?;
    let (revision, lease) = (Revision(rev), LeaseId(lease));
    Ok(Leadership { name, key, revision, lease, header: Header::default() })
}

/// Leaders as they change; an error ends the stream.
fn leaders(
    observer: Observer<Embedded>,
) -> impl Stream<Item = Result<pb::LeaderResponse, Status>> + Send {
    stream::unfold(Some(observer), |observer| async move {
        let mut observer = observer?;
        match observer.next().await {
            Ok((from, leader)) => {
                let kv = Some(key_value(leader));
                let response = pb::LeaderResponse { header: header(&from), kv };
                Some((Ok(response), Some(observer)))
            }
            Err(error) => Some((Err(Rejection::from(error).into()), None)),
        }
    })
}

#[tonic::async_trait]
impl Election for EtcdService {
    async fn campaign(
        &self,
        request: Request<pb::CampaignRequest>,
    ) -> Result<Response<pb::CampaignResponse>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let request = request.into_inner();
        check_size(&request)?;
        let lease = session(&kv, request.lease).await?;
        let pb::CampaignRequest { name, value, .. } = request;
        let won = election::campaign(&kv, &name, lease, value).await.map_err(Rejection::from)?;
        let Leadership { name, key, revision, lease, header: from } = won;
        let leader = pb::LeaderKey { name, key, rev: revision.0, lease: lease.0 };
        let response = pb::CampaignResponse { header: header(&from), leader: Some(leader) };
        Ok(Response::new(response))
    }

    async fn proclaim(
        &self,
        request: Request<pb::ProclaimRequest>,
    ) -> Result<Response<pb::ProclaimResponse>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let request = request.into_inner();
        check_size(&request)?;
        let leadership = leadership(request.leader)?;
        let from =
            election::proclaim(&kv, &leadership, request.value).await.map_err(Rejection::from)?;
        Ok(Response::new(pb::ProclaimResponse { header: header(&from) }))
    }

    async fn leader(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<pb::LeaderResponse>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let name = request.into_inner().name;
        let (from, leader) = election::leader(&kv, &name).await.map_err(Rejection::from)?;
        let kv = key_value(leader.ok_or(Rejection::ElectionNoLeader)?);
        Ok(Response::new(pb::LeaderResponse { header: header(&from), kv: Some(kv) }))
    }

    type ObserveStream = Pin<Box<dyn Stream<Item = Result<pb::LeaderResponse, Status>> + Send>>;

    async fn observe(
        &self,
        request: Request<pb::LeaderRequest>,
    ) -> Result<Response<Self::ObserveStream>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let name = request.into_inner().name;
        let observer = election::observe(&kv, &name).await.map_err(Rejection::from)?;
        Ok(Response::new(Box::pin(leaders(observer))))
    }

    /// Stepping down from a leadership that is lost already is fine, as in etcd.
    async fn resign(
        &self,
        request: Request<pb::ResignRequest>,
    ) -> Result<Response<pb::ResignResponse>, Status> {
        let kv = Embedded::new(node_for(&self.node, request.extensions())?);
        let leadership = leadership(request.into_inner().leader)?;
        let (from, _) = election::resign(&kv, &leadership).await.map_err(Rejection::from)?;
        Ok(Response::new(pb::ResignResponse { header: header(&from) }))
    }
}
