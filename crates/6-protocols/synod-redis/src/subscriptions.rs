//! [`Subscriptions`]: the subscribers on this node. A script may publish in any partition, so one task per
//! partition reports the subscribed topics to its leader and fetches the messages.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_base::GroupId;
use synod_client::background::essential;
use synod_resp::partition::{Answer, Listen, Message, Request, TermSeq, Topic};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::locked;
use crate::partition_client::{PartitionClient, RETRY_TIMEOUT};

#[derive(Default)]
pub(crate) struct Subscriptions {
    state: Mutex<State>,
    /// Counts the changes of subscriptions.
    changes: watch::Sender<u64>,
    /// Signaled when a leader has acknowledged changes.
    progress: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    topics: BTreeMap<Topic, BTreeMap<u64, Arc<Client>>>,
    /// Per partition, the topics that its leader has not acknowledged, with the number of their last
    /// change.
    unsynced: BTreeMap<GroupId, BTreeMap<Topic, u64>>,
}

impl Subscriptions {
    pub fn set(&self, topic: &Topic, client: &Arc<Client>, is_subscribed: bool) {
        let mut state = locked(&self.state);
        let clients = state.topics.entry(topic.clone()).or_default();
        match is_subscribed {
            true => clients.insert(client.id, client.clone()),
            false => clients.remove(&client.id),
        };
        if clients.is_empty() {
            state.topics.remove(topic);
        }
        self.changes.send_modify(|count| *count += 1);
        for unsynced in state.unsynced.values_mut() {
            unsynced.insert(topic.clone(), *self.changes.borrow());
        }
    }

    /// The names of one kind of topic that have subscribers on this node.
    pub fn names(&self, kind: fn(Bytes) -> Topic) -> Vec<Bytes> {
        let state = locked(&self.state);
        let of_kind = state.topics.keys().filter(|topic| **topic == kind(topic.name().clone()));
        of_kind.map(|topic| topic.name().clone()).collect()
    }

    /// Reaches only the subscribers of one of this node's listeners.
    pub fn deliver_locally(&self, message: &Message, listener: usize) {
        let state = locked(&self.state);
        let clients = state.topics.get(&message.topic).into_iter().flat_map(BTreeMap::values);
        let clients = clients.filter(|client| client.state().listener == listener);
        clients.for_each(|client| client.deliver(message));
    }

    /// Counts only the subscribers on this node.
    pub fn subscribers(&self, topic: &Topic) -> usize {
        locked(&self.state).topics.get(topic).map_or(0, BTreeMap::len)
    }

    /// Starts any missing listener tasks. Returns whether all partitions acknowledged these topics in time.
    pub async fn sync(&self, partition_client: &PartitionClient, topics: &[Topic]) -> bool {
        for (partition, index) in partition_client.table.partitions.iter().zip(0..) {
            let mut state = locked(&self.state);
            if !state.unsynced.contains_key(&partition.group) {
                state.mark_all_unsynced(partition.group);
                tokio::spawn(essential(
                    "redis-subscriptions",
                    listen(partition_client.clone(), index),
                ));
            }
        }
        self.wait_synced(Some(topics)).await
    }

    /// Waits until the pending changes to these topics, or to all topics, are acknowledged. False on
    /// timeout.
    pub async fn wait_synced(&self, topics: Option<&[Topic]>) -> bool {
        let (mut progress, until) = (self.progress.subscribe(), *self.changes.borrow());
        let is_synced = |_: &()| {
            locked(&self.state).unsynced.values().all(|own| match topics {
                Some(topics) => topics.iter().filter_map(|t| own.get(t)).all(|at| *at > until),
                None => own.values().all(|at| *at > until),
            })
        };
        timeout(RETRY_TIMEOUT, progress.wait_for(is_synced)).await.is_ok()
    }
}

impl State {
    fn mark_all_unsynced(&mut self, group: GroupId) {
        self.unsynced.insert(group, self.topics.keys().map(|topic| (topic.clone(), 0)).collect());
    }

    /// The changed topics that fit in one call, with their subscriber counts. `None` if the listener can
    /// stop.
    fn pending_updates(&mut self, group: GroupId) -> Option<Vec<(Topic, u32)>> {
        if self.topics.is_empty() && self.unsynced[&group].is_empty() {
            self.unsynced.remove(&group);
            return None;
        }
        let mut bytes = 0;
        let some = self.unsynced[&group].keys().take_while(|topic| {
            bytes += 8 + topic.name().len();
            bytes <= MAX_UPDATE_BYTES
        });
        Some(some.map(|t| (t.clone(), self.topics.get(t).map_or(0, |c| c.len() as u32))).collect())
    }

    fn on_messages(&mut self, group: GroupId, updates: &[(Topic, u32)], messages: &[Message]) {
        for (topic, count) in updates {
            if self.topics.get(topic).map_or(0, BTreeMap::len) == *count as usize {
                self.unsynced.entry(group).or_default().remove(topic);
            }
        }
        self.deliver(messages);
    }

    fn deliver(&self, messages: &[Message]) {
        for message in messages {
            let clients = self.topics.get(&message.topic).into_iter().flat_map(BTreeMap::values);
            clients.for_each(|client| client.deliver(message));
        }
    }

    /// As in Redis, a closed connection tells subscribers that they may have missed messages.
    fn disconnect_all(&self) {
        self.topics.values().flat_map(BTreeMap::values).for_each(|client| client.kill());
    }
}

async fn listen(partition_client: PartitionClient, index: u32) {
    let (subscriptions, group) = (
        &partition_client.service.subscriptions,
        partition_client.table.partitions[index as usize].group,
    );
    let (mut changes, mut last_response) = (subscriptions.changes.subscribe(), Instant::now());
    let (mut mailbox, mut resume_after): (Option<(TermSeq, u64)>, _) = (None, None);
    loop {
        changes.mark_unchanged();
        let Some(topics) = locked(&subscriptions.state).pending_updates(group) else { return };
        let number = partition_client.service.next_number();
        let request =
            Request::Listen(Listen { number, mailbox, resume_after, topics: topics.clone() });
        let answer = tokio::select! {
            biased;
            answer = partition_client.call(index, request) => answer,
            _ = changes.changed(), if topics.is_empty() => continue,
        };
        match answer {
            Ok(Answer::Messages { mailbox: now, up_to, messages }) => {
                let mut state = locked(&subscriptions.state);
                if mailbox.is_none()
                    && resume_after.is_some_and(|was: TermSeq| was.term == now.0.term)
                {
                    state.disconnect_all();
                }
                state.on_messages(group, &topics, &messages);
                resume_after = Some(TermSeq { term: now.0.term, count: up_to });
                (mailbox, last_response) = (Some(now), Instant::now());
            }
            Ok(Answer::Forgotten) if mailbox.take().is_some() => {
                locked(&subscriptions.state).mark_all_unsynced(group);
            }
            _ if last_response.elapsed() < RETRY_TIMEOUT => sleep(RETRY_INTERVAL).await,
            _ => break,
        }
        subscriptions.progress.send_replace(());
    }
    let mut state = locked(&subscriptions.state);
    state.disconnect_all();
    state.unsynced.remove(&group);
}

const MAX_UPDATE_BYTES: usize = 1024 * 1024;
const RETRY_INTERVAL: Duration = Duration::from_millis(50);
