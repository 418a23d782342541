//! A dedicated worker process. It has no node, and watches the job records of a Synod or etcd cluster as
//! a client. Like any worker, it may be elected coordinator.
//!
//! On the first stop signal it drains: it takes no new tasks, finishes the running ones, and serves its
//! map outputs until no job needs them. On a second signal, or after a timeout, it exits at once.

use std::net::SocketAddr;
use std::path::PathBuf;
use std::time::Duration;

use synod_base::address;
use synod_client::background::essential;
use synod_client::{Access, Remote, RemoteOptions};
use synod_jobs::input::Confinement;
use synod_net::listen::{Bound, Protection, are_loopback, bind_all};
use synod_net::signals::StopSignals;
use synod_net::supervisor::Supervisor;
use synod_net::tls::{Port, PortTls, TlsOptions, TlsRules};
use synod_worker::{FIRST_REQUEST_TIMEOUT, JobsOptions, Worker};
use tokio::sync::{oneshot, watch};

use crate::data_folder::DataFolder;
use crate::error::{OptionsError, ServerError};
use crate::job_confinement;

/// The settings of a dedicated worker.
#[derive(Clone, Debug)]
pub struct WorkerOptions {
    /// Its name, for people.
    pub name: String,
    /// The cluster that holds the jobs' records: `host:port`, of Synod or of etcd.
    pub endpoints: Vec<String>,
    /// Where it listens: `host:port`; port 0 picks a free one.
    pub listen: String,
    /// What other workers are told to connect to; `None`: where it listens.
    pub advertise: Option<String>,
    /// Who it is to the cluster.
    pub access: Access,
    /// Its certificate. With one others fetch within TLS, and it connects with it to the cluster, too, unless
    /// `access` knows better.
    pub tls: TlsOptions,
    /// Listen beyond loopback although nothing is encrypted and nobody is asked who they are.
    pub insecure: bool,
    /// Where map outputs are kept. Created if missing; no other process uses it.
    pub data: PathBuf,
    /// Slots, limits, whether commands are allowed.
    pub jobs: JobsOptions,
    /// How long it goes on serving its outputs when it is told to stop.
    pub drain_limit: Duration,
}

impl WorkerOptions {
    /// A worker of this name on a free loopback port.
    #[must_use]
    pub fn new(data: impl Into<PathBuf>, name: impl Into<String>, endpoints: Vec<String>) -> Self {
        WorkerOptions {
            name: name.into(),
            endpoints,
            listen: "127.0.0.1:0".into(),
            advertise: None,
            access: Access::default(),
            tls: TlsOptions::default(),
            insecure: false,
            data: data.into(),
            jobs: JobsOptions::default(),
            drain_limit: DRAIN_LIMIT,
        }
    }
}

/// Where a worker is, once it follows the records.
#[derive(Clone, Debug)]
pub struct WorkerReady {
    pub name: String,
    /// Where its outputs are fetched.
    pub address: SocketAddr,
}

/// Runs a worker in this thread until SIGINT or SIGTERM. `ready` is called once it has read the records.
pub fn run_worker(
    options: WorkerOptions,
    ready: impl FnOnce(WorkerReady),
) -> Result<(), ServerError> {
    run_worker_within(options, None, None, ready)
}

/// As [`run_worker`]. With `directories`, jobs use only the local files below them. `has_sandbox` is the
/// value of `--job-sandbox`.
pub fn run_worker_within(
    options: WorkerOptions,
    directories: Option<Vec<PathBuf>>,
    has_sandbox: Option<bool>,
    ready: impl FnOnce(WorkerReady),
) -> Result<(), ServerError> {
    options.jobs.check().map_err(OptionsError::from)?;
    let runtime = tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name("synod-blocking")
        .build()
        .map_err(ServerError::Runtime)?;
    let ended = runtime.block_on(async {
        let (drain, stop) = stop_on_signals(options.drain_limit).map_err(ServerError::Runtime)?;
        let bad = |error: synod_client::ClientError| OptionsError::BadAddress {
            address: options.endpoints.join(","),
            why: error.to_string(),
        };
        // Held until the end.
        let folder = DataFolder::open(&options.data)?;
        let tls = port_tls(&options, &folder)?;
        let access = Access {
            tls: options.access.tls.clone().or(tls.as_ref().map(|tls| tls.dialing.clone())),
            ..options.access.clone()
        };
        let kv = Remote::with_access(&options.endpoints, RemoteOptions::default(), &access);
        let supervisor = Supervisor::default();
        let _entered = supervisor.enter();
        let certificates = supervisor.certificates();
        certificates.add_identity("server", options.tls.identity.clone());
        certificates.add_authorities("client-ca", options.tls.authorities.clone());
        let confinement = job_confinement::of_worker(&options.tls, directories, has_sandbox);
        let serving =
            serve(kv.map_err(bad)?, options, confinement, (&folder, tls), ready, drain, stop);
        tokio::select! {
            ended = Box::pin(serving) => ended,
            never = certificates.run() => match never {},
            end = supervisor.run() => Err(ServerError::of_task(end)),
        }
    });
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    ended
}

async fn serve(
    kv: Remote,
    options: WorkerOptions,
    confinement: Confinement,
    (folder, tls): (&DataFolder, Option<PortTls>),
    ready: impl FnOnce(WorkerReady),
    drain: watch::Receiver<bool>,
    stop: watch::Receiver<bool>,
) -> Result<(), ServerError> {
    let wanted = if options.insecure { Protection::None } else { Protection::Certificates };
    let sockets = bind_all(std::slice::from_ref(&options.listen), &options.tls, wanted)?;
    let is_loopback = are_loopback(&sockets);
    let none = || OptionsError::BadAddress {
        address: options.listen.clone(),
        why: "it does not resolve to an address of this machine".into(),
    };
    let first = sockets.first().ok_or_else(none)?;
    let (address, url) = (first.socket.local_addr().map_err(ServerError::Runtime)?, first.url());
    let advertised =
        options.advertise.as_ref().map(|advertised| match address::scheme(advertised) {
            Ok(None) if first.is_tls => format!("https://{advertised}"),
            _ => advertised.clone(),
        });
    let worker = Worker {
        name: options.name.clone(),
        url: advertised.unwrap_or(url),
        tls: tls.as_ref().map(|tls| tls.dialing.clone()),
        folder: folder.jobs_path(),
        is_loopback,
        options: options.jobs,
        confinement,
        stop,
    };
    let (on_ready, followed) = oneshot::channel();
    let (port, mut service) = worker.dedicated(kv, on_ready, drain);
    let mut ports = tokio::task::JoinSet::new();
    for bound in sockets {
        let Bound { socket, is_tls } = bound.into_tokio().map_err(ServerError::Runtime)?;
        let acceptor = tls.as_ref().filter(|_| is_tls).map(|tls| tls.acceptor.clone());
        ports.spawn(essential("http-port", port.clone().run(socket, acceptor)));
    }
    tokio::select! {
        () = &mut service => return Ok(()),
        followed = followed => {
            if followed.is_ok() {
                ready(WorkerReady { name: options.name, address });
            }
        }
    }
    service.await;
    Ok(())
}

/// TLS of its port, if it has a certificate.
fn port_tls(options: &WorkerOptions, folder: &DataFolder) -> Result<Option<PortTls>, ServerError> {
    let (rules, timeout) = (TlsRules::default(), FIRST_REQUEST_TIMEOUT);
    let addresses = [options.listen.clone()];
    Ok(PortTls::open(Port::Client, &options.tls, &rules, folder.path(), &addresses, timeout)?)
}

/// The first signal drains, the second one or the end of the limit stops, a third one ends the process.
fn stop_on_signals(
    limit: Duration,
) -> std::io::Result<(watch::Receiver<bool>, watch::Receiver<bool>)> {
    let (drain, draining) = watch::channel(false);
    let (stop, stopped) = watch::channel(false);
    let mut signals = StopSignals::listen()?;
    tokio::spawn(async move {
        signals.next().await;
        tracing::info!("draining: this worker will exit when its outputs are no longer needed");
        drain.send_replace(true);
        // Either way it is time to go.
        drop(tokio::time::timeout(limit, signals.next()).await);
        stop.send_replace(true);
        signals.next().await;
        std::process::exit(1);
    });
    Ok((draining, stopped))
}

/// Unless the options say otherwise.
const DRAIN_LIMIT: Duration = Duration::from_mins(10);
/// What still blocks at the end is not waited for longer than this.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
