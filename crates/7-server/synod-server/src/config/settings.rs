//! The built-in settings, for [`Builder::set`](crate::Builder::set). Each is a flag of `synod server`.

use std::num::NonZeroUsize;
use std::path::PathBuf;
use std::time::Duration;

use synod_base::limits::LARGEST_REQUEST_BYTES;
use synod_base::{ConsensusProtocol, MemoryBudget, address, units};
use synod_jobs::size::memory_bytes;
pub use synod_kafka_server::{ADVERTISE_KAFKA, AUTO_CREATE_TOPICS, KAFKA_CONFIG, TOPIC_PARTITIONS};
pub use synod_mysql_server::{SQL_CONSISTENT_READS, SQL_MAX_GATHER_BYTES};
use synod_protocol::{SettingType, TypedSetting, declare_settings, setting_type};
pub use synod_redis_server::{ADVERTISE_REDIS, REDIS_MODE};

pub use crate::protocols::audit::AUDIT_LOG;
pub use crate::protocols::directory::DATACENTER;
pub use crate::protocols::dns::ALLOW_REMOTE as OPEN_DNS;
pub use crate::protocols::gateway::{
    GATEWAY_ACCESS_LOG, GATEWAY_THREADS, GATEWAY_TRUSTED_PROXIES, GATEWAY_UPSTREAM_CA,
    GATEWAY_UPSTREAM_CERT, GATEWAY_UPSTREAM_KEY, GATEWAY_ZONE,
};
pub use crate::protocols::tables::healing::{REPLACE_AFTER, SCRUB_EVERY};
pub use crate::protocols::tuning::{LEADER_LEASES, SELF_TUNING};
pub use crate::protocols::voters::MAX_VOTERS;
pub use crate::protocols::zone::ZONE;
use crate::protocols::{consul, dns, gateway};
use crate::{InitialState, MAX_PARTITION_THREADS};

/// Addresses to listen on for Redis clients.
pub const LISTEN_REDIS: TypedSetting<Vec<String>> = synod_redis_server::LISTENER.addresses();
/// Addresses to listen on for Kafka clients.
pub const LISTEN_KAFKA: TypedSetting<Vec<String>> = synod_kafka_server::LISTENER.addresses();
/// Addresses to listen on for MySQL clients.
pub const LISTEN_MYSQL: TypedSetting<Vec<String>> = synod_mysql_server::LISTENER.addresses();
/// Addresses to listen on for S3 clients.
pub const LISTEN_S3: TypedSetting<Vec<String>> = synod_s3_server::LISTENER.addresses();
/// The host names of the S3 port, separated by commas.
pub const S3_DOMAINS: TypedSetting<String> = synod_s3_server::S3_DOMAINS;
/// The ID of an access key for root. It enables authentication.
pub const S3_ACCESS_KEY: TypedSetting<String> = synod_s3_server::S3_ACCESS_KEY;
/// The secret of that key.
pub const S3_SECRET_KEY: TypedSetting<String> = synod_s3_server::S3_SECRET_KEY;
/// The buckets to create at the start, separated by commas.
pub const S3_BUCKETS: TypedSetting<String> = synod_s3_server::S3_BUCKETS;
/// Ignore S3 ACLs as MinIO does, unless a bucket's ownership enables them.
pub const S3_LIKE_MINIO: TypedSetting<bool> = synod_s3_server::S3_LIKE_MINIO;
/// Addresses to listen on for Consul clients.
pub const LISTEN_CONSUL: TypedSetting<Vec<String>> = consul::LISTENER.addresses();
/// Addresses to listen on for DNS queries.
pub const LISTEN_DNS: TypedSetting<Vec<String>> = dns::LISTENER.addresses();
/// Addresses to listen on for the gateway's HTTP routes.
pub const LISTEN_GATEWAY: TypedSetting<Vec<String>> = gateway::HTTP.addresses();
/// Addresses to listen on for the gateway's TCP routes.
pub const LISTEN_GATEWAY_TCP: TypedSetting<Vec<String>> = gateway::TCP.addresses();

declare_settings! {
    pub(crate) const BEFORE_PROTOCOLS;
    /// Name of this node, unique in the cluster [default: n1]
    pub NAME: String = "name", SettingType::TEXT.named("NAME");
    /// Data directory [default: synod-data]
    pub DATA: PathBuf = "data", SettingType::PATH.named("DIR");
    /// Dedicated directory for the write-ahead log [default: inside the data directory]
    pub WAL_DIR: PathBuf = "wal-dir", SettingType::PATH.named("DIR");
    /// Addresses to listen on for client traffic, each with an optional NAME:// [default:
    /// 127.0.0.1:2379]
    pub LISTEN_CLIENT: Vec<String> = "listen-client", SettingType::ADDRESSES;
    /// Addresses to listen on for peer traffic [default: 127.0.0.1:2380]
    pub LISTEN_PEER: Vec<String> = "listen-peer", SettingType::ADDRESSES;
    /// Addresses that serve only health checks and metrics; with http:// they need no certificate
    /// [default: disabled]
    pub LISTEN_METRICS: Vec<String> = "listen-metrics", SettingType::ADDRESSES,
        env: "SYNOD_LISTEN_METRICS";
}

declare_settings! {
    pub(crate) const AFTER_PROTOCOLS;
    /// Addresses to advertise to all clients, or one for each listener; `{hostname}` is this machine's
    /// name [default: the listen addresses]
    pub ADVERTISE_CLIENT: Vec<String> = "advertise-client", SettingType::ADDRESSES;
    /// Addresses to advertise to the other nodes [default: from --initial-cluster]
    pub ADVERTISE_PEER: Vec<String> = "advertise-peer", SettingType::ADDRESSES;
    /// Initial members of the cluster, including this node; used only on the first start [default:
    /// only this node]
    pub INITIAL_CLUSTER: Vec<(String, String)> = "initial-cluster", MEMBERS;
    /// Use `existing` to join a running cluster after `synod members add` [default: new]
    pub INITIAL_CLUSTER_STATE: InitialState = "initial-cluster-state",
        setting_type!(InitialState, "STATE", [
            "new" => InitialState::New, "Create a new cluster; all initial members start together";
            "existing" => InitialState::Existing, "Join a running cluster";
        ]);
    /// Token that distinguishes clusters with the same member names and addresses
    pub INITIAL_CLUSTER_TOKEN: String = "initial-cluster-token", SettingType::TEXT.named("TOKEN");
    /// If this node is new and not a member, have the nodes in --initial-cluster add it; the cluster
    /// makes it a voter if it needs one (see --max-voters)
    pub AUTO_JOIN: bool = "auto-join", SettingType::SWITCH;
    /// Consensus protocol of a new cluster; used only on the first start [default: raft]
    pub CONSENSUS: ConsensusProtocol = "consensus", setting_type!(ConsensusProtocol, "PROTOCOL", [
        "raft" => ConsensusProtocol::Raft, "";
        "paxos" => ConsensusProtocol::Paxos, "";
    ]), env: "SYNOD_CONSENSUS";
    /// Memory for caches, write buffers and connections, such as 2GiB [default: half of the memory of
    /// the machine or cgroup]
    pub MEMORY_BUDGET: u64 = "memory-budget", setting_type!(u64, "SIZE", memory_budget),
        env: "SYNOD_MEMORY_BUDGET",
        up_help: "Memory for all nodes together, of which each gets at least 64MiB [default: half \
            of the memory of the machine or cgroup]";
    /// Reject writes when free disk space falls below this many bytes; bulk data is rejected earlier
    pub DISK_RESERVE_BYTES: u64 = "disk-reserve-bytes", SettingType::SIZE;
    /// Reject writes while keys, values and their history exceed this many bytes [default: limited
    /// only by disk space]
    pub QUOTA_BYTES: u64 = "quota-bytes", SettingType::SIZE;
    /// Compact key history older than this, such as 24h [default: keep all history, or 1h while
    /// all keys are below synod/]
    pub KEEP_HISTORY: Duration = "keep-history", SettingType::DURATION.named("TIME");
    /// Back up the cluster regularly to this directory or s3://BUCKET/PREFIX; if several nodes have
    /// this flag, one of them takes each backup
    pub BACKUP_TO: String = "backup-to", SettingType::TEXT.named("LOCATION");
    /// Time between scheduled backups [default: 1d]
    pub BACKUP_EVERY: Duration = "backup-every", SettingType::DURATION;
    /// Number of scheduled backups to keep [default: 7]
    pub BACKUP_KEEP: NonZeroUsize = "backup-keep", setting_type!(NonZeroUsize, "N", str::parse);
    /// Store only what the last backup in --backup-to lacks
    pub BACKUP_INCREMENTAL: bool = "backup-incremental", SettingType::SWITCH;
    /// Encrypt scheduled backups with the key in this file, from `openssl rand -hex 32`
    pub BACKUP_KEY_FILE: PathBuf = "backup-key-file", SettingType::PATH;
    /// Also store every change in --backup-to, so that any moment of this last period can be restored,
    /// for example 7d
    pub RECOVERY_WINDOW: Duration = "recovery-window", SettingType::DURATION;
    /// Maximum size of a key-value request, up to 10485760 (10 MiB) [default: 1572864]
    pub MAX_REQUEST_BYTES: usize = "max-request-bytes", setting_type!(usize, "BYTES", request_size);
    /// Maximum number of concurrent client connections
    pub MAX_CLIENT_CONNECTIONS: usize = "max-client-connections",
        setting_type!(usize, "N", str::parse);
    /// Number of threads that run table and Redis partitions [default: the number of cores]
    pub PARTITION_THREADS: NonZeroUsize = "partition-threads",
        setting_type!(NonZeroUsize, "N", in NonZeroUsize::MIN..=MAX_PARTITION_THREADS);
    /// Number of threads that serve client connections; with 0, the event loop serves them
    /// [default: 0 below four cores, otherwise half of the cores]
    pub NETWORK_THREADS: u8 = "network-threads", setting_type!(u8, "N", in 0..=u8::MAX);
    /// Bytes per second of snapshots, repairs and backups that this node sends to its peers; 0 for
    /// no limit [default: 256MiB]
    pub TRANSFER_RATE: u64 = "transfer-rate", setting_type!(u64, "SIZE", transfer_rate);
    /// How long a joining node tries to reach its cluster, in milliseconds
    pub JOIN_TIMEOUT: Duration = "join-timeout-ms",
        setting_type!(Duration, "MS", milliseconds, |time| format!("{}ns", time.as_nanos()));
    /// Whether this node runs MapReduce jobs, which read and write files with the node's
    /// permissions [default: true]
    pub JOBS: bool = "jobs", SettingType::BOOL;
    /// Maximum number of concurrent job tasks [default: one per core, shared by the workers on a
    /// machine]
    pub JOB_SLOTS: u32 = "job-slots", setting_type!(u32, "N", in 1..=u32::MAX);
    /// Total memory limit for job tasks on this node, regardless of what jobs request [default:
    /// half of the memory of the machine or cgroup that --memory-budget leaves]
    pub JOB_MEMORY: u64 = "job-memory", setting_type!(u64, "SIZE", memory_bytes);
    /// Whether jobs may run external commands with the node's permissions [default: only if the
    /// node listens exclusively on loopback, and has no --job-directories]
    pub JOB_COMMANDS: bool = "job-commands", SettingType::BOOL;
    /// Absolute paths of the only local directories that jobs may read and write, or `none`
    /// [default: all, except for the node's own files]
    pub JOB_DIRECTORIES: Vec<PathBuf> = "job-directories",
        setting_type!(Vec<PathBuf>, "DIR,..", directories, |list| directories_text(list));
    /// Whether the commands of jobs are confined; if not, they can read keys and data [default: true]
    pub JOB_SANDBOX: bool = "job-sandbox", SettingType::BOOL;
    /// Percentage of free disk space that each job may use to prefetch map output from other
    /// machines while maps are still running; 0 disables prefetching [default: 10]
    pub JOB_AHEAD_PERCENT: u8 = "job-ahead-percent", setting_type!(u8, "PERCENT", in 0..=100);
    /// Allow health checks to run commands with the node's permissions; anyone who can register a
    /// service can then run commands
    pub CHECK_COMMANDS: bool = "check-commands", SettingType::BOOL;
    /// Allow listening on non-loopback addresses without encryption or authentication
    pub INSECURE: bool = "insecure", SettingType::SWITCH;
    /// Use TLS with the cluster's own certificate authority, require users, and confine jobs; the
    /// first node writes a join token and root's client configuration to DATA/pki
    pub SECURE: bool = "secure", SettingType::SWITCH;
    /// Join the cluster that has members at these peer addresses; implies --secure
    pub JOIN: Vec<String> = "join", SettingType::ADDRESSES;
    /// Token for --join, from `synod join-tokens create`; needed only for the first start
    pub JOIN_TOKEN: String = "join-token", SettingType::TEXT.named("TOKEN"),
        env: "SYNOD_JOIN_TOKEN";
    /// Key of the cluster's authority (P-256, PEM), which replaces join tokens if all nodes get it;
    /// implies --secure [default: DATA/pki/authority.key]
    pub AUTHORITY_KEY: PathBuf = "authority-key", SettingType::PATH;
    /// With --secure, further names and IP addresses for this node's certificates
    pub CERT_HOSTS: String = "cert-hosts", SettingType::TEXT.named("HOST,..");
    /// With --secure, the lifetime of this node's certificates, which it renews after a third of it
    /// [default: 90d]
    pub CERT_LIFETIME: Duration = "cert-lifetime", SettingType::DURATION;
    /// Ports that require a client certificate: none, or some of client, metrics, redis, kafka, mysql,
    /// s3, consul, gateway and the names of listeners [default: all with --client-ca, otherwise none]
    pub CLIENT_CERT_PORTS: String = "client-cert-ports", SettingType::TEXT.named("PORT,..");
    /// Listeners whose clients need no login, each with the user whose rights they get
    pub LISTENER_USERS: String = "listener-users", setting_type!(String, "NAME=USER,..", |text| {
        super::listeners::parse_users(text).map(|_| text.to_owned())
    });
}

declare_settings! {
    pub(crate) const CERTIFICATES;
    /// Server certificate (PEM); enables TLS on the client port
    pub CERT: PathBuf = "cert", SettingType::PATH;
    /// Private key for --cert
    pub KEY: PathBuf = "key", SettingType::PATH;
    /// Require client certificates signed by a CA in this bundle (PEM)
    pub CLIENT_CA: PathBuf = "client-ca", SettingType::PATH;
    /// Generate a self-signed certificate for the client port if none is given, stored as
    /// DATA/fixtures/client/cert.pem
    pub AUTO_TLS: bool = "auto-tls", SettingType::SWITCH;
    /// Peer certificate (PEM); enables TLS on the peer port
    pub PEER_CERT: PathBuf = "peer-cert", SettingType::PATH;
    /// Private key for --peer-cert
    pub PEER_KEY: PathBuf = "peer-key", SettingType::PATH;
    /// Require peer certificates signed by a CA in this bundle (PEM), on incoming and outgoing
    /// connections
    pub PEER_CA: PathBuf = "peer-ca", SettingType::PATH;
    /// Generate a self-signed certificate for the peer port if none is given; peers are not verified
    pub PEER_AUTO_TLS: bool = "peer-auto-tls", SettingType::SWITCH;
}

/// A name may appear twice, with two addresses. Empty entries are ignored.
const MEMBERS: SettingType<Vec<(String, String)>> = setting_type!(
    Vec<(String, String)>,
    "NAME=HOST:PORT,..",
    |text| address::entries(text).filter(|part| !part.is_empty()).map(initial_member).collect(),
    |members| Vec::from_iter(members.iter().map(|(name, url)| format!("{name}={url}"))).join(",")
);

fn initial_member(part: &str) -> Result<(String, String), String> {
    match part.split_once('=').map(|(name, url)| (name.trim(), url.trim())) {
        Some((name, url)) if !name.is_empty() && !url.is_empty() => {
            Ok((name.to_owned(), url.to_owned()))
        }
        _ => Err(format!("invalid member `{part}`; expected name=host:port")),
    }
}

fn transfer_rate(text: &str) -> Result<u64, String> {
    match units::size(text).map_err(|error| error.to_string())? {
        rate if rate == 0 || rate >= 1 << 20 => Ok(rate),
        _ => Err("the transfer rate must be at least 1MiB per second, or 0 for no limit".into()),
    }
}

fn memory_budget(text: &str) -> Result<u64, String> {
    const MIN_BYTES: u64 = MemoryBudget::MIN_BYTES;
    match units::size(text).map_err(|error| error.to_string())? {
        bytes @ MIN_BYTES.. => Ok(bytes),
        _ => Err(format!("a node needs a memory budget of at least {}MiB", MIN_BYTES >> 20)),
    }
}

fn request_size(text: &str) -> Result<usize, String> {
    match usize::try_from(units::size(text).map_err(|error| error.to_string())?) {
        Ok(bytes @ 1..=LARGEST_REQUEST_BYTES) => Ok(bytes),
        _ => Err(format!("must be a number from 1 to {LARGEST_REQUEST_BYTES}")),
    }
}

fn milliseconds(text: &str) -> Result<Duration, units::InvalidDuration> {
    text.parse().map(Duration::from_millis).or(units::duration_with_default_unit(text, "ms"))
}

fn directories(text: &str) -> Result<Vec<PathBuf>, &'static str> {
    let list = Vec::from_iter(text.split(',').filter(|_| text != "none").map(PathBuf::from));
    let is_valid = list.iter().all(|path| path.is_absolute());
    is_valid.then_some(list).ok_or("expected absolute paths separated by commas, or `none`")
}

fn directories_text(list: &[PathBuf]) -> String {
    let paths = Vec::from_iter(list.iter().map(|path| path.to_string_lossy()));
    if paths.is_empty() { "none".into() } else { paths.join(",") }
}
