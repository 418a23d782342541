//! Retries of cluster requests: for how long, and after which errors.

use std::future::Future;
use std::time::Duration;

use synod_base::Backoff;
use synod_client::{Advice, Answer, ClientError};
use tokio::time::Instant;

/// How long a cluster may be unresponsive.
pub(super) const RETRY_TIMEOUT: Duration = Duration::from_secs(30);
/// The interval between cancellation checks, and before the first retry.
pub(super) const PAUSE: Duration = Duration::from_millis(100);
pub(super) const MAX_PAUSE: Duration = Duration::from_secs(1);

/// Retries a user's request after transient errors. Fails at once if the cluster is unreachable, because the
/// endpoints may be wrong. The request may be executed more than once.
pub(super) async fn with_retries<T, F: Future<Output = Answer<T>>>(
    ask: impl FnMut() -> F,
) -> Result<T, ClientError> {
    let is_reached = |error: &ClientError| !matches!(error, ClientError::Unreachable { .. });
    retry_while(ask, |error| is_transient(error) && is_reached(error), RETRY_TIMEOUT)
        .await
        .map(|ok| ok.1)
}

/// Like `with_retries`, but also retries an unreachable cluster, since a worker has reached it before.
pub(super) async fn with_worker_retries<T, F: Future<Output = Answer<T>>>(
    ask: impl FnMut() -> F,
) -> Result<T, ClientError> {
    retry_while(ask, is_transient, RETRY_TIMEOUT).await.map(|ok| ok.1)
}

pub(super) async fn retry_while<T, F: Future<Output = Answer<T>>>(
    mut ask: impl FnMut() -> F,
    is_transient: impl Fn(&ClientError) -> bool,
    timeout: Duration,
) -> Answer<T> {
    let began = Instant::now();
    let mut backoff = Backoff::new(PAUSE, MAX_PAUSE).with_jitter(fastrand::u64(..));
    loop {
        match ask().await {
            Ok(answer) => return Ok(answer),
            Err(error) if began.elapsed() >= timeout || !is_transient(&error) => return Err(error),
            Err(_) => tokio::time::sleep(backoff.next_delay()).await,
        }
    }
}

/// Whether waiting can help.
pub(super) fn is_transient(error: &ClientError) -> bool {
    use Advice::{GoElsewhere, ReadFirst, Retry, Wait};
    matches!(error.advice(), Retry | Wait | GoElsewhere | ReadFirst)
}

#[cfg(test)]
mod tests {
    use super::*;
    use std::cell::Cell;
    use synod_client::Header;

    fn unreachable() -> ClientError {
        ClientError::Unreachable { endpoint: "127.0.0.1:1".into(), reason: "refused".into() }
    }

    fn lost() -> ClientError {
        ClientError::ConnectionLost { endpoint: "127.0.0.1:1".into(), reason: "reset".into() }
    }

    /// Whether such an error is waited out if it passes at the third attempt.
    async fn is_waited_out(error: ClientError, as_worker: bool) -> bool {
        let tries = Cell::new(0);
        let ask = || {
            tries.set(tries.get() + 1);
            let answer = (Header::default(), ());
            std::future::ready(if tries.get() < 3 { Err(error.clone()) } else { Ok(answer) })
        };
        let result = match as_worker {
            true => with_worker_retries(ask).await,
            false => with_retries(ask).await,
        };
        assert_eq!(
            (result.is_ok(), tries.get()),
            if result.is_ok() { (true, 3) } else { (false, 1) }
        );
        result.is_ok()
    }

    #[tokio::test]
    async fn what_may_pass_is_waited_for() {
        assert!(is_waited_out(lost(), false).await);
        assert!(is_waited_out(lost(), true).await);
        assert!(is_waited_out(unreachable(), true).await);
    }

    #[tokio::test]
    async fn what_waiting_does_not_mend_is_said_at_once() {
        let endpoint = "nonsense".to_owned();
        assert!(!is_waited_out(ClientError::BadEndpoint { endpoint }, true).await);
        assert!(!is_waited_out(unreachable(), false).await);
    }

    #[tokio::test]
    async fn what_does_not_pass_is_said_in_the_end() {
        let ask = || std::future::ready(Answer::<()>::Err(lost()));
        assert_eq!(retry_while(ask, is_transient, 2 * PAUSE).await, Err(lost()));
    }
}
