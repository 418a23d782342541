//! Holds back output that depends on a membership change until the change is durable.
//!
//! Consensus starts with the membership in the engine. An operator who learns that a member was removed
//! may shut it down. If this node lost the removal in a crash, it could need that member's vote. So a
//! turn that applies a change writes the commit index to the WAL, and the node holds its output until that
//! record is durable. After a restart it reapplies the change before it votes. While the disk is full,
//! frames are dropped instead, because that wait can be long.

use synod_base::Instant;
use synod_storage::wal::LogRecord;

use crate::effects::{Effects, LogBatch, StopReason};
use crate::frame::COORDINATION;
use crate::node::Node;
use crate::request::{Reply, RequestError, RequestToken, Response};

/// Output that waits for a commit record to become durable.
#[derive(Debug)]
pub(crate) struct HeldOutput {
    /// The WAL batch that contains the record.
    number: u64,
    /// Each with the deadline at which it becomes `TimedOut`.
    replies: Vec<(RequestToken, Reply, Instant)>,
    members_changed: bool,
}

impl Node {
    /// Runs after each turn of the coordination group.
    pub(crate) fn hold_until_membership_durable(&mut self, now: Instant, effects: &mut Effects) {
        match &self.io.stopped {
            None => {}
            // A removed node will not vote again, and the others must learn of the removal.
            Some(StopReason::Removed) => return,
            // The entry that failed may have been a membership change.
            Some(_) => return self.discard_held(),
        }
        if !self.state.persist_now {
            return self.release_held();
        }
        if self.consensus.logged_change_at < self.consensus.members_changed_at {
            self.log_commit_index(effects);
        } else if self.io.disk_full || self.io.is_disk_hung {
            self.io.send.clear();
        } else if !self.io.send.is_empty() {
            let (number, send_after) = (self.next_log_number(), std::mem::take(&mut self.io.send));
            effects.log.push(LogBatch { number, records: Vec::new(), send_after });
        }
        let until = now + self.config.timing.request_timeout;
        let Some(held) = &mut self.consensus.held else { return };
        held.members_changed |= std::mem::take(&mut self.consensus.members_changed);
        let made = self.io.replies.extract_if(.., |(_, reply)| may_reveal_members(reply));
        held.replies.extend(made.map(|(token, reply)| (token, reply, until)));
        let overdue = held.replies.extract_if(.., |(_, _, until)| *until <= now);
        self.io.replies.extend(overdue.map(|(token, ..)| (token, Err(RequestError::TimedOut))));
    }

    /// Writes a commit record, and makes this turn's frames wait for it.
    fn log_commit_index(&mut self, effects: &mut Effects) {
        let index = self.consensus.members_changed_at;
        self.consensus.logged_change_at = index;
        let number = self.next_log_number();
        let records = vec![LogRecord::Committed { group: COORDINATION, index }];
        // Frames that wait for this turn's entries can reveal the change too.
        let waiting =
            effects.log.iter_mut().flat_map(|batch| std::mem::take(&mut batch.send_after));
        let send_after = waiting.chain(std::mem::take(&mut self.io.send)).collect();
        effects.log.push(LogBatch { number, records, send_after });
        let waiting = self.consensus.held.take().map(|held| held.replies).unwrap_or_default();
        self.consensus.held = Some(HeldOutput { number, replies: waiting, members_changed: true });
    }

    /// The log is durable up to this batch.
    pub(crate) fn on_commit_record_durable(&mut self, number: u64) {
        if self.consensus.held.as_ref().is_some_and(|held| held.number <= number) {
            self.state.persist_now = false;
            self.release_held();
        }
    }

    fn release_held(&mut self) {
        if let Some(held) = self.consensus.held.take() {
            self.io
                .replies
                .extend(held.replies.into_iter().map(|(token, reply, _)| (token, reply)));
            self.consensus.members_changed |= held.members_changed;
        }
    }

    /// Drops the frames and fails the replies of a stopped node that could reveal a change.
    pub(crate) fn discard_held(&mut self) {
        self.io.send.clear();
        self.consensus.members_changed = false;
        for (_, reply) in self.io.replies.iter_mut().filter(|(_, reply)| may_reveal_members(reply))
        {
            *reply = Err(RequestError::Stopped);
        }
        for token in self.take_held_tokens() {
            self.reply(token, Err(RequestError::Stopped));
        }
    }

    /// Discards the held replies, and returns their tokens.
    pub(crate) fn take_held_tokens(&mut self) -> Vec<RequestToken> {
        let replies = self.consensus.held.take().map(|held| held.replies).unwrap_or_default();
        replies.into_iter().map(|(token, ..)| token).collect()
    }
}

fn may_reveal_members(reply: &Reply) -> bool {
    use RequestError::{BadTransferee, MemberNotFound};
    match reply {
        Ok((_, response)) => !matches!(response, Response::Status(_)),
        Err(error) => matches!(error, MemberNotFound | BadTransferee),
    }
}
