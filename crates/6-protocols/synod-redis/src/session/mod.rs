//! [`Session`]: one connection. Commands for keys are gathered as long as they follow each other; any other
//! waits for their replies.

mod blocking;
mod clients;
mod cluster;
mod config;
mod data;
mod describing;
mod info;
mod link;
mod local;
mod monitor;
mod pubsub;
mod stats;
mod subscribing;
mod transaction;

use std::collections::BTreeSet;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use bytes::Bytes;
use synod_resp::commands::{self, BLOCKS, EVERYWHERE, LOCAL, Spec};
use synod_resp::partition::{Batch, Mode, Topic, Watched};
use synod_resp::{Parser, Protocol, ProtocolError, Reply};
use tokio::time::{Instant, timeout, timeout_at};

use crate::client::Client;
use crate::courier::{Courier, Trouble};
use crate::{Access, Front, Host, RedisMode, locked};
use link::{Link, Stream};
use transaction::Transaction;

type Words = Vec<Bytes>;
type Command = (&'static Spec, Words);

pub(crate) struct Session<'a> {
    front: Arc<Front>,
    client: Arc<Client>,
    lane: u32,
    host: Box<dyn Host>,
    link: Link<'a>,
    parser: Parser,
    access: Access,
    protocol: Protocol,
    db: u32,
    gathered: (Vec<&'static Spec>, Vec<Words>),
    transaction: Option<Transaction>,
    watched: Vec<Watched>,
    topics: subscribing::Topics,
    /// `CLIENT REPLY`: for so many commands nothing is said.
    silent: u64,
    /// The node's mode, unless the client has named itself as one that is served as standalone.
    mode: RedisMode,
    /// Whether it gets `MOVED` for the keys of other masters.
    is_redirected: bool,
    /// Scripts that it has brought to all partitions.
    spread: BTreeSet<Bytes>,
    is_monitor: bool,
    is_closing: bool,
}

impl<'a> Session<'a> {
    pub fn new(
        front: Arc<Front>,
        client: Arc<Client>,
        lane: u32,
        host: Box<dyn Host>,
        stream: &'a mut dyn Stream,
    ) -> Self {
        client.board().user = host.user();
        let mode = host.mode();
        Session {
            front,
            client,
            lane,
            host,
            link: Link::new(stream),
            parser: Parser::default(),
            access: Access::Stranger,
            protocol: Protocol::Resp2,
            db: 0,
            gathered: Default::default(),
            transaction: None,
            watched: Vec::new(),
            topics: Default::default(),
            silent: 0,
            mode,
            is_redirected: mode == RedisMode::Cluster,
            spread: BTreeSet::new(),
            is_monitor: false,
            is_closing: false,
        }
    }

    pub async fn run(mut self) {
        let mut login_by = None;
        loop {
            self.take_commands().await;
            self.take_messages();
            if self.is_closing || (self.link.is_over && !self.link.is_clogged()) {
                break;
            }
            let exchange = async {
                tokio::select! {
                    biased;
                    done = self.link.exchange() => done.is_ok(),
                    () = self.client.bell.rung() => true,
                }
            };
            let goes_on = if self.access == Access::Stranger {
                let by = *login_by.get_or_insert_with(|| Instant::now() + LOGIN_TIME);
                Box::pin(timeout_at(by, exchange)).await == Ok(true) && !self.link.is_clogged()
            } else {
                login_by = None;
                exchange.await
            };
            if !goes_on {
                return;
            }
        }
        drop(timeout(CLOSING_TIME, self.link.close()).await);
    }

    async fn take_commands(&mut self) {
        self.access = self.host.access();
        let (mut bytes, mut last) = (0, None);
        while !self.is_closing && !self.link.is_clogged() {
            let words =
                match self.parser.next(&mut self.link.input, self.access == Access::Stranger) {
                    Ok(Some(words)) => words,
                    Ok(None) => break,
                    Err(error) => {
                        self.is_closing = error != ProtocolError::TooLarge;
                        Box::pin(self.refuse(None, error.into())).await;
                        continue;
                    }
                };
            self.front.commands.fetch_add(1, Relaxed);
            let spec = match self.admit(&words) {
                Ok(spec) => spec,
                Err(_) if self.is_closing => break,
                Err(error) => {
                    Box::pin(self.refuse(commands::find(&words).ok(), error)).await;
                    continue;
                }
            };
            last = Some(spec);
            self.show_to_monitors(spec, &words);
            let is_plain = !spec.is(LOCAL | BLOCKS | EVERYWHERE) && !self.is_local_pubsub(spec);
            if is_plain && self.transaction.is_none() && self.silent == 0 {
                bytes += size_of_words(&words);
                self.gathered.0.push(spec);
                self.gathered.1.push(words);
                if bytes > BATCH_BYTES || self.gathered.0.len() >= BATCH_COMMANDS {
                    bytes = 0;
                    Box::pin(self.send_gathered(Instant::now())).await;
                }
            } else {
                Box::pin(self.take_single(spec, words)).await;
            }
        }
        if let Some(spec) = last {
            let now = Instant::now();
            self.client.board().last = Some((spec.name, now));
            self.send_gathered(now).await;
        }
    }

    /// Whether it is a command, and one that this connection may give now.
    fn admit(&mut self, words: &[Bytes]) -> Result<&'static Spec, Reply> {
        // A page in a browser can make it send lines to any port.
        let is_http = || is(&words[0], "post") || is(&words[0], "host:");
        let spec = commands::find(words).inspect_err(|_| self.is_closing |= is_http())?;
        let name = spec.name;
        match &self.access {
            Access::Stranger if !matches!(name, "auth" | "hello" | "quit" | "reset") => {
                return Err(Reply::error("NOAUTH Authentication required."));
            }
            Access::Some(rights) => rights.check(spec, words)?,
            _ => {}
        }
        if self.only_listens()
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
        self.send_gathered(Instant::now()).await;
        self.transaction.iter_mut().for_each(|transaction| transaction.is_spoiled = true);
        let from = self.link.output.len();
        self.say(&error);
        locked(&self.front.stats).on_error(&self.link.output[from + 1..]);
        spec.iter().for_each(|spec| locked(&self.front.stats).of(spec).refused += 1);
        self.hush(from);
    }

    async fn take_single(&mut self, spec: &'static Spec, words: Words) {
        self.send_gathered(Instant::now()).await;
        self.client.board().last = Some((spec.name, Instant::now()));
        let is_about_it =
            matches!(spec.name, "exec" | "discard" | "multi" | "watch" | "quit" | "reset");
        let is_local = spec.is(LOCAL) || self.is_local_pubsub(spec);
        let (mut reply, began) = (Vec::new(), Instant::now());
        let done = match &mut self.transaction {
            Some(transaction) if !is_about_it => {
                transaction.queue(spec, words).encode(self.protocol, &mut reply);
                Ok(())
            }
            _ if spec.name == "exec" => self.exec(&mut reply).await,
            _ if is_local => self.local(spec, &words, &mut reply).await,
            _ if spec.is(BLOCKS) => self.block(spec, words, &mut reply).await,
            _ if spec.is(EVERYWHERE) => self.everywhere(spec, words, &mut reply).await,
            _ => self.single(spec, words, &mut reply).await,
        };
        if let Err(trouble) = done {
            reply.clear();
            self.told(trouble).encode(self.protocol, &mut reply);
        }
        stats::count(&mut locked(&self.front.stats), &[spec], &reply, began);
        let from = self.link.output.len();
        self.link.output.append(&mut reply);
        // What confirms a subscription is a push, and no reply.
        self.hush(if spec.name.ends_with("subscribe") { usize::MAX } else { from });
        self.access = self.host.access();
    }

    /// Takes back a reply that is not wanted.
    fn hush(&mut self, from: usize) {
        if self.silent > 0 {
            self.silent -= 1;
            self.link.output.truncate(from);
        }
    }

    fn say(&mut self, reply: &Reply) {
        reply.encode(self.protocol, &mut self.link.output);
    }

    fn told(&self, trouble: Trouble) -> Reply {
        let is_ours = !matches!(trouble, Trouble::Refused(_));
        self.front.unavailable.fetch_add(u64::from(is_ours), Relaxed);
        trouble.into()
    }

    async fn courier(&mut self) -> Result<Courier, Trouble> {
        Courier::new(&self.front, self.lane).await
    }

    fn batch(&self, mode: Mode, commands: Vec<Words>) -> Batch {
        let rights = match &self.access {
            Access::Stranger => Some(Default::default()),
            Access::Some(rights) => Some(rights.clone()),
            Access::All => None,
        };
        Batch { db: self.db, protocol: self.protocol, rights, mode, commands, ..Batch::default() }
    }

    fn leave_all(&mut self) -> Vec<Topic> {
        let all = Vec::from_iter(std::mem::take(&mut self.topics).into_iter().flatten());
        all.iter().for_each(|topic| self.front.hub.set(topic, &self.client, false));
        all
    }
}

impl Drop for Session<'_> {
    fn drop(&mut self) {
        self.leave_all();
        self.set_monitor(false);
        self.front.dismiss(&self.client, self.lane);
    }
}

fn is(word: &[u8], wanted: &str) -> bool {
    word.eq_ignore_ascii_case(wanted.as_bytes())
}

/// At least what they take in a batch.
fn size_of_words(words: &[Bytes]) -> usize {
    words.iter().map(|word| word.len() + 5).sum()
}

fn int(word: &[u8]) -> Result<i64, Trouble> {
    Ok(synod_resp::number::int(word).ok_or("ERR value is not an integer or out of range")?)
}

const SYNTAX: &str = "ERR syntax error";

const BATCH_BYTES: usize = 256 * 1024;
const BATCH_COMMANDS: usize = 1024;

const LOGIN_TIME: Duration = Duration::from_secs(10);
const CLOSING_TIME: Duration = Duration::from_secs(2);
