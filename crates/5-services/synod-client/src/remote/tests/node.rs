//! A mock node. It records each call, fails a scripted number of them, and returns minimal responses to the
//! rest. Its watches send scripted messages.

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

/// A recorded call.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Call {
    pub method: &'static str,
    /// The call requires a leader.
    pub needs_leader: bool,
    /// Set for a watch.
    pub start_revision: i64,
}

#[derive(Clone)]
pub struct Node {
    pub address: String,
    script: Arc<Mutex<Script>>,
}

#[derive(Default)]
struct Script {
    refusals: VecDeque<Status>,
    /// The messages for successive watches, sent after the creation response.
    watches: VecDeque<Vec<Result<pb::WatchResponse, Status>>>,
    calls: Vec<Call>,
}

impl Node {
    /// Serves until the runtime of the test ends.
    pub async fn start() -> Node {
        let listener = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = listener.local_addr().unwrap().to_string();
        let node = Node { address, script: Arc::default() };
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
        self.script.lock().unwrap().refusals.extend(std::iter::repeat_n(status.clone(), calls));
        self
    }

    /// Scripts the next watch, which stays open unless the script ends it.
    pub fn queue_responses(&self, messages: Vec<Result<pb::WatchResponse, Status>>) -> &Self {
        self.script.lock().unwrap().watches.push_back(messages);
        self
    }

    pub fn calls(&self) -> Vec<Call> {
        self.script.lock().unwrap().calls.clone()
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
        let mut script = self.script.lock().unwrap();
        script.calls.push(Call { method, needs_leader, start_revision });
        script.refusals.pop_front().map_or(Ok(()), Err)
    }
}

/// A watch response with puts of a key at these revisions.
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
        let messages = self.script.lock().unwrap().watches.pop_front().unwrap_or_default();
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
