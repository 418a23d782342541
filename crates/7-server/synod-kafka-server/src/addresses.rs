//! The Kafka addresses of the running nodes. Peers are asked for them, so nothing is stored.

use std::collections::BTreeMap;
use std::net::{IpAddr, SocketAddr};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use futures_util::future::{join, join_all};
use synod_base::{NodeId, lock};
use synod_client::NodeHandle;
use synod_kafka::{Address, Addresses, Broker};
use synod_node::{Member, Request, Response};
use synod_protocol::{Context, Endpoint, HostPort, NodeAddresses, PeerExchange, Topic};
use tokio::time::timeout;

use crate::topic_clients::published_lines;

pub(crate) struct BrokerAddresses {
    me: NodeId,
    /// The first line of what it publishes. Further lines have the ID and addresses of a peer, or the
    /// topics that its clients use (`topic_clients.rs`).
    own_line: String,
    broker: Arc<Broker>,
    started_at: Instant,
    node: NodeHandle,
    peers: Arc<dyn PeerExchange>,
    /// Each with the time since which it has not responded.
    others: Mutex<BTreeMap<NodeId, (NodeAddresses, Option<Instant>)>>,
    asked_at: tokio::sync::Mutex<Option<Instant>>,
}

impl BrokerAddresses {
    /// Publishes this node's addresses. `None` without a socket.
    pub fn new(
        context: &Context,
        sockets: &[(Endpoint, SocketAddr)],
        broker: Arc<Broker>,
    ) -> Option<Arc<Self>> {
        let with_address = |(endpoint, listening): &(Endpoint, SocketAddr)| {
            let advertised = endpoint.advertised.as_deref().and_then(HostPort::parse);
            if let Some(HostPort { host, .. }) = &advertised
                && host.parse().is_ok_and(|ip: IpAddr| ip.is_unspecified())
            {
                tracing::warn!(
                    "clients on other machines cannot connect to {host}; give --advertise-kafka this \
                     node's name or address"
                );
            }
            (endpoint.clone(), advertised.unwrap_or_else(|| default_address(context, *listening)))
        };
        let own = NodeAddresses::new(&Vec::from_iter(sockets.iter().map(with_address)))?;
        let (own_line, started_at) = (own.to_string(), Instant::now());
        context.peers.publish(Topic::KafkaAddress, own_line.clone().into());
        let (me, node, peers) = (context.node_id, context.node.clone(), context.peers.clone());
        let (others, asked_at) = Default::default();
        Some(Arc::new(BrokerAddresses {
            me,
            own_line,
            broker,
            started_at,
            node,
            peers,
            others,
            asked_at,
        }))
    }

    /// For a client that has reached this endpoint at `reached`.
    pub async fn all(self: &Arc<Self>, endpoint: &Endpoint, reached: SocketAddr) -> Addresses {
        let mut asked_at = self.asked_at.lock().await;
        if asked_at.is_none_or(|at| at.elapsed() > CACHE_TTL) {
            let wait = if asked_at.is_none() { TIMEOUT } else { REFRESH_WAIT };
            drop(timeout(wait, tokio::spawn(self.clone().ask_some(0, usize::MAX))).await);
            *asked_at = Some(Instant::now());
        }
        let own = endpoint.advertised.as_deref().and_then(HostPort::parse).unwrap_or_else(|| {
            HostPort { host: reached.ip().to_canonical().to_string(), port: reached.port() }
        });
        let others = lock(&self.others);
        let others = others
            .iter()
            .filter_map(|(id, (all, _))| Some((*id, all.for_client_of(endpoint)?.clone())));
        let all = others.chain([(self.me, own)]);
        Arc::new(all.map(|(id, HostPort { host, port })| (id, Address { host, port })).collect())
    }

    /// Runs forever, so that a peer's address is known before it dies, even if no client has asked. In a
    /// large cluster, each round asks only some of the peers.
    pub async fn keep_current(self: Arc<Self>) {
        let poll = async {
            for first in (0..).step_by(PEERS_PER_POLL) {
                let pause = (self.started_at.elapsed() / 4).clamp(REFRESH_WAIT, POLL_INTERVAL);
                tokio::time::sleep(pause).await;
                self.clone().ask_some(first, PEERS_PER_POLL).await;
            }
        };
        let follow_clients = async {
            loop {
                self.broker.used_names.changed().await;
                self.publish();
            }
        };
        let ((), ()) = join(poll, follow_clients).await;
    }

    async fn ask_some(self: Arc<Self>, first: usize, count: usize) {
        let listed = self.node.request(Request::MemberList { linearizable: false }).await;
        let Ok((_, Response::Members { mut members, .. })) = listed else { return };
        members.retain(|member| member.id != self.me);
        lock(&self.others).retain(|id, _| members.iter().any(|member| member.id == *id));
        // Each node starts with its successor, so that they do not all ask the same peers.
        let first =
            (first + members.partition_point(|one| one.id < self.me)) % members.len().max(1);
        members.rotate_left(first);
        members.truncate(count);
        join_all(members.iter().map(|member| self.ask(member))).await;
        self.publish();
    }

    fn publish(&self) {
        // The lock is held to the end, so that an older value cannot replace a newer one.
        let (others, mut lines) = (lock(&self.others), vec![self.own_line.clone()]);
        for (NodeId(id), (addresses, _)) in others.iter() {
            lines.push(format!("{id} {addresses}"));
        }
        lines.extend(published_lines(&self.broker.used_names));
        self.peers.publish(Topic::KafkaAddress, lines.join("\n").into());
    }

    async fn ask(&self, member: &Member) {
        let value = timeout(TIMEOUT, self.peers.fetch(Topic::KafkaAddress, member)).await;
        let text = value.ok().flatten().map(|value| String::from_utf8_lossy(&value).into_owned());
        let mut others = lock(&self.others);
        // A peer may have died just before this node started. All brokers must still list it.
        if self.started_at.elapsed() < DEAD_BROKER_GRACE {
            for (id, address) in text.iter().flat_map(|text| text.lines()).filter_map(parse_peer) {
                others.entry(id).or_insert((address, None));
            }
        }
        let old = others.remove(&member.id);
        let new = match text {
            Some(text) => {
                text.lines().next().and_then(NodeAddresses::parse).map(|address| (address, None))
            }
            None => old.and_then(|(address, since)| {
                let since = since.unwrap_or_else(Instant::now);
                (since.elapsed() < DEAD_BROKER_GRACE).then_some((address, Some(since)))
            }),
        };
        others.extend(new.map(|new| (member.id, new)));
    }
}

/// For a wildcard, the host is that of the node's other ports.
fn default_address(context: &Context, listening: SocketAddr) -> HostPort {
    let urls = [&[listening.to_string()][..], &context.client_urls, &context.peer_urls].concat();
    let is_wildcard = listening.ip().is_unspecified();
    let is_local = |ip: IpAddr| ip.is_unspecified() || (is_wildcard && ip.is_loopback());
    let mut hosts = urls.iter().filter_map(|url| Some(HostPort::parse(url)?.host));
    let host = hosts.find(|host| !host.parse().is_ok_and(is_local));
    HostPort { host: host.unwrap_or_else(|| "localhost".into()), port: listening.port() }
}

fn parse_peer(line: &str) -> Option<(NodeId, NodeAddresses)> {
    let (id, addresses) = line.split_once(' ')?;
    Some((NodeId(id.parse().ok()?), NodeAddresses::parse(addresses)?))
}

const POLL_INTERVAL: Duration = Duration::from_secs(5);
/// All peers of a small cluster.
const PEERS_PER_POLL: usize = 8;
const CACHE_TTL: Duration = Duration::from_secs(1);
/// Admin clients wait for every listed broker, so a dead one must go. But librdkafka looks for a new
/// coordinator only after connections to the old one have failed, which needs its address.
const DEAD_BROKER_GRACE: Duration = Duration::from_secs(15);
const TIMEOUT: Duration = Duration::from_secs(2);
/// Once addresses are known, a peer that hangs delays a client only this long.
const REFRESH_WAIT: Duration = Duration::from_millis(100);
