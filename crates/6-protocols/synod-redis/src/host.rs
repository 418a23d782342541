//! What connections need of the server around them: users, addresses, and the objects of the SDK.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_base::NodeId;
use synod_resp::Reply;
use synod_resp::commands::Spec;
use synod_resp::partition::Rights;

use crate::RedisMode;

/// The server, for one connection.
pub trait Host: Send + Sync {
    /// What its client may do now. Asked for every command and message, so it must be cheap.
    fn access(&mut self) -> Access;

    /// Whom it acts as; `default` if it has not said.
    fn user(&self) -> String;

    /// `AUTH`. The error is the client's; then it stays who it was.
    fn log_in(&mut self, user: Option<Bytes>, password: Bytes) -> BoxFuture<'_, Result<(), Reply>>;

    /// `RESET`: as when it connected.
    fn log_out(&mut self);

    /// A subcommand of `ACL`, or a command `SYNOD.…` that no partition answers. The future is dropped if
    /// the client leaves while it waits, and the command is one that `BLOCKS`.
    fn run<'a>(&'a mut self, spec: &'static Spec, words: &'a [Bytes]) -> BoxFuture<'a, Reply>;

    /// This node, and the others as far as they take Redis's clients. The keyspace exists by then.
    fn addresses(&self) -> BoxFuture<'_, Vec<Address>>;

    /// How this node presents itself.
    fn mode(&self) -> RedisMode {
        RedisMode::Auto
    }

    /// Lines for the section `Server` of `INFO`.
    fn info(&self) -> Vec<(&'static str, String)>;
}

/// What a client may do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Access {
    /// Log in.
    Stranger,
    /// This much.
    Some(Rights),
    /// Everything.
    All,
}

/// Where a node takes Redis's clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    /// Which.
    pub node: NodeId,
    /// A name, or an IP address without brackets.
    pub host: String,
    /// Its port.
    pub port: u16,
    /// Whether the node runs in [`RedisMode::Cluster`].
    pub is_cluster_mode: bool,
}

/// The ends of a connection, for `CLIENT LIST`.
#[derive(Clone, Debug, Default)]
pub struct Ends {
    /// The client's.
    pub remote: String,
    /// The server's.
    pub local: String,
}

/// What a node has counted, for metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct Counts {
    /// Open now.
    pub connections: u64,
    /// Those of them that wait for a key.
    pub blocked: u64,
    /// Since the start.
    pub commands: u64,
    /// Those of them that were answered `TRYAGAIN` or `UNKNOWN`.
    pub unavailable: u64,
}
