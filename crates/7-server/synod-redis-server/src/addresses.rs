//! The Redis addresses of all nodes. Peers are queried on demand, so nothing is stored or watched. A peer
//! that does not respond keeps its last known address.

use std::collections::BTreeMap;
use std::io;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use synod_base::{NodeId, lock};
use synod_client::NodeHandle;
use synod_net::listen::Bound;
use synod_node::{Member, Request, Response};
use synod_protocol::{Context, Endpoint, HostPort, NodeAddresses, PeerExchange, Topic};
use synod_redis::{Address, RedisMode};
use tokio::time::timeout;

use crate::protocol::mode;

pub(super) struct Addresses {
    me: NodeId,
    is_cluster_mode: bool,
    /// For each socket.
    own: Vec<(Endpoint, HostPort)>,
    node: NodeHandle,
    peers: Arc<dyn PeerExchange>,
    /// Each with whether it is in cluster mode.
    others: Mutex<BTreeMap<NodeId, (NodeAddresses, bool)>>,
    /// Held by the client that asks for all.
    fetched_at: tokio::sync::Mutex<Option<Instant>>,
}

impl Addresses {
    /// From now on peers are told this node's.
    pub fn new(
        context: &Context,
        endpoints: &[Endpoint],
        sockets: &[Bound],
    ) -> io::Result<Arc<Self>> {
        let mut own = Vec::new();
        for (endpoint, bound) in endpoints.iter().zip(sockets) {
            let advertised = endpoint.advertised.as_deref().and_then(HostPort::parse);
            let default = default_address(context, bound.socket.local_addr()?);
            own.push((endpoint.clone(), advertised.unwrap_or(default)));
        }
        let is_cluster_mode = mode(&context.settings) == RedisMode::Cluster;
        let scheme = if is_cluster_mode { CLUSTER_SCHEME } else { "" };
        if let Some(addresses) = NodeAddresses::new(&own) {
            context.peers.publish(Topic::RedisAddress, format!("{scheme}{addresses}").into());
        }
        Ok(Arc::new(Addresses {
            me: context.node_id,
            is_cluster_mode,
            own,
            node: context.node.clone(),
            peers: context.peers.clone(),
            others: Mutex::default(),
            fetched_at: tokio::sync::Mutex::default(),
        }))
    }

    /// For a client of the socket with this index. This node's is first.
    pub async fn all(self: &Arc<Self>, socket: usize) -> Vec<Address> {
        let mut fetched_at = self.fetched_at.lock().await;
        if fetched_at.is_none_or(|at| at.elapsed() > CACHE_TTL) {
            let wait = if fetched_at.is_none() { TIMEOUT } else { REFRESH_WAIT };
            // What comes later is there for the next client.
            drop(timeout(wait, tokio::spawn(timeout(TIMEOUT, self.clone().fetch_all()))).await);
            *fetched_at = Some(Instant::now());
        }
        let address = |node, HostPort { host, port }, is_cluster_mode| Address {
            node,
            host,
            port,
            is_cluster_mode,
        };
        let (endpoint, own) = &self.own[socket];
        let mut all = vec![address(self.me, own.clone(), self.is_cluster_mode)];
        for (node, (addresses, is_cluster_mode)) in lock(&self.others).iter() {
            let reachable = addresses.for_client_of(endpoint).cloned();
            all.extend(reachable.map(|found| address(*node, found, *is_cluster_mode)));
        }
        all
    }

    async fn fetch_all(self: Arc<Self>) {
        let listed = self.node.request(Request::MemberList { linearizable: false }).await;
        let Ok((_, Response::Members { mut members, .. })) = listed else { return };
        members.retain(|member| member.id != self.me);
        lock(&self.others).retain(|id, _| members.iter().any(|member| member.id == *id));
        join_all(members.iter().map(|member| self.ask(member))).await;
    }

    async fn ask(&self, member: &Member) -> Option<()> {
        let note = self.peers.fetch(Topic::RedisAddress, member).await?;
        let text = String::from_utf8_lossy(&note);
        let in_cluster_mode = text.strip_prefix(CLUSTER_SCHEME);
        match NodeAddresses::parse(in_cluster_mode.unwrap_or(&text)) {
            Some(all) => lock(&self.others).insert(member.id, (all, in_cluster_mode.is_some())),
            None => lock(&self.others).remove(&member.id),
        };
        Some(())
    }
}

/// For a wildcard, the host is that of the node's other ports.
fn default_address(context: &Context, listening: SocketAddr) -> HostPort {
    let urls = [&[listening.to_string()][..], &context.client_urls, &context.peer_urls].concat();
    let mut hosts = urls.iter().filter_map(|url| Some(HostPort::parse(url)?.host));
    let host = hosts.find(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
    HostPort { host: host.unwrap_or_else(|| "localhost".into()), port: listening.port() }
}

/// Tells peers that this node is in cluster mode. Versions without modes ignore any scheme.
const CLUSTER_SCHEME: &str = "cluster://";

/// Peers are not asked more often.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Connecting, TLS, the handshake and a call are four round trips, maybe around the world.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Once addresses are known, a peer that hangs holds up no client for longer.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
