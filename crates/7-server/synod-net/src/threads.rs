//! The network threads, which do the socket, TLS and protocol work of client connections.
//!
//! Each has a single-threaded runtime, and a connection stays on one thread. Its requests therefore reach
//! the node in batches, and its state stays in one core's cache.

use std::io;
use std::sync::Arc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::thread::JoinHandle;
use std::time::Duration;

use synod_base::thread_times::{ThreadKind, counted};
use synod_client::background::essential_thread;
use tokio::net::TcpStream;
use tokio::runtime::{Builder, Handle, Runtime};
use tokio::sync::oneshot;

/// Dropping it closes the remaining connections and joins the threads.
#[derive(Debug, Default)]
pub struct NetworkThreads {
    runtimes: Vec<Handle>,
    background: Option<Handle>,
    /// Each thread ends when its sender is dropped.
    stops: Vec<oneshot::Sender<()>>,
    threads: Vec<JoinHandle<()>>,
}

impl NetworkThreads {
    /// Starts `count` threads, each with a runtime from `new_runtime`.
    pub async fn start(count: usize, new_runtime: fn() -> io::Result<Runtime>) -> io::Result<Self> {
        Self::start_named("network", count, new_runtime).await
    }

    /// As [`NetworkThreads::start`], with another prefix of the threads' names. The prefix is also
    /// the [`ThreadKind`] for which they count.
    pub async fn start_named(
        prefix: &str,
        count: usize,
        new_runtime: fn() -> io::Result<Runtime>,
    ) -> io::Result<Self> {
        let mut all = NetworkThreads::default();
        let kind = ThreadKind::named(prefix);
        for number in 0..count {
            let runtime = all.spawn(kind, format!("{prefix}-{number}"), new_runtime).await?;
            all.runtimes.push(runtime);
        }
        Ok(all)
    }

    /// Adds the thread for background tasks, which gets no connections.
    pub async fn start_background(&mut self) -> io::Result<()> {
        let new_runtime = || Builder::new_current_thread().enable_all().build();
        let kind = ThreadKind::Background;
        self.background = Some(self.spawn(kind, kind.name().into(), new_runtime).await?);
        Ok(())
    }

    async fn spawn(
        &mut self,
        kind: ThreadKind,
        name: String,
        new_runtime: fn() -> io::Result<Runtime>,
    ) -> io::Result<Handle> {
        let ((stop, stopped), (started, handle)) = (oneshot::channel(), oneshot::channel());
        let run = move || match new_runtime() {
            Ok(runtime) => {
                drop(started.send(Ok(runtime.handle().clone())));
                let _closed = runtime.block_on(stopped);
                runtime.shutdown_timeout(SHUTDOWN_TIMEOUT);
            }
            Err(error) => drop(started.send(Err(error))),
        };
        let run = counted(kind, essential_thread("network", run));
        let thread = std::thread::Builder::new().name(name);
        self.threads.push(thread.stack_size(STACK_BYTES).spawn(run)?);
        self.stops.push(stop);
        handle.await.map_err(io::Error::other)?
    }

    /// Assigns connections to these threads.
    #[must_use]
    pub fn dispatcher(&self) -> Dispatcher {
        Dispatcher {
            runtimes: self.runtimes.as_slice().into(),
            background: self.background.clone(),
            next: Arc::default(),
        }
    }
}

impl Drop for NetworkThreads {
    fn drop(&mut self) {
        self.stops.clear();
        self.threads.drain(..).for_each(|thread| drop(thread.join()));
    }
}

/// Assigns connections to threads in turn. The default leaves them on the thread that accepts them.
#[derive(Clone, Debug, Default)]
pub struct Dispatcher {
    runtimes: Arc<[Handle]>,
    background: Option<Handle>,
    next: Arc<AtomicUsize>,
}

#[doc(hidden)]
impl Dispatcher {
    /// 0 if connections stay on the thread that accepts them.
    pub fn thread_count(&self) -> usize {
        self.runtimes.len()
    }

    /// The runtime of the background thread, or the current one if there is no such thread.
    pub fn background(&self) -> Handle {
        self.background.clone().unwrap_or_else(Handle::current)
    }

    /// The runtime whose turn it is. `None` if there are no threads.
    pub fn next_runtime(&self) -> Option<&Handle> {
        let turn = self.next.fetch_add(1, Ordering::Relaxed);
        self.runtimes.get(turn.checked_rem(self.runtimes.len())?)
    }

    /// Registers the socket with the runtime that is to serve it.
    pub(crate) fn assign(&self, stream: TcpStream) -> io::Result<(TcpStream, Handle)> {
        let Some(runtime) = self.next_runtime() else { return Ok((stream, Handle::current())) };
        let stream = stream.into_std()?;
        let _entered = runtime.enter();
        Ok((TcpStream::from_std(stream)?, runtime.clone()))
    }
}

/// As large as a main thread's stack, so that a request can nest as deeply on either.
const STACK_BYTES: usize = 8 * 1024 * 1024;

/// For blocking work that a connection has started, such as a snapshot.
const SHUTDOWN_TIMEOUT: Duration = Duration::from_secs(2);
