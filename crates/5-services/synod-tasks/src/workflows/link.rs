//! [`Link`]: takes the calls of the Rust SDK to the service, in this process or on a cluster.

use std::sync::{Arc, OnceLock};
use std::time::Duration;

use synod_base::Backoff;
use synod_client::kv::Backend;
use synod_client::{ClientError, NodeHandle, Remote};
use synod_request::auth::Identity;
use synod_tables::{Ask, Router, TableError, Tables, Transaction, TxnScope};
use tokio::time::{Instant, sleep};

use super::call::{Call, Reply, invalid, is_outage};
use super::service::{WorkflowService, table_of};

pub(super) enum Link {
    /// The service has all rights, so each call is authorized for `user` first.
    Node {
        queue: String,
        user: NodeHandle,
        service: Box<WorkflowService>,
    },
    Remote {
        queue: String,
        remote: Remote,
    },
}

type Outage = Arc<OnceLock<TableError>>;

#[derive(Clone)]
struct Watched<T>(T, Outage);

impl<T: Tables> Tables for Watched<T> {
    async fn ask(&self, ask: Ask) -> Result<synod_tables::Reply, TableError> {
        let reply = Box::pin(self.0.ask(ask)).await;
        if let Some(error) = reply.as_ref().err().filter(|error| is_outage(error)) {
            self.1.get_or_init(|| error.clone());
        }
        reply
    }
}

impl Link {
    pub fn new(
        queue: &str,
        backend: Option<Backend<'_>>,
        router: Option<&Router>,
    ) -> Result<Self, TableError> {
        table_of(queue)?;
        Ok(match backend.ok_or_else(|| invalid("workflows need a Synod node or cluster"))? {
            Backend::Remote(remote) => Link::Remote { queue: queue.into(), remote: remote.clone() },
            Backend::Node(user) => {
                let new = || Router::new(user.on_behalf_of(Identity::Node));
                let service = WorkflowService::new(&router.cloned().unwrap_or_else(new), queue)?;
                Link::Node { queue: queue.into(), user: user.clone(), service: Box::new(service) }
            }
        })
    }

    /// The scope notes its first read that meets an outage, whatever the step does with that error.
    pub fn scope(&self) -> (TxnScope, Outage) {
        let outage = Outage::default();
        let scope = match self {
            Link::Node { service, .. } => {
                TxnScope::new(Watched(service.router.clone(), outage.clone()))
            }
            Link::Remote { remote, .. } => TxnScope::new(Watched(remote.clone(), outage.clone())),
        };
        (scope, outage)
    }

    /// Repeats the call while that is safe, and no node serves it.
    pub async fn call(&self, call: &Call, effects: &Transaction) -> Result<Reply, TableError> {
        effects.check_run_starts()?;
        let (started_at, mut backoff, mut unknown) = (Instant::now(), BACKOFF, None);
        loop {
            let error = match Box::pin(self.send(call, effects)).await {
                Err(error) if call.only_reads() => error.into_retryable(),
                Err(error) => error,
                reply => return reply,
            };
            let may_repeat = match error {
                TableError::Unavailable(_) => true,
                TableError::Unknown(_) => {
                    unknown = Some(error.clone());
                    !matches!(call, Call::Retry { .. })
                }
                _ => false,
            };
            if !may_repeat || started_at.elapsed() >= RETRY_TIMEOUT {
                return Err(unknown.unwrap_or(error));
            }
            sleep(backoff.next_delay()).await;
        }
    }

    async fn send(&self, call: &Call, effects: &Transaction) -> Result<Reply, TableError> {
        match self {
            Link::Node { queue, user, service } => {
                user.authorize(call.needs(queue)).await.map_err(ClientError::from)?;
                service.execute(call, effects).await
            }
            Link::Remote { queue, remote } => {
                let call = serde_json::to_string(call).expect("a call has only strings as keys");
                let ask = Ask::Workflow { queue: queue.clone(), call, effects: effects.clone() };
                match remote.ask(ask).await? {
                    synod_tables::Reply::Workflow(reply) => {
                        serde_json::from_str(&reply).map_err(|_| unexpected())
                    }
                    _ => Err(unexpected()),
                }
            }
        }
    }
}

pub(super) fn unexpected() -> TableError {
    TableError::Unknown("the response does not match the request".into())
}

const BACKOFF: Backoff = Backoff::new(Duration::from_millis(10), Duration::from_millis(500));
const RETRY_TIMEOUT: Duration = Duration::from_secs(10);
