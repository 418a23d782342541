//! The Redis addresses of all nodes. Peers are queried on demand, so nothing is stored or watched. A peer
//! that does not respond keeps its last known address.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::join_all;
use synod_base::address::host_and_port;
use synod_base::{NodeId, lock};
use synod_client::NodeHandle;
use synod_node::{Member, Request, Response};
use synod_protocol::{Context, PeerExchange, Topic};
use synod_redis::{Address, RedisMode};
use tokio::time::timeout;

use crate::protocol::{LISTENER, mode};

pub(super) struct Addresses {
    own: Address,
    node: NodeHandle,
    peers: Arc<dyn PeerExchange>,
    others: Mutex<BTreeMap<NodeId, Address>>,
    /// Held by the client that asks for all.
    fetched_at: tokio::sync::Mutex<Option<Instant>>,
}

impl Addresses {
    /// From now on peers are told this node's.
    pub fn new(context: &Context, listening: SocketAddr) -> Arc<Self> {
        let node = context.node_id;
        let advertised =
            LISTENER.advertised_url(&context.settings).and_then(|url| parse(node, &url));
        let mut own = advertised.unwrap_or_else(|| {
            let urls =
                [&[listening.to_string()][..], &context.client_urls, &context.peer_urls].concat();
            let mut hosts = urls.iter().filter_map(|url| Some(parse(node, url)?.host));
            let host = hosts.find(|host| !host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified()));
            Address {
                node,
                host: host.unwrap_or_else(|| "localhost".into()),
                port: listening.port(),
                is_cluster_mode: false,
            }
        });
        own.is_cluster_mode = mode(&context.settings) == RedisMode::Cluster;
        let scheme = if own.is_cluster_mode { CLUSTER_SCHEME } else { "" };
        context
            .peers
            .publish(Topic::RedisAddress, format!("{scheme}{}:{}", own.host, own.port).into());
        Arc::new(Addresses {
            own,
            node: context.node.clone(),

            peers: context.peers.clone(),
            others: Mutex::default(),
            fetched_at: tokio::sync::Mutex::default(),
        })
    }

    /// This node's first.
    pub async fn all(self: &Arc<Self>) -> Vec<Address> {
        let mut fetched_at = self.fetched_at.lock().await;
        if fetched_at.is_none_or(|at| at.elapsed() > CACHE_TTL) {
            let wait = if fetched_at.is_none() { TIMEOUT } else { REFRESH_WAIT };
            // What comes later is there for the next client.
            drop(timeout(wait, tokio::spawn(timeout(TIMEOUT, self.clone().fetch_all()))).await);
            *fetched_at = Some(Instant::now());
        }
        [&self.own].into_iter().chain(lock(&self.others).values()).cloned().collect()
    }

    async fn fetch_all(self: Arc<Self>) {
        let listed = self.node.request(Request::MemberList { linearizable: false }).await;
        let Ok((_, Response::Members { mut members, .. })) = listed else { return };
        members.retain(|member| member.id != self.own.node);
        lock(&self.others).retain(|id, _| members.iter().any(|member| member.id == *id));
        join_all(members.iter().map(|member| self.ask(member))).await;
    }

    async fn ask(&self, member: &Member) -> Option<()> {
        let note = self.peers.fetch(Topic::RedisAddress, member).await?;
        match parse(member.id, &String::from_utf8_lossy(&note)) {
            Some(address) => lock(&self.others).insert(member.id, address),
            None => lock(&self.others).remove(&member.id),
        };
        Some(())
    }
}

fn parse(node: NodeId, url: &str) -> Option<Address> {
    let (host, port) = host_and_port(url).rsplit_once(':')?;
    let (host, port) = (host.trim_matches(['[', ']']).to_owned(), port.parse().ok()?);
    Some(Address { node, host, port, is_cluster_mode: url.starts_with(CLUSTER_SCHEME) })
}

/// Tells peers that this node is in cluster mode. Versions without modes ignore any scheme.
const CLUSTER_SCHEME: &str = "cluster://";

/// Peers are not asked more often.
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Connecting, TLS, the handshake and a call are four round trips, maybe around the world.
const TIMEOUT: Duration = Duration::from_secs(2);
/// Once addresses are known, a peer that hangs holds up no client for longer.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
