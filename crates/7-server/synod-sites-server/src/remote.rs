//! [`RemoteSite`]: another site, reached through the client port of any of its nodes.
//!
//! Every request may be repeated, so one that fails is sent to the next URL. Each carries the password, so
//! there is no session that could expire.

use std::collections::BTreeSet;
use std::sync::Mutex;
use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use futures_util::future::BoxFuture;
use hyper::{Request, StatusCode, header};
use serde_json::Value;
use synod_base::address::host_and_port;
use synod_base::{Wire, lock};
use synod_client::Access;
use synod_redis::sites::{Site, SiteError};
use synod_resp::sites::{LinkId, SiteRequest, SiteResponse};
use synod_tables::MAX_PARTITIONS;

use crate::connection::Connection;
use crate::message::{CONTENT_TYPE, Call, LINK_PATH, Reply, refused, unavailable};
use crate::peer::Peer;

pub(crate) struct RemoteSite {
    /// The links that this site has, or has begun to create, with the remote one.
    pub own_links: BTreeSet<LinkId>,
    nodes: Vec<RemoteNode>,
    /// The index of the node that answered last.
    preferred: AtomicUsize,
    access: Access,
    authorization: Option<String>,
}

struct RemoteNode {
    url: String,
    /// At most as many as there were concurrent requests: two for each partition.
    idle: Mutex<Vec<Connection>>,
}

impl RemoteSite {
    /// Validates the settings, and does not connect yet.
    pub fn new(peer: &Peer) -> Result<Self, SiteError> {
        peer.validate()?;
        let node = |url: &String| RemoteNode { url: url.clone(), idle: Mutex::default() };
        let login = peer.login.as_ref().map(|(user, password)| format!("{user}:{password}"));
        Ok(RemoteSite {
            own_links: BTreeSet::new(),
            nodes: peer.urls.iter().map(node).collect(),
            preferred: AtomicUsize::new(0),
            access: Access { tls: peer.tls()?, credentials: None },
            authorization: login.map(|login| format!("Basic {}", STANDARD.encode(login))),
        })
    }

    async fn send(&self, call: Call) -> Result<Reply, SiteError> {
        let (body, first) = (call.to_bytes(), self.preferred.load(Relaxed));
        let mut failures = Vec::new();
        for index in (first..self.nodes.len()).chain(0..first) {
            let node = &self.nodes[index];
            match self.send_to(node, body.clone()).await {
                Err(SiteError::Unavailable(why)) => {
                    lock(&node.idle).clear();
                    failures.push(format!("{}: {why}", node.url));
                }
                answer => {
                    self.preferred.store(index, Relaxed);
                    return answer;
                }
            }
        }
        Err(unavailable(failures.join("; ")))
    }

    async fn send_to(&self, node: &RemoteNode, body: Bytes) -> Result<Reply, SiteError> {
        let mut head = Request::post(LINK_PATH)
            .header(header::HOST, host_and_port(&node.url))
            .header(header::CONTENT_TYPE, CONTENT_TYPE);
        if let Some(authorization) = &self.authorization {
            head = head.header(header::AUTHORIZATION, authorization);
        }
        let mut connection = match node.take_idle() {
            Some(connection) => connection,
            None => Connection::open(&node.url, &self.access).await?,
        };
        let (status, body) = connection.exchange(head, body).await?;
        if status != StatusCode::OK {
            return Err(http_error(status, &body));
        }
        lock(&node.idle).push(connection);
        Wire::from_bytes(body).map_err(|_| unavailable(UNEXPECTED))?
    }
}

impl Site for RemoteSite {
    fn partitions(&self) -> BoxFuture<'_, Result<u32, SiteError>> {
        Box::pin(async {
            match self.send(Call::PartitionCount).await? {
                Reply::PartitionCount(count) if count as usize <= MAX_PARTITIONS => Ok(count),
                _ => Err(refused(UNEXPECTED)),
            }
        })
    }

    fn call(
        &self,
        index: u32,
        request: SiteRequest,
    ) -> BoxFuture<'_, Result<SiteResponse, SiteError>> {
        let call = Call::Partition { index, own_links: self.own_links.clone(), request };
        Box::pin(async {
            match self.send(call).await? {
                Reply::Partition(response) => Ok(response),
                Reply::PartitionCount(_) => Err(refused(UNEXPECTED)),
            }
        })
    }
}

impl RemoteNode {
    fn take_idle(&self) -> Option<Connection> {
        let mut idle = lock(&self.idle);
        idle.retain(Connection::is_reusable);
        idle.pop()
    }
}

fn http_error(status: StatusCode, body: &[u8]) -> SiteError {
    let body: Value = serde_json::from_slice(body).unwrap_or_default();
    match (status, body["error"].as_str()) {
        (StatusCode::UNAUTHORIZED, Some(why)) => {
            refused(format!("cannot log in to the other site: {why}; see --remote-user"))
        }
        (StatusCode::FORBIDDEN, Some(why)) => refused(why),
        (_, Some(why)) => unavailable(why),
        (_, None) => unavailable(format!("{UNEXPECTED} ({status})")),
    }
}

const UNEXPECTED: &str = "the response is not from the client port of a Synod that supports sites";
