//! A connection's subscriptions. One is confirmed when every partition knows of it.

use std::collections::BTreeSet;

use bytes::Bytes;
use synod_resp::limits::MAX_KEY_BYTES;
use synod_resp::partition::{Message, Topic};
use synod_resp::{Protocol, Reply};

use super::Session;
use crate::partition_client::CommandError;

/// Channels, patterns, and channels of shards.
pub(super) type Topics = [BTreeSet<Topic>; 3];

impl Session<'_> {
    pub(super) fn is_in_subscribed_mode(&self) -> bool {
        self.protocol == Protocol::Resp2 && self.topics.iter().any(|own| !own.is_empty())
    }

    /// Handles `SUBSCRIBE`, `UNSUBSCRIBE` and their `P` and `S` variants.
    pub(super) async fn subscribe(
        &mut self,
        command: &'static str,
        names: &[Bytes],
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let (kind, topic_of): (usize, fn(Bytes) -> Topic) = match command {
            "subscribe" | "unsubscribe" => (0, Topic::Channel),
            "psubscribe" | "punsubscribe" => (1, Topic::Pattern),
            _ => (2, Topic::Shard),
        };
        if names.iter().any(|name| name.len() > MAX_KEY_BYTES) {
            return Err(
                format!("ERR channel name exceeds the limit of {MAX_KEY_BYTES} bytes").into()
            );
        }
        let (joins, partition_client) =
            (!command.ends_with("unsubscribe"), self.partition_client().await?);
        if joins && self.topics[kind].len() + names.len() > MAX_TOPICS {
            return Err(
                format!("ERR connection exceeds the limit of {MAX_TOPICS} subscriptions").into()
            );
        }
        let topics: Vec<Topic> = match names {
            [] => self.topics[kind].iter().cloned().collect(),
            _ => names.iter().map(|name| topic_of(Bytes::copy_from_slice(name))).collect(),
        };
        let mut confirm = |own: &Topics, name: Option<Bytes>| {
            let count = if kind == 2 { own[2].len() } else { own[0].len() + own[1].len() };
            Reply::Push(vec![command.into(), name.into(), count.into()]).encode(self.protocol, out);
        };
        for topic in &topics {
            match joins {
                true => self.topics[kind].insert(topic.clone()),
                false => self.topics[kind].remove(topic),
            };
            self.service.subscriptions.set(topic, &self.client, joins);
            confirm(&self.topics, Some(topic.name().clone()));
        }
        if topics.is_empty() {
            confirm(&self.topics, None);
        }
        self.client.state().topics = self.topics.iter().map(BTreeSet::len).sum();
        if !self.service.subscriptions.sync(&partition_client, &topics).await && joins {
            self.is_closing = true;
            return Err(CommandError::NotExecuted("a partition has no leader".into()));
        }
        Ok(())
    }

    /// Handles the messages and kill requests that other tasks have queued.
    pub(super) fn process_messages(&mut self) {
        let mut state = self.client.state();
        self.is_closing |= state.is_killed;
        self.connection.memory.queued_bytes = state.message_bytes;
        if state.message_bytes == 0 || self.connection.is_output_full() {
            return;
        }
        (state.message_bytes, self.connection.memory.queued_bytes) = (0, 0);
        let (messages, notices) =
            (std::mem::take(&mut state.messages), std::mem::take(&mut state.notices));
        drop(state);
        self.refresh_access();
        if self.is_closing {
            return;
        }
        let permissions = self.access.permissions();
        self.write_notices(notices, permissions.as_ref());
        for Message { topic, channel, text } in messages {
            if channel.is_empty() && topic == super::monitor::MONITOR_TOPIC {
                if self.is_monitor {
                    Reply::Status(text).encode(self.protocol, &mut self.connection.output);
                }
                continue;
            } else if !self.topics.iter().any(|own| own.contains(&topic))
                || permissions.as_ref().is_some_and(|own| !own.may_receive(&channel))
            {
                // A pattern may match the events of a database that the user lacks.
                continue;
            }
            let mut push: Vec<Reply> = match topic {
                Topic::Channel(_) => vec!["message".into()],
                Topic::Pattern(pattern) => vec!["pmessage".into(), pattern.into()],
                Topic::Shard(_) => vec!["smessage".into()],
            };
            push.extend([channel.into(), text.into()]);
            Reply::Push(push).encode(self.protocol, &mut self.connection.output);
        }
    }
}

/// Per connection and kind of topic.
const MAX_TOPICS: usize = 100_000;
