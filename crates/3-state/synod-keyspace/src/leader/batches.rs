//! Running a batch: commands one by one, a transaction, or one that may wait.

use bytes::Bytes;
use synod_base::{Decoder, Encoder, ProposalId, Wire};
use synod_resp::Reply;
use synod_resp::commands::EVERYWHERE;
use synod_resp::limits::{DATABASES, MAX_COMMAND_BYTES, MAX_READ_BYTES};
use synod_resp::partition::{Answer, Batch, Many, Mark, Mode, Watched};

use super::receipts::Stub;
use super::{Leader, MALFORMED, fatal, refusal};
use crate::commands;
use crate::db::{Caller, Db};
use crate::fail::{Fail, Halt, Result, demand};
use crate::store::exceeded;

impl Leader {
    /// As many as one turn and one answer take, each as if it had come alone.
    pub(super) fn run_many(&mut self, id: ProposalId, many: Many) -> Result<Answer> {
        let (mut input, mut batches) = (Decoder::new(many.all), Vec::new());
        batches.reserve((many.count as usize).min(input.remaining()));
        while input.remaining() > 0 {
            let batch = Batch::take(&mut input).ok().filter(|batch| batch.mode == Mode::Each);
            batches.push(batch.ok_or(MALFORMED)?);
        }
        // Most commands have their key there.
        self.db.prefetch(batches.iter().flat_map(|batch| {
            batch.commands.iter().filter_map(|words| Some((batch.db, &words.get(1)?[..])))
        }));
        let (mut count, mut answers) = (0, Encoder::with_capacity(16 * batches.len()));
        for batch in &batches {
            let answer = self.run(id, batch).or_else(|fail| refusal(fail).map(Some))?;
            answer.expect("none of this mode waits").put(&mut answers);
            count += 1;
            self.wake().map_err(fatal)?;
            if answers.len() > BATCH_REPLY_BYTES || self.is_tired() {
                break;
            }
        }
        Ok(Answer::Many(Many { count, all: answers.into_bytes() }))
    }

    /// `None`: it waits.
    pub(super) fn run(&mut self, id: ProposalId, batch: &Batch) -> Result<Option<Answer>> {
        let stub = Stub::of(id, batch.ticket);
        if let Some(answer) = self.receipt(stub)? {
            return Ok(Some(answer));
        }
        self.enter(batch)?;
        let before = (self.db.patch_bytes(), self.deliveries);
        if batch.mode != Mode::Wait {
            self.waiters.remove_up_to(stub, &mut self.answers);
        }
        let done = match &batch.mode {
            Mode::Each => self.each(stub, batch),
            Mode::GiveUp => Ok(Answer::Nothing),
            Mode::Watch => self.watch(&batch.commands[0][1..]),
            Mode::Exec(watched) if !self.are_unwritten(watched)? => Ok(Answer::Nothing),
            Mode::Exec(_) | Mode::Wait => {
                self.db.attempt(|db| as_one(db, batch)).map(|reply| self.ran(stub, 1, reply))
            }
        };
        if let Err(Fail::Halt(halt)) = &done
            && let Halt::Wait { kind, timeout, words } = &**halt
        {
            let bytes: usize = words.iter().flatten().map(Bytes::len).sum();
            demand(bytes <= MAX_COMMAND_BYTES, "ERR too many streams to wait for")?;
            return Ok(self.wait(id, batch.clone(), *kind, *timeout, words.clone()));
        }
        self.waiters.remove_up_to(stub, &mut self.answers);
        self.announce();
        let answer = done.or_else(refusal)?;
        if batch.is_again || before != (self.db.patch_bytes(), self.deliveries) {
            self.sign(stub, &answer)?;
        }
        Ok(Some(answer))
    }

    pub(super) fn enter(&mut self, batch: &Batch) -> Result<()> {
        let Batch { db, protocol, rights, mode, commands, .. } = batch;
        let has_some = matches!(mode, Mode::Exec(_)) || !commands.is_empty();
        demand(*db < DATABASES && has_some && !commands.iter().any(Vec::is_empty), MALFORMED)?;
        let (db, protocol, rights, may_wait) =
            (*db, *protocol, rights.clone(), *mode == Mode::Wait);
        self.db.caller = Caller { db, protocol, rights, may_wait, ..Caller::default() };
        Ok(())
    }

    /// As many as one turn and one answer take. One that cannot run is the first of the next batch.
    fn each(&mut self, stub: Stub, batch: &Batch) -> Result<Answer> {
        let (mut count, mut replies) = (0, Vec::with_capacity(16 * batch.commands.len()));
        for words in &batch.commands {
            match commands::run(&mut self.db, words, 0) {
                Ok(reply) => reply.encode(batch.protocol, &mut replies),
                Err(fail) => match refusal(fail)? {
                    Answer::Refused(why) => Reply::Error(why).encode(batch.protocol, &mut replies),
                    other if count == 0 => return Ok(other),
                    _ => break,
                },
            }
            count += 1;
            self.wake()?;
            if replies.len() > BATCH_REPLY_BYTES || self.is_tired() {
                break;
            }
        }
        Ok(self.ran(stub, count, replies))
    }

    fn watch(&mut self, names: &[Bytes]) -> Result<Answer> {
        // What has expired before is not written after.
        self.db.attempt(|db| names.iter().try_for_each(|name| db.find(name).map(drop)))?;
        self.announce();
        names.iter().for_each(|name| self.db.watches.add(self.db.caller.db, name));
        Ok(Answer::Marked(Mark { reign: self.reign, count: self.db.watches.count }))
    }

    /// A key that is lent counts as written.
    pub(super) fn are_unwritten(&mut self, watched: &[Watched]) -> Result<bool> {
        for Watched { key, mark } in watched {
            demand(key.0 < DATABASES, MALFORMED)?;
            let found = self.db.attempt(|db| db.within(key.0, |db| db.find(&key.1)));
            self.announce();
            let is_known =
                found.err().map(refusal).transpose()?.is_none() && mark.reign == self.reign;
            if !is_known || !self.db.watches.is_unwritten_since(key, mark.count) {
                return Ok(false);
            }
        }
        Ok(true)
    }

    /// A command has ended: what it has done stays, and others hear of it.
    pub(super) fn announce(&mut self) {
        let db = &mut self.db;
        db.settle();
        self.changes += db.written.len() as u64;
        for key in db.written.drain(..) {
            db.watches.on_written(&key);
            self.waiters.on_written(key);
        }
        for publication in std::mem::take(&mut db.published) {
            let number = db.head.new_ids(1);
            self.deliveries += u64::from(db.post.publish(number, &publication));
        }
        if std::mem::take(&mut db.is_shaken) {
            self.waiters.on_all_written();
        }
    }
}

/// The bytes of the one reply of a transaction, or of a batch's first command.
pub(super) fn as_one(db: &mut Db, batch: &Batch) -> Result<Vec<u8>> {
    let mut reply = Vec::new();
    let commands = match batch.mode {
        Mode::Exec(_) => {
            commands::check_room(db, &batch.commands)?;
            Reply::begin_array(batch.commands.len(), &mut reply);
            &batch.commands
        }
        _ => &batch.commands[..1],
    };
    for words in commands {
        commands::run(db, words, EVERYWHERE)?.encode(batch.protocol, &mut reply);
        if reply.len() > MAX_READ_BYTES {
            return Err(exceeded("return", MAX_READ_BYTES));
        }
    }
    Ok(reply)
}

const BATCH_REPLY_BYTES: usize = 512 * 1024;
