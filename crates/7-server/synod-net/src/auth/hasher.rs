//! Runs bcrypt so that failing logins neither delay other users nor show which names exist.
//!
//! - A password is compared with a user's hashes once. Repeating it, right or wrong, costs no bcrypt.
//! - A name has one comparison at a time. Logins use at most half of the cores. Users whose last comparison
//!   failed have one further thread together, and so have new passwords.
//! - A refusal takes a whole number of periods, whatever work it needed. An unknown name costs no bcrypt, and
//!   waits in the same queues without holding them.

use std::collections::{HashMap, HashSet};
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use ring::digest;
use synod_base::lock;
use synod_request::RequestError;
use synod_state::auth::{AuthRefusal, PasswordHash};
use tokio::sync::{Mutex as Queue, Semaphore};
use tokio::time::sleep;

pub(super) struct Hasher {
    /// Each increment doubles the time.
    cost: u32,
    permits: Arc<Semaphore>,
    /// New passwords are hashed before their requests are authorized, so they wait in a queue of their own.
    new_passwords: Arc<Semaphore>,
    after_failure: Arc<Semaphore>,
    state: Mutex<State>,
}

#[derive(Default)]
struct State {
    queues: HashMap<Digest, Arc<Queue<()>>>,
    /// Users whose last comparison has not succeeded, and unknown names that have been tried.
    failing: [HashSet<Digest>; 2],
    /// By name, password and hashes. Refusals have the second map, so they displace no success.
    results: [HashMap<Digest, Option<usize>>; 2],
    last_duration: Option<Duration>,
}

type Digest = [u8; 32];

impl Hasher {
    pub fn new(cost: u32) -> Self {
        Hasher {
            cost,
            permits: Arc::new(Semaphore::new(max_concurrent_hashes())),
            new_passwords: Arc::new(Semaphore::new(1)),
            after_failure: Arc::new(Semaphore::new(1)),
            state: Mutex::default(),
        }
    }

    pub async fn hash(&self, password: String) -> Result<PasswordHash, RequestError> {
        let cost = self.cost;
        self.run(&self.new_passwords, move || bcrypt::hash(password, cost)).await.map(PasswordHash)
    }

    /// The index of the hash that matches. An unknown name has no hashes.
    pub async fn find(
        &self,
        name: &str,
        password: &str,
        hashes: &[&str],
    ) -> Result<Option<usize>, RequestError> {
        let (user, attempt) =
            (digest_of(&[name]), digest_of(&[&[name, password][..], hashes].concat()));
        let cached = || lock(&self.state).results.iter().find_map(|map| map.get(&attempt).copied());
        let mut known = cached();
        if known.is_none() {
            let queue = self.queue_of(user);
            let _turn = queue.lock().await;
            known = cached();
            if known.is_none() {
                let started_at = Instant::now();
                let found = self.compare(user, password, hashes).await?;
                if found.is_none() {
                    sleep(self.rest_of_period(started_at.elapsed())).await;
                }
                let (mut state, map) = (lock(&self.state), usize::from(found.is_none()));
                if state.results[map].len() >= MAX_RESULTS {
                    state.results[map].clear();
                }
                state.results[map].insert(attempt, found);
                return Ok(found);
            }
        }
        if known == Some(None) {
            sleep(FAILURE_DELAY).await;
        }
        Ok(known.flatten())
    }

    /// A period is ample for the two comparisons of a user in a rotation.
    fn rest_of_period(&self, elapsed: Duration) -> Duration {
        let period = (PERIOD_PER_ROUND * 2_u32.saturating_pow(self.cost)).max(FAILURE_DELAY);
        period.saturating_sub(Duration::from_nanos((elapsed.as_nanos() % period.as_nanos()) as u64))
    }

    fn queue_of(&self, user: Digest) -> Arc<Queue<()>> {
        let queues = &mut lock(&self.state).queues;
        // Unused queues are removed only before the map would grow.
        if queues.len() == queues.capacity() {
            queues.retain(|_, queue| Arc::strong_count(queue) > 1);
        }
        queues.entry(user).or_default().clone()
    }

    /// Returns whether the name was marked already.
    fn mark_failing(&self, user: Digest, set: usize) -> bool {
        let mut state = lock(&self.state);
        if state.failing[set].len() >= MAX_RESULTS {
            state.failing[set].clear();
        }
        !state.failing[set].insert(user)
    }

    async fn compare(
        &self,
        user: Digest,
        password: &str,
        hashes: &[&str],
    ) -> Result<Option<usize>, RequestError> {
        // It is marked first, because its client may disconnect before the result.
        let has_failed = self.mark_failing(user, usize::from(hashes.is_empty()));
        let permits = if has_failed { &self.after_failure } else { &self.permits };
        if hashes.is_empty() {
            // Otherwise a busy node would refuse an unknown name much sooner than a user.
            drop(permits.acquire().await);
            let duration = lock(&self.state).last_duration;
            sleep(duration.unwrap_or_default()).await;
            return Ok(None);
        }
        for (index, &hash) in hashes.iter().enumerate() {
            let (password, hash) = (password.to_owned(), hash.to_owned());
            if self.run(permits, move || bcrypt::verify(password, &hash)).await? {
                lock(&self.state).failing[0].remove(&user);
                return Ok(Some(index));
            }
        }
        Ok(None)
    }

    async fn run<T: Send + 'static>(
        &self,
        permits: &Arc<Semaphore>,
        work: impl FnOnce() -> Result<T, bcrypt::BcryptError> + Send + 'static,
    ) -> Result<T, RequestError> {
        let permit = permits.clone().acquire_owned().await;
        let (permit, started_at) = (permit.map_err(|_| RequestError::Stopped)?, Instant::now());
        let done = tokio::task::spawn_blocking(move || {
            let done = work();
            drop(permit);
            done
        });
        match done.await {
            Ok(Ok(done)) => {
                lock(&self.state).last_duration = Some(started_at.elapsed());
                Ok(done)
            }
            Ok(Err(error)) => {
                tracing::warn!("cannot hash a password: {error}");
                Err(AuthRefusal::Failed.into())
            }
            Err(_) => Err(RequestError::Stopped),
        }
    }
}

fn digest_of(parts: &[&str]) -> Digest {
    let mut context = digest::Context::new(&digest::SHA256);
    for part in parts {
        context.update(&part.len().to_le_bytes());
        context.update(part.as_bytes());
    }
    context.finish().as_ref().try_into().expect("SHA-256 has 32 bytes")
}

/// How many passwords are worked on at a time.
pub fn max_concurrent_hashes() -> usize {
    crate::cores::core_count().get().div_ceil(2)
}

/// Slows a client that retries in a loop, as bcrypt would.
pub(super) const FAILURE_DELAY: Duration = Duration::from_millis(100);
/// 0.4 s at the default cost.
const PERIOD_PER_ROUND: Duration = Duration::from_micros(400);
const MAX_RESULTS: usize = 10_000;

#[cfg(test)]
mod tests {
    use futures_util::StreamExt;
    use futures_util::stream::FuturesUnordered;

    use super::*;

    #[tokio::test(flavor = "current_thread")]
    async fn repeated_passwords_and_unknown_names_need_no_bcrypt() {
        let hasher = Hasher::new(4);
        let [new, old] = ["new", "old"].map(|password| bcrypt::hash(password, 4).unwrap());
        let hashes = [new.as_str(), old.as_str()];
        for _ in 0..2 {
            for (password, found) in [("new", Some(0)), ("old", Some(1)), ("stale", None)] {
                assert_eq!(hasher.find("ann", password, &hashes).await, Ok(found));
            }
            hasher.permits.close();
            hasher.after_failure.close();
        }
        assert_eq!(hasher.find("nobody", "new", &[]).await, Ok(None));
        // A result does not outlive a change of the hashes.
        assert_eq!(hasher.find("ann", "old", &hashes[..1]).await, Err(RequestError::Stopped));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn an_unknown_name_waits_in_the_same_queues_as_a_user() {
        let hasher = Hasher { permits: Arc::new(Semaphore::new(0)), ..Hasher::new(4) };
        let first = hasher.find("nobody", "first", &[]);
        assert!(tokio::time::timeout(FAILURE_DELAY * 2, first).await.is_err());
        hasher.permits.add_permits(1);
        let _turn = hasher.after_failure.acquire().await.unwrap();
        let second = hasher.find("nobody", "second", &[]);
        assert!(tokio::time::timeout(FAILURE_DELAY * 2, second).await.is_err());
        assert_eq!(hasher.find("another", "first", &[]).await, Ok(None));
    }

    #[tokio::test(flavor = "current_thread")]
    async fn failing_users_and_new_passwords_take_no_turn_from_other_logins() {
        let (hasher, hash) = (Hasher::new(4), bcrypt::hash("right", 4).unwrap());
        assert_eq!(hasher.find("old", "first", &[&hash]).await, Ok(None));
        hasher.permits.close();
        assert_eq!(hasher.find("old", "second", &[&hash]).await, Ok(None));
        hasher.hash("new".to_owned()).await.unwrap();
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_refusal_takes_whole_periods_with_any_number_of_hashes() {
        let (hasher, hash) = (Hasher::new(4), bcrypt::hash("right", 4).unwrap());
        let hashes = [hash.as_str(); 2];
        for count in [2, 1, 0] {
            let started_at = Instant::now();
            assert_eq!(hasher.find("ann", "wrong", &hashes[..count]).await, Ok(None));
            assert!(started_at.elapsed() >= FAILURE_DELAY);
        }
        let total =
            |ms| Duration::from_millis(ms) + hasher.rest_of_period(Duration::from_millis(ms));
        assert_eq!([0, 99, 101].map(total), [FAILURE_DELAY, FAILURE_DELAY, FAILURE_DELAY * 2]);
    }

    #[tokio::test(flavor = "current_thread")]
    async fn a_login_does_not_wait_behind_the_guesses_for_another_user() {
        let hasher = &Hasher { permits: Arc::new(Semaphore::new(1)), ..Hasher::new(4) };
        let hash = bcrypt::hash("right", 4).unwrap();
        let hashes = &[hash.as_str()];
        let attempts =
            (0..50).map(|guess| ("old", guess.to_string())).chain([("ann", "right".to_owned())]);
        let mut logins = FuturesUnordered::from_iter(
            attempts
                .map(|(name, password)| async move { hasher.find(name, &password, hashes).await }),
        );
        // No comparison starts until all attempts are waiting.
        let permit = hasher.permits.acquire().await.unwrap();
        assert!(tokio::time::timeout(FAILURE_DELAY, logins.next()).await.is_err());
        drop(permit);
        let first: Vec<_> = logins.take(5).collect().await;
        assert!(first.contains(&Ok(Some(0))), "{first:?}");
    }
}
