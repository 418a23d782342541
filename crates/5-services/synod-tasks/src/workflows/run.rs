//! [`Run`]: what the function of a workflow calls. It returns stored outcomes, and reports new ones.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::{Arc, Mutex};
use std::time::Duration;

use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_base::{Backoff, lock};
use synod_tables::{TableError, Transaction, TxnScope};
use thiserror::Error;
use tokio::sync::mpsc;
use tokio::time::sleep;

use super::call::{Action, Call, Event, Reply, Resumed, Retries, invalid, is_outage, milliseconds};
use super::client::{encode, parse};
use super::link::{Link, unexpected};
use super::records::Outcome;
use crate::task::TaskFailure;

/// One run of a workflow. Its function is dropped when it has to wait, and later runs again from its start.
/// So everything that may differ between two calls belongs in a step. Each step needs its own name.
pub struct Run {
    link: Arc<Link>,
    id: String,
    turn: u64,
    stored: BTreeMap<String, Outcome>,
    used_names: BTreeSet<String>,
    progress: Arc<Mutex<Progress>>,
    /// Makes the worker drop the function, after the end of the turn or after an error.
    stop: mpsc::Sender<Option<TableError>>,
}

/// How far the function has come. The worker reports it when the function ends.
pub(super) struct Progress {
    /// The stored steps that the function must still reach.
    pub unreached: BTreeSet<String>,
    pub known_steps: u32,
}

/// A run that another has started.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Child {
    name: String,
    id: String,
}

/// Why a step has no result. A function that returns it ends its run in the same way.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
#[non_exhaustive]
pub enum RunError {
    /// The last attempt of a step, or a child, has failed.
    #[error("{0}")]
    Failed(String),
    /// The run was canceled. Its later steps and waits work as usual.
    #[error("the run was canceled")]
    Canceled,
}

impl Run {
    pub(super) fn new(
        link: Arc<Link>,
        resumed: Resumed,
        progress: Arc<Mutex<Progress>>,
        stop: mpsc::Sender<Option<TableError>>,
    ) -> Self {
        let stored = resumed.steps.into_iter().map(|step| (step.name, step.outcome)).collect();
        Run {
            link,
            id: resumed.id,
            turn: resumed.turn,
            stored,
            used_names: BTreeSet::new(),
            progress,
            stop,
        }
    }

    /// With a step's name, it makes an idempotency key for calls to other systems.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }

    /// Runs a function until it succeeds, at most five times, and stores its result. What it does with its
    /// scope commits with that result, exactly once. Any other effect happens at least once.
    pub async fn step<T, F>(
        &mut self,
        name: &str,
        function: impl FnMut(TxnScope) -> F,
    ) -> Result<T, RunError>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, TaskFailure>>,
    {
        self.step_with(name, Retries::default(), function).await
    }

    /// Like [`step`](Self::step), with other retries. A [permanent](TaskFailure::permanent) failure has none.
    pub async fn step_with<T, F>(
        &mut self,
        name: &str,
        retries: Retries,
        mut function: impl FnMut(TxnScope) -> F,
    ) -> Result<T, RunError>
    where
        T: Serialize + DeserializeOwned,
        F: Future<Output = Result<T, TaskFailure>>,
    {
        let (mut outcome, mut conflicts) = (self.begin(name).await, 0);
        while outcome.is_none() {
            let (scope, outage) = self.link.scope();
            let result = function(scope.clone()).await.and_then(|value| Ok(encode(&value)?));
            let failure = result.as_ref().err().filter(|failure| failure.is_outage);
            let returned = failure.map(|failure| TableError::Unavailable(failure.message.clone()));
            if let Some(error) = outage.get().cloned().or(returned) {
                return self.stop(Some(error)).await;
            }
            outcome = self.report(name, result, retries, &scope, conflicts).await;
            conflicts += 1;
        }
        self.value(outcome).await
    }

    /// Waits without occupying a worker.
    pub async fn sleep(&mut self, name: &str, duration: Duration) -> Result<(), RunError> {
        let outcome = self.wait(name, Event::Time, Some(duration)).await;
        self.value::<serde::de::IgnoredAny>(outcome).await.map(drop)
    }

    /// Receives the oldest signal with the name `signal`. It returns `None` after the timeout.
    pub async fn receive<T: DeserializeOwned>(
        &mut self,
        name: &str,
        signal: &str,
        timeout: Option<Duration>,
    ) -> Result<Option<T>, RunError> {
        match self.wait(name, Event::Signal(signal.into()), timeout).await {
            Some(Outcome::TimedOut) => Ok(None),
            outcome => self.value(outcome).await.map(Some),
        }
    }

    /// Starts another run in this queue, which goes on whatever happens to this one.
    pub async fn child(
        &mut self,
        name: &str,
        workflow: &str,
        payload: &impl Serialize,
    ) -> Result<Child, RunError> {
        let payload = self.or_stop(encode(payload)).await;
        let action = Action::Child { name: name.into(), workflow: workflow.into(), payload };
        let outcome = self.once(name, action).await;
        Ok(Child { name: name.into(), id: self.value(outcome).await? })
    }

    /// Waits for the result of a child. One that has failed or was canceled gives [`RunError::Failed`].
    pub async fn join<T: DeserializeOwned>(&mut self, child: &Child) -> Result<T, RunError> {
        let name = format!("{}:result", child.name);
        let outcome = self.wait(&name, Event::Child(child.id.clone()), None).await;
        self.value(outcome).await
    }

    /// Stores the cause as a failed step, so that changed code cannot go forward from undone steps. Call it
    /// before you compensate for an error that no step or wait has returned.
    pub async fn begin_compensation(&mut self, name: &str, cause: &str) {
        let retries = Retries::new(1, Duration::ZERO);
        let action = Action::Step { name: name.into(), result: Err(cause.into()), retries };
        self.once(name, action).await;
    }

    async fn wait(
        &mut self,
        name: &str,
        event: Event,
        timeout: Option<Duration>,
    ) -> Option<Outcome> {
        let timeout_ms = timeout.map(milliseconds);
        let unreached = self.stored.keys().next().cloned();
        self.once(name, Action::Wait { name: name.into(), event, timeout_ms, unreached }).await
    }

    async fn once(&mut self, name: &str, action: Action) -> Option<Outcome> {
        if let Some(outcome) = self.begin(name).await {
            return Some(outcome);
        }
        self.outcome_of(self.act(action, &Transaction::default()).await).await
    }

    /// Returns the stored outcome.
    async fn begin(&mut self, name: &str) -> Option<Outcome> {
        if !self.used_names.insert(name.into()) {
            return self.stop(Some(invalid(format!("two steps have the name {name:?}")))).await;
        }
        let stored = self.stored.remove(name);
        let skipped = {
            let unreached = &mut lock(&self.progress).unreached;
            unreached.remove(name);
            unreached.first().filter(|_| stored.is_none()).cloned()
        };
        match skipped {
            Some(name) => {
                self.outcome_of(self.act(Action::Skip(name), &Transaction::default()).await).await
            }
            None => stored,
        }
    }

    /// `None` after a conflict. A transaction that is refused fails the attempt.
    async fn report(
        &self,
        name: &str,
        result: Result<String, TaskFailure>,
        retries: Retries,
        scope: &TxnScope,
        conflicts: u32,
    ) -> Option<Outcome> {
        let effects = scope.take_transaction(result.is_ok());
        let step = |result: Result<String, TaskFailure>| {
            let is_last = result.as_ref().is_err_and(|failure| failure.is_permanent);
            let retries = if is_last { Retries { attempts: 1, ..retries } } else { retries };
            Action::Step {
                name: name.into(),
                result: result.map_err(|error| error.message),
                retries,
            }
        };
        let error = match self.act(step(result), &effects).await {
            Ok(Reply::Conflict) if conflicts < MAX_CONFLICTS => {
                sleep(BACKOFF.with_jitter(self.turn).delay(conflicts)).await;
                return None;
            }
            Ok(Reply::Conflict) => "the rows that the step reads have kept changing".into(),
            Err(error) if !is_outage(&error) => error.to_string(),
            reply => return self.outcome_of(reply).await,
        };
        self.outcome_of(self.act(step(Err(error.into())), &Transaction::default()).await).await
    }

    async fn act(&self, action: Action, effects: &Transaction) -> Result<Reply, TableError> {
        let (id, known_steps) = (self.id.clone(), lock(&self.progress).known_steps);
        self.link.call(&Call::Act { id, turn: self.turn, known_steps, action }, effects).await
    }

    async fn outcome_of(&self, reply: Result<Reply, TableError>) -> Option<Outcome> {
        match self.or_stop(reply).await {
            Reply::Stored(outcome) => {
                lock(&self.progress).known_steps += 1;
                Some(outcome)
            }
            Reply::Suspended => self.stop(None).await,
            _ => self.stop(Some(unexpected())).await,
        }
    }

    async fn value<T: DeserializeOwned>(&self, outcome: Option<Outcome>) -> Result<T, RunError> {
        let error = match outcome {
            Some(Outcome::Succeeded { result }) => match parse(&result) {
                Ok(value) => return Ok(value),
                Err(error) => error,
            },
            Some(Outcome::Failed { error }) => return Err(RunError::Failed(error)),
            Some(Outcome::Canceled) => return Err(RunError::Canceled),
            _ => invalid("a step has the name of an earlier wait for a signal"),
        };
        self.stop(Some(error)).await
    }

    async fn or_stop<T>(&self, result: Result<T, TableError>) -> T {
        match result {
            Ok(value) => value,
            Err(error) => self.stop(Some(error)).await,
        }
    }

    /// It never returns, so the function cannot mistake an outage for the failure of a step.
    async fn stop<T>(&self, error: Option<TableError>) -> T {
        let _worker_waits_or_not = self.stop.try_send(error);
        std::future::pending().await
    }
}

impl Child {
    /// The ID of its run.
    #[must_use]
    pub fn id(&self) -> &str {
        &self.id
    }
}

impl From<TableError> for TaskFailure {
    fn from(error: TableError) -> Self {
        TaskFailure { is_outage: is_outage(&error), ..error.to_string().into() }
    }
}

/// Then the attempt fails, and the step's pause applies.
const MAX_CONFLICTS: u32 = 100;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(2), Duration::from_millis(100));
