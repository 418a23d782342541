//! Limits the blocking threads that clients' requests occupy, because storage and peers use the same pool.

use std::sync::LazyLock;

use tokio::sync::Semaphore;
use tokio::task::{JoinError, spawn_blocking};

use crate::cores::core_count;

static THREADS: LazyLock<Semaphore> = LazyLock::new(|| Semaphore::new(client_thread_count()));

/// How many threads of a process [`run_for_client`] and [`spawn_for_client`] use at most.
pub fn client_thread_count() -> usize {
    (2 * core_count().get()).max(MIN_THREADS)
}

/// Runs blocking work once one of the clients' threads is free.
pub async fn run_for_client<T: Send + 'static>(
    work: impl FnOnce() -> T + Send + 'static,
) -> Result<T, JoinError> {
    let permit = THREADS.acquire().await;
    spawn_blocking(move || {
        let _permit = permit;
        work()
    })
    .await
}

/// As [`run_for_client`], for work that delivers its own result.
pub fn spawn_for_client(work: Box<dyn FnOnce() + Send>) {
    drop(tokio::spawn(run_for_client(work)));
}

/// Most of the work is reading files, which needs no core.
const MIN_THREADS: usize = 8;
