//! What transactions, relays and handovers do with the outbox.
//!
//! Messages never move to another partition. To keep their order per row, the target of a split or merge
//! holds back a queue until the source has delivered what it had for that destination when it was sealed.

use bytes::Bytes;
use synod_request::rows::{
    Answer, Body, Key, MAX_VALUE_BYTES, Message, OutboxCommand, OutboxHandover,
};
use synod_storage::engine::{EngineError, WriteBatch};

use super::Outbox;
use crate::rows::Rows;
use crate::rows::handover::Role;

impl Rows {
    /// Call it after the commands of each log entry.
    pub fn end_entry(&mut self, batch: &mut WriteBatch) {
        self.outbox.queues.close_chunks(batch);
    }

    /// Adapts a stored state that may be older than the cursors of its destinations.
    pub fn on_restored(&self, first_id: u64, batch: &mut WriteBatch) -> Result<(), EngineError> {
        let mut outbox = Outbox::load(&*self.engine)?;
        outbox.queues.on_restored(first_id);
        outbox.is_changed = true;
        outbox.save(batch);
        Ok(())
    }

    /// The refusal for a transaction that is not decided yet, if the outbox has no room for it.
    pub(in crate::rows) fn check_room(
        &self,
        writes: &[(Key, Option<Bytes>)],
        messages: &[Message],
    ) -> Result<Option<Answer>, EngineError> {
        let feeds = if writes.is_empty() { &[] } else { &self.outbox.feeds.feeds[..] };
        let named = messages.iter().map(|message| &message.destination);
        let mut destinations = feeds.iter().map(|(feed, _)| feed).chain(named);
        if let Some(reason) = destinations.find_map(|one| self.outbox.queues.refusal(one)) {
            return Ok(Some(Answer::OutboxFull(reason)));
        }
        if !feeds.is_empty() && writes.len() * MAX_VALUE_BYTES > MAX_REPLACED_BYTES {
            let mut bytes = 0;
            for (key, _) in writes {
                bytes += self.get(key)?.map_or(0, |old| old.len());
                if bytes > MAX_REPLACED_BYTES {
                    return Ok(Some(Answer::OutboxFull(format!(
                        "the write was refused: in a table with a feed, one transaction may \
                         replace or delete at most {} MiB of rows",
                        MAX_REPLACED_BYTES >> 20
                    ))));
                }
            }
        }
        Ok(None)
    }

    /// Applies a committed transaction. Unlike the writes of a handover, these go to the feeds.
    pub(in crate::rows) fn commit_writes(
        &mut self,
        writes: &[(Key, Option<Bytes>)],
        messages: &[Message],
        batch: &mut WriteBatch,
    ) -> Result<(), EngineError> {
        for (key, after) in writes {
            let before = self.write_row(key, after, batch)?;
            let Outbox { queues, feeds, is_changed, .. } = &mut self.outbox;
            if feeds.feeds.is_empty() || key.is_deadline() || (before.is_none() && after.is_none())
            {
                continue;
            }
            let change =
                Body::Change { key: key.clone(), before, after: after.clone(), is_initial: false };
            for (feed, scanned) in &feeds.feeds {
                if scanned.iter().any(|span| span.contains(key)) {
                    queues.push(feed, &change, batch);
                    *is_changed = true;
                }
            }
        }
        for Message { destination, body } in messages {
            self.outbox.queues.push(destination, body, batch);
            self.outbox.is_changed = true;
        }
        Ok(())
    }

    pub(in crate::rows) fn apply_outbox_command(
        &mut self,
        command: &OutboxCommand,
        batch: &mut WriteBatch,
    ) -> Result<Answer, EngineError> {
        self.outbox.is_changed = true;
        match command {
            OutboxCommand::Trim(to) => self.outbox.queues.trim(*to, batch),
            OutboxCommand::SetFeeds(feeds) => self.merge_feeds(feeds.clone()),
            OutboxCommand::Scan(feed) => return self.scan_for_feed(feed, batch),
            OutboxCommand::Inherit { number, source } => {
                let is_importing = matches!(self.header.role, Role::Importing { .. });
                if is_importing && self.header.handover == *number {
                    self.merge_feeds(source.feeds.clone());
                    self.outbox.held = (*number, source.undelivered.clone());
                }
            }
            OutboxCommand::Release { number, undelivered } => {
                let (handover, held) = &mut self.outbox.held;
                held.retain(|destination| handover != number || undelivered.contains(destination));
            }
        }
        Ok(Answer::Done)
    }

    /// Adds the outbox's part to an answer about a handover. Without feeds and messages there is none, so
    /// an older node never gets an answer that it cannot decode.
    pub(in crate::rows) fn with_outbox(&self, number: u64, answer: Answer) -> Answer {
        let (handover, held) = &self.outbox.held;
        match answer {
            Answer::Done if *handover == number && !held.is_empty() => Answer::OutboxHeld,
            Answer::RowChunk(chunk) if chunk.next.is_none() => {
                let older = self.outbox.backlogs().into_iter().filter(|own| own.precedes_seal);
                let undelivered = older.map(|own| own.destination).collect();
                let source = OutboxHandover { feeds: self.outbox.feeds.clone(), undelivered };
                match source == OutboxHandover::default() {
                    true => Answer::RowChunk(chunk),
                    false => Answer::LastChunk(Box::new((chunk, source))),
                }
            }
            other => other,
        }
    }
}

/// The old values of one transaction, which its feeds copy.
const MAX_REPLACED_BYTES: usize = 16 * 1024 * 1024;
