//! `synod server`: one node, configured by flags and a file. Flags override the file.

mod backups;
mod host_name;
pub mod protocol_flags;
mod settings;
mod tls;

use std::io::{IsTerminal, Write};
use std::net::SocketAddr;
use std::num::NonZeroUsize;
use std::os::unix::process::CommandExt;
use std::path::PathBuf;
use std::time::Duration;

use clap::{Args, ValueEnum};
use synod::ConsensusProtocol;
use synod::jobs::size::memory_bytes;
use synod_base::address;
use synod_base::limits::LARGEST_REQUEST_BYTES;
use synod_server::{
    ExtraOptions, InitialState, KeepHistory, MAX_PARTITION_THREADS, ReadyInfo, ServerOptions,
    is_repair_pending, machine_memory_budget_bytes,
};
use tracing_subscriber::EnvFilter;

use super::consensus::protocol_parser;
use super::failure::Failure;
use super::{Outcome, parse, threads};
use backups::BackupFlags;
use protocol_flags::ProtocolFlags;
use settings::{JobMemory, Settings, Time};
pub use tls::{TlsFlags, identity};

pub const DEFAULT_CLIENT: &str = "127.0.0.1:2379";
pub const DEFAULT_PEER: &str = "127.0.0.1:2380";
pub const DEFAULT_DATA: &str = "synod-data";
pub const DEFAULT_NAME: &str = "n1";

/// Run one node
#[derive(Args, Debug)]
#[command(
    name = "server",
    after_help = "Examples:
  synod server                                   a single node on 127.0.0.1:2379
  synod server --name n1 --listen-client 127.0.0.1:2379 --listen-peer 127.0.0.1:2380 \\
    --initial-cluster n1=127.0.0.1:2380,n2=127.0.0.1:2390,n3=127.0.0.1:2400
  synod server --config n1.toml                  keys are flag names with _ instead of -"
)]
pub struct ServerCommand {
    /// Configuration file (TOML)
    #[arg(long, value_name = "FILE")]
    config: Option<PathBuf>,
    #[command(flatten)]
    flags: Flags,
    /// Stop when standard input ends: the parent process is gone
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
    /// Skip the protocols' own ports if their addresses are in use
    #[arg(long, hide = true)]
    skip_taken_ports: bool,
}

/// The settings, as flags; absent ones are left to the file and the defaults.
#[derive(Args, Debug, Default)]
pub struct Flags {
    /// Name of this node, unique in the cluster [default: n1]
    #[arg(long)]
    name: Option<String>,
    /// Data directory [default: synod-data]
    #[arg(long, value_name = "DIR")]
    data: Option<PathBuf>,
    /// Dedicated directory for the write-ahead log [default: inside the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<PathBuf>,
    /// Addresses to listen on for client traffic [default: 127.0.0.1:2379]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    listen_client: Option<Vec<String>>,
    /// Addresses to listen on for peer traffic [default: 127.0.0.1:2380]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    listen_peer: Option<Vec<String>>,
    /// Addresses that serve only health checks and metrics; with http:// they need no certificate
    /// [default: disabled]
    #[arg(long, env = "SYNOD_LISTEN_METRICS", value_name = "HOST:PORT,..", value_delimiter = ',')]
    listen_metrics: Option<Vec<String>>,
    #[command(flatten)]
    protocols: ProtocolFlags,
    /// Addresses to advertise to clients; `{hostname}` is this machine's name [default: the listen
    /// addresses]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    advertise_client: Option<Vec<String>>,
    /// Addresses to advertise to the other nodes [default: from --initial-cluster]
    #[arg(long, value_name = "HOST:PORT,..", value_delimiter = ',')]
    advertise_peer: Option<Vec<String>>,
    /// Initial members of the cluster, including this node; used only on the first start [default:
    /// only this node]
    #[arg(long, value_name = "NAME=HOST:PORT,..")]
    initial_cluster: Option<String>,
    /// Use `existing` to join a running cluster after `synod member add` [default: new]
    #[arg(long, value_name = "STATE")]
    initial_cluster_state: Option<ClusterState>,
    /// Token that distinguishes clusters with the same member names and addresses
    #[arg(long, value_name = "TOKEN")]
    initial_cluster_token: Option<String>,
    /// If this node is new and not a member, have the nodes in --initial-cluster add it, and become a
    /// voter after catching up
    #[arg(long)]
    auto_join: bool,
    /// Consensus protocol of a new cluster; used only on the first start [default: raft]
    #[arg(long, env = "SYNOD_CONSENSUS", value_name = "PROTOCOL", value_parser = protocol_parser())]
    consensus: Option<ConsensusProtocol>,
    /// Memory for caches, write buffers and connections, such as 2GiB [default: half of the memory of
    /// the machine or cgroup]
    #[arg(long, env = "SYNOD_MEMORY_BUDGET", value_name = "SIZE", value_parser = parse::memory_budget)]
    memory_budget: Option<u64>,
    /// Reject writes when free disk space falls below this many bytes; bulk data is rejected earlier
    #[arg(long, value_name = "SIZE", value_parser = parse::size)]
    disk_reserve_bytes: Option<u64>,
    /// Reject writes while keys, values and their history exceed this many bytes [default: limited
    /// only by disk space]
    #[arg(long, value_name = "SIZE", value_parser = parse::size)]
    quota_bytes: Option<u64>,
    /// Compact key history older than this, such as 24h [default: keep all history]
    #[arg(long, value_name = "TIME", value_parser = parse::duration)]
    keep_history: Option<Duration>,
    #[command(flatten)]
    backups: BackupFlags,
    /// Maximum size of a key-value request, up to 10485760 (10 MiB) [default: 1572864]
    #[arg(long, value_name = "BYTES", value_parser = parse::size)]
    max_request_bytes: Option<u64>,
    /// Maximum number of concurrent client connections
    #[arg(long, value_name = "N")]
    max_client_connections: Option<usize>,
    /// Number of threads that run table and Redis partitions [default: the number of cores]
    #[arg(long, value_name = "N", value_parser = parse_partition_threads)]
    partition_threads: Option<NonZeroUsize>,
    /// Number of threads that serve client connections; with 0, the event loop serves them
    /// [default: 0 below four cores, otherwise half of the cores]
    #[arg(long, value_name = "N")]
    network_threads: Option<u8>,
    /// How long a joining node tries to reach its cluster, in milliseconds
    #[arg(long, value_name = "MS", value_parser = parse::milliseconds)]
    join_timeout_ms: Option<u64>,
    /// Whether this node runs MapReduce jobs, which read and write files with the node's
    /// permissions [default: true]
    #[arg(long, value_name = "BOOL")]
    jobs: Option<bool>,
    /// Maximum number of concurrent job tasks [default: one per core, shared by the workers on a
    /// machine]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    job_slots: Option<u32>,
    /// Total memory limit for job tasks on this node, regardless of what jobs request [default:
    /// half of the machine's memory, or half of this process's memory limit]
    #[arg(long, value_name = "SIZE", value_parser = memory_bytes)]
    job_memory: Option<u64>,
    /// Whether jobs may run external commands with the node's permissions [default: only if the
    /// node listens exclusively on loopback]
    #[arg(long, value_name = "BOOL")]
    job_commands: Option<bool>,
    /// Percentage of free disk space that each job may use to prefetch map output from other
    /// machines while maps are still running; 0 disables prefetching [default: 10]
    #[arg(long, value_name = "PERCENT", value_parser = clap::value_parser!(u8).range(..=100))]
    job_ahead_percent: Option<u8>,
    /// Allow health checks to run commands with the node's permissions; anyone who can register a
    /// service can then run commands
    #[arg(long, value_name = "BOOL", num_args = 0..=1, default_missing_value = "true")]
    check_commands: Option<bool>,
    /// Allow listening on non-loopback addresses without encryption or authentication
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    tls: TlsFlags,
}

/// Whether the first start founds a cluster or joins one.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum, serde::Deserialize)]
#[serde(rename_all = "lowercase")]
pub enum ClusterState {
    /// Create a new cluster; all initial members start together
    New,
    /// Join a running cluster
    Existing,
}

impl ServerCommand {
    pub fn run(self) -> Outcome {
        let settings = match &self.config {
            Some(path) => Settings::read(path).map_err(Failure::WrongUse)?,
            None => Settings::default(),
        };
        let mut extra = ExtraOptions::default();
        extra.settings = self.flags.protocols.0.clone().or(settings.protocols.clone());
        extra.partition_threads = self.flags.partition_threads.or(settings.partition_threads);
        extra.network_threads = self.flags.network_threads.or(settings.network_threads);
        let memory_budget = self.flags.memory_budget.or(settings.memory_budget);
        extra.memory_budget_bytes = memory_budget.unwrap_or_else(machine_memory_budget_bytes);
        extra.consensus = self.flags.consensus.or(settings.consensus);
        extra.backups = self.flags.backups.schedule(&settings)?;
        extra.auto_join = self.flags.auto_join || settings.auto_join == Some(true);
        let tls = self.flags.tls.clone().or(settings.tls());
        let wal_dir = self.flags.wal_dir.clone().or(settings.wal_dir.clone());
        let mut options = settings.overridden(self.flags).into_options()?;
        host_name::expand(&mut options)?;
        tls.apply(&mut options)?;
        if extra.auto_join {
            join_unless_listed(&mut options)?;
        }
        options.skip_taken_ports = self.skip_taken_ports;
        if self.stop_with_stdin {
            stop_when_stdin_ends()?;
        }
        serve_with(options, extra, wal_dir, start_log, || {})
    }
}

/// Lets all nodes share one `--initial-cluster`: those that it names create the cluster, and the others join.
fn join_unless_listed(options: &mut ServerOptions) -> Outcome {
    if options.initial_cluster.iter().any(|(name, _)| *name == options.name) {
        return Ok(());
    }
    if options.initial_cluster.is_empty() || options.advertise_peer.is_empty() {
        return Err(Failure::WrongUse(
            "--auto-join requires --initial-cluster and --advertise-peer".into(),
        ));
    }
    let own = options.advertise_peer.iter().map(|url| (options.name.clone(), url.clone()));
    options.initial_cluster.extend(own);
    options.initial_state = InitialState::Existing;
    Ok(())
}

/// Runs a node in this thread until it is told to stop. Prints a line with the word `ready`.
pub fn serve(options: ServerOptions, extra: ExtraOptions) -> Outcome {
    serve_with(options, extra, None, start_log, || {})
}

/// The same with a log of another kind, and says in yet another way that it is ready.
pub fn serve_with(
    options: ServerOptions,
    extra: ExtraOptions,
    wal_dir: Option<PathBuf>,
    start_log: impl FnOnce(),
    on_ready: impl FnOnce(),
) -> Outcome {
    check_exposure(&options, &extra)?;
    crate::allocator::fit_to_node_budget(extra.memory_budget_bytes);
    start_log();
    if let Some(wal_dir) = wal_dir {
        synod::server::set_wal_dir(&options.data, &wal_dir)
            .map_err(|error| Failure::Failed(error.to_string()))?;
    }
    let requested: Vec<_> = extra
        .listeners()
        .filter_map(|listener| Some((listener, extra.settings.get(&listener.listen)?.to_owned())))
        .collect();
    let (data, is_repairing) = (options.data.clone(), is_repair_pending(&options.data));
    let has_served = std::cell::Cell::new(false);
    let ended = synod::server::run_with(options, extra, |ready, opened| {
        has_served.set(true);
        on_ready();
        print_ready(&ready);
        for (listener, addresses) in requested {
            print_port(&ready, listener.name, &addresses, opened.of(listener));
        }
        super::systemd::notify_ready();
    });
    if ended.is_err() && (has_served.get() || !is_repairing) && is_repair_pending(&data) {
        return Err(Failure::Failed(format!("cannot restart for the repair: {}", restart())));
    }
    Ok(ended?)
}

/// Replaces this process with a new run of the same command. It returns only if that fails.
fn restart() -> std::io::Error {
    let mut arguments = std::env::args_os();
    let name = arguments.next().unwrap_or_default();
    match std::env::current_exe() {
        Ok(program) => std::process::Command::new(program).arg0(name).args(arguments).exec(),
        Err(error) => error,
    }
}

/// Warnings and worse on stderr; SYNOD_LOG (for example `info` or `synod_server=debug`) says else.
pub fn start_log() {
    let filter = log_filter("warn");
    let log = tracing_subscriber::fmt()
        .with_env_filter(filter)
        .with_ansi(std::io::stderr().is_terminal())
        .with_writer(std::io::stderr);
    // It fails if there is a log already, and then there is one.
    drop(log.try_init());
}

/// The filter in SYNOD_LOG, or `default` if that is unset or invalid.
pub fn log_filter(default: &str) -> EnvFilter {
    let given = std::env::var("SYNOD_LOG").ok();
    let filter = given.and_then(|given| EnvFilter::try_new(with_server_crates(&given)).ok());
    filter.unwrap_or_else(|| EnvFilter::new(default))
}

/// Extends a directive for `synod_server` to the other crates of the server. The given directives come
/// last, so that they take precedence.
fn with_server_crates(filter: &str) -> String {
    let crates = ["net", "protocol", "worker", "console", "redis_server"];
    let levels = filter.split(',').filter_map(|directive| directive.strip_prefix("synod_server"));
    let levels = levels.filter(|level| level.is_empty() || level.starts_with('='));
    let added = levels.flat_map(|level| crates.map(|name| format!("synod_{name}{level},")));
    added.chain([filter.to_owned()]).collect()
}

fn print_ready(ready: &ReadyInfo) {
    let addresses: Vec<String> = ready.client_addresses.iter().map(ToString::to_string).collect();
    let mut out = std::io::stdout().lock();
    // Nobody may be reading; the node serves all the same.
    drop(writeln!(out, "synod {} ready: clients at {}", ready.name, addresses.join(",")));
    drop(out.flush());
}

/// A line of its own for what was wanted beside the client port.
fn print_port(ready: &ReadyInfo, what: &str, wanted: &str, opened: &[SocketAddr]) {
    let opened: Vec<String> = opened.iter().map(ToString::to_string).collect();
    let place = match opened.is_empty() {
        true => format!("not at {wanted} (address in use)"),
        false => format!("at {}", opened.join(",")),
    };
    drop(writeln!(std::io::stdout(), "synod {}: {what} {place}", ready.name));
}

/// What other machines can reach speaks TLS, unless the operator insists.
fn check_exposure(options: &ServerOptions, extra: &ExtraOptions) -> Outcome {
    let mut clients = options.listen_client.clone();
    for listener in extra.listeners().filter(|listener| listener.uses_client_tls()) {
        clients.extend(listener.listen_urls(&extra.settings));
    }
    let [clients, peers] = [&clients, &options.listen_peer].map(|a| address::urls(a));
    let mut clients = clients.iter().filter(|address| !options.client_tls.is_for(address));
    // Who is let in there is a member, who may read and write everything.
    let is_closed =
        |url: &&String| options.peer_tls.is_for(url) && options.peer_tls.demands_certificates();
    let mut peers = peers.iter().filter(|url| !is_closed(url));
    let is_open = |address: &&String| parse::is_loopback(address) == Some(false);
    let (client, peer) = (clients.find(is_open), peers.find(is_open));
    let Some(open) = client.or(peer) else { return Ok(()) };
    if options.insecure {
        eprintln!(
            "synod: WARNING: {open} is reachable from other machines without encryption or \
             authentication (--insecure)"
        );
        return Ok(());
    }
    let missing = match client {
        Some(_) => "does not use TLS; configure a certificate",
        None => "accepts peers without a certificate; configure peer TLS with a CA",
    };
    Err(Failure::WrongUse(format!(
        "{open} is reachable from other machines but {missing}, listen on 127.0.0.1, or accept \
         the risk with --insecure"
    )))
}

/// Asks this process to stop, as SIGTERM does, when its parent is gone.
pub fn stop_when_stdin_ends() -> Outcome {
    let end = || {
        // Whatever ends the reading, there is no parent any more.
        drop(std::io::copy(&mut std::io::stdin().lock(), &mut std::io::sink()));
        if rustix::process::kill_process(rustix::process::getpid(), rustix::process::Signal::TERM)
            .is_err()
        {
            std::process::exit(1);
        }
    };
    threads::start(end).map(drop)
}

impl Settings {
    /// With the flags that were given in the place of the file's.
    fn overridden(self, flags: Flags) -> Settings {
        Settings {
            name: flags.name.or(self.name),
            data: flags.data.or(self.data),
            listen_client: flags.listen_client.or(self.listen_client),
            listen_peer: flags.listen_peer.or(self.listen_peer),
            listen_metrics: flags.listen_metrics.or(self.listen_metrics),
            advertise_client: flags.advertise_client.or(self.advertise_client),
            advertise_peer: flags.advertise_peer.or(self.advertise_peer),
            initial_cluster: flags.initial_cluster.or(self.initial_cluster),
            initial_cluster_state: flags.initial_cluster_state.or(self.initial_cluster_state),
            initial_cluster_token: flags.initial_cluster_token.or(self.initial_cluster_token),
            disk_reserve_bytes: flags.disk_reserve_bytes.or(self.disk_reserve_bytes),
            quota_bytes: flags.quota_bytes.or(self.quota_bytes),
            keep_history: flags.keep_history.map(Time).or(self.keep_history),
            max_request_bytes: flags.max_request_bytes.or(self.max_request_bytes),
            max_client_connections: flags.max_client_connections.or(self.max_client_connections),
            join_timeout_ms: flags.join_timeout_ms.or(self.join_timeout_ms),
            jobs: flags.jobs.or(self.jobs),
            job_slots: flags.job_slots.or(self.job_slots),
            job_memory: flags.job_memory.map(JobMemory).or(self.job_memory),
            job_commands: flags.job_commands.or(self.job_commands),
            job_ahead_percent: flags.job_ahead_percent.or(self.job_ahead_percent),
            check_commands: flags.check_commands.or(self.check_commands),
            insecure: Some(flags.insecure || self.insecure.unwrap_or(false)),
            // What it says of certificates is taken apart.
            ..self
        }
    }

    fn into_options(self) -> Result<ServerOptions, Failure> {
        let data = self.data.unwrap_or_else(|| DEFAULT_DATA.into());
        let name = self.name.unwrap_or_else(|| DEFAULT_NAME.to_owned());
        let mut options = ServerOptions::new(data, name);
        options.listen_client = self.listen_client.unwrap_or_else(|| vec![DEFAULT_CLIENT.into()]);
        options.listen_peer = self.listen_peer.unwrap_or_else(|| vec![DEFAULT_PEER.into()]);
        options.listen_metrics = self.listen_metrics.unwrap_or_default();
        options.advertise_client = self.advertise_client.unwrap_or_default();
        options.advertise_peer = self.advertise_peer.unwrap_or_default();
        if let Some(cluster) = self.initial_cluster {
            options.initial_cluster =
                parse::initial_cluster(&cluster).map_err(Failure::WrongUse)?;
        }
        options.initial_state = initial_state(self.initial_cluster_state);
        if let Some(token) = self.initial_cluster_token {
            options.cluster_token = token;
        }
        if let Some(bytes) = self.disk_reserve_bytes {
            options.disk_reserve_bytes = bytes;
        }
        options.rules.quota_bytes = self.quota_bytes;
        options.keep_history = self.keep_history.map(|Time(time)| KeepHistory::For(time));
        if let Some(bytes) = self.max_request_bytes {
            let bytes = usize::try_from(bytes).unwrap_or(usize::MAX);
            if !(1..=LARGEST_REQUEST_BYTES).contains(&bytes) {
                return Err(Failure::WrongUse(format!(
                    "--max-request-bytes must be from 1 to {LARGEST_REQUEST_BYTES}"
                )));
            }
            options.rules.max_request_bytes = bytes;
        }
        if let Some(connections) = self.max_client_connections {
            options.max_client_connections = connections;
        }
        if let Some(milliseconds) = self.join_timeout_ms {
            options.join_timeout = Duration::from_millis(milliseconds);
        }
        options.jobs.enabled = self.jobs.unwrap_or(true);
        if self.job_slots == Some(0) {
            return Err(Failure::WrongUse(
                "job_slots must be at least 1; to disable jobs, set jobs = false".into(),
            ));
        }
        options.jobs.slots = self.job_slots;
        options.jobs.memory_bytes = self.job_memory.map(|JobMemory(bytes)| bytes);
        options.jobs.commands = self.job_commands;
        if let Some(percent) = self.job_ahead_percent {
            if percent > 100 {
                return Err(Failure::WrongUse("job_ahead_percent must be from 0 to 100".into()));
            }
            options.jobs.ahead_percent = percent;
        }
        options.insecure = self.insecure.unwrap_or(false);
        options.check_commands = self.check_commands.unwrap_or(false);
        Ok(options)
    }
}

pub fn parse_partition_threads(text: &str) -> Result<NonZeroUsize, String> {
    let count = text.parse().ok().filter(|count| *count <= MAX_PARTITION_THREADS);
    count.ok_or_else(|| format!("expected a number from 1 to {MAX_PARTITION_THREADS}"))
}

/// `new` unless it is said otherwise.
pub fn initial_state(state: Option<ClusterState>) -> InitialState {
    match state {
        Some(ClusterState::Existing) => InitialState::Existing,
        Some(ClusterState::New) | None => InitialState::New,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_flag_outdoes_the_file() {
        let file = "name = \"a\"\nlisten_client = [\"127.0.0.1:1\"]\ninsecure = true\n";
        let settings = Settings::parse(file).unwrap();
        let flags = Flags { name: Some("b".into()), ..Flags::default() };
        let options = settings.overridden(flags).into_options().unwrap();
        assert_eq!((options.name.as_str(), options.insecure), ("b", true));
        assert_eq!(options.listen_client, ["127.0.0.1:1"]);
        assert_eq!(options.listen_peer, [DEFAULT_PEER]);
    }

    #[test]
    fn jobs_are_on_unless_switched_off_and_commands_are_left_to_the_addresses() {
        let options = |file: &str, flags| {
            Settings::parse(file).unwrap().overridden(flags).into_options().map(|o| o.jobs)
        };
        let jobs = options("", Flags::default()).ok().unwrap();
        assert_eq!((jobs.enabled, jobs.slots, jobs.commands), (true, None, None));
        let file = "jobs = true\njob_slots = 3\njob_commands = true\n";
        let flags = Flags { jobs: Some(false), job_commands: Some(false), ..Flags::default() };
        let jobs = options(file, flags).ok().unwrap();
        assert_eq!((jobs.enabled, jobs.slots, jobs.commands), (false, Some(3), Some(false)));
        assert!(options("job_slots = 0\n", Flags::default()).is_err());
        let ahead =
            |file: &str| options(file, Flags::default()).ok().map(|jobs| jobs.ahead_percent);
        assert_eq!(ahead(""), Some(10));
        assert_eq!(ahead("job_ahead_percent = 0\n"), Some(0));
        assert_eq!(ahead("job_ahead_percent = 101\n"), None);
        let memory = |file: &str, job_memory| {
            let flags = Flags { job_memory, ..Flags::default() };
            options(file, flags).ok().unwrap().memory_bytes
        };
        assert_eq!(memory("", None), None);
        assert_eq!(memory("job_memory = \"512M\"\n", None), Some(512 << 20));
        assert_eq!(memory("job_memory = \"512M\"\n", Some(9 << 20)), Some(9 << 20));
    }

    #[test]
    fn a_world_wide_address_needs_to_be_insisted_on() {
        let mut options = ServerOptions::new("unused", "n1");
        options.listen_peer = vec!["0.0.0.0:2380".into()];
        assert!(matches!(
            check_exposure(&options, &ExtraOptions::default()),
            Err(Failure::WrongUse(_))
        ));
        options.insecure = true;
        assert!(check_exposure(&options, &ExtraOptions::default()).is_ok());
    }
}
