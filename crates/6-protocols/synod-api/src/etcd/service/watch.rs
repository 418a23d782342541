//! `etcdserverpb.Watch`: one node stream per client stream.
//!
//! Polling the responses drives both requests and deliveries. A client that does not read is therefore not
//! read from either, and the node's flow control window bounds its backlog. As in etcd, watches survive a
//! client's half-close, and end with the stream.

use futures_util::stream::{self, Stream, StreamExt};
use synod_client::{NodeHandle, WatchStream};
use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcdserverpb::watch_server::Watch;
use synod_request::auth::AuthRefusal;
use synod_request::{Identity, RequestError};
use tonic::{Request, Response, Status, Streaming};

use super::EtcdService;
use super::identity::{Sender, sender};
use super::watch_body::WatchBody;
use crate::etcd::Rejection;
use crate::etcd::watch::{
    CreateRefused, forbidden_response, refused_response, watch_request, watch_response,
};

#[tonic::async_trait]
impl Watch for EtcdService {
    type WatchStream = stream::Empty<Result<pb::WatchResponse, Status>>;

    async fn watch(
        &self,
        request: Request<Streaming<pb::WatchRequest>>,
    ) -> Result<Response<Self::WatchStream>, Status> {
        let sender = sender(request.extensions());
        let responses = responses(self.node.clone(), sender, request.into_inner()).await?;
        let mut response = Response::new(stream::empty());
        response.extensions_mut().insert(WatchBody::new(responses.boxed()));
        Ok(response)
    }
}

/// The response stream of one client. An error ends it.
pub(super) async fn responses<S>(
    node: NodeHandle,
    Sender(who): Sender,
    requests: S,
) -> Result<impl Stream<Item = Result<pb::WatchResponse, Status>> + Send, Rejection>
where
    S: Stream<Item = Result<pb::WatchRequest, Status>> + Send + Unpin,
{
    let (who, refusal) = match who {
        Ok(who) => (who, None),
        Err(refusal) => (Identity::Nobody, Some(refusal)),
    };
    let deliveries = node.on_behalf_of(who).open_watch_stream().await;
    let deliveries = deliveries.ok_or(RequestError::Stopped)?;
    let session = Session { node, refusal, requests, requests_ended: false, deliveries };
    Ok(stream::unfold(Some(session), |session| async move {
        let mut session = session?;
        match session.next().await {
            Ok(response) => Some((Ok(response), Some(session))),
            Err(status) => Some((Err(status), None)),
        }
    }))
}

/// A client stream and its stream of the node. Dropping it ends all its watches.
struct Session<S> {
    node: NodeHandle,
    /// The authentication error, if any. As in etcd, it fails each watch instead of the stream.
    refusal: Option<AuthRefusal>,
    requests: S,
    requests_ended: bool,
    deliveries: WatchStream,
}

impl<S> Session<S>
where
    S: Stream<Item = Result<pb::WatchRequest, Status>> + Send + Unpin,
{
    async fn next(&mut self) -> Result<pb::WatchResponse, Status> {
        loop {
            // Requests first, so that a cancellation does not wait behind events. Both branches are
            // cancel-safe.
            tokio::select! {
                biased;
                request = self.requests.next(), if !self.requests_ended => match request {
                    Some(request) => {
                        if let Some(response) = self.on_request(request?).await? {
                            return Ok(response);
                        }
                    }
                    None => self.requests_ended = true,
                },
                delivery = self.deliveries.next() => {
                    let delivery = delivery.ok_or(Rejection::from(RequestError::Stopped))?;
                    return Ok(watch_response(delivery));
                }
            }
        }
    }

    async fn on_request(
        &mut self,
        request: pb::WatchRequest,
    ) -> Result<Option<pb::WatchResponse>, Rejection> {
        if let (Some(refusal), Some(RequestUnion::CreateRequest(_))) =
            (self.refusal, &request.request_union)
        {
            synod_client::audit::denied("watch", b"", &refusal.to_string());
            let (from, _) = self.node.request(synod_request::Request::Status).await?;
            return Ok(Some(forbidden_response(&from, refusal)));
        }
        let request = match watch_request(self.deliveries.id(), request) {
            Ok(Some(request)) => request,
            Ok(None) => return Ok(None),
            Err(refused) => return self.refuse(refused).await.map(Some),
        };
        if !self.deliveries.send(request).await {
            return Err(RequestError::Stopped.into());
        }
        Ok(None)
    }

    async fn refuse(&mut self, refused: CreateRefused) -> Result<pb::WatchResponse, Rejection> {
        let (from, _) = self.node.request(synod_request::Request::Status).await?;
        Ok(refused_response(&from, refused))
    }
}
