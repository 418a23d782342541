//! [`JobAccess`]: the checks of a worker's routes, and the tokens for its own requests.

use std::collections::BTreeSet;
use std::fmt;
use std::sync::Arc;

use axum::http::request::Parts;
use ring::digest::{SHA256, digest};
use synod_api::etcd::common_name::CommonName;
use synod_client::{NodeHandle, Remote};
use synod_jobs::cluster::JobId;
use synod_net::auth::logins::basic;
use tokio::runtime::Handle;

use super::call::{AccessError, JOB_TOKEN_HEADER, Visitor, token_for_worker};
use super::issuer::TokenIssuer;
use super::remote::{self, TokenCache};

/// Where a worker's tokens come from, and the runtime that obtains them. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) enum JobAccess {
    /// The store has no users.
    #[default]
    Open,
    Node(TokenIssuer, Handle),
    Dedicated(Arc<TokenCache>, Handle),
}

/// A client that may read the records of jobs.
#[derive(Clone)]
pub(crate) enum Viewer {
    Unrestricted,
    User(TokenIssuer, NodeHandle),
    Visitor(Remote, Visitor),
}

impl JobAccess {
    pub fn in_node(issuer: TokenIssuer) -> Self {
        JobAccess::Node(issuer, Handle::current())
    }

    pub fn dedicated(cluster: Remote) -> Self {
        JobAccess::Dedicated(Arc::new(TokenCache::new(cluster)), Handle::current())
    }

    /// For a task's thread.
    pub fn blocking_token(&self, job: &JobId) -> Result<String, AccessError> {
        match self {
            JobAccess::Open => Ok(String::new()),
            JobAccess::Node(_, runtime) | JobAccess::Dedicated(_, runtime) => {
                runtime.block_on(self.token(job))
            }
        }
    }

    async fn token(&self, job: &JobId) -> Result<String, AccessError> {
        match self {
            JobAccess::Open => Ok(String::new()),
            JobAccess::Node(issuer, _) => issuer.token(job).await,
            JobAccess::Dedicated(cache, _) => cache.token(job).await,
        }
    }

    /// Fails unless the request has the token for this worker's address, or its user has the job's
    /// permissions.
    pub async fn check(
        &self,
        request: &Parts,
        job: &JobId,
        address: &str,
    ) -> Result<(), AccessError> {
        let token = self.token(job).await?;
        // The time that it takes to compare hashes says nothing about the token.
        let hash = |bytes: &[u8]| digest(&SHA256, bytes).as_ref().to_vec();
        let expected = token_for_worker(&token, address);
        let sent = request.headers.get(JOB_TOKEN_HEADER);
        if token.is_empty()
            || sent.is_some_and(|sent| hash(sent.as_bytes()) == hash(expected.as_bytes()))
        {
            return Ok(());
        }
        let permitted = self.viewer(request).await?.permitted(vec![job.clone()]).await?;
        if permitted.contains(job) { Ok(()) } else { Err(AccessError::Denied) }
    }

    pub async fn viewer(&self, request: &Parts) -> Result<Viewer, AccessError> {
        match self {
            JobAccess::Open => Ok(Viewer::Unrestricted),
            JobAccess::Node(issuer, _) => {
                Ok(Viewer::User(issuer.clone(), issuer.identify(request).await?))
            }
            JobAccess::Dedicated(cache, _) => {
                let visitor =
                    match (basic(&request.headers), request.extensions.get::<CommonName>()) {
                        (Some((name, password)), _) => Visitor::Password { name, password },
                        (None, Some(CommonName(name))) => Visitor::Certificate(name.to_string()),
                        (None, None) => Visitor::Anonymous,
                    };
                remote::request(&cache.cluster, Some(visitor.clone()), &[]).await??;
                Ok(Viewer::Visitor(cache.cluster.clone(), visitor))
            }
        }
    }
}

impl Viewer {
    /// Those of the jobs whose permissions it has.
    pub async fn permitted(&self, jobs: Vec<JobId>) -> Result<BTreeSet<JobId>, AccessError> {
        let tokens = match self {
            Viewer::Unrestricted => return Ok(jobs.into_iter().collect()),
            Viewer::User(issuer, user) => issuer.tokens(std::slice::from_ref(user), &jobs).await?,
            Viewer::Visitor(cluster, visitor) => {
                remote::request(cluster, Some(visitor.clone()), &jobs).await??
            }
        };
        Ok(jobs.into_iter().zip(tokens).filter_map(|(job, token)| token.map(|_| job)).collect())
    }
}

impl fmt::Debug for JobAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobAccess").finish_non_exhaustive()
    }
}
