//! Limits how many waiting connections a thread starts to serve before it polls its sockets again.
//!
//! Tasks run in the order of their events. A thread that has fallen behind would therefore forward all
//! waiting requests before it reads one response. Each would need buffers and a new connection to an
//! instance, which delays the thread further. Nothing here waits for a response, so a slow instance holds up
//! no other request.

use std::sync::{Arc, Mutex};

use synod_base::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::task::yield_now;

struct Admission {
    permits: Arc<Semaphore>,
    /// Whoever adds the last permit releases them all.
    used: Mutex<Vec<OwnedSemaphorePermit>>,
}

/// Admits callers in order. Without a backlog, only the last of each batch waits, for one poll.
pub(super) async fn admit() {
    thread_local! {
        static ADMISSION: Arc<Admission> = Arc::new(Admission {
            permits: Arc::new(Semaphore::new(BATCH_SIZE)),
            used: Mutex::default(),
        });
    }
    let admission = ADMISSION.with(Arc::clone);
    let permit = admission.permits.clone().acquire_owned().await.expect("it is never closed");
    let _batch = {
        let mut used = lock(&admission.used);
        used.push(permit);
        if used.len() < BATCH_SIZE {
            return;
        }
        std::mem::take(&mut *used)
    };
    // The runtime polls its sockets before it resumes a task that has yielded.
    yield_now().await;
}

const BATCH_SIZE: usize = 32;

#[cfg(test)]
mod tests {
    use std::io::Write;
    use std::sync::atomic::{AtomicUsize, Ordering::Relaxed};

    use futures_util::FutureExt;
    use tokio::net::UnixStream;
    use tokio::task::JoinSet;

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn a_response_is_read_before_most_of_a_backlog_is_started() {
        let (own, mut instance) = std::os::unix::net::UnixStream::pair().unwrap();
        own.set_nonblocking(true).unwrap();
        let own = UnixStream::from_std(own).unwrap();
        let started = Arc::new(AtomicUsize::new(0));
        let seen = started.clone();
        let first = tokio::spawn(async move {
            instance.write_all(b"response").unwrap();
            own.readable().await.unwrap();
            seen.load(Relaxed)
        });
        let backlog = JoinSet::from_iter((0..1000).map(|_| {
            let started = started.clone();
            admit().map(move |()| started.fetch_add(1, Relaxed))
        }));
        assert!(first.await.unwrap() <= 2 * BATCH_SIZE);
        assert_eq!(backlog.join_all().await.len(), 1000);
    }

    #[test]
    fn a_connection_that_ends_while_it_waits_does_not_block_the_others() {
        let admitted = (0..3 * BATCH_SIZE).filter_map(|_| admit().now_or_never());
        assert_eq!(admitted.count(), 3 * (BATCH_SIZE - 1));
    }
}
