//! A node of a made-up cluster: notes each call, refuses as many as it is told to, and answers the others
//! with next to nothing. Its watches say what they are given.

use std::collections::VecDeque;
use std::sync::{Arc, Mutex};

use synod_proto::etcdserverpb as pb;
use synod_proto::etcdserverpb::kv_server::{self, KvServer};
use synod_proto::etcdserverpb::lease_server::{self, LeaseServer};
use synod_proto::etcdserverpb::watch_request::RequestUnion;
use synod_proto::etcdserverpb::watch_server::{self, WatchServer};
use synod_proto::mvccpb;
use tokio::net::TcpListener;
use tokio::sync::mpsc;
use tokio_stream::wrappers::ReceiverStream;
use tonic::transport::Server;
use tonic::transport::server::TcpIncoming;
use tonic::{Request, Response, Status, Streaming};

/// A call as it came.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    pub method: &'static str,
    /// It is for a member that has a leader.
    pub needs_leader: bool,
    /// Of a watch.
    pub start_revision: i64,
}

#[derive(Clone)]
pub struct Node {
    pub address: String,
    told: Arc<Mutex<Told>>,
}

#[derive(Default)]
struct Told {
    refusals: VecDeque<Status>,
    /// For one watch after the other, behind the message that it is open.
    watches: VecDeque<Vec<Result<pb::WatchResponse, Status>>>,
    calls: Vec<Call>,
}

impl Node {
    /// Serves until the runtime of the test ends.
    pub async fn start() -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let node = Node { address, told: Arc::default() };
        let server = Server::builder()
            .add_service(KvServer::new(node.clone()))
            .add_service(LeaseServer::new(node.clone()))
            .add_service(WatchServer::new(node.clone()))
            .serve_with_incoming(TcpIncoming::from(listener));
        tokio::spawn(server);
        node
    }

    /// Refuses the next calls with this.
    pub fn refuse(&self, status: &Status, calls: usize) -> &Self {
        self.told.lock().unwrap().refusals.extend(std::iter::repeat_n(status.clone(), calls));
        self
    }

    /// Has its next watch say this, and stay open if that is no end.
    pub fn say(&self, messages: Vec<Result<pb::WatchResponse, Status>>) -> &Self {
        self.told.lock().unwrap().watches.push_back(messages);
        self
    }

    pub fn calls(&self) -> Vec<Call> {
        self.told.lock().unwrap().calls.clone()
    }

    pub fn methods(&self) -> Vec<&'static str> {
        self.calls().iter().map(|call| call.method).collect()
    }

    fn take<T>(
        &self,
        method: &'static str,
        request: &Request<T>,
        start_revision: i64,
    ) -> Result<(), Status> {
        let needs_leader = request.metadata().get("hasleader").is_some_and(|value| value == "true");
        let mut told = self.told.lock().unwrap();
        told.calls.push(Call { method, needs_leader, start_revision });
        told.refusals.pop_front().map_or(Ok(()), Err)
    }
}

/// What a watch says of a key that was put at these revisions.
pub fn events(revisions: &[i64]) -> Result<pb::WatchResponse, Status> {
    let event = |&mod_revision| {
        let kv = mvccpb::KeyValue { key: "k".into(), mod_revision, ..Default::default() };
        mvccpb::Event { kv: Some(kv), ..Default::default() }
    };
    let events = revisions.iter().map(event).collect();
    Ok(pb::WatchResponse { header: header(1), events, ..Default::default() })
}

fn header(revision: i64) -> Option<pb::ResponseHeader> {
    Some(pb::ResponseHeader { revision, ..Default::default() })
}

type Answer<T> = Result<Response<T>, Status>;

fn not_here<T>() -> Answer<T> {
    Err(Status::unimplemented("not in this test"))
}

#[tonic::async_trait]
impl kv_server::Kv for Node {
    async fn range(&self, request: Request<pb::RangeRequest>) -> Answer<pb::RangeResponse> {
        self.take("range", &request, 0)?;
        Ok(Response::new(pb::RangeResponse { header: header(1), ..Default::default() }))
    }

    async fn put(&self, request: Request<pb::PutRequest>) -> Answer<pb::PutResponse> {
        self.take("put", &request, 0)?;
        Ok(Response::new(pb::PutResponse { header: header(2), ..Default::default() }))
    }

    async fn delete_range(
        &self,
        _: Request<pb::DeleteRangeRequest>,
    ) -> Answer<pb::DeleteRangeResponse> {
        not_here()
    }

    async fn txn(&self, _: Request<pb::TxnRequest>) -> Answer<pb::TxnResponse> {
        not_here()
    }

    async fn compact(&self, _: Request<pb::CompactionRequest>) -> Answer<pb::CompactionResponse> {
        not_here()
    }
}

#[tonic::async_trait]
impl watch_server::Watch for Node {
    type WatchStream = ReceiverStream<Result<pb::WatchResponse, Status>>;

    async fn watch(
        &self,
        mut request: Request<Streaming<pb::WatchRequest>>,
    ) -> Answer<Self::WatchStream> {
        let first = request.get_mut().message().await?.and_then(|first| first.request_union);
        let Some(RequestUnion::CreateRequest(create)) = first else { return not_here() };
        self.take("watch", &request, create.start_revision)?;
        let messages = self.told.lock().unwrap().watches.pop_front().unwrap_or_default();
        let (sender, receiver) = mpsc::channel(1);
        tokio::spawn(async move {
            let created =
                pb::WatchResponse { header: header(1), created: true, ..Default::default() };
            let mut is_open = true;
            for message in std::iter::once(Ok(created)).chain(messages) {
                is_open = message.is_ok();
                // The client may have gone.
                drop(sender.send(message).await);
            }
            if is_open {
                sender.closed().await;
            }
        });
        Ok(Response::new(ReceiverStream::new(receiver)))
    }
}

#[tonic::async_trait]
impl lease_server::Lease for Node {
    type LeaseKeepAliveStream = tokio_stream::Once<Result<pb::LeaseKeepAliveResponse, Status>>;

    async fn lease_keep_alive(
        &self,
        request: Request<Streaming<pb::LeaseKeepAliveRequest>>,
    ) -> Answer<Self::LeaseKeepAliveStream> {
        self.take("keep-alive", &request, 0)?;
        let answer = pb::LeaseKeepAliveResponse { header: header(1), id: 7, ttl: 60 };
        Ok(Response::new(tokio_stream::once(Ok(answer))))
    }

    async fn lease_grant(
        &self,
        request: Request<pb::LeaseGrantRequest>,
    ) -> Answer<pb::LeaseGrantResponse> {
        self.take("grant", &request, 0)?;
        let ttl = request.get_ref().ttl;
        let granted =
            pb::LeaseGrantResponse { header: header(1), id: 7, ttl, ..Default::default() };
        Ok(Response::new(granted))
    }

    async fn lease_revoke(
        &self,
        _: Request<pb::LeaseRevokeRequest>,
    ) -> Answer<pb::LeaseRevokeResponse> {
        not_here()
    }

    async fn lease_time_to_live(
        &self,
        _: Request<pb::LeaseTimeToLiveRequest>,
    ) -> Answer<pb::LeaseTimeToLiveResponse> {
        not_here()
    }

    async fn lease_leases(
        &self,
        _: Request<pb::LeaseLeasesRequest>,
    ) -> Answer<pb::LeaseLeasesResponse> {
        not_here()
    }
}
