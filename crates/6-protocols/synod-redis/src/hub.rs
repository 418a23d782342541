//! [`Hub`]: the subscribers of this node. A script may publish in any partition, so one task for each tells
//! its leader what is subscribed to, and fetches the messages.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use bytes::Bytes;
use synod_base::GroupId;
use synod_resp::partition::{Answer, Ask, Listen, Mark, Message, Topic};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use crate::client::Client;
use crate::courier::{Courier, PATIENCE};
use crate::locked;

#[derive(Default)]
pub(crate) struct Hub {
    state: Mutex<State>,
    /// Counts the changes of subscriptions.
    changes: watch::Sender<u64>,
    /// A leader has heard of some.
    progress: watch::Sender<()>,
}

#[derive(Default)]
struct State {
    topics: BTreeMap<Topic, BTreeMap<u64, Arc<Client>>>,
    /// For each partition the topics of which it has yet to hear, each with its last change.
    untold: BTreeMap<GroupId, BTreeMap<Topic, u64>>,
}

impl Hub {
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
        for untold in state.untold.values_mut() {
            untold.insert(topic.clone(), *self.changes.borrow());
        }
    }

    /// The names of one kind of topic that have subscribers on this node.
    pub fn names(&self, kind: fn(Bytes) -> Topic) -> Vec<Bytes> {
        let state = locked(&self.state);
        let of_kind = state.topics.keys().filter(|topic| **topic == kind(topic.name().clone()));
        of_kind.map(|topic| topic.name().clone()).collect()
    }

    /// On this node.
    pub fn subscribers(&self, topic: &Topic) -> usize {
        locked(&self.state).topics.get(topic).map_or(0, BTreeMap::len)
    }

    /// Whether all partitions have heard of these topics in time.
    pub async fn tell(&self, courier: &Courier, topics: &[Topic]) -> bool {
        for (partition, place) in courier.table.partitions.iter().zip(0..) {
            let mut state = locked(&self.state);
            if !state.untold.contains_key(&partition.group) {
                state.forget_told(partition.group);
                tokio::spawn(listen(courier.clone(), place));
            }
        }
        self.told(Some(topics)).await
    }

    /// The same for what is on its way: of these topics, or of any.
    pub async fn told(&self, topics: Option<&[Topic]>) -> bool {
        let (mut progress, until) = (self.progress.subscribe(), *self.changes.borrow());
        let is_told = |_: &()| {
            locked(&self.state).untold.values().all(|own| match topics {
                Some(topics) => topics.iter().filter_map(|t| own.get(t)).all(|at| *at > until),
                None => own.values().all(|at| *at > until),
            })
        };
        timeout(PATIENCE, progress.wait_for(is_told)).await.is_ok()
    }
}

impl State {
    fn forget_told(&mut self, group: GroupId) {
        self.untold.insert(group, self.topics.keys().map(|topic| (topic.clone(), 0)).collect());
    }

    /// As many as one call takes, with their subscribers. `None` when there is nothing to listen for.
    fn news(&mut self, group: GroupId) -> Option<Vec<(Topic, u32)>> {
        if self.topics.is_empty() && self.untold[&group].is_empty() {
            self.untold.remove(&group);
            return None;
        }
        let mut bytes = 0;
        let some = self.untold[&group].keys().take_while(|topic| {
            bytes += 8 + topic.name().len();
            bytes <= NEWS_BYTES
        });
        Some(some.map(|t| (t.clone(), self.topics.get(t).map_or(0, |c| c.len() as u32))).collect())
    }

    fn on_mail(&mut self, group: GroupId, told: &[(Topic, u32)], messages: &[Message]) {
        for (topic, count) in told {
            if self.topics.get(topic).map_or(0, BTreeMap::len) == *count as usize {
                self.untold.entry(group).or_default().remove(topic);
            }
        }
        for message in messages {
            let clients = self.topics.get(&message.topic).into_iter().flat_map(BTreeMap::values);
            clients.for_each(|client| client.deliver(message));
        }
    }

    /// Subscribers learn that they have missed something as they would of Redis.
    fn cut_off(&self) {
        self.topics.values().flat_map(BTreeMap::values).for_each(|client| client.kill());
    }
}

async fn listen(courier: Courier, place: u32) {
    let (hub, group) = (&courier.front.hub, courier.table.partitions[place as usize].group);
    let (mut changes, mut heard) = (hub.changes.subscribe(), Instant::now());
    let (mut mailbox, mut was_in): (Option<(Mark, u64)>, _) = (None, None);
    loop {
        changes.mark_unchanged();
        let Some(topics) = locked(&hub.state).news(group) else { return };
        let number = courier.front.next_number();
        let ask = Ask::Listen(Listen { number, mailbox, was_in, topics: topics.clone() });
        let answer = tokio::select! {
            biased;
            answer = courier.call(place, ask) => answer,
            _ = changes.changed(), if topics.is_empty() => continue,
        };
        match answer {
            Ok(Answer::Mail { mailbox: now, up_to, messages }) => {
                let mut state = locked(&hub.state);
                if mailbox.is_none() && was_in.is_some_and(|was: Mark| was.reign == now.0.reign) {
                    state.cut_off();
                }
                state.on_mail(group, &topics, &messages);
                was_in = Some(Mark { reign: now.0.reign, count: up_to });
                (mailbox, heard) = (Some(now), Instant::now());
            }
            Ok(Answer::Forgotten) if mailbox.take().is_some() => {
                locked(&hub.state).forget_told(group);
            }
            _ if heard.elapsed() < PATIENCE => sleep(PAUSE).await,
            _ => break,
        }
        hub.progress.send_replace(());
    }
    let mut state = locked(&hub.state);
    state.cut_off();
    state.untold.remove(&group);
}

const NEWS_BYTES: usize = 1024 * 1024;
const PAUSE: Duration = Duration::from_millis(50);
