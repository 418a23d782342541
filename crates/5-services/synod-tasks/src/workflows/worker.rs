//! Runs the functions of workflows, as the handler of an ordinary worker.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};

use futures_util::TryFutureExt;
use futures_util::future::BoxFuture;
use serde::Serialize;
use serde::de::DeserializeOwned;
use synod_base::lock;
use synod_client::Kv;
use synod_tables::{TableError, Transaction};
use tokio::sync::mpsc;

use super::call::{Action, Call, OUTAGE, Reply};
use super::client::{Workflows, encode, parse};
use super::link::{Link, unexpected};
use super::records::Outcome;
use super::run::{Progress, Run, RunError};
use crate::queue::TaskError;
use crate::task::{Task, TaskFailure};
use crate::worker::WorkerOptions;

/// The workflows that a worker knows, by name.
#[derive(Clone, Default)]
pub struct Definitions(BTreeMap<String, Function>);

type Function = Arc<dyn Fn(Run, &str) -> BoxFuture<'static, Outcome> + Send + Sync>;

impl Definitions {
    /// Adds a workflow. Its function gets the run's payload, and returns its result.
    #[must_use]
    pub fn with<P, T, F>(
        mut self,
        name: &str,
        function: impl Fn(Run, P) -> F + Send + Sync + 'static,
    ) -> Self
    where
        P: DeserializeOwned,
        T: Serialize,
        F: Future<Output = Result<T, RunError>> + Send + 'static,
    {
        let with_json = move |run: Run, payload: &str| -> BoxFuture<'static, Outcome> {
            let started = parse(payload).map(|payload| function(run, payload));
            Box::pin(async move {
                let running = match started {
                    Ok(running) => running,
                    Err(error) => return failed(&error),
                };
                match running.await.map(|value| encode(&value)) {
                    Ok(Ok(result)) => Outcome::Succeeded { result },
                    Ok(Err(error)) => failed(&error),
                    Err(RunError::Failed(error)) => Outcome::Failed { error },
                    Err(RunError::Canceled) => Outcome::Canceled,
                }
            })
        };
        self.0.insert(name.into(), Arc::new(with_json));
        self
    }
}

impl std::fmt::Debug for Definitions {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_set().entries(self.0.keys()).finish()
    }
}

impl<K: Kv> Workflows<K> {
    /// Continues runs until `stop` completes, as [`Queue::work`](crate::Queue::work) does. A run of an
    /// unknown workflow is left to other workers. A panic fails the attempt of the run's task.
    pub async fn work(
        &self,
        options: WorkerOptions,
        definitions: Definitions,
        stop: impl Future<Output = ()>,
    ) -> Result<(), TaskError> {
        let (link, definitions) = (self.link.clone(), Arc::new(definitions));
        let handle = move |task| {
            take_turn(link.clone(), definitions.clone(), task).map_err(|failure| {
                match failure.is_outage {
                    true => TaskFailure::from(format!("{OUTAGE}: {}", failure.message)),
                    false => failure,
                }
            })
        };
        Box::pin(self.queue.work_with_failures(options, handle, stop)).await
    }
}

async fn take_turn(
    link: Arc<Link>,
    definitions: Arc<Definitions>,
    task: Task,
) -> Result<String, TaskFailure> {
    let no_effects = Transaction::default();
    let resume = Call::Resume { task: task.id, payload: task.payload };
    let resumed = match link.call(&resume, &no_effects).await? {
        Reply::Resumed(resumed) => resumed,
        Reply::Suspended => return Ok(String::new()),
        _ => return Err(unexpected().into()),
    };
    let unknown = || format!("the worker does not know the workflow {}", resumed.workflow);
    let function = definitions.0.get(&resumed.workflow).ok_or_else(unknown)?;
    let (id, turn, payload) = (resumed.id.clone(), resumed.turn, resumed.payload.clone());
    let unreached = resumed.required_steps.iter().cloned().collect();
    let known_steps = resumed.steps.len() as u32;
    let progress = Arc::new(Mutex::new(Progress { unreached, known_steps }));
    let act = |action| {
        let known_steps = lock(&progress).known_steps;
        Call::Act { id: id.clone(), turn, known_steps, action }
    };
    let end = |outcome| {
        let unreached = lock(&progress).unreached.pop_first();
        act(match (outcome, unreached) {
            (Outcome::Succeeded { .. }, Some(skipped)) => Action::Skip(skipped),
            (outcome, _) => Action::End(outcome),
        })
    };
    let (stop, mut stopped) = mpsc::channel(1);
    let run = Run::new(link.clone(), resumed, progress.clone(), stop);
    let ended = tokio::select! {
        biased;
        outcome = function(run, &payload) => Ok(outcome),
        Some(error) = stopped.recv() => Err(error),
    };
    let error = match ended {
        Ok(outcome) => link.call(&end(outcome), &no_effects).await.err(),
        Err(error) => error,
    };
    match error {
        None => {}
        // Another attempt would be refused too.
        Some(error @ TableError::Invalid(_)) => {
            drop(link.call(&act(Action::Abort(error.to_string())), &no_effects).await?)
        }
        Some(error) => return Err(error.into()),
    }
    Ok(String::new())
}

fn failed(error: &TableError) -> Outcome {
    Outcome::Failed { error: error.to_string() }
}
