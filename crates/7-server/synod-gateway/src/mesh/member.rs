//! Keeps the identity of a service current: it is renewed early in its life, and after a root rotation.

use std::sync::Arc;
use std::time::Duration;

use synod_client::background::{LoopStatus, essential};
use synod_client::{Remote, system_time};
use synod_net::expiry::Certificate;
use synod_request::kv::KeyValue;
use synod_routing::mesh::rules::Policy;
use tokio::sync::watch;
use tokio::time::{sleep, timeout};

use super::{Credentials, policy};
use crate::key_service::{KeyError, KeyService, until_answered};

/// Whose identity to get, and from where.
pub struct MemberOptions {
    pub service: String,
    pub identity_ttl: Duration,
    pub keys: Box<dyn KeyService>,
    /// Clients for different nodes; at least one.
    pub nodes: Vec<Remote>,
}

/// A process that acts as a service in the mesh.
pub struct Member {
    pub(crate) options: MemberOptions,
    pub(super) policy: watch::Sender<Policy>,
    credentials: watch::Sender<Arc<Credentials>>,
}

impl Member {
    /// Waits for the cluster, and gets the first identity. Its tasks run until the runtime ends.
    pub async fn join(options: MemberOptions) -> Result<Arc<Member>, KeyError> {
        let policy = until_answered(|| policy::follow(&options)).await?;
        let root = policy.borrow().root.clone();
        let first = until_answered(|| Credentials::request(&options)).await?;
        let member =
            Arc::new(Member { options, policy, credentials: watch::Sender::new(Arc::new(first)) });
        tokio::spawn(essential("mesh-identity", member.clone().renew(root)));
        Ok(member)
    }

    /// The latest identity, which may have expired if the cluster is unreachable.
    pub fn credentials(&self) -> Arc<Credentials> {
        self.credentials.borrow().clone()
    }

    /// Reports each further identity.
    pub fn renewals(&self) -> watch::Receiver<Arc<Credentials>> {
        self.credentials.subscribe()
    }

    pub(crate) fn certificate(&self) -> Certificate {
        Certificate::from_pem("mesh-identity", self.credentials().issued.chain.as_bytes())
            .with_lifetime(self.options.identity_ttl)
    }

    /// `root` is always read before the request, so that no rotation is missed.
    async fn renew(self: Arc<Self>, mut root: Option<KeyValue>) {
        let (status, mut policy) = (LoopStatus::new("mesh-identity"), self.policy.subscribe());
        loop {
            let delay = Duration::from_secs(self.credentials().issued.renew_after_seconds);
            // Timers stand still while a machine is suspended, but certificates age.
            let due = system_time() + delay;
            while system_time() < due && policy.borrow_and_update().root == root {
                let left = due.saturating_sub(system_time());
                drop(timeout(left.min(CHECK_INTERVAL), policy.changed()).await);
            }
            root.clone_from(&policy.borrow().root);
            let next = loop {
                let request = || async {
                    let answer = Credentials::request(&self.options).await;
                    match &answer {
                        Ok(_) => status.succeed(),
                        Err(KeyError::Unavailable(why)) => status.fail(why),
                        Err(error) => {
                            status.fail_now(format!("cannot renew the identity: {error}"))
                        }
                    }
                    answer
                };
                if let Ok(next) = until_answered(request).await {
                    break next;
                }
                sleep(CHECK_INTERVAL).await;
            };
            self.credentials.send_replace(Arc::new(next));
            tracing::info!("mesh: renewed the identity of {}", self.options.service);
        }
    }
}

const CHECK_INTERVAL: Duration = Duration::from_secs(5);
