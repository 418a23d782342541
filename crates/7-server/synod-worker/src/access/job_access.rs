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

use super::call::{AccessError, Visitor};
use super::issuer::{TokenIssuer, readable_jobs};
use super::remote::RemoteAccess;
use super::token::{JOB_TOKEN_HEADER, Protection, token_for_worker};

/// Where a worker's tokens come from, and the runtime that obtains them. Cheap to clone.
#[derive(Clone, Default)]
pub(crate) enum JobAccess {
    /// The store has no users.
    #[default]
    Open,
    Node(TokenIssuer, Handle),
    Dedicated(Arc<RemoteAccess>, Handle),
}

/// A client that may read the records of jobs.
#[derive(Clone)]
pub(crate) enum Viewer {
    Unrestricted,
    User(Box<TokenIssuer>, NodeHandle),
    Visitor(Arc<RemoteAccess>, Visitor),
}

impl JobAccess {
    pub fn in_node(issuer: TokenIssuer) -> Self {
        JobAccess::Node(issuer, Handle::current())
    }

    pub fn dedicated(cluster: Remote) -> Self {
        JobAccess::Dedicated(Arc::new(RemoteAccess::new(cluster)), Handle::current())
    }

    /// The token for a request to the worker at `address`. For a task's thread.
    pub fn blocking_token(&self, job: &JobId, address: &str) -> Result<String, AccessError> {
        match self {
            JobAccess::Open => Ok(String::new()),
            JobAccess::Node(issuer, runtime) => {
                Ok(token_for_worker(&runtime.block_on(issuer.token(job))?, address))
            }
            JobAccess::Dedicated(remote, runtime) => runtime.block_on(remote.token(job, address)),
        }
    }

    /// Whether authentication is known to be disabled. For a task's thread.
    pub fn blocking_is_open(&self, job: &JobId) -> bool {
        match self {
            JobAccess::Open => true,
            JobAccess::Node(_, runtime) | JobAccess::Dedicated(_, runtime) => {
                matches!(runtime.block_on(self.protection(job)), Ok(Protection::Open))
            }
        }
    }

    async fn protection(&self, job: &JobId) -> Result<Protection, AccessError> {
        match self {
            JobAccess::Open => Ok(Protection::Open),
            JobAccess::Node(issuer, _) => Ok(issuer.token(job).await?.into()),
            JobAccess::Dedicated(remote, _) => remote.protection(job).await,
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
        let sent = request.headers.get(JOB_TOKEN_HEADER).and_then(|sent| sent.to_str().ok());
        let sent = sent.unwrap_or_default();
        // The time that it takes to compare hashes says nothing about the token.
        let hash = |text: &str| digest(&SHA256, text.as_bytes()).as_ref().to_vec();
        let is_accepted = match (self.protection(job).await?, self) {
            (Protection::Open, _) => true,
            (Protection::Token(token), _) => hash(sent) == hash(&token_for_worker(&token, address)),
            (Protection::Etcd, JobAccess::Dedicated(remote, _)) => {
                remote.etcd.accepts(sent, job, address).await?
            }
            (Protection::Etcd, _) => false,
        };
        if is_accepted {
            return Ok(());
        }
        let permitted = self.sender(request).await?.permitted(vec![job.clone()]).await?;
        if permitted.contains(job) { Ok(()) } else { Err(AccessError::Denied) }
    }

    /// The sender of a request for a status page. A dedicated worker cannot ask which records a user may
    /// read, so its pages are for those who may read all.
    pub async fn viewer(&self, request: &Parts) -> Result<Viewer, AccessError> {
        let viewer = self.sender(request).await?;
        if let Viewer::Visitor(remote, visitor) = &viewer {
            remote.permits(visitor, &[]).await?;
        }
        Ok(viewer)
    }

    async fn sender(&self, request: &Parts) -> Result<Viewer, AccessError> {
        match self {
            JobAccess::Open => Ok(Viewer::Unrestricted),
            JobAccess::Node(issuer, _) => {
                Ok(Viewer::User(Box::new(issuer.clone()), issuer.identify(request).await?))
            }
            JobAccess::Dedicated(remote, _) => {
                Ok(Viewer::Visitor(remote.clone(), visitor(request)))
            }
        }
    }
}

fn visitor(request: &Parts) -> Visitor {
    match (basic(&request.headers), request.extensions.get::<CommonName>()) {
        (Some((name, password)), _) => Visitor::Password { name, password },
        (None, Some(CommonName { name, generation: None })) => {
            Visitor::Certificate(name.to_string())
        }
        (None, Some(CommonName { name, generation: Some(generation) })) => {
            Visitor::IssuedCertificate { name: name.to_string(), generation: *generation }
        }
        (None, None) => Visitor::Anonymous,
    }
}

impl Viewer {
    /// Those of the jobs whose records it may read.
    pub async fn readable(&self, jobs: Vec<JobId>) -> Result<BTreeSet<JobId>, AccessError> {
        match self {
            Viewer::User(_, user) => Ok(readable_jobs(user, jobs).await?),
            Viewer::Unrestricted | Viewer::Visitor(..) => Ok(jobs.into_iter().collect()),
        }
    }

    /// Those of the jobs whose permissions it has.
    pub async fn permitted(&self, jobs: Vec<JobId>) -> Result<BTreeSet<JobId>, AccessError> {
        let permits = match self {
            Viewer::Unrestricted => return Ok(jobs.into_iter().collect()),
            Viewer::User(issuer, user) => {
                let tokens = issuer.tokens(std::slice::from_ref(user), &jobs).await?;
                tokens.iter().map(Option::is_some).collect()
            }
            Viewer::Visitor(remote, visitor) => remote.permits(visitor, &jobs).await?,
        };
        Ok(jobs
            .into_iter()
            .zip(permits)
            .filter_map(|(job, permit)| permit.then_some(job))
            .collect())
    }
}

impl fmt::Debug for JobAccess {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("JobAccess").finish_non_exhaustive()
    }
}
