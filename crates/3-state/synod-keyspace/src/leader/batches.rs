//! Running a batch: commands one by one, a transaction, or one that may wait.

use bytes::Bytes;
use synod_base::{Decoder, Encoder, ProposalId, Wire};
use synod_resp::Reply;
use synod_resp::commands::ALL_PARTITIONS;
use synod_resp::limits::{DATABASES, MAX_CALL_BYTES};
use synod_resp::partition::{Answer, Batch, Combined, Executed, Mode, TermSeq, Watched};

use super::receipts::BatchId;
use super::{Leader, MALFORMED, failure_answer, fatal};
use crate::commands;
use crate::db::{Caller, Db, Refusal};
use crate::error::{CommandError, Halt, Result, ensure};

impl Leader {
    /// Runs the batches independently, until the turn's budget or the reply size limit is reached.
    pub(super) fn run_combined(&mut self, id: ProposalId, many: Combined) -> Result<Answer> {
        let (mut input, mut batches) = (Decoder::new(many.all), Vec::new());
        batches.reserve((many.count as usize).min(input.remaining()));
        while input.remaining() > 0 {
            let batch = Batch::take(&mut input).ok().filter(|batch| batch.mode == Mode::Each);
            batches.push(batch.ok_or(MALFORMED)?);
        }
        if !matches!(&batches[..], [only] if only.commands.len() == 1) {
            // The first argument is usually the key.
            self.db.prefetch(batches.iter().flat_map(|batch| {
                batch.commands.iter().filter_map(|words| Some((batch.db, &words.get(1)?[..])))
            }));
        }
        let (mut answers, mut bytes) = (Vec::with_capacity(batches.len()), 0);
        for batch in &batches {
            // The other clients of this call could not be told `BUSY`. The rest is resent one by one.
            if self.db.settings.busy_ms > 0 && batches.len() > 1 && batch.has_script() {
                break;
            }
            let answer = self
                .run_for_client(id, batch)
                .or_else(|failure| failure_answer(failure).map(Some))?;
            let answer = answer.expect("none of this mode waits");
            bytes += ANSWER_BYTES;
            if let Answer::Executed(Executed { replies, .. })
            | Answer::Refused(replies)
            | Answer::NeedsKey((_, replies)) = &answer
            {
                bytes += replies.len();
            }
            answers.push(answer);
            self.wake().map_err(fatal)?;
            if bytes > BATCH_REPLY_BYTES || self.is_over_budget() {
                break;
            }
        }
        self.is_combined_early = answers.iter().all(is_early);
        let mut all = Encoder::with_capacity(bytes);
        answers.iter().for_each(|answer| answer.put(&mut all));
        Ok(Answer::Combined(Combined { count: answers.len() as u32, all: all.into_bytes() }))
    }

    /// Like `run`, and marks the replies that need not wait for the commit.
    pub(super) fn run_for_client(
        &mut self,
        id: ProposalId,
        batch: &Batch,
    ) -> Result<Option<Answer>> {
        let mut answer = self.run(id, batch)?;
        if self.db.settings.is_async
            && !self.db.caller.needs_commit
            && !batch.is_retry
            && matches!(batch.mode, Mode::Each | Mode::Exec(_))
            && let Some(Answer::Executed(executed @ Executed { has_more: false, .. })) = &mut answer
        {
            executed.uncommitted_term = Some(self.term);
        }
        Ok(answer)
    }

    /// Returns `None` if the call is held open.
    pub(super) fn run(&mut self, id: ProposalId, batch: &Batch) -> Result<Option<Answer>> {
        let batch_id = BatchId::of(id, batch.ticket);
        if let Some(answer) = self.receipt(batch_id)? {
            return Ok(Some(answer));
        }
        self.set_caller(batch)?;
        self.evict()?;
        let before = (self.db.patch_bytes(), self.deliveries);
        if batch.mode != Mode::Wait {
            self.waiters.remove_up_to(batch_id, &mut self.answers);
        }
        let done = match &batch.mode {
            Mode::Each | Mode::LoadForEval => self.run_each(batch_id, batch),
            Mode::CancelWait => Ok(Answer::Nothing),
            Mode::Watch => self.watch(&batch.commands[0][1..]),
            Mode::Exec(watched) if !self.are_unmodified(watched)? => Ok(Answer::Nothing),
            Mode::Exec(_) | Mode::Wait => {
                self.db.atomically(|db| run_atomically(db, batch)).map(|reply| {
                    let repeatable = (batch.mode != Mode::Wait).then_some(&batch.commands[..]);
                    self.executed_answer(batch_id, 1, reply, repeatable)
                })
            }
        };
        self.origin = (!self.db.written.is_empty()).then_some(batch_id.lane);
        if let Err(CommandError::Halt(halt)) = &done
            && let Halt::Wait { kind, timeout, words } = &**halt
        {
            let bytes: usize = words.iter().flatten().map(Bytes::len).sum();
            ensure(bytes <= MAX_CALL_BYTES, "ERR too many streams to wait for")?;
            if !batch.is_retry && batch.commands[0][0].eq_ignore_ascii_case(b"xreadgroup") {
                // The halt has undone the record that the consumer was seen. This run reads nothing either.
                self.db.caller.may_wait = false;
                self.db.atomically(|db| run_atomically(db, batch))?;
                self.publish_effects();
            }
            return Ok(self.wait(id, batch.clone(), *kind, *timeout, words.clone()));
        }
        self.waiters.remove_up_to(batch_id, &mut self.answers);
        self.publish_effects();
        let answer = done.or_else(failure_answer)?;
        if batch.is_retry || before != (self.db.patch_bytes(), self.deliveries) {
            self.write_receipt(batch_id, &answer)?;
        }
        Ok(Some(answer))
    }

    pub(super) fn set_caller(&mut self, batch: &Batch) -> Result<()> {
        let Batch { db, protocol, permissions, mode, commands, .. } = batch;
        let has_some = matches!(mode, Mode::Exec(_)) || !commands.is_empty();
        ensure(*db < DATABASES && has_some && !commands.iter().any(Vec::is_empty), MALFORMED)?;
        let (db, protocol, permissions, may_wait) =
            (*db, *protocol, permissions.clone(), *mode == Mode::Wait);
        let loads_for_eval = *mode == Mode::LoadForEval;
        self.db.caller = Caller {
            db,
            protocol,
            permissions,
            may_wait,
            loads_for_eval,
            is_no_touch: batch.is_no_touch,
            exceeds_team_quota: batch.exceeds_team_quota,
            ..Caller::default()
        };
        Ok(())
    }

    /// Stops at the turn's budget, the reply size limit, or a command that cannot run yet. The caller
    /// resends the rest.
    fn run_each(&mut self, batch_id: BatchId, batch: &Batch) -> Result<Answer> {
        let (mut count, mut replies) = (0, std::mem::take(&mut self.reply_buffer));
        replies.reserve(16 * batch.commands.len());
        for words in &batch.commands {
            match commands::run(&mut self.db, words, 0) {
                Ok(reply) => reply.encode(batch.protocol, &mut replies),
                Err(_) if self.db.is_cache_only && count == 0 => return Ok(Answer::Nothing),
                Err(_) if self.db.is_cache_only => break,
                Err(failure) => match failure_answer(failure)? {
                    Answer::Refused(why) => Reply::Error(why).encode(batch.protocol, &mut replies),
                    other if count == 0 => return Ok(other),
                    _ => break,
                },
            }
            count += 1;
            if count == 1 {
                reserve_replies(&mut replies, batch);
            }
            self.origin = Some(batch_id.lane);
            if self.db.is_cache_only {
                // Blocked commands and evictions may need the disk, so a turn takes over.
                self.publish_effects();
                if self.waiters.has_ready() || self.db.is_over_quota() {
                    break;
                }
            } else {
                self.wake()?;
            }
            if (count as usize) < batch.commands.len() {
                self.evict()?;
            }
            if replies.len() > BATCH_REPLY_BYTES || self.is_over_budget() {
                break;
            }
        }
        if replies.capacity() <= MAX_COPIED_BYTES {
            // A vector with spare capacity needs a second allocation to become `Bytes`.
            let exact = replies.clone();
            self.reply_buffer = std::mem::replace(&mut replies, exact);
            self.reply_buffer.clear();
        }
        Ok(self.executed_answer(batch_id, count, replies, Some(&batch.commands[..count as usize])))
    }

    fn watch(&mut self, names: &[Bytes]) -> Result<Answer> {
        names
            .iter()
            .try_for_each(|name| self.db.refuse_merging(name, "WATCH", Refusal::SingleWinner))?;
        // Delete expired keys first, so that their deletion does not count as a modification.
        self.db.atomically(|db| names.iter().try_for_each(|name| db.find(name).map(drop)))?;
        self.publish_effects();
        names.iter().for_each(|name| self.db.watches.add(self.db.caller.db, name));
        Ok(Answer::Watching(TermSeq { term: self.term, count: self.db.watches.count }))
    }

    /// A key that is lent counts as written.
    pub(super) fn are_unmodified(&mut self, watched: &[Watched]) -> Result<bool> {
        for Watched { key, mark } in watched {
            ensure(key.0 < DATABASES, MALFORMED)?;
            let found = self.db.atomically(|db| db.with_db(key.0, |db| db.find(&key.1)));
            self.publish_effects();
            let is_known =
                found.err().map(failure_answer).transpose()?.is_none() && mark.term == self.term;
            if !is_known || !self.db.watches.is_unmodified_since(key, mark.count) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// Makes room for the next command, if there is an eviction policy.
    #[inline]
    pub(super) fn evict(&mut self) -> Result<()> {
        if self.db.is_over_quota() || self.db.eviction.backlog.is_some() {
            self.db.without_limits(Db::evict)?;
            self.publish_effects();
        }
        Ok(())
    }

    /// Ends a command, and notifies watchers, blocked clients and subscribers.
    pub(super) fn publish_effects(&mut self) {
        let db = &mut self.db;
        db.end_command();
        (db.script_steps, db.published_bytes) = (0, 0);
        // A client that ignores its own writes must still be told about an expiry.
        let has_expired =
            std::mem::replace(&mut self.announced_expirations, db.expirations) != db.expirations;
        let origin = self.origin.take().filter(|_| !has_expired);
        db.list_written_keys();
        self.invalidations.add(origin, &db.written, std::mem::take(&mut db.is_flushed));
        self.changes += db.written.len() as u64;
        self.replication
            .prefix_check
            .take_if(|check| db.written.iter().any(|key| check.conflicts_with(db, &key.1)));
        for key in db.written.drain(..) {
            db.watches.on_written(&key);
            self.waiters.on_written(key);
        }
        for publication in std::mem::take(&mut db.published) {
            let number = db.header.new_ids(1);
            self.deliveries += u64::from(db.pubsub.publish(number, &publication));
        }
        if std::mem::take(&mut db.all_keys_touched) {
            self.waiters.on_all_written();
        }
    }
}

/// Whether the answer need not wait for the commit.
pub(super) fn is_early(answer: &Answer) -> bool {
    matches!(answer, Answer::Executed(Executed { uncommitted_term: Some(_), .. }))
}

/// Call it after the first reply. The others are often as long, and a buffer that grows is copied.
pub(super) fn reserve_replies(replies: &mut Vec<u8>, batch: &Batch) {
    if batch.commands.len() > 1 {
        let expected_bytes = replies.len().saturating_mul(batch.commands.len());
        replies.reserve_exact(expected_bytes.min(MAX_RESERVED_BYTES));
    }
}

/// The bytes of the one reply of a transaction, or of a batch's first command.
pub(super) fn run_atomically(db: &mut Db, batch: &Batch) -> Result<Vec<u8>> {
    let mut reply = Vec::new();
    let commands = match batch.mode {
        Mode::Exec(_) => {
            commands::admit_transaction(db, &batch.commands)?;
            Reply::begin_array(batch.commands.len(), &mut reply);
            &batch.commands
        }
        _ => &batch.commands[..1],
    };
    for words in commands {
        commands::run(db, words, ALL_PARTITIONS)?.encode(batch.protocol, &mut reply);
        if reply.len() > db.settings.access_bytes {
            return Err(db.access_exceeded());
        }
    }
    Ok(reply)
}

/// Of an encoded answer, without its replies.
const ANSWER_BYTES: usize = 16;
const MAX_COPIED_BYTES: usize = 512;
const MAX_RESERVED_BYTES: usize = 32 * 1024;
const BATCH_REPLY_BYTES: usize = 512 * 1024;
