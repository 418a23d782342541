//! [`PartitionClient`] sends one connection's batches to partition leaders and retries until their outcome
//! is known.

mod batcher;
mod cross_partition;
mod direct_writes;
mod durability;
mod moving;
mod transfer;

pub(crate) use batcher::Batcher;
pub(crate) use direct_writes::Commits;

use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use synod_base::{Encoder, GroupId, Wire};
use synod_resp::commands::{self, Spec};
use synod_resp::partition::{Answer, BUSY, Batch, Call, Executed, Mode, Request, Ticket, TxnId};
use synod_resp::{Reply, slot};
use synod_tables::{Table, TableError};
use tokio::time::{Instant, sleep, timeout_at};

use crate::RedisService;
use crate::running_scripts::RunningScript;

/// No retry starts after this time. It covers two elections and is below go-redis's timeout of five
/// seconds.
pub(crate) const RETRY_TIMEOUT: Duration = Duration::from_secs(4);

#[derive(Clone)]
pub(crate) struct PartitionClient {
    pub service: Arc<RedisService>,
    pub table: Arc<Table>,
    pub lane: u32,
}

/// Why a command produced no regular reply.
#[derive(Clone, Debug)]
pub(crate) enum CommandError {
    /// Definitely not executed. Clients retry automatically, so there must be no doubt.
    NotExecuted(String),
    Unknown(String),
    /// An error reply caused by the client's request.
    Refused(Bytes),
}

/// The transaction whose lock blocks a command, and when it was first seen.
pub(crate) struct LockWait {
    started_at: Instant,
    holder: Option<(TxnId, Instant)>,
}

impl PartitionClient {
    /// Creates the Redis table if it does not exist.
    pub async fn new(service: &Arc<RedisService>, lane: u32) -> Result<Self, CommandError> {
        let table = match service.last_table() {
            Some(table) => table,
            None => {
                Box::pin(get_or_create_table(service)).await.map_err(TableError::into_retryable)?
            }
        };
        Ok(PartitionClient { service: service.clone(), table, lane })
    }

    pub fn with_table(&self, table: Arc<Table>) -> Self {
        PartitionClient { table, ..self.clone() }
    }

    pub fn partitions(&self) -> u32 {
        self.table.partitions.len() as u32
    }

    pub fn partition_of(&self, name: &[u8]) -> u32 {
        slot::partition_of(name, self.partitions())
    }

    pub fn ticket(&self) -> Ticket {
        Ticket { lane: self.lane, number: self.service.next_number() }
    }

    pub async fn call(&self, partition: u32, request: Request) -> Result<Answer, CommandError> {
        let (call, started_at) =
            (Call { partition, partitions: self.partitions(), request }, Instant::now());
        match self.serve(partition, call.to_bytes()).await {
            Err(TableError::Unknown(_)) => Box::pin(self.retry_call(call, started_at)).await,
            other => check_answer(other?),
        }
    }

    /// Retries after an unknown outcome. Must finish before clients time out, because they then resend the
    /// command.
    async fn retry_call(
        &self,
        mut call: Call,
        started_at: Instant,
    ) -> Result<Answer, CommandError> {
        if let Request::Run(batch) = &mut call.request {
            batch.is_retry = true;
        }
        let encoded = call.to_bytes();
        let tries = async {
            loop {
                sleep(MIN_BACKOFF).await;
                match self.serve(call.partition, encoded.clone()).await {
                    Ok(answer) => return check_answer(answer),
                    Err(TableError::Unknown(_)) => {}
                    Err(error) => return Err(CommandError::from(error).into_unknown()),
                }
            }
        };
        let until = (started_at + RETRY_TIMEOUT).max(Instant::now() + MIN_RECEIPT_TIMEOUT);
        let timed_out = |_| CommandError::Unknown("the partition leader did not respond".into());
        timeout_at(until + transfer::transfer_time(&encoded), tries).await.map_err(timed_out)?
    }

    /// Sends the batch with its current ticket and fetches all of its replies.
    pub async fn send(&self, partition: u32, batch: &mut Batch) -> Result<Answer, CommandError> {
        let answer = self.send_batch(partition, batch, Instant::now()).await?;
        self.complete_replies(partition, batch.ticket, answer).await
    }

    /// Returns only the first part of long replies.
    async fn send_batch(
        &self,
        partition: u32,
        batch: &mut Batch,
        started_at: Instant,
    ) -> Result<Answer, CommandError> {
        match self.serve(partition, self.encode(partition, batch)).await {
            Err(TableError::Unknown(_)) => {
                Box::pin(self.retry_batch(partition, batch, started_at)).await
            }
            other => check_answer(other?),
        }
    }

    async fn send_with_new_ticket(
        &self,
        partition: u32,
        batch: &mut Batch,
        started_at: Instant,
    ) -> Result<Answer, CommandError> {
        (batch.ticket, batch.is_retry) = (self.ticket(), false);
        self.send_batch(partition, batch, started_at).await
    }

    async fn retry_batch(
        &self,
        partition: u32,
        batch: &mut Batch,
        started_at: Instant,
    ) -> Result<Answer, CommandError> {
        batch.is_retry = true;
        let (partitions, request) = (self.partitions(), Request::Run(batch.clone()));
        self.retry_call(Call { partition, partitions, request }, started_at).await
    }

    fn encode(&self, partition: u32, batch: &mut Batch) -> Bytes {
        let bytes: usize = batch.commands.iter().flatten().map(|word| word.len() + 5).sum();
        let mut out = Encoder::with_capacity(256 + bytes);
        self.with_call(partition, batch, |call| call.put(&mut out));
        out.into_bytes()
    }

    /// Runs reads without a call, if the partition's leader can answer at once.
    pub async fn read_directly(&self, partition: u32, batch: &mut Batch) -> Option<Executed> {
        let (router, group) = (&self.service.router, self.group(partition));
        let local = self.with_call(partition, batch, |call| router.read_directly(group, call));
        let replies = match local {
            Some(replies) => Bytes::from(replies),
            None => {
                self.with_call(partition, batch, |call| router.read_with_peer(group, call))?.await?
            }
        };
        Some(Executed { count: batch.commands.len() as u32, replies, ..Executed::default() })
    }

    fn with_call<T>(&self, partition: u32, batch: &mut Batch, run: impl FnOnce(&Call) -> T) -> T {
        let call = Call {
            partition,
            partitions: self.partitions(),
            request: Request::Run(std::mem::take(batch)),
        };
        let result = run(&call);
        if let Request::Run(lent) = call.request {
            *batch = lent;
        }
        result
    }

    pub fn group(&self, partition: u32) -> GroupId {
        self.table.partitions[partition as usize].group
    }

    /// Sends one frame to the partition's leader. The search for it counts from `started_at`, if given.
    fn call_leader(
        &self,
        started_at: Option<Instant>,
        partition: u32,
        call: Bytes,
    ) -> impl Future<Output = Result<Bytes, TableError>> {
        self.service.router.serve_in(&self.table.name, started_at, self.group(partition), call)
    }

    /// Fetches the remaining replies of a partial answer.
    async fn complete_replies(
        &self,
        partition: u32,
        ticket: Ticket,
        answer: Answer,
    ) -> Result<Answer, CommandError> {
        match answer {
            Answer::Executed(executed) if executed.has_more => {
                Box::pin(self.fetch_rest(partition, ticket, executed)).await
            }
            Answer::Forgotten => Err(CommandError::reply_lost()),
            whole => Ok(whole),
        }
    }

    async fn fetch_rest(
        &self,
        partition: u32,
        ticket: Ticket,
        mut executed: Executed,
    ) -> Result<Answer, CommandError> {
        let mut all = std::mem::take(&mut executed.replies).to_vec();
        while executed.has_more {
            let more =
                Box::pin(self.call(partition, Request::More { ticket, from: all.len() as u64 }));
            let Ok(Answer::Executed(part)) = more.await else {
                return Err(CommandError::reply_lost());
            };
            all.extend_from_slice(&part.replies);
            executed.has_more = part.has_more;
        }
        executed.replies = all.into();
        Ok(Answer::Executed(executed))
    }

    /// Runs the batch under a new ticket. Waits for locks, and switches to a cross-partition transaction if
    /// the first command needs one.
    pub async fn run(&self, partition: u32, batch: &mut Batch) -> Result<Answer, CommandError> {
        let started_at = Instant::now();
        let _script = self.note_script(partition, batch);
        let answer = self.send_with_new_ticket(partition, batch, started_at).await?;
        self.handle_answer(partition, batch, answer, started_at).await
    }

    fn note_script(&self, partition: u32, batch: &Batch) -> Option<RunningScript<'_>> {
        batch.has_script().then(|| self.service.scripts.add(self.group(partition)))
    }

    /// Continues [`PartitionClient::run`] after the first answer. Reads whose replies were lost run again.
    async fn handle_answer(
        &self,
        partition: u32,
        batch: &mut Batch,
        mut answer: Answer,
        mut started_at: Instant,
    ) -> Result<Answer, CommandError> {
        let (mut lock_wait, mut turn) = (None, None);
        loop {
            let is_long_read = matches!(&answer, Answer::Executed(executed)
                if executed.has_more && was_read_only(batch, executed));
            match self.complete_replies(partition, batch.ticket, answer).await {
                // The leader has already waited for the holder.
                Ok(Answer::Locked(holder))
                    if batch.lists_keys() && started_at.elapsed() < RETRY_TIMEOUT =>
                {
                    Box::pin(self.resolve(holder, vec![partition])).await?;
                }
                Ok(Answer::Locked(holder)) => {
                    let lock_wait = lock_wait.get_or_insert_with(LockWait::new);
                    Box::pin(self.wait_for_lock(partition, holder, lock_wait)).await?;
                }
                Ok(Answer::NeedsKey(key)) => {
                    return Box::pin(self.run_cross_partition(batch, vec![key])).await;
                }
                Err(_) if is_long_read && turn.is_none() => {
                    turn = Some(Box::pin(self.service.repeated_reads.acquire()).await);
                    started_at = Instant::now();
                }
                Err(_) if is_long_read && started_at.elapsed() < RETRY_TIMEOUT => {}
                other => return other,
            }
            answer = Box::pin(self.send_with_new_ticket(partition, batch, started_at)).await?;
        }
    }

    /// The partition that owns all of these keys, if there is one. Partition 0 for no keys.
    pub fn common_partition<'a>(&self, names: impl Iterator<Item = &'a Bytes>) -> Option<u32> {
        let mut partitions = names.map(|name| self.partition_of(name));
        let first = partitions.next().unwrap_or(0);
        partitions.all(|partition| partition == first).then_some(first)
    }
}

/// Whether all executed commands of the batch were reads.
fn was_read_only(batch: &Batch, executed: &Executed) -> bool {
    let count =
        if batch.mode == Mode::Each { executed.count as usize } else { batch.commands.len() };
    let reads = |words: &Vec<Bytes>| commands::find(words).is_ok_and(Spec::only_reads);
    batch.commands.iter().take(count).all(reads)
}

fn check_answer(answer: Answer) -> Result<Answer, CommandError> {
    if let Answer::Refused(words) = answer { Err(CommandError::Refused(words)) } else { Ok(answer) }
}

async fn get_or_create_table(service: &RedisService) -> Result<Arc<Table>, TableError> {
    let started_at = Instant::now();
    loop {
        let error = match service.table().await {
            Err(missing @ TableError::NoSuchTable(_)) => {
                service.router.create_keyspace(service.table_name()).await.err().unwrap_or(missing)
            }
            Err(error @ TableError::Unavailable(_)) => error,
            other => return other,
        };
        let is_refused = matches!(
            error,
            TableError::NoRoom | TableError::QuotaExceeded(_) | TableError::Forbidden(_)
        );
        if is_refused || started_at.elapsed() > RETRY_TIMEOUT {
            return Err(error);
        }
        sleep(MIN_BACKOFF + started_at.elapsed() / 4).await;
    }
}

impl LockWait {
    pub fn new() -> Self {
        LockWait { started_at: Instant::now(), holder: None }
    }
}

impl CommandError {
    pub fn unexpected() -> Self {
        CommandError::Unknown("the response does not match the request".into())
    }

    pub fn is_busy(&self) -> bool {
        matches!(self, CommandError::Refused(words) if words == BUSY)
    }

    fn reply_lost() -> Self {
        CommandError::Unknown("the reply was lost in a leader change".into())
    }

    /// Reclassifies the error when an earlier attempt may have been executed.
    pub fn into_unknown(self) -> Self {
        match self {
            CommandError::NotExecuted(why) | CommandError::Unknown(why) => {
                CommandError::Unknown(why)
            }
            CommandError::Refused(words) => {
                CommandError::Unknown(String::from_utf8_lossy(&words).into())
            }
        }
    }

    /// Reclassifies the error of an operation without side effects, which is always safe to retry.
    pub fn into_retryable(self) -> Self {
        if let CommandError::Unknown(why) = self { CommandError::NotExecuted(why) } else { self }
    }
}

impl From<TableError> for CommandError {
    fn from(error: TableError) -> Self {
        match error {
            TableError::Unknown(why) => CommandError::Unknown(why),
            TableError::Unavailable(why) => CommandError::NotExecuted(why),
            TableError::NoRoom | TableError::QuotaExceeded(_) => format!("OOM {error}").into(),
            TableError::Invalid(why) | TableError::Forbidden(why) => format!("ERR {why}").into(),
            other => CommandError::NotExecuted(other.to_string()),
        }
    }
}

impl From<String> for CommandError {
    fn from(words: String) -> Self {
        CommandError::Refused(words.into())
    }
}

impl From<&'static str> for CommandError {
    fn from(words: &'static str) -> Self {
        CommandError::Refused(words.into())
    }
}

impl From<CommandError> for Reply {
    fn from(error: CommandError) -> Self {
        match error {
            CommandError::NotExecuted(why) => {
                Reply::error(format!("TRYAGAIN the command was not executed: {why}"))
            }
            CommandError::Unknown(why) => {
                Reply::error(format!("UNKNOWN the command may have been executed: {why}"))
            }
            CommandError::Refused(words) => Reply::Error(words),
        }
    }
}

/// The time left for fetching a receipt when the first attempt has used up `RETRY_TIMEOUT`.
const MIN_RECEIPT_TIMEOUT: Duration = Duration::from_millis(500);
const MIN_BACKOFF: Duration = Duration::from_millis(2);
