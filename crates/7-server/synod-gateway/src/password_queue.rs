//! Orders the password checks of `basic_auth`, so that one user's failures do not delay another user.
//!
//! A name has one check at a time. Names whose last check did not succeed share one separate thread. Unknown
//! names are treated like users, so the waiting time does not show which names exist.

use std::collections::{BTreeSet, HashMap};
use std::sync::{Arc, Mutex};

use synod_base::lock;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};

pub(crate) struct PasswordQueue {
    names: Mutex<HashMap<NameDigest, Arc<Semaphore>>>,
    failing: Mutex<BTreeSet<NameDigest>>,
    threads: Arc<Semaphore>,
    after_failure: Arc<Semaphore>,
}

type NameDigest = [u8; 32];

impl PasswordQueue {
    pub(crate) fn new(threads: usize) -> Self {
        PasswordQueue {
            names: Mutex::default(),
            failing: Mutex::default(),
            threads: Arc::new(Semaphore::new(threads)),
            after_failure: Arc::new(Semaphore::new(1)),
        }
    }

    /// Waits for the name's earlier checks. `None` if there are too many.
    pub(crate) async fn turn(&self, name: NameDigest) -> Option<OwnedSemaphorePermit> {
        let queue = {
            let mut names = lock(&self.names);
            // Unused queues are removed only before the map would grow.
            if names.len() == names.capacity() {
                names.retain(|_, queue| Arc::strong_count(queue) > 1);
            }
            names.entry(name).or_insert_with(|| Arc::new(Semaphore::new(1))).clone()
        };
        wait_in(queue).await
    }

    /// Waits for a thread. The name counts as failing from now on, because its client may disconnect.
    pub(crate) async fn thread(&self, name: NameDigest) -> Option<OwnedSemaphorePermit> {
        let queue = {
            let mut failing = lock(&self.failing);
            if failing.len() == MAX_FAILING {
                failing.pop_first();
            }
            if failing.insert(name) { &self.threads } else { &self.after_failure }
        };
        wait_in(queue.clone()).await
    }

    pub(crate) fn record_success(&self, name: NameDigest) {
        lock(&self.failing).remove(&name);
    }
}

async fn wait_in(queue: Arc<Semaphore>) -> Option<OwnedSemaphorePermit> {
    // Each waiting check holds one reference.
    if Arc::strong_count(&queue) > MAX_WAITING_CHECKS {
        return None;
    }
    queue.acquire_owned().await.ok()
}

const MAX_FAILING: usize = 65_536;
const MAX_WAITING_CHECKS: usize = 1_024;

#[cfg(test)]
mod tests {
    use futures_util::FutureExt;

    use super::*;

    #[test]
    fn a_failing_user_takes_no_place_or_thread_from_another() {
        let (queue, joe, ann) = (PasswordQueue::new(1), [0; 32], [1; 32]);
        let start = |name| {
            let turn = queue.turn(name).now_or_never().flatten();
            turn.zip(queue.thread(name).now_or_never().flatten())
        };
        assert!(start(joe).is_some());
        let _second_guess = start(joe).unwrap();
        let mut guesses = Vec::from_iter((0..MAX_WAITING_CHECKS).map(|_| queue.turn(joe).boxed()));
        let refused = guesses.iter_mut().filter_map(FutureExt::now_or_never).count();
        assert!((1..10).contains(&refused));
        for _ in 0..2 {
            assert!(start(ann).is_some());
            queue.record_success(ann);
        }
    }
}
