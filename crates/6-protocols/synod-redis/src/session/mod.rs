//! [`Session`]: one connection. Consecutive key commands are pipelined; any other command waits for their
//! replies.

mod access;
mod audit;
mod blocking;
mod clients;
mod cluster;
mod config;
mod connection;
mod info;
mod info_sections;
mod introspection;
mod latency;
mod local;
mod memory;
mod memory_stats;
mod monitor;
mod moving;
mod pause;
mod pubsub;
mod rdb_transfer;
mod routing;
mod sentinel;
mod sites;
mod stats;
mod subscribe;
mod team;
mod tracking;
mod transaction;
mod wait;

pub(crate) use sentinel::SentinelState;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_base::MemoryBudget;
use synod_resp::commands::{self, ALL_PARTITIONS, BLOCKS, LOCAL, SCRIPT, Spec};
use synod_resp::limits::{MAX_CALL_BYTES, MAX_COMMAND_BYTES, MAX_KEY_BYTES};
use synod_resp::partition::{BUSY, Batch, Mode, Topic, Watched};
use synod_resp::{Parser, Protocol, ProtocolError, Reply};
use tokio::time::{Instant, timeout, timeout_at};

use crate::client::Client;
use crate::latency::abbreviate;
use crate::partition_client::{CommandError, PartitionClient};
use crate::{Access, Host, RedisMode, RedisService, locked};
use connection::{Connection, Stream};
use tracking::{PendingWrites, TrackingState};
use transaction::Transaction;

type Words = Vec<Bytes>;
type Command = (&'static Spec, Words);

pub(crate) struct Session<'a> {
    /// That of the client's team, or else `shared_service`.
    service: Arc<RedisService>,
    shared_service: Arc<RedisService>,
    client: Arc<Client>,
    lane: u32,
    host: Box<dyn Host>,
    connection: Connection<'a>,
    parser: Parser,
    access: Access,
    protocol: Protocol,
    db: u32,
    pipeline: (Vec<&'static Spec>, Vec<Words>),
    transaction: Option<Transaction>,
    watched: Vec<Watched>,
    tracking: Option<Box<TrackingState>>,
    pending_writes: PendingWrites,
    uncommitted: Vec<wait::Uncommitted>,
    topics: subscribe::Topics,
    /// Set by `CLIENT REPLY`; `u64::MAX` for `OFF`.
    replies_to_skip: u64,
    /// The node's mode, unless the client has named itself as one that is served as standalone.
    mode: RedisMode,
    /// Whether it gets `MOVED` for the keys of other masters.
    is_redirected: bool,
    /// Scripts that this session has loaded into all partitions.
    loaded_scripts: BTreeSet<Bytes>,
    is_no_touch: bool,
    is_monitor: bool,
    is_closing: bool,
}

impl<'a> Session<'a> {
    pub fn new(
        service: Arc<RedisService>,
        client: Arc<Client>,
        lane: u32,
        host: Box<dyn Host>,
        stream: &'a mut dyn Stream,
        account: &MemoryBudget,
    ) -> Self {
        client.state().user = host.user();
        client.state().listener = host.listener();
        let (mode, traffic) = (host.mode(), service.traffic.clone());
        Session {
            shared_service: service.clone(),
            service,
            client,
            lane,
            host,
            connection: Connection::new(stream, traffic, account),
            parser: Parser::default(),
            access: Access::Unauthenticated,
            protocol: Protocol::Resp2,
            db: 0,
            pipeline: Default::default(),
            transaction: None,
            watched: Vec::new(),
            tracking: None,
            pending_writes: PendingWrites::None,
            uncommitted: Vec::new(),
            topics: Default::default(),
            replies_to_skip: 0,
            mode,
            is_redirected: mode == RedisMode::Cluster,
            loaded_scripts: BTreeSet::new(),
            is_no_touch: false,
            is_monitor: false,
            is_closing: false,
        }
    }

    pub async fn run(mut self) {
        // A certificate or the listener may have named the user.
        if self.host.team().is_some()
            && let Err(error) = Box::pin(self.follow_login()).await
        {
            self.write_reply(&error.into());
        }
        let mut login_deadline = None;
        loop {
            if self.service.tracking.is_active() {
                // Invalidations that are already known go before the replies to new commands.
                self.process_messages();
            }
            self.process_commands().await;
            let awaits_new_master = self.awaits_new_master();
            if awaits_new_master {
                Box::pin(self.check_master()).await;
            }
            self.process_messages();
            if self.is_closing || (self.connection.is_eof && !self.connection.is_output_full()) {
                break;
            }
            let exchange = async {
                tokio::select! {
                    biased;
                    done = self.connection.exchange() => done.is_ok(),
                    () = self.client.notify.notified() => true,
                }
            };
            let is_open = if self.access == Access::Unauthenticated {
                let by = *login_deadline.get_or_insert_with(|| Instant::now() + LOGIN_TIMEOUT);
                Box::pin(timeout_at(by, exchange)).await == Ok(true)
                    && !self.connection.is_output_full()
            } else {
                login_deadline = None;
                match awaits_new_master {
                    true => {
                        Box::pin(timeout(sentinel::CHECK_INTERVAL, exchange)).await.unwrap_or(true)
                    }
                    false => exchange.await,
                }
            };
            if !is_open {
                return;
            }
        }
        self.end();
        drop(timeout(CLOSE_TIMEOUT, self.connection.close()).await);
    }

    async fn process_commands(&mut self) {
        self.refresh_access();
        self.connection.memory.set_waits_for_client(false);
        let (mut bytes, mut last) = (0, None);
        while !self.is_closing && !self.connection.is_output_full() {
            let words = match self
                .parser
                .next(&mut self.connection.input, self.access == Access::Unauthenticated)
            {
                Ok(Some(words)) => words,
                Ok(None) => break,
                Err(error) => {
                    self.is_closing = error != ProtocolError::TooLarge;
                    Box::pin(self.refuse(None, error.into())).await;
                    continue;
                }
            };
            self.service.traffic.commands.fetch_add(1, Relaxed);
            let spec = match self.admit(&words) {
                Ok(spec) => spec,
                Err(_) if self.is_closing => break,
                Err(error) => {
                    Box::pin(self.refuse(commands::find(&words).ok(), error)).await;
                    continue;
                }
            };
            last = Some(spec);
            self.feed_monitors(spec, &words);
            let is_plain = !spec.is(LOCAL | BLOCKS | ALL_PARTITIONS)
                && !self.is_local_pubsub(spec)
                && !is_kill(spec);
            if is_plain && self.transaction.is_none() && self.replies_to_skip == 0 {
                let size = size_of_words(&words);
                if size > BATCH_BYTES {
                    // If it exceeds a limit, it must fail alone.
                    Box::pin(self.flush_pipeline(Instant::now())).await;
                }
                if self.service.tracking.is_active() {
                    self.note_for_tracking(spec, &words);
                }
                bytes += size;
                self.pipeline.0.push(spec);
                self.pipeline.1.push(words);
                if bytes > BATCH_BYTES || self.pipeline.0.len() >= BATCH_COMMANDS {
                    bytes = 0;
                    Box::pin(self.flush_pipeline(Instant::now())).await;
                }
            } else {
                Box::pin(self.process_single(spec, words)).await;
            }
        }
        if let Some(spec) = last {
            let now = Instant::now();
            self.client.state().last = Some((spec.name, now));
            self.flush_pipeline(now).await;
        }
        let queued_bytes =
            self.transaction.as_ref().map_or(0, |own| own.bytes.min(MAX_COMMAND_BYTES));
        let Connection { memory, input, .. } = &mut self.connection;
        memory.parsed_bytes = self.parser.held_bytes() + queued_bytes;
        memory.awaited_bytes = self.parser.awaited_bytes();
        if last.is_some() {
            memory.on_commands_done(input.len());
        }
    }

    /// Looks up the command and checks that this connection may run it now.
    fn admit(&mut self, words: &[Bytes]) -> Result<&'static Spec, Reply> {
        // A web page can make a browser send HTTP to any port.
        let is_http = || is(&words[0], "post") || is(&words[0], "host:");
        let spec = commands::find(words).inspect_err(|_| self.is_closing |= is_http())?;
        if size_of_words(words) > MAX_CALL_BYTES {
            check_large_command(spec, words)?;
        }
        let name = spec.name;
        if !matches!(self.access, Access::All) {
            self.authorize(spec, words)?;
        }
        if self.service.team.is_some() {
            team::check_command(spec)?;
        }
        if self.is_in_subscribed_mode()
            && !name.ends_with("subscribe")
            && !matches!(name, "ping" | "quit" | "reset")
        {
            let allowed =
                "only (P|S)SUBSCRIBE / (P|S)UNSUBSCRIBE / PING / QUIT / RESET are allowed";
            return Err(Reply::error(format!(
                "ERR Can't execute '{name}': {allowed} in this context"
            )));
        }
        Ok(spec)
    }

    async fn refuse(&mut self, spec: Option<&'static Spec>, error: Reply) {
        self.flush_pipeline(Instant::now()).await;
        self.transaction.iter_mut().for_each(|transaction| transaction.is_aborted = true);
        self.reset_caching();
        let from = self.connection.output.len();
        self.write_reply(&error);
        self.service.requests.add_one(None, true);
        locked(&self.service.stats).commands.on_error(&self.connection.output[from + 1..]);
        spec.iter().for_each(|spec| locked(&self.service.stats).commands.of(spec).rejected += 1);
        self.discard_reply(from);
    }

    async fn process_single(&mut self, spec: &'static Spec, words: Words) {
        self.flush_pipeline(Instant::now()).await;
        self.client.state().last = Some((spec.name, Instant::now()));
        let controls_transaction = matches!(spec.name, "exec" | "discard" | "quit" | "reset");
        let is_local = spec.is(LOCAL) || self.is_local_pubsub(spec);
        let is_queued = self.transaction.is_some() && !controls_transaction;
        if (is_queued || spec.name == "ping") && self.is_busy(&[(spec, &words)]).await {
            return self.refuse(Some(spec), Reply::error(BUSY)).await;
        }
        if self.service.tracking.is_active() {
            self.note_for_tracking(spec, &words);
            if self.transaction.is_none() || spec.name == "exec" {
                self.track_reads().await;
            }
        }
        let logged = (!is_queued && !spec.is(BLOCKS)).then(|| abbreviate(spec, &words));
        let change = audit::begin(spec, &words, self.db);
        let (mut reply, started_at) = (Vec::new(), Instant::now());
        let done = match &mut self.transaction {
            Some(transaction) if !controls_transaction => {
                transaction
                    .queue(spec, words, self.connection.memory.account())
                    .encode(self.protocol, &mut reply);
                Ok(())
            }
            _ if spec.name == "exec" => self.exec(&mut reply).await,
            _ if is_kill(spec) => self.kill_scripts(&mut reply).await,
            _ if is_local => self.run_local(spec, &words, &mut reply).await,
            _ if spec.is(BLOCKS) => self.block(spec, words, &mut reply).await,
            _ if spec.is(ALL_PARTITIONS) => {
                self.run_on_all_partitions(spec, words, &mut reply).await
            }
            _ => self.run_single(spec, words, &mut reply).await,
        };
        if let Err(CommandError::Refused(why)) = &done
            && spec.is(BLOCKS)
            && why.starts_with(b"NOPERM")
        {
            // The user lost the permission while the command waited.
            return self.refuse(Some(spec), Reply::Error(why.clone())).await;
        }
        if let Err(error) = done {
            reply.clear();
            self.error_reply(error).encode(self.protocol, &mut reply);
        }
        if let Some(change) = change {
            audit::finish(change, &reply);
        }
        let micros = stats::count(&self.service, &[spec], &reply, started_at);
        if logged.is_some() {
            self.record_if_slow(micros, logged.into_iter());
        }
        if self.pending_writes != PendingWrites::None && self.transaction.is_none() {
            self.announce_writes().await;
        }
        let from = self.connection.output.len();
        self.connection.append(reply.into());
        // Subscription confirmations are pushes, which `CLIENT REPLY` does not suppress.
        self.discard_reply(if spec.name.ends_with("subscribe") { usize::MAX } else { from });
        self.refresh_access();
    }

    /// Drops the output after offset `from` if `CLIENT REPLY` suppresses it.
    fn discard_reply(&mut self, from: usize) {
        if self.replies_to_skip > 0 {
            self.replies_to_skip -= 1;
            self.connection.output.truncate(from);
        }
    }

    fn write_reply(&mut self, reply: &Reply) {
        reply.encode(self.protocol, &mut self.connection.output);
    }

    fn error_reply(&self, error: CommandError) -> Reply {
        let is_unavailable = !matches!(error, CommandError::Refused(_));
        self.service.connections.unavailable.fetch_add(u64::from(is_unavailable), Relaxed);
        error.into()
    }

    async fn partition_client(&mut self) -> Result<PartitionClient, CommandError> {
        PartitionClient::new(&self.service, self.lane).await
    }

    fn batch(&self, mode: Mode, commands: Vec<Words>) -> Batch {
        let permissions = self.access.permissions();
        Batch {
            is_no_touch: self.is_no_touch,
            db: self.db,
            protocol: self.protocol,
            permissions,
            mode,
            commands,
            ..Batch::default()
        }
    }

    fn unsubscribe_all(&mut self) -> Vec<Topic> {
        let all = Vec::from_iter(std::mem::take(&mut self.topics).into_iter().flatten());
        all.iter().for_each(|topic| self.service.subscriptions.set(topic, &self.client, false));
        all
    }

    /// Removes all that other clients can see of this one. Its last replies may still be unsent.
    fn end(&mut self) {
        self.unsubscribe_all();
        self.set_monitor(false);
        self.stop_tracking();
        let mut state = self.client.state();
        (state.is_blocked, state.unblocked) = (false, None);
        self.client.has_ended.send_replace(true);
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.end();
        self.service.connections.unregister(&self.client, self.lane);
    }
}

/// Only data may be large. Names and patterns are processed on the event loop, or sent repeatedly.
#[cold]
fn check_large_command(spec: &Spec, words: &[Bytes]) -> Result<(), Reply> {
    let (what, limit) =
        if spec.is(LOCAL | BLOCKS | ALL_PARTITIONS) || spec.name.starts_with("pubsub|") {
            (spec.name, MAX_CALL_BYTES)
        } else if spec.keys_in(words).any(|key| key.len() > MAX_KEY_BYTES) {
            ("key name", MAX_KEY_BYTES)
        } else if spec.is(SCRIPT) && words[1].len() > MAX_CALL_BYTES {
            ("script", MAX_CALL_BYTES)
        } else {
            return Ok(());
        };
    Err(Reply::error(format!("ERR {what} exceeds the limit of {limit} bytes")))
}

/// These must not wait behind the script that they stop.
fn is_kill(spec: &Spec) -> bool {
    matches!(spec.name, "script|kill" | "function|kill")
}

fn is(word: &[u8], wanted: &str) -> bool {
    word.eq_ignore_ascii_case(wanted.as_bytes())
}

/// An upper bound on their encoded size in a batch, in bytes.
fn size_of_words(words: &[Bytes]) -> usize {
    words.iter().map(|word| word.len() + 5).sum()
}

fn int(word: &[u8]) -> Result<i64, CommandError> {
    Ok(synod_resp::number::int(word).ok_or("ERR value is not an integer or out of range")?)
}

const SYNTAX: &str = "ERR syntax error";

const BATCH_BYTES: usize = 256 * 1024;
const BATCH_COMMANDS: usize = 1024;

const LOGIN_TIMEOUT: Duration = Duration::from_secs(10);
const CLOSE_TIMEOUT: Duration = Duration::from_secs(2);
