//! [`Window`]: limits the chunks that all transfers of a client have on the network.
//!
//! Calls share a connection and have a fixed timeout, so on a slow link too many of them would all fail.

use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};
use std::time::Duration;

use tokio::sync::Semaphore;
use tokio::time::Instant;

/// It grows by one with each fast call, and shrinks by one with each slow or failed call.
pub(crate) struct Window {
    permits: Semaphore,
    size: AtomicUsize,
}

impl Window {
    pub fn new() -> Self {
        Window { permits: Semaphore::new(1), size: AtomicUsize::new(1) }
    }

    pub async fn run<T, E>(&self, call: impl Future<Output = Result<T, E>>) -> Result<T, E> {
        let permit = self.permits.acquire().await.expect("it is never closed");
        let started_at = Instant::now();
        let result = call.await;
        let is_fast = result.is_ok() && started_at.elapsed() < SLOW_CALL;
        let resize = |size: usize| {
            Some(if is_fast { size + 1 } else { size - 1 })
                .filter(|new| (1..=MAX_CHUNKS).contains(new))
        };
        match self.size.try_update(Relaxed, Relaxed, resize) {
            Ok(_) if is_fast => self.permits.add_permits(1),
            Ok(_) => permit.forget(),
            Err(_) => {}
        }
        result
    }
}

const SLOW_CALL: Duration = Duration::from_secs(2);
const MAX_CHUNKS: usize = 32;

#[cfg(test)]
mod tests {
    use futures_util::future::try_join_all;
    use tokio::sync::Mutex;
    use tokio::time::{sleep, timeout};

    use super::*;

    #[tokio::test(start_paused = true)]
    async fn no_call_times_out_on_a_slow_link_and_a_fast_one_gets_the_whole_window() {
        for (chunk_ms, sizes) in [(1, 32..=32), (800, 1..=6), (8000, 1..=1)] {
            let (window, link) = (Window::new(), Mutex::new(()));
            let send = async || {
                let _busy = link.lock().await;
                sleep(Duration::from_millis(chunk_ms)).await;
            };
            let call = |_| window.run(async { timeout(Duration::from_secs(10), send()).await });
            try_join_all((0..64).map(call)).await.unwrap();
            assert!(sizes.contains(&window.permits.available_permits()), "{chunk_ms}");
        }
    }
}
