//! Why a server does not start, or stopped. Each message says what the operator can do.

use std::io;
use std::path::PathBuf;

use synod_base::NodeId;
use synod_net::listen::BindError;
use synod_net::supervisor::TaskEnd;
use synod_net::tls::TlsError;
use synod_node::StopReason;
use synod_worker::TooLittleMemory;
use thiserror::Error;

/// Options that cannot work.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum OptionsError {
    /// The keys for tokens do not work.
    #[error("cannot sign authentication tokens: {0}")]
    BadTokenKey(String),
    /// An empty name.
    #[error("the member name must not be empty")]
    NoName,
    /// Nowhere to listen.
    #[error("a server requires at least one client address and one peer address")]
    NoListenAddress,
    /// The initial cluster does not name this member.
    #[error("member '{name}' is not in the initial cluster ({}); add it, or correct the name",
        names.join(", "))]
    NotInInitialCluster {
        name: String,
        /// Those that are named.
        names: Vec<String>,
    },
    /// Two members cannot share an address.
    #[error("peer address {url} appears twice in the initial cluster")]
    PeerUrlTwice { url: String },
    /// Less memory for jobs than their tasks need.
    #[error(
        "{given_bytes} bytes of memory is not enough for {slots} concurrent job tasks; set \
         --job-memory to at least {least_bytes}, or run fewer tasks (--job-slots, or --slots on a \
         worker)"
    )]
    TooLittleJobMemory {
        given_bytes: u64,
        /// Tasks at a time.
        slots: u32,
        /// What they need.
        least_bytes: u64,
    },
    /// Not an address.
    #[error("cannot use address '{address}': {why}")]
    BadAddress {
        address: String,
        /// What is wrong.
        why: String,
    },
    /// TLS without a certificate.
    #[error(
        "{address} requires a certificate and its key; provide them, or use --auto-tls to generate \
         a self-signed certificate"
    )]
    NoCertificate { address: String },
    /// What is said of TLS makes no sense.
    #[error("{what}")]
    Tls { what: String },
    /// Open to other machines.
    #[error(
        "{address} is reachable from other machines, but traffic is not encrypted or \
         authenticated; configure a certificate, listen on 127.0.0.1, or accept the risk with \
         --insecure"
    )]
    InsecureAddress { address: String },
}

/// Why a data folder cannot be used.
#[derive(Debug, Error)]
pub enum FolderError {
    /// The operating system refused.
    #[error("cannot use data directory {path}: {source}; {}", advice_on_folder(source))]
    Unusable {
        /// The folder, or the file in it.
        path: PathBuf,
        source: io::Error,
    },
    /// Another process has it.
    #[error("data directory {path} is in use by another process{}; stop that process, or choose \
        another directory",
        pid.map(|pid| format!(" (pid {pid})")).unwrap_or_default())]
    Locked {
        path: PathBuf,
        /// Who, if it said so.
        pid: Option<u32>,
    },
    /// Its identity file does not say what it should.
    #[error(
        "{path} is corrupt: {why}; restore that file from a copy, or replace the member. {REJOIN_ADVICE}"
    )]
    DamagedIdentity {
        path: PathBuf,
        /// What is wrong.
        why: String,
    },
    /// It is to be made anew, but there is something.
    #[error("data directory {path} is not empty; empty it, or choose another directory")]
    NotEmpty { path: PathBuf },
    /// There is data, but nobody knows whose.
    #[error(
        "data directory {path} contains data but no identity.toml; if a restore was interrupted, \
         empty the directory and restore again; otherwise restore that file from a copy, or \
         replace the member. {REJOIN_ADVICE}"
    )]
    LostIdentity { path: PathBuf },
    /// It follows a continuous backup, or its promotion was interrupted.
    #[error("data directory {path} is a standby; run `synod backups promote --data {path}` first")]
    Standby { path: PathBuf },
    /// Written by a newer Synod.
    #[error(
        "data directory {path} has format version {found}, but this release supports only up to \
         version {known}; use a newer release of Synod"
    )]
    NewerFormat { path: PathBuf, found: u32, known: u32 },
    /// It belongs to another member.
    #[error(
        "data directory {path} belongs to member '{stored}', not '{given}'; start the node with \
         the original name, or choose another directory"
    )]
    OtherName {
        path: PathBuf,
        stored: String,
        /// The one asked for.
        given: String,
    },
    /// It belongs to another cluster.
    #[error(
        "data directory {path} belongs to cluster '{stored}', not '{given}'; start the node with \
         the original cluster token, or choose another directory"
    )]
    OtherCluster {
        path: PathBuf,
        /// Its cluster's token.
        stored: String,
        /// The one asked for.
        given: String,
    },
}

/// Why a member could not join.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub enum JoinError {
    /// Nobody to ask.
    #[error("to join a cluster, the initial cluster must list at least one other member")]
    NobodyToAsk,
    /// Nobody knew it in time.
    #[error(
        "no running member lists {urls} as a peer address yet ({last}); run `member add` first"
    )]
    NotFound {
        /// The addresses it looked for.
        urls: String,
        /// What the last one asked said.
        last: String,
    },
    /// It took part before, and its folder no longer says how.
    #[error(
        "{peer} reports that this member ({member}) has run before, but its data directory is new: \
         its acknowledged writes and votes are lost, so it must not rejoin under its old ID. \
         {REJOIN_ADVICE}"
    )]
    RanBefore {
        /// Who said so.
        peer: String,
        member: NodeId,
    },
    /// The cluster went on without it.
    #[error(
        "this member ({member}) was removed from the cluster that it is configured to bootstrap: \
         {peer} is running that cluster and no longer lists it. {REJOIN_ADVICE}"
    )]
    Removed {
        /// Who said so.
        peer: String,
        member: NodeId,
    },
}

/// Why an initial member must not create its cluster. [`JoinError`] is released, and takes no new variant.
#[derive(Debug, Clone, PartialEq, Eq, Error)]
pub(crate) enum FoundingError {
    #[error(transparent)]
    Join(#[from] JoinError),
    #[error(
        "the data directory is empty, but the initial member at {peer} runs in a cluster that was \
         restored, recovered or created with other flags. To create a new cluster, stop that one \
         first. Otherwise this node must join it. {REJOIN_ADVICE}"
    )]
    OtherCluster { peer: String },
}

/// How a member that lost what it had becomes one again.
const REJOIN_ADVICE: &str = "Remove the member with `member remove` if it is still listed, add it again \
    with `member add`, and start it with an empty data directory and --initial-cluster-state \
    existing. If no other member has the data, restore a backup";

/// Why a server does not start, or stopped.
#[derive(Debug, Error)]
pub enum ServerError {
    /// Options that cannot work.
    #[error(transparent)]
    Options(#[from] OptionsError),
    /// The data folder cannot be used.
    #[error(transparent)]
    Folder(#[from] FolderError),
    /// The port is taken.
    #[error(
        "address {address} is already in use; stop the process that is using it, or choose another \
         port"
    )]
    AddressInUse { address: String },
    /// The address cannot be listened on.
    #[error("cannot listen on {address}: {source}; {}", advice_on_address(source))]
    Listen {
        address: String,
        /// The operating system's answer.
        source: io::Error,
    },
    /// Certificates cannot be used.
    #[error(transparent)]
    Tls(#[from] TlsError),
    /// It could not join.
    #[error(transparent)]
    Join(#[from] JoinError),
    /// The store cannot be opened.
    #[error("cannot open the key-value store: {0}{advice}", advice = self.advice_on_damage())]
    Engine(#[from] synod_storage::engine::EngineError),
    /// What the folder holds does not fit together.
    #[error(
        "cannot start from the contents of the data directory: {0}{advice}",
        advice = self.advice_on_damage()
    )]
    Boot(#[from] synod_node::BootError),
    /// The log failed while it ran. What was not synced was not acknowledged.
    #[error("the write-ahead log failed, stopping: {0}")]
    Log(#[from] synod_storage::wal::WalError),
    /// The node stopped itself.
    #[error("the node stopped: {0}{advice}", advice = self.advice_on_damage())]
    Stopped(#[from] StopReason),
    /// A thread, timer or signal is unavailable, or a protocol did not start.
    #[error("{}{}", .0.raw_os_error().map_or("", |_| "operating system error: "), .0)]
    Runtime(#[source] io::Error),
    /// A bug. What was not acknowledged may be lost, nothing else.
    #[error("a task or thread of the server panicked; see the log for details")]
    Panicked,
}

impl ServerError {
    pub(crate) fn of_task(end: TaskEnd) -> ServerError {
        match end {
            TaskEnd::Panicked => ServerError::Panicked,
            TaskEnd::Failed(message) => ServerError::Runtime(io::Error::other(message)),
        }
    }

    /// Whether the engine or the WAL is corrupt, missing or outdated.
    pub(crate) fn is_damage(&self) -> bool {
        match self {
            ServerError::Engine(synod_storage::engine::EngineError::Damaged(_))
            | ServerError::Stopped(StopReason::LogLost(_)) => true,
            ServerError::Boot(error) => error.is_damage(),
            _ => false,
        }
    }

    fn advice_on_damage(&self) -> &'static str {
        if self.is_damage() { DAMAGE_ADVICE } else { "" }
    }
}

pub(crate) const DAMAGE_ADVICE: &str = "; put back an exact copy of what is damaged, or restore a \
    backup into a new directory with `synod backups restore`. If other members have the data, \
    remove the member and add it again instead. See docs/operations/self-healing.md";

impl From<BindError> for ServerError {
    fn from(error: BindError) -> Self {
        match error {
            BindError::BadAddress { address, why } => {
                OptionsError::BadAddress { address, why }.into()
            }
            BindError::InsecureAddress { address } => {
                OptionsError::InsecureAddress { address }.into()
            }
            BindError::AddressInUse { address } => ServerError::AddressInUse { address },
            BindError::Listen { address, source } => ServerError::Listen { address, source },
        }
    }
}

impl From<TooLittleMemory> for OptionsError {
    fn from(TooLittleMemory { given_bytes, slots, least_bytes }: TooLittleMemory) -> Self {
        OptionsError::TooLittleJobMemory { given_bytes, slots, least_bytes }
    }
}

fn advice_on_folder(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "give this user read and write permission on it, or choose another directory"
        }
        io::ErrorKind::StorageFull => "free up space on its disk, or choose another directory",
        io::ErrorKind::ReadOnlyFilesystem => {
            "the file system is read-only, so choose another directory"
        }
        io::ErrorKind::NotADirectory | io::ErrorKind::AlreadyExists => {
            "a file exists at that path, so choose another directory"
        }
        _ => "fix the error, or choose another directory",
    }
}

fn advice_on_address(error: &io::Error) -> &'static str {
    match error.kind() {
        io::ErrorKind::PermissionDenied => {
            "ports below 1024 require root privileges, so choose a higher port"
        }
        io::ErrorKind::AddrNotAvailable => {
            "the address is not assigned to this machine, so use a local address or 127.0.0.1"
        }
        _ => "check that it resolves to this machine, or choose another address",
    }
}
