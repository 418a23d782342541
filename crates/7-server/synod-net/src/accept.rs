//! The one loop that accepts connections, for every port of a server or worker.

use std::io;
use std::pin::pin;
use std::sync::Arc;
use std::time::{Duration, Instant};

use tokio::net::{TcpListener, TcpStream};
use tokio::sync::Semaphore;
use tokio::task::JoinSet;

use crate::descriptors::{Overflow, check_client_socket, check_peer_socket};
use crate::log_limit::LogLimit;
use crate::threads::Dispatcher;

/// Why a connection is not served.
#[derive(Debug)]
pub enum AcceptError {
    /// The system gives none: it lacks file descriptors, most likely. It is asked again after a pause.
    CannotAccept(io::Error),
    /// There are as many as there may be.
    TooMany,
}

/// Accepts connections of `socket` until `until` has come, then closes it and waits for those that are
/// open. Dropped, it ends them. Each is what `serve` makes of it, as long as it has one of the `slots`, which
/// sockets may share.
pub async fn accept<T, F>(
    socket: TcpListener,
    slots: Arc<Semaphore>,
    until: impl Future<Output = T>,
    on_refused: impl Fn(AcceptError),
    serve: impl Fn(TcpStream) -> F,
) -> T
where
    F: Future<Output = ()> + Send + 'static,
{
    accept_on(&Dispatcher::default(), socket, slots, until, on_refused, serve).await
}

/// As [`accept`], but serves the connections on the dispatcher's threads.
pub async fn accept_on<T, F: Future<Output = ()> + Send + 'static>(
    dispatcher: &Dispatcher,
    socket: TcpListener,
    slots: Arc<Semaphore>,
    until: impl Future<Output = T>,
    on_refused: impl Fn(AcceptError),
    serve: impl Fn(TcpStream) -> F,
) -> T {
    accept_checked(dispatcher, socket, slots, until, on_refused, serve, check_client_socket).await
}

/// As [`accept_on`], but the connections may use most file descriptors that clients may not.
pub async fn accept_peers<T, F: Future<Output = ()> + Send + 'static>(
    dispatcher: &Dispatcher,
    socket: TcpListener,
    slots: Arc<Semaphore>,
    until: impl Future<Output = T>,
    on_refused: impl Fn(AcceptError),
    serve: impl Fn(TcpStream) -> F,
) -> T {
    accept_checked(dispatcher, socket, slots, until, on_refused, serve, check_peer_socket).await
}

async fn accept_checked<T, F: Future<Output = ()> + Send + 'static>(
    dispatcher: &Dispatcher,
    socket: TcpListener,
    slots: Arc<Semaphore>,
    until: impl Future<Output = T>,
    on_refused: impl Fn(AcceptError),
    serve: impl Fn(TcpStream) -> F,
    check: fn(&TcpStream) -> io::Result<()>,
) -> T {
    let mut until = pin!(until);
    let (mut connections, mut log_limit) = (JoinSet::new(), LogLimit::new());
    let mut overflow = Overflow::default();
    let ended = loop {
        let accepted = tokio::select! {
            ended = &mut until => break ended,
            accepted = socket.accept() => accepted,
            Some(_) = connections.join_next() => continue,
        };
        let mut overflow_handle = None;
        if let Ok((stream, _)) = &accepted
            && let Err(error) = check(stream)
        {
            if let Some(suppressed) = log_limit.pass() {
                tracing::warn!(suppressed, "new connections are refused or closed early: {error}");
            }
            overflow_handle = overflow.admit(stream, Instant::now());
            if overflow_handle.is_none() {
                on_refused(AcceptError::TooMany);
                continue;
            }
        }
        match accepted.and_then(|(stream, _)| dispatcher.assign(stream)) {
            Ok((stream, runtime)) => match slots.clone().try_acquire_owned() {
                Ok(slot) => {
                    let connection = serve(stream);
                    let task = async move {
                        connection.await;
                        drop((slot, overflow_handle));
                    };
                    connections.spawn_on(task, &runtime);
                }
                Err(_) => on_refused(AcceptError::TooMany),
            },
            Err(error) => {
                on_refused(AcceptError::CannotAccept(error));
                // Others must close before this can work.
                tokio::time::sleep(PAUSE).await;
            }
        }
    };
    drop(socket);
    while connections.join_next().await.is_some() {}
    ended
}

/// After a failed accept.
const PAUSE: Duration = Duration::from_millis(50);

#[cfg(test)]
mod tests {
    use std::sync::atomic::{AtomicUsize, Ordering};

    use tokio::io::AsyncReadExt;
    use tokio::sync::oneshot;

    use super::*;

    async fn reads_to_its_end(mut stream: TcpStream) {
        drop(stream.read_to_end(&mut Vec::new()).await);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn told_to_end_it_takes_nobody_new_and_waits_for_who_is_there() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let refused = Arc::new(AtomicUsize::new(0));
        let (end, ended) = oneshot::channel::<()>();
        let count = refused.clone();
        let on_refused = move |_| {
            count.fetch_add(1, Ordering::Relaxed);
        };
        let slots = Arc::new(Semaphore::new(1));
        let port = tokio::spawn(accept(socket, slots, ended, on_refused, reads_to_its_end));
        let served = TcpStream::connect(address).await.unwrap();
        let mut one_too_many = TcpStream::connect(address).await.unwrap();
        assert_eq!(one_too_many.read(&mut [0]).await.unwrap(), 0);
        assert_eq!(refused.load(Ordering::Relaxed), 1);
        end.send(()).unwrap();
        while TcpStream::connect(address).await.is_ok() {
            tokio::task::yield_now().await;
        }
        assert!(!port.is_finished());
        drop(served);
        port.await.unwrap().unwrap();
    }

    #[tokio::test(flavor = "current_thread")]
    async fn dropped_it_ends_its_connections() {
        let socket = TcpListener::bind("127.0.0.1:0").await.unwrap();
        let address = socket.local_addr().unwrap();
        let slots = Arc::new(Semaphore::new(1));
        let never = std::future::pending::<()>();
        let port = tokio::spawn(accept(socket, slots.clone(), never, |_| {}, reads_to_its_end));
        let mut served = TcpStream::connect(address).await.unwrap();
        while slots.available_permits() == 1 {
            tokio::task::yield_now().await;
        }
        port.abort();
        assert!(matches!(served.read(&mut [0]).await, Ok(0) | Err(_)));
    }
}
