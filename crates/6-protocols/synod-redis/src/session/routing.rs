//! Routes key commands to their partitions. A pipeline takes effect in order: consecutive commands for one
//! partition form a batch, and each batch waits for the previous one.

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use synod_base::FormatVersion;
use synod_base::memory::{LARGE_BYTES, Reservation};
use synod_resp::commands::{SCRIPT, Spec, WRITE};
use synod_resp::partition::{Answer, Executed, MAX_EVAL_SCRIPTS, Mode};
use synod_resp::{Reply, number, slot};
use tokio::time::Instant;

use super::{PendingWrites, Session, Words};
use crate::latency::abbreviate;
use crate::partition_client::{CommandError, PartitionClient};
use crate::{Access, RedisMode};

impl Session<'_> {
    pub(super) async fn flush_pipeline(&mut self, mut started_at: Instant) {
        if self.pipeline.0.is_empty() {
            return;
        } else if self.tracking.is_some() {
            Box::pin(self.track_reads()).await;
        }
        let (mut all_specs, mut all) = std::mem::take(&mut self.pipeline);
        let (mut specs, mut failed) = (&all_specs[..], None);
        let mut granted = None;
        while !all.is_empty() {
            let mut count = 1;
            // Once a batch has found no leader, fail the rest rather than let each time out.
            let done = match failed.clone() {
                Some(error) => Err(error),
                None => self.send_next_batch(specs, &mut all, &mut count).await,
            };
            let (from, reserved) = (self.connection.output.len(), granted.take());
            match done {
                Ok(executed)
                    if executed.replies.len() > LARGE_BYTES
                        && !self.keeps(specs, &executed, reserved.is_some()) =>
                {
                    // The reads run again when there is memory for their replies.
                    granted = Box::pin(self.wait_for_memory(executed)).await;
                    if granted.is_none() {
                        self.is_closing = true;
                        return;
                    }
                    continue;
                }
                Ok(executed) => {
                    count = (executed.count as usize).clamp(1, count);
                    self.connection.append(executed.replies);
                }
                Err(error @ CommandError::Refused(_)) => {
                    count = 1;
                    self.write_reply(&error.into());
                }
                Err(error) => {
                    // Some clients send a whole pipeline again for one `TRYAGAIN`.
                    let reads = specs[..count].iter().all(|spec| spec.only_reads());
                    let reported = if reads { error.into_retryable() } else { error };
                    (0..count).for_each(|_| self.write_reply(&self.error_reply(reported.clone())));
                    failed = Some(reported);
                }
            }
            drop(reserved);
            let replies = &self.connection.output[from..];
            if matches!(self.access, Access::Some(_)) && specs.iter().any(|spec| spec.is(SCRIPT)) {
                self.log_denials(&specs[..count], replies);
            }
            let micros = super::stats::count(&self.service, &specs[..count], replies, started_at);
            self.record_if_slow(
                micros,
                specs[..count].iter().zip(&all).map(|(spec, words)| abbreviate(spec, words)),
            );
            all.drain(..count);
            specs = &specs[count..];
            if all.is_empty() {
                break;
            } else if self.connection.is_output_full() && !Box::pin(self.drain_output()).await {
                self.is_closing = true;
                return;
            }
            started_at = Instant::now();
        }
        all_specs.clear();
        self.pipeline = (all_specs, all);
        if self.pending_writes != PendingWrites::None {
            Box::pin(self.announce_writes()).await;
        }
    }

    /// Whether large replies stay in memory. Those of writes must, and a connection with counted input
    /// cannot wait.
    fn keeps(&mut self, specs: &[&'static Spec], executed: &Executed, has_waited: bool) -> bool {
        let only_reads =
            specs.iter().take(executed.count.max(1) as usize).all(|spec| spec.only_reads());
        let bytes = self.connection.output.len() + executed.replies.len();
        let memory = &mut self.connection.memory;
        memory.try_grow_output(bytes, has_waited) || !only_reads || memory.holds_input()
    }

    /// Drops the replies, and waits for as much memory. `None` if the connection ends.
    async fn wait_for_memory(&mut self, executed: Executed) -> Option<Reservation> {
        let bytes = executed.replies.len();
        drop(executed);
        let mut reserved = tokio::select! {
            biased;
            reserved = self.connection.reserve_reply(bytes) => reserved.ok()?,
            () = self.client.killed() => return None,
        };
        reserved.set_waits_for_client(false);
        Some(reserved)
    }

    async fn drain_output(&mut self) -> bool {
        while self.connection.is_output_full() && !self.client.state().is_killed {
            tokio::select! {
                biased;
                done = self.connection.exchange() => if done.is_err() { break },
                () = self.client.notify.notified() => {}
            }
        }
        !self.connection.is_output_full()
    }

    /// Sends the longest prefix of `all` that belongs to one partition, and sets `count` to its length.
    async fn send_next_batch(
        &mut self,
        specs: &[&'static Spec],
        all: &mut Vec<Words>,
        count: &mut usize,
    ) -> Result<Executed, CommandError> {
        self.connection.memory.set_waits_for_client(false);
        let partition_client = self.partition_client().await?;
        let mut partition = Some(0);
        let mut length = all.len();
        if partition_client.partitions() > 1 {
            // In cluster mode, a node loads functions only into its own partitions.
            let needs_functions = |spec: &Spec, words: &Words| {
                let is_function =
                    spec.name.starts_with("fcall") || spec.name.starts_with("function|");
                is_function && spec.keys_in(words).next().is_none()
            };
            let own = match specs.iter().zip(&*all).any(|(s, w)| needs_functions(s, w)) {
                true => Box::pin(self.own_partitions(&partition_client)).await?.first().copied(),
                false => None,
            };
            let mut partitions = specs.iter().zip(&*all).map(|(s, w)| {
                own.filter(|_| needs_functions(s, w))
                    .or_else(|| partition_client.common_partition(s.keys_in(w)))
            });
            partition = partitions.next().flatten();
            length = 1 + partitions.take_while(|next| next.is_some() && *next == partition).count();
            Box::pin(self.broadcast_scripts(&partition_client, &all[..length])).await?;
        }
        if self.is_redirected && partition.is_some() {
            let key = specs[0].keys_in(&all[0]).next().cloned();
            Box::pin(self.redirect(&partition_client, key)).await?;
        }
        if specs[0].name == "publish" {
            // The reply must not count clients that have just unsubscribed on this node.
            Box::pin(self.service.subscriptions.wait_synced(None)).await;
        }
        *count = length;
        let mut behind = all.split_off(length);
        let mut batch = self.batch(Mode::Each, std::mem::take(all));
        if self.service.team.is_some() {
            Box::pin(self.apply_team_quota(&mut batch)).await;
        }
        let is_short_read =
            length <= MAX_DIRECT_READS && specs[..length].iter().all(|spec| spec.only_reads());
        let direct = match partition.filter(|_| is_short_read) {
            Some(partition) => partition_client.read_directly(partition, &mut batch).await,
            None => None,
        };
        let mut answer = match (direct, partition) {
            (Some(executed), _) => {
                // A long pipeline over many partitions must let the other tasks of this thread run.
                tokio::task::coop::consume_budget().await;
                Ok(Answer::Executed(executed))
            }
            (None, Some(partition)) => partition_client.run_batched(partition, &mut batch).await,
            (None, None) => {
                Box::pin(partition_client.run_cross_partition(&batch, Vec::new())).await
            }
        };
        if matches!(answer, Ok(Answer::Paused)) {
            answer =
                Box::pin(self.resume(&partition_client, partition, &mut batch, Answer::Paused))
                    .await;
        }
        if let (Some(partition), Ok(answer), false) = (partition, &answer, is_short_read) {
            self.note_uncommitted(&partition_client, partition, answer);
        }
        *all = batch.commands;
        all.append(&mut behind);
        expect_executed(answer?)
    }

    pub(super) async fn run_single(
        &mut self,
        spec: &'static Spec,
        words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        out.extend_from_slice(
            &self.send_next_batch(&[spec], &mut vec![words], &mut 1).await?.replies,
        );
        Ok(())
    }

    /// Loads `EVAL` scripts into all partitions: clients assume that a script is cached, whatever its keys
    /// were.
    pub(super) async fn broadcast_scripts(
        &mut self,
        partition_client: &PartitionClient,
        all: &[Words],
    ) -> Result<(), CommandError> {
        for words in all {
            if partition_client.partitions() > 1
                && super::is(&words[0], "eval")
                && !self.loaded_scripts.contains(&words[1])
            {
                let may_evict = self.service.router.has_format(FormatVersion::V5).await;
                let mode = if may_evict { Mode::LoadForEval } else { Mode::Each };
                let load = vec!["script".into(), "load".into(), words[1].clone()];
                self.broadcast(
                    partition_client,
                    &Vec::from_iter(0..partition_client.partitions()),
                    mode,
                    load,
                )
                .await
                .map_err(CommandError::into_retryable)?;
                if self.loaded_scripts.len() >= MAX_EVAL_SCRIPTS
                    || self.loaded_scripts.iter().map(Bytes::len).sum::<usize>()
                        > MAX_LOADED_SCRIPT_BYTES
                {
                    self.loaded_scripts.clear();
                }
                self.loaded_scripts.insert(Bytes::copy_from_slice(&words[1]));
            }
        }
        Ok(())
    }

    /// Whether a script of this node's clients is past the threshold in a partition of these commands, or
    /// in any if they have no keys.
    pub(super) async fn is_busy(&mut self, commands: &[(&Spec, &Words)]) -> bool {
        let service = &self.service;
        let wants = |group| {
            let Some(table) = service.last_table() else { return false };
            let all = &table.partitions;
            let mut keys = commands.iter().flat_map(|(spec, words)| spec.keys_in(words)).peekable();
            keys.peek().is_none()
                || keys.any(|key| {
                    all[slot::partition_of(key, all.len() as u32) as usize].group == group
                })
        };
        service.scripts.is_busy(&service.router, service.table_name(), wants).await
    }

    /// `SCRIPT KILL` and `FUNCTION KILL`. A script's writes are rolled back, so any script can be killed.
    pub(super) async fn kill_scripts(&mut self, out: &mut Vec<u8>) -> Result<(), CommandError> {
        let table = self.partition_client().await?.table;
        let router = &self.service.router;
        let requests = table
            .partitions
            .iter()
            .map(|partition| router.interrupt_in(&table.name, partition.group));
        let results = join_all(Vec::from_iter(requests)).await;
        if !results.iter().any(|result| matches!(result, Ok(true))) {
            results.into_iter().try_for_each(|result| result.map(drop))?;
            return Err("NOTBUSY No scripts in execution right now.".into());
        }
        Reply::OK.encode(self.protocol, out);
        Ok(())
    }

    /// Not atomic: each partition runs the command independently.
    pub(super) async fn run_on_all_partitions(
        &mut self,
        spec: &Spec,
        words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        if spec.name == "swapdb" && self.mode == RedisMode::Cluster {
            return Err(CommandError::Refused("ERR SWAPDB is not allowed in cluster mode".into()));
        }
        let partition_client = self.partition_client().await?;
        if partition_client.partitions() == 1 {
            let mut batch = self.batch(Mode::Each, vec![words]);
            out.extend_from_slice(
                &expect_executed(self.run_in(&partition_client, 0, &mut batch).await?)?.replies,
            );
            return Ok(());
        } else if spec.name == "scan" {
            return self.scan(&partition_client, words, out).await;
        }
        let partitions = match spec.name {
            // Loading twice is harmless, and any partition may be asked to run the script.
            "script|load" => (0..partition_client.partitions()).collect(),
            _ => self.own_partitions(&partition_client).await?,
        };
        let classify =
            if spec.is(WRITE) { CommandError::into_unknown } else { CommandError::into_retryable };
        let mut replies = self
            .broadcast(&partition_client, &partitions, Mode::Each, words)
            .await
            .map_err(classify)?;
        // `RANDOMKEY` uses the first non-nil reply, so vary the order.
        replies.rotate_left(
            (self.service.traffic.commands.load(super::Relaxed) % partitions.len() as u64) as usize,
        );
        let joined = replies.into_iter().reduce(|a, b| merge_replies(spec, a, b));
        joined.unwrap_or(Reply::Nil).encode(self.protocol, out);
        Ok(())
    }

    /// One page. A partition that was begun is finished even if its master has changed.
    async fn scan(
        &mut self,
        partition_client: &PartitionClient,
        mut words: Words,
        out: &mut Vec<u8>,
    ) -> Result<(), CommandError> {
        let cursor = number::int(&words[1]).map(|cursor| cursor as u64);
        let mut partition =
            (cursor.unwrap_or(0) >> slot::CURSOR_BITS) as u32 % partition_client.partitions();
        if cursor == Some(u64::from(partition) << slot::CURSOR_BITS) {
            let own = self.own_partitions(partition_client).await?;
            let Some(next) = own.into_iter().find(|own| *own >= partition) else {
                Reply::Array(vec!["0".into(), Reply::Array(vec![])]).encode(self.protocol, out);
                return Ok(());
            };
            partition = next;
            words[1] = (u64::from(partition) << slot::CURSOR_BITS).to_string().into();
        }
        let mut batch = self.batch(Mode::Each, vec![words]);
        out.extend_from_slice(
            &expect_executed(self.run_in(partition_client, partition, &mut batch).await?)?.replies,
        );
        Ok(())
    }

    async fn broadcast(
        &mut self,
        partition_client: &PartitionClient,
        partitions: &[u32],
        mode: Mode,
        words: Words,
    ) -> Result<Vec<Reply>, CommandError> {
        let batch = &self.batch(mode, vec![words]);
        let request =
            |partition| async move { partition_client.run(partition, &mut batch.clone()).await };
        let answers = try_join_all(Vec::from_iter(partitions.iter().copied().map(request))).await?;
        let mut all = Vec::new();
        for (index, answer) in answers.into_iter().enumerate() {
            let answer = self
                .resume(partition_client, Some(partitions[index]), &mut batch.clone(), answer)
                .await?;
            let replies = expect_executed(answer)?.replies;
            all.push(
                Reply::decode(&replies).ok().flatten().ok_or_else(CommandError::unexpected)?.0,
            );
        }
        Ok(all)
    }
}

fn merge_replies(spec: &Spec, a: Reply, b: Reply) -> Reply {
    match (a, b) {
        (Reply::Nil, one) | (_, one @ Reply::Error(_)) => one,
        (Reply::Int(a), Reply::Int(b)) if spec.name == "dbsize" => Reply::Int(a + b),
        (Reply::Int(a), Reply::Int(b)) => Reply::Int(a.min(b)),
        (Reply::Array(mut a), Reply::Array(b)) if spec.name == "keys" => {
            a.extend(b);
            Reply::Array(a)
        }
        (Reply::Array(a), Reply::Array(b)) => {
            Reply::array(a.into_iter().zip(b).map(|(a, b)| merge_replies(spec, a, b)))
        }
        (first, _) => first,
    }
}

pub(super) fn expect_executed(answer: Answer) -> Result<Executed, CommandError> {
    if let Answer::Executed(executed) = answer {
        Ok(executed)
    } else {
        Err(CommandError::unexpected())
    }
}

/// A longer batch gains little from a direct read, and loses more if that fails.
const MAX_DIRECT_READS: usize = 32;

const MAX_LOADED_SCRIPT_BYTES: usize = 1024 * 1024;
