//! Finds the Kafka clients of a topic in the whole cluster: the connections of all brokers, and the members
//! of groups, which also count while they reconnect.
//!
//! A broker publishes the names that its connections use after its address. Peers poll that, so each name is
//! only a checksum there. A broker that does not respond is taken for stopped, or it would block a recovery.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::{BoxFuture, join, join_all};
use synod_base::checksum::crc32c;
use synod_kafka::UsedNames;
use synod_node::Member;
use synod_protocol::Topic;
use synod_tables::{TableError, TopicClients};
use synod_topics::TopicError;
use tokio::time::timeout;

use crate::server::KafkaServer;

impl TopicClients for KafkaServer {
    fn find<'a>(&'a self, topic: &'a str) -> BoxFuture<'a, Result<Vec<String>, TableError>> {
        Box::pin(async move {
            let members = self.tables.member_list().await?;
            let remote = join_all(members.iter().map(|member| self.host_at(member, topic)));
            let (groups, remote) =
                join(timeout(GROUPS_TIMEOUT, self.groups_on(topic)), remote).await;
            let unknown = |why: String| {
                TableError::Unavailable(format!("cannot list the consumer groups: {why}"))
            };
            let groups =
                groups.map_err(|_| unknown("their coordinator does not respond".into()))?;
            let groups = groups.map_err(|error| unknown(error.to_string()))?;
            let local = self.broker.used_names.all().remove(topic);
            let hosts = BTreeSet::from_iter(remote.into_iter().flatten().chain(local));
            let hosts = hosts.iter().map(|host| format!("a client at {}", host.trim_matches('/')));
            Ok(groups.into_iter().map(|name| format!("group {name}")).chain(hosts).collect())
        })
    }
}

impl KafkaServer {
    /// The host of a client that uses the topic at another broker.
    async fn host_at(&self, member: &Member, topic: &str) -> Option<String> {
        if member.id == self.node_id {
            return None;
        }
        let text =
            timeout(PEER_TIMEOUT, self.peers.fetch(Topic::KafkaAddress, member)).await.ok()??;
        let wanted = checksum(topic);
        String::from_utf8_lossy(&text).lines().find_map(|line| {
            let (host, names) = line.strip_prefix(LINE_PREFIX)?.split_once(' ')?;
            names.split(' ').any(|name| name == wanted).then(|| host.to_owned())
        })
    }

    /// The groups that have assigned a partition of the topic to a member.
    async fn groups_on(&self, topic: &str) -> Result<Vec<String>, TopicError> {
        let client = self.broker.client();
        let mut groups = client.list_groups().await?;
        groups.retain(|group| group.state != "Empty");
        client.load_members(&mut groups).await?;
        groups.retain(|group| group.topics().contains(&topic));
        Ok(groups.into_iter().map(|group| group.name).collect())
    }
}

/// What a broker publishes about its clients: one line for each host. Older nodes skip these lines.
pub(crate) fn published_lines(used: &UsedNames) -> Vec<String> {
    let mut by_host = BTreeMap::<String, Vec<String>>::new();
    for (name, host) in used.all() {
        by_host.entry(host).or_default().push(checksum(&name));
    }
    by_host.iter().map(|(host, names)| format!("{LINE_PREFIX}{host} {}", names.join(" "))).collect()
}

fn checksum(name: &str) -> String {
    format!("{:08x}", crc32c(name.as_bytes()))
}

const LINE_PREFIX: &str = "client ";
const PEER_TIMEOUT: Duration = Duration::from_secs(2);
/// It covers an election, and is below the clients' timeout.
const GROUPS_TIMEOUT: Duration = Duration::from_secs(4);
