//! [`Synod`]: a client of Synod's Redis port that survives the loss of a node or a leader.
//!
//! It resends commands whose outcome is unknown, so every command sent through it must be idempotent.

use std::collections::BTreeMap;
use std::thread::sleep;
use std::time::{Duration, Instant};

use synod_resp::Reply;

use super::position::Position;
use super::topology::at;
use super::{checked, entry, failed, field, in_parallel, items, key_count, message, text, warn};
use crate::cli::Failure;
use crate::cli::import::{Address, Connection};
use crate::cli::moving::Target;
use crate::cli::output::{cut, plain};

pub struct Synod {
    /// The first is the one in use.
    nodes: Vec<Address>,
    connection: Option<Connection>,
    retry_for: Duration,
}

/// The reply to `SYNOD.MOVE STATUS`.
pub struct Status {
    /// `none`, `copying`, `following` or `finished`.
    pub state: String,
    pub source: String,
    /// Changes whenever the copy starts over.
    pub copy: String,
    pub is_frozen: bool,
    /// By the name of the master.
    pub positions: BTreeMap<String, Position>,
    /// The follower's token, once it streams. It is the position [`TOKEN`].
    pub token: String,
    /// Whether the follower has copied keys instead of applying a command. It then sets [`INEXACT`].
    pub is_inexact: bool,
}

pub const TOKEN: &str = "token";
pub const INEXACT: &str = "inexact";
pub const LINKED: &str =
    "other sites write to Synod's keys; run `synod sites remove` before you finish the move";

impl Status {
    pub fn is_copy(&self) -> bool {
        self.state == "copying" || self.state == "following"
    }
}

impl Synod {
    pub(super) fn connect(target: &Target) -> Result<Synod, Failure> {
        let (access, timeout) = (&target.cluster.access, target.cluster.timeout);
        let parse = |url: &String| Address::parse("Synod node", url, access.read()?, timeout);
        let mut nodes = target.to.iter().map(parse).collect::<Result<Vec<_>, _>>()?;
        let mut connection = Connection::open(&nodes[0]);
        for _ in 1..nodes.len() {
            if connection.is_err() {
                nodes.rotate_left(1);
                connection = Connection::open(&nodes[0]);
            }
        }
        let mut connection = connection?;
        if !is_synod(&mut connection)? {
            return failed("--to must name the Redis port of a Synod node, version 0.4 or newer");
        }
        Ok(Synod { nodes, connection: Some(connection), retry_for: timeout })
    }

    /// Another connection, for work that should outlast a restart of the cluster.
    pub fn for_background(&self) -> Synod {
        let retry_for = self.retry_for.max(BACKGROUND_RETRY_FOR);
        Synod { nodes: self.nodes.clone(), connection: None, retry_for }
    }

    /// Another connection, which gives up as soon as this one.
    pub fn duplicate(&self) -> Synod {
        Synod { retry_for: self.retry_for, ..self.for_background() }
    }

    /// Connects to the nodes of `--to`, and to the other nodes that the first of them names.
    pub fn connect_to_all(&self) -> Vec<Result<Connection, Failure>> {
        let mut all = in_parallel(&self.nodes, identify);
        let ids = Vec::from_iter(all.iter().flatten().map(|(_, id)| id.clone()));
        let first = all.iter_mut().flatten().next();
        match first.map(|(node, _)| checked(node, &["SENTINEL", "SENTINELS", "mymaster"])) {
            Some(Ok(others)) => {
                let (others, like) = (items(&others).iter(), self.address());
                let unknown = others.filter(|node| !ids.contains(&text(entry(node, "runid"))));
                all.extend(in_parallel(unknown, |node| {
                    let [host, port, id] =
                        ["ip", "port", "runid"].map(|name| text(entry(node, name)));
                    let (connection, found) = identify(&at(like, &host, &port))?;
                    if found != id {
                        return Err(connection.failure("is another node than the cluster names"));
                    }
                    Ok((connection, id))
                }));
            }
            Some(Err(failure)) => all.push(Err(failure)),
            None => {}
        }
        all.into_iter().map(|node| node.map(|(connection, _)| connection)).collect()
    }

    pub fn address(&self) -> &Address {
        &self.nodes[0]
    }

    /// After a failure, repeats `attempt` on a new connection to the next node.
    pub fn retry<T>(
        &mut self,
        mut attempt: impl FnMut(&mut Connection) -> Result<T, Failure>,
    ) -> Result<T, Failure> {
        let mut failing_since: Option<Instant> = None;
        loop {
            let open = self.connection.take().map_or_else(|| Connection::open(&self.nodes[0]), Ok);
            let outcome = open.and_then(|mut open| Ok((attempt(&mut open)?, open)));
            match (outcome, failing_since) {
                (Ok((value, connection)), _) => {
                    self.connection = Some(connection);
                    return Ok(value);
                }
                (Err(failure), None) => {
                    warn(format!("{}; retrying", message(failure)));
                    failing_since = Some(Instant::now());
                }
                (Err(failure), Some(since)) if since.elapsed() > self.retry_for => {
                    return Err(failure);
                }
                (Err(_), Some(_)) => sleep(RETRY_INTERVAL),
            }
            self.nodes.rotate_left(1);
        }
    }

    pub fn call(&mut self, words: &[impl AsRef<[u8]>]) -> Result<Reply, Failure> {
        self.retry(|connection| {
            connection.send(words);
            final_reply(connection)
        })
    }

    /// Like `call`, but an error reply is a failure.
    pub fn checked(&mut self, words: &[&str]) -> Result<Reply, Failure> {
        match self.call(words)? {
            Reply::Error(why) => Err(refusal(&why)),
            reply => Ok(reply),
        }
    }

    pub fn status(&mut self) -> Result<Status, Failure> {
        let reply = self.checked(&["SYNOD.MOVE", "STATUS"])?;
        let pairs = items(entry(&reply, "positions")).as_chunks::<2>().0.iter();
        let positions =
            pairs.filter_map(|[name, value]| Some((text(name), Position::parse(&text(value))?)));
        let [state, source, copy, frozen] =
            ["state", "source", "copy", "frozen"].map(|name| text(entry(&reply, name)));
        let [token, inexact] =
            [TOKEN, INEXACT].map(|name| text(entry(entry(&reply, "positions"), name)));
        let (is_frozen, is_inexact) = (frozen == "1", !inexact.is_empty());
        let positions = positions.collect();
        Ok(Status { state, source, copy, is_frozen, positions, token, is_inexact })
    }

    /// Whether other sites write to the keys, which Synod then refuses to freeze.
    pub fn is_linked(&mut self) -> Result<bool, Failure> {
        let info = text(&self.checked(&["INFO", "sites"])?);
        Ok(!matches!(field(&info, "site_links"), "" | "0"))
    }

    pub fn keys(&mut self) -> Result<u64, Failure> {
        Ok(key_count(&text(&self.checked(&["INFO", "keyspace"])?)))
    }
}

/// Returns a connection and the node's ID.
fn identify(node: &Address) -> Result<(Connection, String), Failure> {
    let mut connection = Connection::open(node)?;
    let id = text(&checked(&mut connection, &["SENTINEL", "MYID"])?);
    Ok((connection, id))
}

/// Whether it knows the commands of a move. The wrong arity makes the answer independent of a leader.
pub fn is_synod(connection: &mut Connection) -> Result<bool, Failure> {
    let reply = connection.call(&["SYNOD.APPLY"])?;
    Ok(!matches!(reply, Reply::Error(why) if why.starts_with(b"ERR unknown command")))
}

/// The next reply. It fails if another attempt may get a better one.
pub fn final_reply(connection: &mut Connection) -> Result<Reply, Failure> {
    let reply = connection.reply()?;
    match &reply {
        Reply::Error(why) if TEMPORARY.iter().any(|code| why.starts_with(code.as_bytes())) => {
            Err(connection.unexpected("a command", &reply))
        }
        _ => Ok(reply),
    }
}

pub fn refusal(why: &[u8]) -> Failure {
    let why = plain(&cut(&String::from_utf8_lossy(why), MAX_ERROR_CHARS));
    Failure::Failed(format!("Synod refused: {why}"))
}

const TEMPORARY: [&str; 4] = ["TRYAGAIN", "UNKNOWN", "CLUSTERDOWN", "BUSY "];
const RETRY_INTERVAL: Duration = Duration::from_millis(100);
const BACKGROUND_RETRY_FOR: Duration = Duration::from_secs(600);
const MAX_ERROR_CHARS: usize = 500;
