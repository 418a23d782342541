//! `MULTI`, `EXEC` and `WATCH`. The key commands of a transaction run atomically. Connection-level commands
//! run afterwards, and their replies are inserted in order.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::MemoryBudget;
use synod_resp::commands::{LOCAL, Spec};
use synod_resp::limits::{DATABASES, MAX_CALL_BYTES, MAX_COMMAND_BYTES};
use synod_resp::partition::{Answer, BUSY, Mode, TermSeq, Watched};
use synod_resp::{ProtocolError, Reply, number};

use super::routing::expect_executed;
use super::stats::reply_length;
use super::{Command, Session, Words, size_of_words};
use crate::partition_client::CommandError;

#[derive(Default)]
pub(super) struct Transaction {
    commands: Vec<Command>,
    pub bytes: usize,
    pub is_aborted: bool,
    /// The database of the last queued `SELECT`.
    pub db: Option<u32>,
}

impl Transaction {
    pub fn queue(&mut self, spec: &'static Spec, words: Words, memory: &MemoryBudget) -> Reply {
        self.bytes += size_of_words(&words) + size_of_val(&words[..]);
        // The objects of the SDK are not in the partition, and would not be atomic with it.
        let is_forbidden = spec.name.starts_with("synod.")
            || matches!(
                spec.name,
                "hello" | "auth" | "save" | "sync" | "multi" | "watch" | "client|reply"
            );
        let refusal = if self.bytes > MAX_COMMAND_BYTES {
            ProtocolError::TooLarge.into()
        } else if spec.is(LOCAL) && is_forbidden {
            Reply::error(format!("ERR Command '{}' not allowed inside a transaction", spec.name))
        } else if memory.admit(|| self.bytes).is_err() {
            // EXEC will fail, so the others can have this memory now.
            (self.commands, self.bytes) = (Vec::new(), 0);
            Reply::error("OOM transactions exceed the node's --memory-budget; try again")
        } else {
            if spec.name == "select" {
                let db = number::int(&words[1]).and_then(|db| u32::try_from(db).ok());
                self.db = db.filter(|db| *db < DATABASES).or(self.db);
            }
            self.commands.push((spec, words));
            return Reply::status("QUEUED");
        };
        self.is_aborted = true;
        refusal
    }
}

impl Session<'_> {
    pub(super) async fn watch(&mut self, names: &[Bytes]) -> Result<Reply, CommandError> {
        // A client may ignore an error from `WATCH`.
        self.register_watches(names).await.inspect_err(|_| self.fail_next_exec())
    }

    pub(super) fn fail_next_exec(&mut self) {
        // No leader has term 0.
        self.watched =
            vec![Watched { key: (0, Bytes::new()), mark: TermSeq { term: 0, count: 0 } }];
    }

    async fn register_watches(&mut self, names: &[Bytes]) -> Result<Reply, CommandError> {
        let all = self.watched.iter().map(|one| &one.key.1).chain(names);
        if all.map(|name| name.len() + 16).sum::<usize>() > MAX_WATCHED_BYTES {
            return Err(
                format!("ERR watched keys exceed the limit of {MAX_WATCHED_BYTES} bytes").into()
            );
        }
        let (partition_client, mut parts) = (self.partition_client().await?, BTreeMap::new());
        for name in names {
            let words = parts
                .entry(partition_client.partition_of(name))
                .or_insert(vec![Bytes::from("watch")]);
            words.push(Bytes::copy_from_slice(name));
        }
        for (partition, words) in parts {
            let mut batch = self.batch(Mode::Watch, vec![words]);
            let answer = self
                .run_in(&partition_client, partition, &mut batch)
                .await
                .map_err(CommandError::into_retryable)?;
            let Answer::Watching(mark) = answer else { return Err(CommandError::unexpected()) };
            let names = batch.commands[0].drain(1..);
            self.watched.extend(names.map(|name| Watched { key: (self.db, name), mark }));
        }
        Ok(Reply::OK)
    }

    pub(super) async fn exec(&mut self, out: &mut Vec<u8>) -> Result<(), CommandError> {
        self.run_transaction(out).await.map_err(|error| match error.is_busy() {
            true => format!("EXECABORT Transaction discarded because of: {BUSY}").into(),
            false => error,
        })
    }

    async fn run_transaction(&mut self, out: &mut Vec<u8>) -> Result<(), CommandError> {
        let transaction = self.transaction.take().ok_or("ERR EXEC without MULTI")?;
        let (watched, all) = (std::mem::take(&mut self.watched), transaction.commands);
        if transaction.is_aborted {
            let queued = Vec::from_iter(all.iter().map(|(spec, words)| (*spec, words)));
            if self.is_busy(&queued).await {
                return Err(BUSY.into());
            }
            return Err("EXECABORT Transaction discarded because of previous errors.".into());
        }
        let is_sent = |spec: &Spec| !spec.is(LOCAL) || spec.name == "select";
        let (mut keys, mut sent) = (Vec::from_iter(watched.iter().map(|w| w.key.clone())), vec![]);
        for (spec, words) in all.iter().filter(|(spec, _)| is_sent(spec)) {
            keys.extend(spec.keys_in(words).map(|name| (self.db, name.clone())));
            sent.push(words.clone());
        }
        let partition_client = self.partition_client().await?;
        self.broadcast_scripts(&partition_client, &sent).await?;
        let mut batch = self.batch(Mode::Exec(watched), sent);
        if self.service.team.is_some() {
            Box::pin(self.apply_team_quota(&mut batch)).await;
        }
        let partition = partition_client.common_partition(keys.iter().map(|key| &key.1));
        let answer = match partition {
            Some(partition) => partition_client.run(partition, &mut batch).await?,
            None => Box::pin(partition_client.run_cross_partition(&batch, keys)).await?,
        };
        let answer = self.resume(&partition_client, partition, &mut batch, answer).await?;
        if let Some(partition) = partition {
            self.note_uncommitted(&partition_client, partition, &answer);
        }
        let replies = match answer {
            Answer::Nothing => {
                Reply::NilArray.encode(self.protocol, out);
                return Ok(());
            }
            other => expect_executed(other)?.replies,
        };
        let mut rest = replies.splitn(2, |byte| *byte == b'\n').nth(1).unwrap_or_default();
        Reply::begin_array(all.len(), out);
        let mut has_changed_tracking = false;
        for (spec, words) in all {
            has_changed_tracking |= spec.name == "client|tracking";
            if has_changed_tracking {
                self.invalidate_read(spec, &words);
            }
            let length = if is_sent(spec) { reply_length(rest) } else { 0 };
            let theirs = rest.split_off(..length).unwrap_or_default();
            if !spec.is(LOCAL) {
                self.log_denials(&[spec], theirs);
                out.extend_from_slice(theirs);
            } else if let Err(refusal) = self.authorize(spec, &words) {
                refusal.encode(self.protocol, out);
            } else if out.len() > replies.len() + MAX_CALL_BYTES && !is_sent(spec) {
                Reply::error("ERR the transaction's replies are too large")
                    .encode(self.protocol, out);
            } else if let Err(error) = self.run_local(spec, &words, out).await {
                // The transaction was done, and must not be sent again.
                let is_client_error = matches!(error, CommandError::Refused(_));
                let error = if is_client_error { error } else { error.into_unknown() };
                self.error_reply(error).encode(self.protocol, out);
            }
        }
        self.reset_caching();
        Ok(())
    }
}

const MAX_WATCHED_BYTES: usize = 1024 * 1024;
