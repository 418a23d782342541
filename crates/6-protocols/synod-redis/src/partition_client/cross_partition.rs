//! Runs one command or transaction across partitions. The highest partition is its home and executes it.
//! The others lend their keys in ascending order, which prevents deadlock. A script that accesses an
//! undeclared key restarts with that key added.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_base::Wire;
use synod_resp::commands;
use synod_resp::limits::{MAX_CALL_BYTES, cross_partition_limit_error};
use synod_resp::partition::{Answer, Batch, DbKey, KeyDump, Mode, Request, TxnId, TxnStep};
use tokio::time::{Instant, sleep, timeout};

use super::{CommandError, LockWait, MIN_BACKOFF, PartitionClient, RETRY_TIMEOUT};

type Parts = BTreeMap<u32, BTreeSet<DbKey>>;

impl PartitionClient {
    pub fn check_cross_partition(&self) -> Result<(), CommandError> {
        let refusal = "CROSSSLOT Keys in request don't hash to the same slot";
        if self.table.settings.cross_partition { Ok(()) } else { Err(refusal.into()) }
    }

    /// Runs the batch's transaction or its first command. `keys` are needed in addition to those it names.
    pub async fn run_cross_partition(
        &self,
        batch: &Batch,
        mut keys: Vec<DbKey>,
    ) -> Result<Answer, CommandError> {
        self.check_cross_partition()?;
        let (mut batch, mut parts, mut lock_wait) = (batch.clone(), Parts::new(), LockWait::new());
        match &batch.mode {
            Mode::Exec(watched) => keys.extend(watched.iter().map(|one| one.key.clone())),
            _ => batch.commands.truncate(1),
        }
        for words in &batch.commands {
            let names = commands::find(words).into_iter().flat_map(|spec| spec.keys_in(words));
            keys.extend(names.map(|name| (batch.db, name.clone())));
        }
        while lock_wait.started_at.elapsed() < RETRY_TIMEOUT {
            for key in keys.drain(..) {
                parts.entry(self.partition_of(&key.1)).or_default().insert(key);
            }
            let home = parts.keys().next_back().copied().unwrap_or(0);
            let id = match self.step(home, TxnStep::Begin).await? {
                Answer::Begun(id) => id,
                Answer::Locked(abandoned) => {
                    self.resolve(abandoned, Vec::new()).await?;
                    continue;
                }
                _ => return Err(CommandError::unexpected()),
            };
            let answer = self.borrow_and_run(id, &parts, &batch, &mut lock_wait).await;
            // If this fails, the next command that hits the locks resolves them.
            let resolved =
                self.resolve(id, parts.range(..home).map(|(partition, _)| *partition).collect());
            match answer.as_ref().is_err_and(CommandError::is_busy) {
                true => drop(timeout(BUSY_RESOLVE_TIMEOUT, resolved).await),
                false => drop(resolved.await),
            }
            match answer? {
                Answer::NeedsKey(key) => keys.push(key),
                Answer::Locked(_) => {}
                other => return Ok(other),
            }
        }
        Err(CommandError::NotExecuted(
            "the keys could not be collected from their partitions; give them a common {tag}"
                .into(),
        ))
    }

    /// Returns `Locked` if another client has aborted the transaction as abandoned.
    async fn borrow_and_run(
        &self,
        id: TxnId,
        parts: &Parts,
        batch: &Batch,
        lock_wait: &mut LockWait,
    ) -> Result<Answer, CommandError> {
        let (mut batch, mut borrowed) = (batch.clone(), Vec::new());
        let mut bytes = batch.to_bytes().len();
        for (&partition, keys) in parts.range(..id.home) {
            let watched = match &mut batch.mode {
                Mode::Exec(all) => all.extract_if(.., |one| keys.contains(&one.key)).collect(),
                _ => Vec::new(),
            };
            let dumps = loop {
                let (ticket, keys) = (self.ticket(), keys.iter().cloned().collect());
                let lend = TxnStep::Lend { id, ticket, keys, watched: watched.clone() };
                match self.step(partition, lend).await? {
                    Answer::KeyDumps(dumps) => break dumps,
                    Answer::Locked(holder) => {
                        self.wait_for_lock(partition, holder, lock_wait).await?
                    }
                    answer @ (Answer::Nothing | Answer::Paused) => return Ok(answer),
                    _ => return Ok(Answer::Locked(id)),
                }
            };
            bytes += dumps.to_bytes().len();
            if bytes > MAX_CALL_BYTES {
                return Err(cross_partition_limit_error().into());
            }
            borrowed.extend(dumps);
        }
        let _script = self.note_script(id.home, &batch);
        loop {
            batch.ticket = self.ticket();
            let run = TxnStep::Run { id, batch: batch.clone(), borrowed: borrowed.clone() };
            match self.call(id.home, Request::Txn(run)).await? {
                Answer::Locked(other) if other != id => {
                    self.wait_for_lock(id.home, other, lock_wait).await?
                }
                answer => return self.complete_replies(id.home, batch.ticket, answer).await,
            }
        }
    }

    /// Backs off once. A transaction that holds its lock past `LOCK_TIMEOUT` has lost its client and is
    /// resolved.
    pub async fn wait_for_lock(
        &self,
        partition: u32,
        holder: TxnId,
        lock_wait: &mut LockWait,
    ) -> Result<(), CommandError> {
        let spent = lock_wait.started_at.elapsed();
        if spent > RETRY_TIMEOUT {
            return Err(CommandError::NotExecuted(
                "the keys are locked by cross-partition commands".into(),
            ));
        }
        lock_wait.holder.take_if(|(known, _)| *known != holder);
        if lock_wait.holder.get_or_insert((holder, Instant::now())).1.elapsed() > LOCK_TIMEOUT {
            return self.resolve(holder, vec![partition]).await;
        }
        sleep((spent / 8).clamp(MIN_BACKOFF, LOCK_TIMEOUT / 50)).await;
        Ok(())
    }

    /// Commits or aborts a transaction, as its home decided, in `partitions` and wherever it changed a key.
    pub(super) async fn resolve(
        &self,
        id: TxnId,
        partitions: Vec<u32>,
    ) -> Result<(), CommandError> {
        let Answer::KeyDumps(changed) = self.step(id.home, TxnStep::Resolve(id)).await? else {
            return Err(CommandError::unexpected());
        };
        let mut parts: BTreeMap<u32, Vec<KeyDump>> =
            partitions.iter().map(|p| (*p, vec![])).collect();
        for dump in changed {
            parts.entry(self.partition_of(&dump.0.1)).or_default().push(dump);
        }
        let give = |(partition, changed)| self.step(partition, TxnStep::Return { id, changed });
        futures_util::future::try_join_all(Vec::from_iter(parts.into_iter().map(give))).await?;
        self.step(id.home, TxnStep::Forget(id)).await.map(drop)
    }

    /// Sends a step that does not execute the command, so that a failure is always retryable.
    async fn step(&self, partition: u32, step: TxnStep) -> Result<Answer, CommandError> {
        self.call(partition, Request::Txn(step)).await.map_err(CommandError::into_retryable)
    }
}

/// A partition that has answered `BUSY` confirms nothing until its script ends.
const BUSY_RESOLVE_TIMEOUT: Duration = Duration::from_millis(200);
const LOCK_TIMEOUT: Duration = Duration::from_secs(1);
