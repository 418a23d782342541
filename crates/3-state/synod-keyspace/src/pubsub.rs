//! [`PubSub`]: each node's subscriptions and undelivered messages.
//!
//! Nodes register their topics with a new leader, which replays missed messages during its first seconds.

use std::collections::{BTreeMap, VecDeque};

use bytes::Bytes;
use synod_base::{NodeId, ProposalId};
use synod_resp::glob;
use synod_resp::partition::{Answer, Listen, Message, TermSeq, Topic};

use crate::long_poll::{Answers, CALLER_TIMEOUT_MS, LONG_POLL_MS};

pub(crate) struct PubSub {
    last: TermSeq,
    mailboxes: BTreeMap<NodeId, Mailbox>,
    started_at_ms: u64,
    /// The newest publications and their bytes, for nodes that have yet to find this leader.
    backlog: Option<(VecDeque<NumberedPublication>, usize)>,
    pub unlogged: Vec<NumberedPublication>,
    /// At least the number of the last publication.
    number: u64,
}

/// Numbers ascend, also from leader to leader.
pub(crate) type NumberedPublication = (u64, Publication);

#[derive(Clone)]
pub(crate) struct Publication {
    pub is_shard: bool,
    pub channel: Bytes,
    pub text: Bytes,
}

synod_base::wire!(struct Publication { is_shard, channel, text });

struct Mailbox {
    name: TermSeq,
    /// The node's start number and the number of its latest poll.
    newest: (u32, u64),
    last_seen_ms: u64,
    held: Option<ProposalId>,
    topics: BTreeMap<Topic, u32>,
    /// The count of messages that the node has acknowledged.
    acked: u64,
    messages: VecDeque<(u64, Message)>,
    bytes: usize,
}

impl PubSub {
    pub fn new(term: u64, now: u64, number: u64) -> Self {
        let (last, backlog) = (TermSeq { term, count: 0 }, Some(Default::default()));
        PubSub {
            last,
            mailboxes: BTreeMap::new(),
            started_at_ms: now,
            backlog,
            unlogged: Vec::new(),
            number,
        }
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
        (own.newest, own.last_seen_ms, own.held) = (newest, now, Some(id));
        for (topic, subscribers) in &listen.topics {
            match subscribers {
                0 => own.topics.remove(topic),
                _ => own.topics.insert(topic.clone(), *subscribers),
            };
        }
        match (listen.mailbox, listen.resume_after, &self.backlog) {
            (Some((_, acked)), ..) => own.on_acked(acked),
            (None, Some(was), Some((backlog, _))) if was.term < self.last.term => {
                backlog.iter().filter(|one| one.0 > was.count).for_each(|one| _ = own.take(one));
            }
            _ => {}
        }
        if listen.mailbox.is_none() || !listen.topics.is_empty() {
            own.deliver(self.number, answers);
        }
    }

    /// Returns whether the publication may have a recipient.
    pub fn publish(&mut self, number: u64, publication: &Publication) -> bool {
        // Copy them, because slices would keep the whole batch in memory.
        let [channel, text] = [&publication.channel, &publication.text].map(|b| b.to_vec().into());
        let published = (number, Publication { channel, text, ..*publication });
        let recipients: usize = self.mailboxes.values_mut().map(|own| own.take(&published)).sum();
        let is_wanted = recipients > 0 || self.backlog.is_some();
        if is_wanted {
            self.number = number;
            self.unlogged.push(published.clone());
            self.add_to_backlog(published);
        }
        is_wanted
    }

    pub fn add_to_backlog(&mut self, published: NumberedPublication) {
        let Some((backlog, bytes)) = &mut self.backlog else { return };
        let size =
            |(_, one): &NumberedPublication| MESSAGE_BYTES + one.channel.len() + one.text.len();
        *bytes += size(&published);
        backlog.push_back(published);
        while *bytes > MAILBOX_BYTES / 2 {
            *bytes -= backlog.pop_front().as_ref().map_or(*bytes, size);
        }
    }

    /// `now` is wall-clock time here. `listen`, `maintain` and `is_due` take the time of the `PollClock`.
    pub fn expire_backlog(&mut self, now: u64) {
        self.backlog.take_if(|_| now.abs_diff(self.started_at_ms) > CALLER_TIMEOUT_MS);
    }

    /// No node will ask for a publication before this one.
    pub fn first_needed(&self) -> u64 {
        let backlog = self.backlog.as_ref().and_then(|(backlog, _)| Some(backlog.front()?.0));
        let waiting = self.mailboxes.values().filter_map(|own| Some(own.messages.front()?.0));
        waiting.chain(backlog).min().unwrap_or(u64::MAX)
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
    pub fn maintain(&mut self, now: u64, answers: &mut Answers) {
        self.mailboxes.retain(|_, own| {
            let is_gone = own.held.is_none() && now.abs_diff(own.last_seen_ms) > CALLER_TIMEOUT_MS;
            if own.held.is_some()
                && (own.bytes > 0 || now.abs_diff(own.last_seen_ms) >= LONG_POLL_MS)
            {
                own.last_seen_ms = now;
                own.deliver(self.number, answers);
            }
            !is_gone && own.bytes <= MAILBOX_BYTES
        });
    }

    pub fn is_due(&self, now: u64) -> bool {
        self.mailboxes.values().any(|own| now.abs_diff(own.last_seen_ms) >= LONG_POLL_MS)
    }

    pub fn held(&self) -> impl Iterator<Item = ProposalId> {
        self.mailboxes.values().filter_map(|mailbox| mailbox.held)
    }
}

impl Mailbox {
    fn new(name: TermSeq) -> Self {
        let (newest, topics, messages) = Default::default();
        Mailbox { name, newest, last_seen_ms: 0, held: None, topics, acked: 0, messages, bytes: 0 }
    }

    /// Queues the publication once per matching topic, and returns that count.
    fn take(&mut self, (number, publication): &NumberedPublication) -> usize {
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

    fn on_acked(&mut self, acked: u64) {
        let count = self.messages.len().min(acked.saturating_sub(self.acked) as usize);
        self.bytes -= self.messages.drain(..count).map(|one| cost(&one.1)).sum::<usize>();
        self.acked += count as u64;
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
        let mailbox = (self.name, self.acked + messages.len() as u64);
        answers
            .extend(self.held.take().map(|id| (id, Answer::Messages { mailbox, up_to, messages })));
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
