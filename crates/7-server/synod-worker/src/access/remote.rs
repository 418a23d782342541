//! Obtains the tokens of jobs from a cluster. etcd and older versions of Synod have none.

use std::collections::BTreeMap;
use std::sync::{Mutex, MutexGuard, PoisonError};
use std::time::{Duration, Instant};

use synod_base::Wire;
use synod_client::{ClientError, Remote, RequestError};
use synod_jobs::cluster::JobId;
use synod_state::auth::AuthRefusal;
use tokio::time::timeout;

use super::call::{AccessError, CALL_PATH, Call, Tokens, Visitor};

/// The token with which workers serve the logs of a job. It is empty if they need none.
pub async fn request_job_token(cluster: &Remote, job: &JobId) -> Result<String, ClientError> {
    let tokens = request(cluster, None, std::slice::from_ref(job)).await?;
    let token = match tokens {
        Err(AccessError::Unavailable(_)) => return Err(RequestError::ReadTimedOut.into()),
        tokens => tokens.unwrap_or_default().pop().flatten(),
    };
    token.ok_or_else(|| RequestError::from(AuthRefusal::PermissionDenied).into())
}

pub(super) async fn request(
    cluster: &Remote,
    visitor: Option<Visitor>,
    jobs: &[JobId],
) -> Result<Result<Tokens, AccessError>, ClientError> {
    let call = Call { jobs: jobs.iter().map(JobId::to_string).collect(), visitor };
    match cluster.call_unary(CALL_PATH, call.to_bytes(), true, Ok).await {
        Err(ClientError::Status { code, .. }) if code == "Unimplemented" => {
            Ok(Ok(vec![Some(String::new()); jobs.len()]))
        }
        answer => Wire::from_bytes(answer?)
            .or(Err(ClientError::UnexpectedAnswer { request: "job tokens" })),
    }
}

/// A dedicated worker's own tokens. It keeps using them while the cluster does not respond.
pub(crate) struct TokenCache {
    pub(super) cluster: Remote,
    /// With the time of the last request.
    tokens: Mutex<BTreeMap<JobId, (String, Instant)>>,
}

impl TokenCache {
    pub(super) fn new(cluster: Remote) -> Self {
        TokenCache { cluster, tokens: Mutex::default() }
    }

    pub(super) async fn token(&self, job: &JobId) -> Result<String, AccessError> {
        let known = self.tokens().get(job).cloned();
        let requested = request(&self.cluster, None, std::slice::from_ref(job));
        let token = match known {
            Some((token, since)) if since.elapsed() < REFRESH_INTERVAL => return Ok(token),
            Some((token, _)) => match timeout(REFRESH_TIMEOUT, requested).await {
                Ok(Ok(Ok(mut tokens))) => tokens.pop().flatten(),
                _ => Some(token),
            },
            None => requested.await??.pop().flatten(),
        };
        let (token, mut tokens) = (token.ok_or(AccessError::Denied)?, self.tokens());
        if tokens.len() >= MAX_TOKENS {
            tokens.pop_first();
        }
        tokens.insert(job.clone(), (token.clone(), Instant::now()));
        Ok(token)
    }

    fn tokens(&self) -> MutexGuard<'_, BTreeMap<JobId, (String, Instant)>> {
        self.tokens.lock().unwrap_or_else(PoisonError::into_inner)
    }
}

/// Tokens change when authentication is enabled.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
const MAX_TOKENS: usize = 1024;
