//! A server: options in, a running node with its ports out.
//!
//! `run` is the binary's: it blocks, and stops on SIGINT and SIGTERM. `Server::start` is for programs
//! that embed a node: it runs on a thread of its own. `threads/` describes the other threads.

use std::net::SocketAddr;
use std::sync::mpsc as std_mpsc;
use std::thread::JoinHandle;
use std::time::Duration;

use synod_base::thread_times::{ThreadKind, ThreadTimes};
use synod_base::{ClusterId, NodeId};
use synod_client::NodeHandle;
use synod_net::auth::max_concurrent_hashes;
use synod_net::blocking::client_thread_count;
use synod_net::signals::StopSignals;
use synod_net::supervisor::Supervisor;
use tokio::runtime::Runtime;
use tokio::sync::watch;

use crate::backup::{MAX_BACKUPS, MAX_SNAPSHOTS};
use crate::data_folder::DataFolder;
use crate::error::ServerError;
use crate::extra_options::ExtraOptions;
use crate::listeners::Listeners;
use crate::options::ServerOptions;
use crate::protocols::released::DiscoveryAddresses;
use crate::running::Running;

/// Who a running server is, and where.
#[derive(Clone, Debug)]
pub struct ReadyInfo {
    pub name: String,
    pub node: NodeId,
    pub cluster: ClusterId,
    /// Where clients connect.
    pub client_addresses: Vec<SocketAddr>,
    /// Where peers connect.
    pub peer_addresses: Vec<SocketAddr>,
}

/// Runs a server in this thread until SIGINT or SIGTERM, or until it fails. `ready` is called once it
/// serves: when it has answered a linearizable read, which takes a majority of its cluster.
pub fn run(options: ServerOptions, ready: impl FnOnce(ReadyInfo)) -> Result<(), ServerError> {
    run_with(options, ExtraOptions::default(), |info, _| ready(info))
}

/// As [`run`], with further settings. `ready` also gets the addresses of the protocols' own listeners.
pub fn run_with(
    options: ServerOptions,
    extra: ExtraOptions,
    ready: impl FnOnce(ReadyInfo, DiscoveryAddresses),
) -> Result<(), ServerError> {
    run_until_signal(options, extra, Box::new(ready))
}

/// It is not generic, or the caller's crate would compile the event loop and all its tasks again, and at its
/// own optimization level.
fn run_until_signal(
    options: ServerOptions,
    extra: ExtraOptions,
    ready: Box<dyn FnOnce(ReadyInfo, DiscoveryAddresses) + '_>,
) -> Result<(), ServerError> {
    let (stop, stopped) = watch::channel(false);
    let options = options.checked()?;
    let extra = extra.checked(&options)?;
    let folder = DataFolder::open(&options.data)?;
    let listeners = Listeners::bind_with(&options, &extra)?;
    let discovery = listeners.discovery_addresses();
    let supervisor = Supervisor::default();
    let _entered = supervisor.enter();
    let _counted = ThreadTimes::of_process().register(ThreadKind::Loop);
    let runtime = make_runtime().map_err(ServerError::Runtime)?;
    let booted = runtime.block_on(async {
        stop_on_signals(stop).map_err(ServerError::Runtime)?;
        Running::boot(options, extra, folder, listeners, supervisor, stopped).await
    });
    let ended = booted.and_then(|running| match running {
        Some(running) => running.serve(&runtime, Box::new(|info| ready(info, discovery))),
        None => Ok(()),
    });
    runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
    ended
}

/// A server on its own thread, for programs that embed one.
#[derive(Debug)]
pub struct Server {
    node: NodeHandle,
    info: ReadyInfo,
    discovery: DiscoveryAddresses,
    stop: watch::Sender<bool>,
    ready: std_mpsc::Receiver<()>,
    thread: Option<JoinHandle<Result<(), ServerError>>>,
}

impl Server {
    /// Starts, and returns when the node runs and its ports are open. A cluster of several answers
    /// once a majority of them runs: see [`Server::wait_ready`].
    pub fn start(options: ServerOptions) -> Result<Self, ServerError> {
        Self::start_with(options, ExtraOptions::default())
    }

    /// As [`Server::start`], with further settings.
    pub fn start_with(options: ServerOptions, extra: ExtraOptions) -> Result<Self, ServerError> {
        let options = options.checked()?;
        let extra = extra.checked(&options)?;
        let folder = DataFolder::open(&options.data)?;
        let listeners = Listeners::bind_with(&options, &extra)?;
        Self::spawn(options, extra, folder, listeners)
    }

    /// As [`Server::start`], on sockets that are bound already. A first start waits only a second for
    /// members whose ports are open, so one program can bind all ports and start the members in turn.
    pub fn start_on(options: ServerOptions, mut listeners: Listeners) -> Result<Self, ServerError> {
        listeners.is_from_caller = true;
        let options = options.checked()?;
        let extra = ExtraOptions::default().checked(&options)?;
        let folder = DataFolder::open(&options.data)?;
        Self::spawn(options, extra, folder, listeners)
    }

    fn spawn(
        options: ServerOptions,
        extra: ExtraOptions,
        folder: DataFolder,
        listeners: Listeners,
    ) -> Result<Self, ServerError> {
        let (stop, stopped) = watch::channel(false);
        let (started, on_started) = std_mpsc::channel();
        let (ready, on_ready) = std_mpsc::channel();
        let discovery = listeners.discovery_addresses();
        let body = move || {
            let supervisor = Supervisor::default();
            let _entered = supervisor.enter();
            let _counted = ThreadTimes::of_embedded_node().register(ThreadKind::Loop);
            let runtime = make_runtime().map_err(ServerError::Runtime)?;
            let boot = Running::boot(options, extra, folder, listeners, supervisor, stopped);
            let ended = runtime.block_on(boot).and_then(|running| {
                let Some(running) = running else { return Ok(()) };
                // Whoever started this may have gone; the server runs all the same.
                drop(started.send((running.node().clone(), running.info().clone())));
                let notify = |_| {
                    // Nobody may be waiting for it.
                    let _sent: Result<(), _> = ready.send(());
                };
                running.serve(&runtime, Box::new(notify))
            });
            runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            ended
        };
        let thread = std::thread::Builder::new()
            .name("synod".into())
            .spawn(body)
            .map_err(ServerError::Runtime)?;
        match on_started.recv() {
            Ok((node, info)) => {
                Ok(Server { node, info, discovery, stop, ready: on_ready, thread: Some(thread) })
            }
            // It ended before it ran.
            Err(_) => match join(thread) {
                Err(error) => Err(error),
                Ok(()) => Err(ServerError::Panicked),
            },
        }
    }

    /// A handle on the node.
    #[must_use]
    pub fn node(&self) -> &NodeHandle {
        &self.node
    }

    /// Who it is, and where.
    #[must_use]
    pub fn info(&self) -> &ReadyInfo {
        &self.info
    }

    /// Where the protocols' own listeners are bound.
    #[must_use]
    pub fn discovery_addresses(&self) -> &DiscoveryAddresses {
        &self.discovery
    }

    /// Waits until the server has answered a linearizable read; false if that takes longer than
    /// `timeout`, or never comes because it has stopped. True once only.
    #[must_use]
    pub fn wait_ready(&self, timeout: Duration) -> bool {
        self.ready.recv_timeout(timeout).is_ok()
    }

    /// Stops the server in order, and says how it ended.
    pub fn stop(mut self) -> Result<(), ServerError> {
        self.stop.send_replace(true);
        self.thread.take().map_or(Ok(()), join)
    }
}

impl Drop for Server {
    /// Tells it to stop, and waits: the data folder is free afterwards.
    fn drop(&mut self) {
        self.stop.send_replace(true);
        if let Some(thread) = self.thread.take()
            && let Err(error) = join(thread)
        {
            tracing::error!("server stopped with an error: {error}");
        }
    }
}

fn join(thread: JoinHandle<Result<(), ServerError>>) -> Result<(), ServerError> {
    thread.join().unwrap_or(Err(ServerError::Panicked))
}

pub(crate) fn make_runtime() -> std::io::Result<Runtime> {
    tokio::runtime::Builder::new_current_thread()
        .enable_all()
        .thread_name("synod-blocking")
        .max_blocking_threads(BLOCKING_THREADS + max_concurrent_hashes() + client_thread_count())
        .build()
}

fn stop_on_signals(stop: watch::Sender<bool>) -> std::io::Result<()> {
    let mut signals = StopSignals::listen()?;
    tokio::spawn(async move {
        signals.next().await;
        tracing::info!("stopping");
        stop.send_replace(true);
        // A second signal does not wait for anything.
        signals.next().await;
        std::process::exit(1);
    });
    Ok(())
}

/// Threads for what blocks: persists of the store, name look-ups, writing a scheduled backup, the file
/// scrub, the health check, and snapshots and backups, which must not take the places of the others.
/// Two are for new passwords and failing logins. Other logins and clients' requests have their own.
const BLOCKING_THREADS: usize = 8 + MAX_SNAPSHOTS + MAX_BACKUPS;

/// A persist may be under way when the server stops; it is not waited for longer than this.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
