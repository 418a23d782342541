//! Implements [`PeerExchange`] on the peer port.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_node::Member;
use synod_protocol::{PeerExchange, Topic};

use crate::peer::{self, Dialer, GossipClient, Listener, Local};

/// How this node reaches its peers, and is reached by them.
#[derive(Clone)]
pub(crate) struct PeerPort {
    pub local: Local,
    pub dialer: Dialer,
    pub listener: Listener,
}

impl PeerExchange for PeerPort {
    fn publish(&self, topic: Topic, value: Bytes) {
        self.listener.gossip(wire_topic(topic)).publish(value);
    }

    fn fetch<'a>(&'a self, topic: Topic, member: &'a Member) -> BoxFuture<'a, Option<Bytes>> {
        Box::pin(async move {
            let (url, topic) = (member.peer_urls.first()?, wire_topic(topic));
            let client =
                GossipClient::dial(&self.dialer, self.local, member.id, url, topic).await?;
            client.call(&[]).await.map(|(_, value)| value)
        })
    }
}

fn wire_topic(topic: Topic) -> peer::Topic {
    match topic {
        Topic::RedisAddress => peer::Topic::Redis,
        Topic::KafkaAddress => peer::Topic::Kafka,
    }
}
