//! [`Synod`]: the requests that a move from etcd sends to the new cluster.

use std::time::{Duration, Instant};

use bytes::Bytes;
use synod::client::{Advice, ClientError, Header, Remote};
use synod_base::{LeaseId, Wire};
use synod_state::auth::AuthRefusal;
use synod_state::kv::follow::{
    FOLLOW_PATH, FollowCommand, FollowRefusal, FollowResult, FollowStatus,
};

use super::source::{Etcd, EtcdError, has_code};
use crate::cli::connect::Cluster;
use crate::cli::{Failure, Outcome};

pub(super) struct Synod {
    pub remote: Remote,
    /// Logs in as at etcd, whose passwords replace Synod's at the finish.
    after_finish: Option<Remote>,
    /// How long to repeat a request, or to wait for a revision.
    pub timeout: Duration,
}

impl Synod {
    /// Call it inside a runtime.
    pub fn connect(cluster: &Cluster, etcd: &Etcd) -> Result<Synod, Failure> {
        let remote = cluster.connect()?;
        let login = etcd.url.access.credentials.clone();
        let after_finish = login.map(|login| remote.with_credentials(login));
        Ok(Synod { remote, after_finish, timeout: cluster.timeout })
    }

    pub async fn send(&self, command: &FollowCommand) -> Result<FollowStatus, Failure> {
        self.request(command).await?.map_err(refused)
    }

    /// The outcome is unknown only after an outer error.
    pub async fn request(&self, command: &FollowCommand) -> Result<FollowResult, Failure> {
        let (message, began) = (command.to_bytes(), Instant::now());
        loop {
            let error = match call(&self.remote, message.clone()).await {
                Ok(result) => return Ok(result),
                Err(error) => error,
            };
            if error.to_string().ends_with(&AuthRefusal::Failed.to_string())
                && let Some(remote) = &self.after_finish
                && let Ok(Ok(status)) = call(remote, FollowCommand::Status.to_bytes()).await
                && status.position.is_finished
            {
                return Ok(Ok(status));
            }
            if has_code(&error, "Unimplemented") {
                return Err(Failure::Failed("--endpoints must name Synod 0.4.0 or later".into()));
            }
            if !is_transient(&error) || began.elapsed() >= self.timeout {
                return Err(error.into());
            }
            eprintln!("synod: {error}; trying again");
            tokio::time::sleep(RETRY_INTERVAL).await;
        }
    }

    /// Waits until the copy has everything up to this response of etcd.
    pub async fn wait_for(&self, header: Header) -> Result<FollowStatus, Failure> {
        let began = Instant::now();
        loop {
            let status = self.send(&FollowCommand::Status).await?;
            if status.position.source != header.cluster.0 {
                return Err(refused(FollowRefusal::OtherSource));
            }
            if status.revision >= header.revision && status.position.partial.is_none() {
                return Ok(status);
            }
            if status.position.is_finished {
                return Err(Failure::Failed("etcd was written to after the move's finish".into()));
            }
            if began.elapsed() >= self.timeout {
                return Err(Failure::Failed(format!(
                    "Synod is behind, at revision {} of {}; check that `synod move follow` is \
                     running, and try again",
                    status.revision, header.revision
                )));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
    }

    /// A follower sends steps even if etcd is idle. It is needed after the finish too, for leases.
    pub async fn wait_for_follower(&self) -> Outcome {
        let (first, began) = (self.send(&FollowCommand::Status).await?.position, Instant::now());
        while self.send(&FollowCommand::Status).await?.position == first {
            if began.elapsed() >= self.timeout {
                return Err(Failure::Failed("`synod move follow` is not running; start it".into()));
            }
            tokio::time::sleep(POLL_INTERVAL).await;
        }
        Ok(())
    }

    /// The leases after the finish, and the client whose login is valid then.
    pub async fn leases(&self) -> Result<(&Remote, Vec<LeaseId>), Failure> {
        match (self.remote.lease_list().await, &self.after_finish) {
            (Err(_), Some(remote)) => Ok((remote, remote.lease_list().await?.1)),
            (listed, _) => Ok((&self.remote, listed?.1)),
        }
    }

    /// Refuses to let anyone read what etcd protects. Returns whether etcd requires a login.
    pub async fn check_protection(&self, etcd: &Etcd) -> Result<bool, Failure> {
        let is_protected = etcd.remote.is_auth_enabled().await.map_err(EtcdError::Request)?;
        if is_protected && !self.remote.is_auth_enabled().await? {
            return Err(Failure::Failed(
                "etcd requires a login, but Synod does not; run `synod auth enable` first, and \
                 pass --user root"
                    .into(),
            ));
        }
        Ok(is_protected)
    }
}

async fn call(remote: &Remote, message: Bytes) -> Result<FollowResult, ClientError> {
    let response: Bytes = remote.call_unary(FOLLOW_PATH, message, true, Ok).await?;
    Wire::from_bytes(response).map_err(|_| ClientError::UnexpectedAnswer { request: FOLLOW_PATH })
}

pub fn refused(refusal: FollowRefusal) -> Failure {
    Failure::Failed(refusal.to_string())
}

pub fn is_transient(error: &ClientError) -> bool {
    !matches!(error.advice(), Advice::Fix | Advice::Stop)
}

pub const RETRY_INTERVAL: Duration = Duration::from_secs(1);
const POLL_INTERVAL: Duration = Duration::from_millis(5);
