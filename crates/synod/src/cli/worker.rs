//! `synod worker`: takes tasks of MapReduce jobs without being a node of the cluster.

use std::io::Write;
use std::path::PathBuf;
use std::time::Duration;

use clap::Args;
use synod::jobs::size::memory_bytes;
use synod::server::settings::JOB_DIRECTORIES;
use synod::server::{JobsOptions, WorkerOptions, WorkerReady, run_worker_within};

use super::access::AccessFlags;
use super::failure::Failure;
use super::server::{start_log, stop_when_stdin_ends};
use super::{Outcome, parse};
use crate::allocator;

/// Run MapReduce tasks as a standalone worker that is not a cluster node
#[derive(Args, Debug)]
#[command(after_help = "\
Job records are stored in the Synod or etcd cluster at --endpoints. Inputs and outputs must have
the same paths on all workers.

On the first Ctrl-C or SIGTERM, the worker finishes its running tasks and serves their results
until no job needs them. A second signal stops it immediately.

Examples:
  synod worker                                          use the node at 127.0.0.1:2379
  synod worker --endpoints 10.0.0.1:2379,10.0.0.2:2379 --listen 10.0.0.7:2400 \\
    --cacert ca.pem --cert w7.pem --key w7.key      peers also need certificates signed by ca.pem
  synod run wordcount books/*.txt --output counts --endpoints 127.0.0.1:2379")]
pub struct Worker {
    /// Endpoints of the cluster that stores the job records
    #[arg(
        long,
        env = "SYNOD_ENDPOINTS",
        value_delimiter = ',',
        value_name = "HOST:PORT,..",
        default_value = "127.0.0.1:2379"
    )]
    endpoints: Vec<String>,
    /// Address on which to serve results to other workers; port 0 picks a free port
    #[arg(long, value_name = "HOST:PORT", default_value = "127.0.0.1:0")]
    listen: String,
    /// Address to advertise to other workers [default: the listen address]
    #[arg(long, value_name = "HOST:PORT")]
    advertise: Option<String>,
    /// Directory for intermediate data; must not be shared with another process
    #[arg(long, value_name = "DIR", default_value = "synod-worker-data")]
    data: PathBuf,
    /// Worker name [default: worker-PID]
    #[arg(long)]
    name: Option<String>,
    /// Number of concurrent tasks [default: one per core, shared among the workers on a machine]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u32).range(1..))]
    slots: Option<u32>,
    /// Total memory limit for this worker's tasks, regardless of what jobs request [default: half of the
    /// machine's memory, or half of this process's memory limit]
    #[arg(long, value_name = "SIZE", value_parser = memory_bytes)]
    job_memory: Option<u64>,
    /// Allow jobs to run commands with this worker's permissions [default: only if it listens on loopback,
    /// and has no --job-directories]
    #[arg(long, value_name = "BOOL")]
    job_commands: Option<bool>,
    /// Absolute paths of the only local directories that jobs may read and write, or `none` [default: all,
    /// except for the worker's own files]
    #[arg(long, value_name = "DIR,..", value_parser = |text: &str| JOB_DIRECTORIES.parse(text))]
    job_directories: Option<Directories>,
    /// Whether the commands of jobs are confined; if not, they can read keys and data [default: true]
    #[arg(long, value_name = "BOOL")]
    job_sandbox: Option<bool>,
    /// Percentage of free disk space that each job may use to prefetch map outputs from other machines while
    /// map tasks are still running; 0 disables prefetching
    #[arg(long, value_name = "PERCENT", default_value_t = JobsOptions::default().ahead_percent)]
    #[arg(value_parser = clap::value_parser!(u8).range(..=100))]
    job_ahead_percent: u8,
    /// Maximum time to keep serving results after a stop signal
    #[arg(long, value_name = "DURATION", default_value = "10m", value_parser = parse::duration)]
    drain_limit: Duration,
    /// Allow listening on non-loopback addresses without encryption or authentication
    #[arg(long)]
    insecure: bool,
    #[command(flatten)]
    access: AccessFlags,
    /// Stop when standard input is closed, which means that the parent process has exited
    #[arg(long, hide = true)]
    stop_with_stdin: bool,
}

/// One value for clap, which would take a `Vec` for a repeated flag.
type Directories = Vec<PathBuf>;

impl Worker {
    pub fn run(self) -> Outcome {
        let tls = self.access.of_port();
        let is_closed = tls.is_for(&self.listen) && tls.demands_certificates();
        if parse::is_loopback(&self.listen) == Some(false) && !is_closed && !self.insecure {
            return Err(Failure::WrongUse(format!(
                "{} is reachable from other machines, but TLS with client certificates is not \
                 configured (--cacert, --cert, --key); listen on 127.0.0.1, or accept the risk \
                 with --insecure",
                self.listen
            )));
        }
        start_log();
        if self.stop_with_stdin {
            stop_when_stdin_ends()?;
        }
        let name = self.name.unwrap_or_else(|| format!("worker-{}", std::process::id()));
        let mut options = WorkerOptions::new(self.data, name, self.endpoints);
        options.listen = self.listen;
        options.advertise = self.advertise;
        options.insecure = self.insecure;
        options.access = self.access.read()?;
        if tls.is_on() && !self.access.trusts_anybody() {
            // That of its port is read anew when the files change.
            options.access.tls = None;
        }
        options.tls = tls;
        options.drain_limit = self.drain_limit;
        options.jobs.slots = self.slots;
        options.jobs.memory_bytes = self.job_memory;
        options.jobs.commands = self.job_commands;
        options.jobs.ahead_percent = self.job_ahead_percent;
        if let Some(bytes) = options.jobs.budget_bytes() {
            allocator::avoid_huge_pages_if_tight(bytes);
        }
        let has_sandbox = self.job_sandbox;
        run_worker_within(options, self.job_directories, has_sandbox, |ready| print_ready(&ready))?;
        Ok(())
    }
}

fn print_ready(ready: &WorkerReady) {
    let mut out = std::io::stdout().lock();
    // Nobody may be reading; it works all the same.
    drop(writeln!(out, "synod worker {} ready: results at {}", ready.name, ready.address));
    drop(out.flush());
}
