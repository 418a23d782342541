//! [`Workflows`]: starts, signals, cancels and inspects runs.

use std::sync::Arc;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_client::Kv;
use synod_client::ids::Uuids;
use synod_tables::{Router, TableError, Transaction, TxnTask};
use thiserror::Error;

use super::call::{Call, Reply, check_schedule_id, invalid, start_payload};
use super::link::{Link, unexpected};
use super::records::{RunDetails, RunPage, RunState};
use super::rows::TASK_ATTEMPTS;
use super::service::MAX_LISTED_RUNS;
use crate::ScheduleOptions;
use crate::queue::Queue;
use crate::step::to_table_error;
use crate::task::NewTask;

/// The runs of one queue. Payloads and results are stored as JSON.
///
/// Calls are repeated for ten seconds while no node serves them.
#[derive(Clone)]
pub struct Workflows<K: Kv> {
    pub(super) queue: Queue<K>,
    pub(super) link: Arc<Link>,
}

/// A call about a run has failed.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum WorkflowError {
    #[error("run not found: it was never started, or has expired")]
    NotFound,
    /// The run's state forbids the call, which has changed nothing.
    #[error("{0}")]
    Refused(String),
    /// The run has no result, because it has failed with this error.
    #[error("the run has failed: {0}")]
    Failed(String),
    #[error("the run was canceled")]
    Canceled,
    /// It tells whether the call may have taken effect.
    #[error(transparent)]
    Request(#[from] TableError),
}

type Result<T> = std::result::Result<T, WorkflowError>;

impl<K: Kv> std::fmt::Debug for Workflows<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Workflows").field("queue", &self.queue).finish_non_exhaustive()
    }
}

impl<K: Kv> Workflows<K> {
    /// The runs of this queue, which should have no other tasks. It needs no setup.
    pub fn new(kv: &K, queue: &str) -> Result<Self> {
        let link = Arc::new(Link::new(queue, kv.backend(), None)?);
        Ok(Workflows { queue: Queue::new(kv, queue).map_err(to_table_error)?, link })
    }

    /// Like `new`, with the routes that a server has cached.
    #[doc(hidden)]
    pub fn with_router(kv: &K, queue: &str, router: &Router) -> Result<Self> {
        let link = Arc::new(Link::new(queue, kv.backend(), Some(router))?);
        let queue = Queue::new(kv, queue).map_err(to_table_error)?.with_router(router);
        Ok(Workflows { queue, link })
    }

    /// Starts a run, and returns whether it is new. If one with this ID exists, nothing changes.
    pub async fn start(&self, workflow: &str, id: &str, payload: &impl Serialize) -> Result<bool> {
        let (id, workflow, payload) = (id.into(), workflow.into(), encode(payload)?);
        Ok(self.call(Call::Start { id, workflow, payload }).await? != Reply::Duplicate)
    }

    /// Checks a start, and returns its task for [`Transaction::enqueue`] in this queue. It also makes the
    /// cluster watch the queue for stuck runs.
    ///
    /// The task changes nothing if the run exists, and the transaction does not tell whether it does. It may
    /// get a delay and a priority. A transaction refuses it with `require_new` or a timeout.
    pub async fn start_task(
        &self,
        workflow: &str,
        id: &str,
        payload: &impl Serialize,
    ) -> std::result::Result<TxnTask, TableError> {
        let payload = self.prepare(workflow, id, &encode(payload)?).await?;
        Ok(TxnTask::new(payload).id(id).attempts(TASK_ATTEMPTS).starting_run())
    }

    /// Starts a run with the ID `id@TIME` at these times. It is one of the queue's schedules.
    pub async fn set_schedule(
        &self,
        id: &str,
        cron: &str,
        time_zone: &str,
        workflow: &str,
        payload: &impl Serialize,
    ) -> Result<()> {
        let task = self.schedule_task(workflow, id, &encode(payload)?).await?;
        let options = ScheduleOptions::default().time_zone(time_zone);
        let set = Box::pin(self.queue.set_schedule(id, cron, task, options)).await;
        Ok(set.map(drop).map_err(to_table_error)?)
    }

    /// Checks the start of a schedule with the name `id`, and returns its task.
    #[doc(hidden)]
    pub async fn schedule_task(
        &self,
        workflow: &str,
        id: &str,
        payload: &str,
    ) -> std::result::Result<NewTask, TableError> {
        check_schedule_id(id)?;
        let payload = self.prepare(workflow, id, payload).await?;
        Ok(NewTask { attempts: TASK_ATTEMPTS, ..NewTask::new(payload) })
    }

    /// Returns the payload of the task.
    async fn prepare(
        &self,
        workflow: &str,
        id: &str,
        payload: &str,
    ) -> std::result::Result<String, TableError> {
        let payload = start_payload(id, workflow, payload)?;
        self.link.call(&Call::Prepare, &Transaction::default()).await.map(|_| payload)
    }

    /// Sends a signal, which the run keeps until it waits for one with this name.
    pub async fn signal(&self, id: &str, name: &str, payload: &impl Serialize) -> Result<()> {
        let no_id =
            || TableError::Unavailable("the system's random number generator has failed".into());
        let signal_id = Uuids::default().next().ok_or_else(no_id)?;
        self.signal_once(id, name, &signal_id, payload).await.map(drop)
    }

    /// Like [`signal`](Self::signal), and returns false if the run has already got one with this `signal_id`.
    pub async fn signal_once(
        &self,
        id: &str,
        name: &str,
        signal_id: &str,
        payload: &impl Serialize,
    ) -> Result<bool> {
        let (id, name, signal_id) = (id.into(), name.into(), signal_id.into());
        let call = Call::Signal { id, name, signal_id, payload: encode(payload)? };
        Ok(self.call(call).await? != Reply::Duplicate)
    }

    /// Ends the run's current or next wait with [`RunError::Canceled`](super::RunError::Canceled).
    /// Returns false if the run has succeeded or failed before.
    pub async fn cancel(&self, id: &str) -> Result<bool> {
        Ok(self.call(Call::Cancel { id: id.into(), force: false }).await? != Reply::TooLate)
    }

    /// Ends a run at once, also a failed one. Its function cannot compensate. Returns false if the
    /// run has succeeded.
    pub async fn force_cancel(&self, id: &str) -> Result<bool> {
        Ok(self.call(Call::Cancel { id: id.into(), force: true }).await? != Reply::TooLate)
    }

    /// Continues a failed run after its stored steps. It fails again if its function skips one of them.
    /// A waiting run checks again what it waits for.
    pub async fn retry(&self, id: &str) -> Result<()> {
        self.call(Call::Retry { id: id.into(), force: false }).await.map(drop)
    }

    /// Like [`retry`](Self::retry), and the function may skip stored steps, even those that have compensated.
    pub async fn force_retry(&self, id: &str) -> Result<()> {
        self.call(Call::Retry { id: id.into(), force: true }).await.map(drop)
    }

    /// Waits until the run has ended.
    pub async fn result<T: DeserializeOwned>(&self, id: &str) -> Result<T> {
        loop {
            let run = self.details(Call::Result { id: id.into(), wait_ms: POLL_MS }).await?;
            return match run.info.state {
                RunState::Running | RunState::Waiting => continue,
                RunState::Succeeded => Ok(parse(&run.result.unwrap_or_default())?),
                RunState::Failed => Err(WorkflowError::Failed(run.info.error.unwrap_or_default())),
                RunState::Canceled => Err(WorkflowError::Canceled),
            };
        }
    }

    /// A run with its steps.
    pub async fn describe(&self, id: &str) -> Result<RunDetails> {
        self.details(Call::Describe { id: id.into() }).await
    }

    /// Up to 100 runs, in one state or in all. `cursor` is the `next` of the previous page.
    pub async fn list(&self, state: Option<RunState>, cursor: Option<&str>) -> Result<RunPage> {
        let cursor = cursor.map(String::from);
        match self.call(Call::List { state, limit: MAX_LISTED_RUNS, cursor }).await? {
            Reply::Page(page) => Ok(page),
            _ => Err(unexpected().into()),
        }
    }

    /// Sends a call whose payload is already encoded.
    #[doc(hidden)]
    pub async fn call(&self, call: Call) -> Result<Reply> {
        match self.link.call(&call, &Transaction::default()).await? {
            Reply::NotFound => Err(WorkflowError::NotFound),
            Reply::Refused(why) => Err(WorkflowError::Refused(why)),
            reply => Ok(reply),
        }
    }

    async fn details(&self, call: Call) -> Result<RunDetails> {
        match self.call(call).await? {
            Reply::Run(run) => Ok(*run),
            _ => Err(unexpected().into()),
        }
    }
}

pub(super) fn encode(value: &impl Serialize) -> std::result::Result<String, TableError> {
    serde_json::to_string(value).map_err(|error| invalid(format!("cannot encode a value: {error}")))
}

pub(super) fn parse<T: DeserializeOwned>(text: &str) -> std::result::Result<T, TableError> {
    serde_json::from_str(text)
        .map_err(|error| invalid(format!("cannot decode the value {text:.40}: {error}")))
}

/// It is well below the time for which a client waits for a response.
const POLL_MS: u64 = 1_000;
