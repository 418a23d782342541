//! `synod etcd`: etcd's own settings, so that Synod can stand in for the `etcd` binary.
//!
//! What has a meaning here is a field of `Etcd`, whether it comes as a flag, from the environment or from a
//! settings file (`settings.rs`); `unsupported.rs` has the rest.

mod log;
mod settings;
mod settings_file;
mod tls;
mod unsupported;
mod users;

pub use unsupported::is_unsupported;

use std::ffi::OsString;
use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::builder::{PossibleValuesParser, TypedValueParser};
use clap::{Args, ValueEnum};
use synod::server::{
    API_VERSION, ExtraOptions, InitialState, KeepHistory, Rules, ServerOptions, Timing,
};

use synod_base::limits::{LARGEST_TXN_OPS, MAX_REQUEST_BYTES, MAX_TXN_OPS};
use synod_server::settings::{INITIAL_CLUSTER_STATE, MEMORY_BUDGET};

use super::failure::Failure;
use super::server::serve_with;
use super::{Outcome, parse};

/// The line of etcd's log that scripts and tests wait for.
const READY: &str = "ready to serve client requests";

/// So long members have been connected before one is added or removed. etcd wants five seconds, and scripts
/// wait just so long.
const STEADY_FOR: Duration = Duration::from_secs(4);

/// Run one node with etcd-compatible flags (the default when the binary is named `etcd`)
#[derive(Args, Debug)]
#[command(
    after_help = "As in etcd, every flag can also be set in the environment: ETCD_NAME, ETCD_DATA_DIR, etc.
Other etcd flags are ignored with a warning if they have no effect in Synod, and rejected if they
require a feature that Synod does not have.

Example:
  synod etcd --name infra0 --data-dir infra0.etcd --listen-client-urls http://127.0.0.1:2379 \\
    --advertise-client-urls http://127.0.0.1:2379"
)]
pub struct Etcd {
    /// Name of this member
    #[arg(long, default_value = "default")]
    name: String,
    /// Data directory [default: NAME.etcd]
    #[arg(long, value_name = "DIR")]
    data_dir: Option<PathBuf>,
    /// Dedicated directory for the write-ahead log [default: inside the data directory]
    #[arg(long, value_name = "DIR")]
    wal_dir: Option<OsString>,
    /// URLs to listen on for client traffic
    #[arg(
        long,
        value_name = "URL,..",
        value_delimiter = ',',
        default_value = "http://localhost:2379"
    )]
    listen_client_urls: Vec<String>,
    /// Client URLs to advertise
    #[arg(
        long,
        value_name = "URL,..",
        value_delimiter = ',',
        default_value = "http://localhost:2379"
    )]
    advertise_client_urls: Vec<String>,
    /// URLs to listen on for peer traffic
    #[arg(
        long,
        value_name = "URL,..",
        value_delimiter = ',',
        default_value = "http://localhost:2380"
    )]
    listen_peer_urls: Vec<String>,
    /// Peer URLs to advertise to the other members
    #[arg(
        long,
        value_name = "URL,..",
        value_delimiter = ',',
        default_value = "http://localhost:2380"
    )]
    initial_advertise_peer_urls: Vec<String>,
    /// Initial members of the cluster [default: this member, with its advertised peer URLs]
    #[arg(long, value_name = "NAME=URL,..")]
    initial_cluster: Option<String>,
    /// Whether to create a new cluster or join an existing one
    #[arg(long, value_name = "STATE", default_value = "new")]
    #[arg(value_parser = PossibleValuesParser::new(["new", "existing"])
        .try_map(|word| INITIAL_CLUSTER_STATE.parse(&word)))]
    initial_cluster_state: InitialState,
    /// Token that distinguishes clusters with the same member names and addresses
    #[arg(long, value_name = "TOKEN", default_value = "etcd-cluster")]
    initial_cluster_token: String,
    /// Whether --auto-compaction-retention is a period of time or a number of revisions
    #[arg(long, value_name = "periodic|revision", default_value = "periodic")]
    auto_compaction_mode: CompactionMode,
    /// How much history to keep: a duration (30m, 24h), or a number of hours (periodic mode) or
    /// revisions (revision mode); 0 keeps all history
    #[arg(long, value_name = "N", default_value = "0")]
    auto_compaction_retention: String,
    /// Time between heartbeats, in milliseconds [default: 100]
    #[arg(long, value_name = "MS", value_parser = raft_interval_ms)]
    heartbeat_interval: Option<u64>,
    /// Time without a heartbeat before a member starts an election, in milliseconds [default: 800
    /// at first, then self-tuned]
    #[arg(long, value_name = "MS", value_parser = raft_interval_ms)]
    election_timeout: Option<u64>,
    /// Reject membership changes unless all members have been connected for a few seconds
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "true", default_missing_value = "true", value_parser = is_on)]
    strict_reconfig_check: bool,
    /// Make this member the only member of a new cluster, as `synod recover` does
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_value = "false", default_missing_value = "true", value_parser = is_on)]
    force_new_cluster: bool,
    /// Reject writes while the stored data exceeds this size; 0 means limited only by disk space
    #[arg(long, value_name = "BYTES", default_value_t = 0, allow_negative_numbers = true)]
    #[arg(value_parser = parse::signed_size)]
    quota_backend_bytes: i64,
    /// Maximum request size in bytes, up to 10485760 (10 MiB)
    #[arg(long, value_name = "BYTES", default_value_t = MAX_REQUEST_BYTES)]
    #[arg(value_parser = |text: &str| synod_server::settings::MAX_REQUEST_BYTES.parse(text))]
    max_request_bytes: usize,
    /// Maximum number of operations in each branch of a transaction
    #[arg(long, value_name = "N", default_value_t = MAX_TXN_OPS)]
    #[arg(value_parser = at_most::<LARGEST_TXN_OPS>)]
    max_txn_ops: usize,
    /// Interval between progress notifications on idle watches that request them
    #[arg(long, value_name = "TIME", default_value = "10m", value_parser = parse::duration)]
    watch_progress_notify_interval: Duration,
    /// Minimum log level: debug, info, warn or error
    #[arg(long, value_name = "LEVEL", default_value = "info")]
    log_level: log::Level,
    /// Log format: one JSON object per line, or human-readable text
    #[arg(long, value_name = "json|console", default_value = "json")]
    log_format: log::Format,
    /// Log destinations: stderr, stdout or file paths
    #[arg(long, value_name = "WHERE,..", value_delimiter = ',', default_value = "default")]
    log_outputs: Vec<String>,
    /// Additional URLs that serve metrics without the client API
    #[arg(long, value_name = "URL,..", value_delimiter = ',')]
    listen_metrics_urls: Vec<String>,
    /// Additional URLs to listen on for client traffic (HTTP only in etcd)
    #[arg(long, value_name = "URL,..", value_delimiter = ',')]
    listen_client_http_urls: Vec<String>,
    #[command(flatten)]
    tls: Box<tls::TlsFlags>,
    #[command(flatten)]
    users: users::Users,
    /// Allow listening on non-loopback addresses without TLS (not an etcd flag)
    #[arg(long)]
    insecure: bool,
    /// Rules of self-tuning, as for `synod server` (not an etcd flag)
    #[arg(long, value_name = "RULES", default_value = "all")]
    self_tuning: String,
    /// Memory budget, as for `synod server` (not an etcd flag)
    #[arg(long, value_name = "SIZE", value_parser = |text: &str| MEMORY_BUDGET.parse(text))]
    memory_budget: Option<u64>,
    /// Print the etcd version that this node reports to clients, and exit
    #[arg(long)]
    version: bool,
}

impl Etcd {
    pub fn run(self) -> Outcome {
        if self.version {
            let mut out = std::io::stdout().lock();
            writeln!(out, "etcd Version: {API_VERSION}")?;
            writeln!(out, "Synod Version: {}", env!("CARGO_PKG_VERSION"))?;
            return Ok(());
        }
        let outputs = log::Outputs::open(&self.log_outputs).map_err(Failure::Failed)?;
        let (level, format) = (self.log_level, self.log_format);
        let start_log = || log::start(&outputs, level, format);
        // As in etcd, an empty value means the default.
        let wal_dir = self.wal_dir.clone().filter(|dir| !dir.is_empty()).map(PathBuf::from);
        let mut extra = ExtraOptions::default();
        extra.config_files = settings::config_files();
        extra.memory_budget_bytes =
            self.memory_budget.unwrap_or_else(synod_server::machine_memory_budget_bytes);
        extra
            .set("self-tuning", &self.self_tuning)
            .map_err(|error| Failure::WrongUse(format!("--self-tuning: {error}")))?;
        let (is_forced, options) = (self.force_new_cluster, self.into_options()?);
        if is_forced {
            super::recover::force_new_cluster(&options)?;
        }
        serve_with(options, extra, wal_dir, start_log, || log::write_message(&outputs, READY))
    }

    fn into_options(self) -> Result<ServerOptions, Failure> {
        let data = self.data_dir.unwrap_or_else(|| format!("{}.etcd", self.name).into());
        let mut options = ServerOptions::new(data, self.name.clone());
        options.initial_cluster = match self.initial_cluster {
            Some(cluster) => parse::initial_cluster(&cluster).map_err(Failure::WrongUse)?,
            None => {
                let urls = self.initial_advertise_peer_urls.iter();
                urls.map(|url| (self.name.clone(), url.clone())).collect()
            }
        };
        options.listen_client = self.listen_client_urls;
        options.listen_peer = self.listen_peer_urls;
        options.advertise_client = self.advertise_client_urls;
        options.advertise_peer = self.initial_advertise_peer_urls;
        options.initial_state = self.initial_cluster_state;
        options.cluster_token = self.initial_cluster_token;
        options.keep_history =
            keep_history(self.auto_compaction_mode, &self.auto_compaction_retention)?;
        options.listen_client.extend(self.listen_client_http_urls);
        options.listen_metrics = self.listen_metrics_urls;
        options.timing = timing(self.heartbeat_interval, self.election_timeout)?;
        self.users.apply(&mut options).map_err(Failure::WrongUse)?;
        options.rules = Rules {
            steady_for: if self.strict_reconfig_check { STEADY_FOR } else { Duration::ZERO },
            max_request_bytes: self.max_request_bytes,
            max_txn_ops: self.max_txn_ops,
            // In etcd a negative number switches its quota off.
            quota_bytes: u64::try_from(self.quota_backend_bytes).ok().filter(|bytes| *bytes > 0),
            progress_interval: progress_interval(self.watch_progress_notify_interval),
        };
        options.insecure = self.insecure;
        self.tls.apply(&mut options)?;
        Ok(options)
    }
}

/// Synod's own pace unless one of the two is given; then the other is etcd's default, and the same rule holds
/// for both as there.
fn timing(heartbeat: Option<u64>, election: Option<u64>) -> Result<Timing, Failure> {
    if heartbeat.or(election).is_none() {
        return Ok(Timing::default());
    }
    let (heartbeat, election) = (heartbeat.unwrap_or(100), election.unwrap_or(1_000));
    if election < 5 * heartbeat {
        return Err(Failure::WrongUse(format!(
            "--election-timeout={election} is too short for --heartbeat-interval={heartbeat}: it \
             must be at least five times the heartbeat interval"
        )));
    }
    // As fine as by default, relative to the heartbeat.
    let tick = heartbeat.div_ceil(5);
    let ticks = |milliseconds: u64| u32::try_from(milliseconds / tick).unwrap_or(u32::MAX).max(1);
    Ok(Timing {
        tick: Duration::from_millis(tick),
        heartbeat_ticks: ticks(heartbeat),
        election_ticks: ticks(election),
        // Time for two elections.
        request_timeout: Timing::default().request_timeout + Duration::from_millis(2 * election),
    })
}

fn at_most<const MOST: usize>(text: &str) -> Result<usize, String> {
    match text.parse() {
        Ok(number) if (1..=MOST).contains(&number) => Ok(number),
        _ => Err(format!("must be a number from 1 to {MOST}")),
    }
}

fn raft_interval_ms(text: &str) -> Result<u64, String> {
    match parse::milliseconds(text)? {
        milliseconds @ 1..=50_000 => Ok(milliseconds),
        _ => Err("must be from 1 to 50000 milliseconds".into()),
    }
}

fn is_on(text: &str) -> Result<bool, String> {
    settings::switch(text.as_ref()).ok_or_else(|| "expected true or false".into())
}

/// As in etcd none is the default, and less than a tenth of a second is that.
fn progress_interval(given: Duration) -> Duration {
    match given {
        Duration::ZERO => Rules::default().progress_interval,
        given => given.max(Duration::from_millis(100)),
    }
}

/// What `--auto-compaction-retention` counts.
#[derive(Clone, Copy, PartialEq, Eq, Debug, ValueEnum)]
enum CompactionMode {
    /// Keep history for a period of time
    Periodic,
    /// Keep a number of revisions
    Revision,
}

fn keep_history(mode: CompactionMode, retention: &str) -> Result<Option<KeepHistory>, Failure> {
    let number = retention.parse::<u32>().ok();
    let keep = match (mode, number) {
        (_, Some(0)) => return Ok(None),
        (CompactionMode::Revision, Some(count)) => KeepHistory::Revisions(count.into()),
        (CompactionMode::Revision, None) => {
            let what = format!(
                "invalid --auto-compaction-retention={retention}: expected a number of revisions"
            );
            return Err(Failure::WrongUse(what));
        }
        (CompactionMode::Periodic, _) => {
            let time = synod_base::units::duration_with_default_unit(retention, "h");
            KeepHistory::For(time.map_err(|error| Failure::WrongUse(error.to_string()))?)
        }
    };
    Ok(Some(keep).filter(|keep| *keep != KeepHistory::For(Duration::ZERO)))
}

/// The arguments behind `synod etcd`, with one dash or two, and the settings in the environment.
pub fn arguments(given: Vec<OsString>) -> Result<Vec<OsString>, Failure> {
    let given: Vec<OsString> = given.into_iter().map(two_dashes).collect();
    if given.iter().any(|argument| argument == "--help" || argument == "-h") {
        return Ok(given);
    }
    settings::gather(given, std::env::vars_os())
}

/// etcd takes `-name` for `--name`.
fn two_dashes(argument: OsString) -> OsString {
    let is_long = |text: &str| {
        let mut letters = text.strip_prefix('-').unwrap_or_default().chars();
        letters.next().is_some_and(|first| first.is_ascii_lowercase()) && letters.next().is_some()
    };
    match argument.to_str() {
        Some(text) if is_long(text) => format!("-{text}").into(),
        _ => argument,
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn history_is_kept_as_etcds_flags_say() {
        use CompactionMode::{Periodic, Revision};
        let keep = |mode, retention| keep_history(mode, retention).map_err(|_| ());
        let of = |seconds| Ok(Some(KeepHistory::For(Duration::from_secs(seconds))));
        assert_eq!([keep(Periodic, "0"), keep(Revision, "0")], [Ok(None), Ok(None)]);
        assert_eq!(keep(Periodic, "0s"), Ok(None));
        assert_eq!(keep(Periodic, "1.5"), of(5400));
        assert_eq!([keep(Periodic, "2"), keep(Periodic, "1h30m")], [of(7_200), of(5_400)]);
        assert_eq!(keep(Revision, "1000"), Ok(Some(KeepHistory::Revisions(1_000))));
        assert_eq!([keep(Revision, "1h"), keep(Periodic, "soon")], [Err(()), Err(())]);
    }

    #[test]
    fn heartbeats_and_elections_are_as_far_apart_as_asked() {
        let paces = |heartbeat, election| {
            let timing = timing(heartbeat, election).ok()?;
            let beat = timing.tick * timing.heartbeat_ticks;
            Some((beat.as_millis(), timing.election_timeout().as_millis()))
        };
        assert_eq!(paces(None, None), Some((100, 800)));
        assert_eq!(paces(Some(250), Some(5_000)), Some((250, 5_000)));
        assert_eq!(paces(Some(5), Some(50)), Some((5, 50)));
        assert_eq!(
            [paces(Some(200), None), paces(None, Some(500))],
            [Some((200, 1_000)), Some((100, 500))]
        );
        assert_eq!([paces(Some(500), None), paces(None, Some(499))], [None, None]);
    }

    #[test]
    fn one_dash_is_as_good_as_two() {
        for (given, want) in [("-name", "--name"), ("--name", "--name"), ("-h", "-h"), ("x", "x")] {
            assert_eq!(two_dashes(given.into()), want);
        }
    }
}
