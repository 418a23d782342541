//! [`Post`]: which node has subscribers to what, and the messages that it has yet to fetch.
//!
//! Nodes tell a new leader their topics, and in its first seconds get from it what they have missed.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_base::{NodeId, ProposalId};
use synod_resp::glob;
use synod_resp::partition::{Answer, Listen, Mark, Message, Topic};

use crate::leader::{Answers, GONE_MS, HOLD_MS};

pub(crate) struct Post {
    last: Mark,
    mailboxes: BTreeMap<NodeId, Mailbox>,
    began: u64,
    /// The newest publications and their bytes, for nodes that have yet to find this leader.
    early: Option<(VecDeque<Posted>, usize)>,
    pub unlogged: Vec<Posted>,
    /// Of the last publication, or higher.
    number: u64,
}

/// Numbers ascend, also from leader to leader.
pub(crate) type Posted = (u64, Publication);

#[derive(Clone)]
pub(crate) struct Publication {
    pub is_shard: bool,
    pub channel: Bytes,
    pub text: Bytes,
}

synod_base::wire!(struct Publication { is_shard, channel, text });

struct Mailbox {
    name: Mark,
    /// The node's start, and the number of its newest ask.
    newest: (u32, u64),
    heard: u64,
    held: Option<ProposalId>,
    topics: BTreeMap<Topic, u32>,
    /// So many have arrived; the rest is kept.
    arrived: u64,
    messages: VecDeque<(u64, Message)>,
    bytes: usize,
}

impl Post {
    pub fn new(reign: u64, now: u64, number: u64) -> Self {
        let (last, early) = (Mark { reign, count: 0 }, Some(Default::default()));
        Post { last, mailboxes: BTreeMap::new(), began: now, early, unlogged: Vec::new(), number }
    }

    pub fn listen(&mut self, now: u64, id: ProposalId, listen: Listen, answers: &mut Answers) {
        let newest = (id.start_number, listen.number);
        let own = self.mailboxes.get_mut(&id.node);
        let is_known =
            listen.mailbox.is_none_or(|(n, _)| own.as_ref().is_some_and(|o| o.name == n));
        if !is_known || own.as_ref().is_some_and(|own| own.newest > newest) {
            return answers.push((id, Answer::Forgotten));
        }
        answers.extend(own.and_then(|own| own.held.take()).map(|old| (old, Answer::Forgotten)));
        if listen.mailbox.is_none() {
            self.last.count += 1;
            self.mailboxes.insert(id.node, Mailbox::new(self.last));
        }
        let own = self.mailboxes.get_mut(&id.node).expect("it is known, or new");
        (own.newest, own.heard, own.held) = (newest, now, Some(id));
        for (topic, subscribers) in &listen.topics {
            match subscribers {
                0 => own.topics.remove(topic),
                _ => own.topics.insert(topic.clone(), *subscribers),
            };
        }
        match (listen.mailbox, listen.was_in, &self.early) {
            (Some((_, arrived)), ..) => own.on_arrived(arrived),
            (None, Some(was), Some((early, _))) if was.reign < self.last.reign => {
                early.iter().filter(|one| one.0 > was.count).for_each(|one| _ = own.take(one));
            }
            _ => {}
        }
        if listen.mailbox.is_none() || !listen.topics.is_empty() {
            own.deliver(self.number, answers);
        }
    }

    /// Whether somebody may get it.
    pub fn publish(&mut self, number: u64, publication: &Publication) -> bool {
        // They are parts of a batch, which they would keep in memory.
        let [channel, text] = [&publication.channel, &publication.text].map(|b| b.to_vec().into());
        let posted = (number, Publication { channel, text, ..*publication });
        let takers: usize = self.mailboxes.values_mut().map(|own| own.take(&posted)).sum();
        let is_wanted = takers > 0 || self.early.is_some();
        if is_wanted {
            self.number = number;
            self.unlogged.push(posted.clone());
            self.keep(posted);
        }
        is_wanted
    }

    pub fn keep(&mut self, posted: Posted) {
        let Some((early, bytes)) = &mut self.early else { return };
        let size = |(_, one): &Posted| MESSAGE_BYTES + one.channel.len() + one.text.len();
        *bytes += size(&posted);
        early.push_back(posted);
        while *bytes > MAILBOX_BYTES / 2 {
            *bytes -= early.pop_front().as_ref().map_or(*bytes, size);
        }
    }

    /// No node will ask for a publication before this one.
    pub fn first_needed(&self) -> u64 {
        let early = self.early.as_ref().and_then(|(early, _)| Some(early.front()?.0));
        let waiting = self.mailboxes.values().filter_map(|own| Some(own.messages.front()?.0));
        waiting.chain(early).min().unwrap_or(u64::MAX)
    }

    pub fn receivers(&self, publication: &Publication) -> u64 {
        let all = self.mailboxes.values().flat_map(|own| matching(&own.topics, publication));
        all.map(|(_, subscribers)| u64::from(*subscribers)).sum()
    }

    pub fn subscribers(&self, topic: &Topic) -> u32 {
        self.mailboxes.values().filter_map(|mailbox| mailbox.topics.get(topic)).sum()
    }

    /// Once for each node that has it.
    pub fn topics(&self) -> impl Iterator<Item = &Topic> {
        self.mailboxes.values().flat_map(|mailbox| mailbox.topics.keys())
    }

    pub fn patterns(&self) -> impl Iterator<Item = &Bytes> {
        self.mailboxes.values().flat_map(|own| own.topics.range(PATTERNS)).map(|one| one.0.name())
    }

    /// Answers those that have messages or have waited long enough, and forgets nodes that do not keep up.
    pub fn tend(&mut self, now: u64, answers: &mut Answers) {
        self.early.take_if(|_| now.abs_diff(self.began) > GONE_MS);
        self.mailboxes.retain(|_, own| {
            let is_gone = own.held.is_none() && now.abs_diff(own.heard) > GONE_MS;
            if own.held.is_some() && (own.bytes > 0 || now.abs_diff(own.heard) >= HOLD_MS) {
                own.heard = now;
                own.deliver(self.number, answers);
            }
            !is_gone && own.bytes <= MAILBOX_BYTES
        });
    }

    pub fn is_due(&self, now: u64) -> bool {
        self.mailboxes.values().any(|own| now.abs_diff(own.heard) >= HOLD_MS)
    }

    pub fn held(&self) -> impl Iterator<Item = ProposalId> {
        self.mailboxes.values().filter_map(|mailbox| mailbox.held)
    }
}

impl Mailbox {
    fn new(name: Mark) -> Self {
        let (newest, topics, messages) = Default::default();
        Mailbox { name, newest, heard: 0, held: None, topics, arrived: 0, messages, bytes: 0 }
    }

    /// For how many topics.
    fn take(&mut self, (number, publication): &Posted) -> usize {
        let before = self.messages.len();
        for (topic, _) in matching(&self.topics, publication) {
            if self.bytes > MAILBOX_BYTES {
                break;
            }
            let (channel, text) = (publication.channel.clone(), publication.text.clone());
            let message = Message { topic: topic.clone(), channel, text };
            self.bytes += cost(&message);
            self.messages.push_back((*number, message));
        }
        self.messages.len() - before
    }

    fn on_arrived(&mut self, arrived: u64) {
        let count = self.messages.len().min(arrived.saturating_sub(self.arrived) as usize);
        self.bytes -= self.messages.drain(..count).map(|one| cost(&one.1)).sum::<usize>();
        self.arrived += count as u64;
    }

    fn deliver(&mut self, last: u64, answers: &mut Answers) {
        let mut bytes = 0;
        let fits = |message: &&Message| {
            bytes += cost(message);
            bytes <= DELIVERY_BYTES.max(cost(message))
        };
        let messages =
            Vec::from_iter(self.messages.iter().map(|one| &one.1).take_while(fits).cloned());
        let up_to = self.messages.get(messages.len()).map_or(last, |next| next.0 - 1);
        let mailbox = (self.name, self.arrived + messages.len() as u64);
        answers.extend(self.held.take().map(|id| (id, Answer::Mail { mailbox, up_to, messages })));
    }
}

fn matching<'a>(
    topics: &'a BTreeMap<Topic, u32>,
    Publication { is_shard, channel, .. }: &'a Publication,
) -> impl Iterator<Item = (&'a Topic, &'a u32)> {
    let exact = if *is_shard { Topic::Shard } else { Topic::Channel }(channel.clone());
    let patterns = topics.range(PATTERNS);
    let patterns = patterns.filter(move |(one, _)| !is_shard && glob::matches(one.name(), channel));
    topics.get_key_value(&exact).into_iter().chain(patterns)
}

fn cost(message: &Message) -> usize {
    MESSAGE_BYTES + message.topic.name().len() + message.channel.len() + message.text.len()
}

const PATTERNS: std::ops::Range<Topic> = Topic::Pattern(Bytes::new())..Topic::Shard(Bytes::new());

const MESSAGE_BYTES: usize = 100;
const DELIVERY_BYTES: usize = 4 * 1024 * 1024;

/// A node that is further behind loses its mailbox, and its subscribers their connections.
const MAILBOX_BYTES: usize = 64 * 1024 * 1024;
