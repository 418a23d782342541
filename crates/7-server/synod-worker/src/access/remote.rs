//! [`RemoteAccess`]: asks a cluster how its jobs are protected, for dedicated workers and commands.
//!
//! A cluster without the method for tokens is an etcd or an older Synod. It counts as open only after it has
//! said that authentication is disabled, or that it has no users at all.

use std::slice::from_ref;
use std::time::Duration;

use bytes::Bytes;
use synod_base::Wire;
use synod_client::{ClientError, Kv, Remote};
use synod_jobs::cluster::JobId;
use synod_jobs::cluster::names::PREFIX;
use synod_tables::ASK_PATH;
use tokio::time::timeout;

use super::cache::Cache;
use super::call::{AccessError, CALL_PATH, Call, Tokens, Visitor};
use super::etcd::EtcdAccess;
use super::token::{Protection, token_for_worker};

/// Obtains the tokens with which workers serve the logs and map outputs of jobs.
pub struct RemoteAccess {
    cluster: Remote,
    pub(super) etcd: EtcdAccess,
    /// What the cluster has last said.
    confirmed: Cache<JobId, Protection>,
    /// What was last used, even if the cluster did not respond.
    used: Cache<JobId, Protection>,
    /// Asking is a failed login, which the cluster logs.
    auth_enabled: Cache<(), ()>,
}

/// The result of asking for tokens.
enum Issued {
    Tokens(Tokens),
    /// The cluster is an etcd with authentication.
    Etcd,
}

impl RemoteAccess {
    /// For the user of this client.
    #[must_use]
    pub fn new(cluster: Remote) -> Self {
        RemoteAccess {
            etcd: EtcdAccess::new(cluster.clone()),
            cluster,
            confirmed: Cache::new(),
            used: Cache::new(),
            auth_enabled: Cache::new(),
        }
    }

    /// The token of a job that only the worker at `address` accepts.
    pub async fn token(&self, job: &JobId, address: &str) -> Result<String, AccessError> {
        match self.protection(job).await? {
            Protection::Open => Ok(String::new()),
            Protection::Token(token) => Ok(token_for_worker(&token, address)),
            Protection::Etcd => Box::pin(self.etcd.token(job, address)).await,
        }
    }

    pub(super) async fn protection(&self, job: &JobId) -> Result<Protection, AccessError> {
        if let Some(protection) = self.used.get(job, REFRESH_INTERVAL) {
            return Ok(protection);
        }
        let requested = Box::pin(self.request_protection(job));
        let protection = match self.confirmed.get(job, MAX_OUTAGE) {
            None => requested.await?,
            Some(known) => match timeout(REFRESH_TIMEOUT, requested).await {
                Err(_) | Ok(Err(AccessError::Unavailable(_))) => known,
                Ok(result) => result.inspect_err(|_| self.confirmed.remove(job))?,
            },
        };
        self.used.insert(job.clone(), protection.clone());
        Ok(protection)
    }

    async fn request_protection(&self, job: &JobId) -> Result<Protection, AccessError> {
        let protection = match self.request(None, from_ref(job)).await? {
            Issued::Tokens(mut tokens) => tokens.pop().flatten().ok_or(AccessError::Denied)?.into(),
            Issued::Etcd => Protection::Etcd,
        };
        self.confirmed.insert(job.clone(), protection.clone());
        Ok(protection)
    }

    /// For each job, whether the visitor has its permissions. Without jobs, it fails unless the visitor may
    /// read all records.
    pub(super) async fn permits(
        &self,
        visitor: &Visitor,
        jobs: &[JobId],
    ) -> Result<Vec<bool>, AccessError> {
        Ok(match Box::pin(self.request(Some(visitor.clone()), jobs)).await? {
            Issued::Tokens(tokens) => tokens.iter().map(Option::is_some).collect(),
            Issued::Etcd => vec![Box::pin(self.etcd.may_submit(visitor)).await?; jobs.len()],
        })
    }

    async fn request(
        &self,
        visitor: Option<Visitor>,
        jobs: &[JobId],
    ) -> Result<Issued, AccessError> {
        let call = Call { jobs: jobs.iter().map(JobId::to_string).collect(), visitor };
        if let Some(answer) = self.call(CALL_PATH, call.to_bytes()).await? {
            let tokens: Result<Tokens, AccessError> = Wire::from_bytes(answer)
                .or(Err(ClientError::UnexpectedAnswer { request: "job tokens" }))?;
            return tokens.map(Issued::Tokens);
        }
        if self.auth_enabled.get(&(), AUTH_ENABLED_TTL).is_none() {
            if !self.is_auth_enabled().await? {
                return Ok(Issued::Tokens(vec![Some(String::new()); jobs.len()]));
            }
            self.auth_enabled.insert((), ());
        }
        // Only Synod has tables. Its jobs differ in their permissions, so etcd's rule would grant too much.
        match self.call(ASK_PATH, Bytes::new()).await? {
            Some(_) => Err(AccessError::Misconfigured(OLD_NODE.into())),
            None => Ok(Issued::Etcd),
        }
    }

    async fn is_auth_enabled(&self) -> Result<bool, ClientError> {
        match self.cluster.is_auth_enabled().await {
            // Release e6f3728 has no Auth service. The read rules out a proxy that rejects every method.
            Err(ClientError::Status { code, .. }) if code == "Unimplemented" => {
                self.cluster.get(PREFIX).await.map(|_| false)
            }
            answer => answer,
        }
    }

    /// `None` if the server lacks the method.
    async fn call(&self, path: &'static str, message: Bytes) -> Result<Option<Bytes>, ClientError> {
        match self.cluster.call_unary(path, message, true, Ok).await {
            Err(ClientError::Status { code, .. }) if code == "Unimplemented" => Ok(None),
            answer => answer.map(Some),
        }
    }
}

const OLD_NODE: &str = "a node runs an older version of Synod; upgrade the nodes first";
/// A job's protection changes when authentication is enabled.
const REFRESH_INTERVAL: Duration = Duration::from_secs(1);
const REFRESH_TIMEOUT: Duration = Duration::from_secs(1);
/// How long the last answer holds while the cluster does not respond, so that an election fails no task.
const MAX_OUTAGE: Duration = Duration::from_mins(1);
const AUTH_ENABLED_TTL: Duration = Duration::from_secs(10);
