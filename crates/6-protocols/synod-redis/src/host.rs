//! What connections need from the embedding server: users, addresses, and the objects of the SDK.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use futures_util::stream::BoxStream;
use synod_base::NodeId;
use synod_resp::Reply;
use synod_resp::commands::Spec;
use synod_resp::partition::Permissions;

use crate::RedisMode;

/// The server's interface to one connection.
pub trait Host: Send + Sync {
    /// The client's current permissions. Called for every command and message, so it must be cheap.
    fn access(&mut self) -> Access;

    /// The authenticated user, or `default`.
    fn user(&self) -> String;

    /// The team whose Redis the client uses. Only `log_in` and `log_out` may change it: a user who joins or
    /// leaves a team in between must be `Unauthenticated`.
    fn team(&self) -> Option<&str> {
        None
    }

    /// Handles `AUTH`. On failure, returns the error reply and keeps the current user.
    fn log_in(&mut self, user: Option<Bytes>, password: Bytes) -> BoxFuture<'_, Result<(), Reply>>;

    /// Handles `RESET`: restores the identity of a new connection.
    fn log_out(&mut self);

    /// Runs an `ACL` subcommand, `SAVE`, `BGSAVE`, `LASTSAVE`, or a `SYNOD.…` command that no partition
    /// handles. For a command with the flag `BLOCKS`, the future is dropped if the client disconnects.
    /// For `ACL LOG`, it only replies `OK` if the user may see the log.
    fn run<'a>(&'a mut self, spec: &'static Spec, words: &'a [Bytes]) -> BoxFuture<'a, Reply>;

    /// Tells the selected database before an `ACL` subcommand runs.
    fn select(&mut self, _db: u32) {}

    /// The addresses of all nodes that accept Redis clients, including this one. Called only once the
    /// keyspace exists.
    fn addresses(&self) -> BoxFuture<'_, Vec<Address>>;

    /// Tells this node's listeners apart, whose clients may get different addresses.
    fn listener(&self) -> usize {
        0
    }

    /// How this node presents itself.
    fn mode(&self) -> RedisMode {
        RedisMode::Auto
    }

    /// Lines for the section `Server` of `INFO`.
    fn info(&self) -> Vec<(&'static str, String)>;

    /// Lines about RDB files for the section `Persistence` of `INFO`.
    fn persistence(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// For `INFO`, if the system reports them.
    fn process_stats(&self) -> Option<ProcessStats> {
        None
    }

    /// Read-only settings for `CONFIG GET`.
    fn settings(&self) -> Vec<(&'static str, String)> {
        Vec::new()
    }

    /// Handles `SYNC`: an RDB file of all keys as they are now.
    fn rdb_file(&self) -> BoxFuture<'_, Result<RdbFile, Reply>> {
        Box::pin(async { Err(Reply::error("ERR this server cannot create RDB files")) })
    }
}

/// What the server's process uses.
#[derive(Clone, Copy, Debug)]
pub struct ProcessStats {
    pub resident_bytes: u64,
    /// The machine's memory.
    pub system_bytes: u64,
    /// In user and in kernel mode, and then the same for its children.
    pub cpu_seconds: [f64; 4],
}

/// An RDB file to send to a client.
pub struct RdbFile {
    pub length: u64,
    /// It ends early if the file cannot be read.
    pub chunks: BoxStream<'static, Vec<u8>>,
}

/// What a client may do.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Access {
    /// The client must log in first.
    Unauthenticated,
    Some(Permissions),
    All,
}

impl Access {
    /// `None` if everything is allowed.
    #[must_use]
    pub fn permissions(&self) -> Option<Permissions> {
        match self {
            Access::Unauthenticated => Some(Permissions::default()),
            Access::Some(permissions) => Some(permissions.clone()),
            Access::All => None,
        }
    }
}

/// The address at which a node accepts Redis clients.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Address {
    pub node: NodeId,
    /// A name, or an IP address without brackets.
    pub host: String,
    pub port: u16,
    /// Whether the node runs in [`RedisMode::Cluster`].
    pub is_cluster_mode: bool,
}

/// The client (`remote`) and server (`local`) addresses of a connection, for `CLIENT LIST`.
#[derive(Clone, Debug, Default)]
pub struct ConnectionAddrs {
    pub remote: String,
    pub local: String,
}

/// A node's Redis metrics.
#[derive(Clone, Copy, Debug, Default)]
pub struct ServiceStats {
    /// Currently open connections.
    pub connections: u64,
    /// Connections that are blocked on a key.
    pub blocked: u64,
    /// Commands received since the node started.
    pub commands: u64,
    /// Commands answered with `TRYAGAIN` or `UNKNOWN`.
    pub unavailable: u64,
}
