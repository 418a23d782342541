//! `SENTINEL`: every node answers as a Sentinel whose master is the leader of the first partition.
//!
//! Any node takes writes, so a client with an outdated master is only slower. No replicas are listed,
//! because reads go to the leader anyway.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use synod_resp::Reply;
use synod_resp::commands::{SWITCH_MASTER_CHANNEL, printable};
use synod_resp::partition::{Answer, Message, Request, Topic};
use tokio::time::Instant;

use super::Session;
use super::cluster::id_of;
use crate::partition_client::CommandError;
use crate::{Address, locked};

/// What this node has told its clients.
#[derive(Default)]
pub(crate) struct SentinelState {
    /// By listener, because each has its own addresses.
    masters: BTreeMap<usize, Address>,
    /// The master names that clients have asked for.
    names: BTreeSet<String>,
    /// By listener.
    next_checks: BTreeMap<usize, Instant>,
}

struct View {
    master: Address,
    /// Includes this node.
    sentinels: Vec<Address>,
    names: Vec<String>,
}

static TOPIC: Topic = Topic::Channel(Bytes::from_static(SWITCH_MASTER_CHANNEL));

impl Session<'_> {
    pub(super) async fn sentinel(
        &mut self,
        sub: &str,
        args: &[Bytes],
    ) -> Result<Reply, CommandError> {
        let (name, node_id) = (args.first().map(|name| printable(name)), self.service.node_id);
        let view = match sub {
            "myid" => return Ok(id_of(node_id).into()),
            "replicas" | "slaves" => return Ok(Reply::Array(Vec::new())),
            _ => self.find_master(name.clone()).await?,
        };
        let (Address { host, port, .. }, count) = (&view.master, view.sentinels.len());
        let master = |name: &String| {
            let counts =
                [("num-slaves", 0), ("num-other-sentinels", count - 1), ("quorum", count / 2 + 1)];
            describe(name, &view.master, "master", &counts)
        };
        Ok(match sub {
            "masters" => Reply::array(view.names.iter().map(master)),
            "master" => master(&name.unwrap_or_default()),
            "sentinels" => {
                let others = view.sentinels.iter().filter(|own| own.node != node_id);
                Reply::array(others.map(|own| describe(&id_of(own.node), own, "sentinel", &[])))
            }
            "ckquorum" => Reply::status("OK a majority of the replicas is reachable"),
            _ => Reply::array([host.clone(), port.to_string()]),
        })
    }

    /// Whether this connection has subscribed to changes of the master.
    pub(super) fn awaits_new_master(&self) -> bool {
        self.topics[0].contains(&TOPIC)
    }

    /// Subscribers call it regularly, and one of each listener looks for the master.
    pub(super) async fn check_master(&mut self) {
        let (now, service, listener) = (Instant::now(), self.service.clone(), self.host.listener());
        if locked(&service.sentinel).next_checks.get(&listener) <= Some(&now) {
            locked(&service.sentinel).next_checks.insert(listener, now + CHECK_INTERVAL / 2);
            // Without a leader there is nothing to announce yet.
            drop(self.find_master(None).await);
        }
    }

    /// Announces the master to this listener's subscribers if it has changed.
    async fn find_master(&mut self, asked: Option<String>) -> Result<View, CommandError> {
        let answer = self.partition_client().await?.call(0, Request::Stats(Vec::new())).await;
        let Answer::Stats(stats) = answer.map_err(CommandError::into_retryable)? else {
            return Err(CommandError::unexpected());
        };
        let sentinels = self.host.addresses().await;
        let address_of = |node| sentinels.iter().find(|own| own.node == node).cloned();
        let master = address_of(stats.leader).or_else(|| address_of(self.service.node_id));
        let master = master.ok_or("ERR no node has an address")?;
        let names = stats.settings.iter().find(|(name, _)| name == "sentinel-master-names");
        let names = names.map_or("mymaster", |own| &own.1).split_whitespace().map(String::from);
        let (names, mut state) = (Vec::from_iter(names), locked(&self.service.sentinel));
        if state.names.len() < MAX_NAMES {
            state.names.extend(asked);
        }
        let listener = self.host.listener();
        if let Some(old) =
            state.masters.insert(listener, master.clone()).filter(|old| *old != master)
        {
            for name in BTreeSet::from_iter(state.names.iter().chain(&names)) {
                let text =
                    format!("{name} {} {} {} {}", old.host, old.port, master.host, master.port);
                let message = Message {
                    topic: TOPIC.clone(),
                    channel: TOPIC.name().clone(),
                    text: text.into(),
                };
                self.service.subscriptions.deliver_locally(&message, listener);
            }
        }
        Ok(View { master, sentinels, names })
    }
}

fn describe(name: &str, address: &Address, flags: &str, counts: &[(&'static str, usize)]) -> Reply {
    let fields = [
        ("name", name.to_owned()),
        ("ip", address.host.clone()),
        ("port", address.port.to_string()),
        ("runid", id_of(address.node)),
        ("flags", flags.to_owned()),
        ("role-reported", flags.to_owned()),
    ];
    let all =
        fields.into_iter().chain(counts.iter().map(|(name, count)| (*name, count.to_string())));
    Reply::Map(all.map(|(name, value)| (name.into(), value.into())).collect())
}

pub(super) const CHECK_INTERVAL: Duration = Duration::from_millis(500);
const MAX_NAMES: usize = 64;
