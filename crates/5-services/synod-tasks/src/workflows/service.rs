//! [`WorkflowService`]: executes the calls of one queue on a node, by committing what the rules decide.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use serde::de::DeserializeOwned;
use synod_base::{Backoff, FormatVersion};
use synod_client::Embedded;
use synod_tables::{
    FailedStep, Page, Router, Scan, Scheme, Splitting, TableError, Tables, Transaction, Txn,
};
use tokio::time::{Instant, sleep};

use super::call::{Action, Call, Reply, check_start, invalid};
use super::records::{
    LIST_PREFIX, Outcome, RunDetails, RunInfo, RunPage, RunRecord, RunState, Step, StepKind,
    TaskPurpose, history_prefix, payload_key, result_key, run_key, signal_key, step_key,
};
use super::rows::{Halt, Rows, decode};
use super::rules;
use crate::queue::Queue;
use crate::record::TaskRecord;
use crate::step::{open, to_table_error};

type Result<T> = std::result::Result<T, TableError>;
type Rule<'a> = &'a (dyn Fn(&mut Rows) -> std::result::Result<Reply, Halt> + Sync);

/// The most runs on a page of a list.
pub const MAX_LISTED_RUNS: u32 = 100;

/// It checks no permissions.
#[derive(Clone, Debug)]
pub struct WorkflowService {
    pub(super) router: Router,
    pub(super) tasks: Queue<Embedded>,
    pub(super) table: String,
    queue: String,
}

impl WorkflowService {
    /// The service for the runs of this queue.
    pub fn new(router: &Router, queue: &str) -> Result<Self> {
        let (table, tasks) = (table_of(queue)?, open(router, queue)?);
        Ok(WorkflowService { router: router.clone(), tasks, table, queue: queue.into() })
    }

    /// `effects` are committed with a step, unless that has an outcome already.
    pub async fn execute(&self, call: &Call, effects: &Transaction) -> Result<Reply> {
        call.check()?;
        let is_step = matches!(call, Call::Act { action: Action::Step { .. }, .. });
        if effects.has_request_id()
            || effects.finished_task().is_some()
            || effects.read_keys().next().is_some()
            || (!is_step && *effects != Transaction::default())
        {
            return Err(invalid(
                "only a step has a transaction, and that has no request ID, `get` or `finish`",
            ));
        }
        self.router.require_format(FormatVersion::V6, "workflows").await?;
        self.router.clock().wait().await?;
        match call {
            Call::Start { id, workflow, payload } => {
                self.adopt(id).await?;
                self.change(&[run_key(id)], &|rows| rules::start(rows, id, workflow, payload)).await
            }
            Call::Prepare => {
                self.prepare().await?;
                self.require_partitions().await.map(|()| Reply::Done)
            }
            Call::Signal { id, name, signal_id, payload } => {
                let keys = [run_key(id), signal_key(id, signal_id)];
                self.change_run(id, &keys, &|rows| {
                    rules::signal(rows, id, name, signal_id, payload)
                })
                .await
            }
            Call::Cancel { id, force } => {
                let service = if *force { &self.ignoring_quotas() } else { self };
                let rule = |rows: &mut Rows| rules::cancel(rows, id, *force);
                service.change_run(id, &[run_key(id)], &rule).await
            }
            Call::Retry { id, force } => {
                self.change_run(id, &[run_key(id)], &|rows| rules::retry(rows, id, *force)).await
            }
            Call::Describe { id } => {
                let Some(mut run) = self.find(id).await? else { return Ok(Reply::NotFound) };
                run.steps = self.history(id).await?;
                if !run.info.state.has_ended() {
                    run.info.error = self.task_error(id).await?.or(run.info.error.take());
                }
                Ok(Reply::Run(run))
            }
            Call::Result { id, wait_ms } => self.wait(id, Duration::from_millis(*wait_ms)).await,
            Call::List { state, limit, cursor } => {
                self.list(*state, *limit, cursor.as_deref()).await.map(Reply::Page)
            }
            Call::Resume { task, payload } => {
                let mut reply = self.resume(task, payload).await?;
                if let Reply::Resumed(run) = &mut reply {
                    run.steps = self.history(&run.id).await?;
                    run.steps.retain(|step| {
                        step.kind != StepKind::Signal && step.outcome != Outcome::Pending
                    });
                    if run.requires_all_steps {
                        run.required_steps =
                            run.steps.iter().map(|step| step.name.clone()).collect();
                    }
                }
                Ok(reply)
            }
            Call::Act { id, turn, known_steps, action } => {
                let mut keys = vec![run_key(id)];
                keys.extend(action.name().map(|name| step_key(id, name)));
                let rule = |rows: &mut Rows| rules::act(rows, id, *turn, *known_steps, action);
                let reply = Box::pin(self.commit(&keys, effects, &rule)).await;
                if action.name().is_none() {
                    self.router.announce(&self.subject_of(id));
                }
                reply
            }
        }
    }

    pub(super) fn ignoring_quotas(&self) -> Self {
        WorkflowService { router: self.router.clone().ignoring_quotas(), ..self.clone() }
    }

    /// `keys` are those that the rule is expected to read.
    pub(super) async fn change(&self, keys: &[String], rule: Rule<'_>) -> Result<Reply> {
        Box::pin(self.commit(keys, &Transaction::default(), rule)).await
    }

    async fn change_run(&self, id: &str, keys: &[String], rule: Rule<'_>) -> Result<Reply> {
        match self.change(keys, rule).await? {
            Reply::NotFound => self.adopt(id).await?,
            reply => return Ok(reply),
        }
        self.change(keys, rule).await
    }

    /// Repeats a rule until its transaction commits, or until it changes nothing.
    async fn commit(
        &self,
        keys: &[String],
        effects: &Transaction,
        rule: Rule<'_>,
    ) -> Result<Reply> {
        let (mut keys, mut refusal) = (BTreeSet::from_iter(keys.iter().cloned()), None);
        let (started_at, mut conflicts) = (Instant::now(), 0_u32);
        while started_at.elapsed() < CONFLICT_TIMEOUT {
            let mut rows = Rows::new(self.read(&keys).await?, self.router.clock().now_ms());
            let reply = match rule(&mut rows) {
                Ok(reply) if !rows.has_changes() => return Ok(reply),
                Ok(reply) => reply,
                Err(Halt::Error(error)) => return Err(error),
                Err(Halt::Unread(key)) => {
                    keys.insert(key);
                    continue;
                }
            };
            // It is reported only now, because an earlier attempt of this step may have caused it.
            if let Some(refusal) = refusal {
                return refusal;
            }
            let txn = rows.add_to(effects.clone(), &self.table, &self.queue);
            match self.router.commit_transaction(txn).await {
                Ok(result) if result.succeeded => return Ok(reply),
                Ok(result) => refusal = result.failed.and_then(|step| refusal_of(effects, step)),
                Err(TableError::NoSuchTable(name)) if name == self.table => self.create().await?,
                Err(error) => return Err(error),
            }
            // The first attempts follow at once, to get in between two steps of a busy run.
            conflicts += 1;
            if let Some(retries) = conflicts.checked_sub(IMMEDIATE_ATTEMPTS) {
                sleep(BACKOFF.delay(retries)).await;
            }
        }
        Err(TableError::Unavailable("the run has changed during each attempt".into()))
    }

    async fn prepare(&self) -> Result<()> {
        match Box::pin(self.router.transact(&self.table, Txn::default())).await {
            Err(TableError::NoSuchTable(_)) => self.create().await,
            result => result.map(drop).map_err(TableError::into_retryable),
        }
    }

    /// A queue in the key-value store would take a run's first task, but no later one.
    async fn require_partitions(&self) -> Result<()> {
        let opened = Box::pin(self.tasks.partitions.open()).await;
        opened.map_err(|error| TableError::from(error).into_retryable())?;
        let layout = Box::pin(self.tasks.layout_with(&[])).await?.0;
        let queue = &self.queue;
        layout.partitioned().map(drop).ok_or_else(|| {
            invalid(format!(
                "queue {queue} stores its tasks in the key-value store, and so cannot have workflows: \
                 run `synod tasks upgrade {queue}`"
            ))
        })
    }

    async fn create(&self) -> Result<()> {
        match self.router.create_table(&self.table, Scheme::Range(Splitting::default())).await {
            Ok(_) | Err(TableError::Exists(_)) => Ok(()),
            Err(error) => Err(error.into_retryable()),
        }
    }

    async fn resume(&self, task: &str, payload: &str) -> Result<Reply> {
        let purpose = TaskPurpose::of(task, payload);
        if let Err(invalid) = purpose.check(task) {
            // The leader reports the task when it is dead, but only in a queue that has a table.
            return self.prepare().await.and(Err(invalid));
        }
        let id = purpose.run_id(task);
        self.change(&[run_key(id), payload_key(id)], &|rows| rules::resume(rows, task, payload))
            .await
    }

    /// Stores a run that a transaction or a schedule has started, and that no worker has begun.
    async fn adopt(&self, id: &str) -> Result<()> {
        match self.start_task(id).await? {
            Some(task) => self.resume(id, &task.payload).await.map(drop),
            None => Ok(()),
        }
    }

    async fn start_task(&self, id: &str) -> Result<Option<TaskRecord>> {
        let found = Box::pin(self.tasks.find(id)).await.map_err(to_table_error)?;
        Ok(found.map(|(_, task)| task).filter(|task| match TaskPurpose::of(id, &task.payload) {
            TaskPurpose::Start { workflow, payload } => check_start(id, workflow, payload).is_ok(),
            TaskPurpose::Continue { .. } => false,
        }))
    }

    /// The error of the last attempt of the run's task.
    async fn task_error(&self, id: &str) -> Result<Option<String>> {
        let run = self.runs(&[id.into()]).await?.pop();
        let Some(task) = run.map_or(Some(id.into()), |run| run.task) else { return Ok(None) };
        let found = Box::pin(self.tasks.find(&task)).await.map_err(to_table_error)?;
        Ok(found.map(|(_, task)| task.error).filter(|error| !error.is_empty()))
    }

    /// Those of these runs that exist.
    pub(super) async fn runs(&self, ids: &[String]) -> Result<Vec<RunRecord>> {
        let keys = BTreeSet::from_iter(ids.iter().map(|id| run_key(id)));
        let found = self.read(&keys).await?;
        found.iter().filter_map(|(key, value)| Some(decode(key, value.as_ref()?))).collect()
    }

    /// A run without its steps. Its rows exist before its first task ends, so they are read again last.
    async fn find(&self, id: &str) -> Result<Option<Box<RunDetails>>> {
        if let Some(run) = self.stored(id).await? {
            return Ok(Some(run));
        }
        let Some(task) = self.start_task(id).await? else { return self.stored(id).await };
        let TaskPurpose::Start { workflow, payload } = TaskPurpose::of(id, &task.payload) else {
            return Ok(None);
        };
        let info = RunInfo::new(id, workflow, task.due_ms);
        Ok(Some(Box::new(RunDetails {
            info,
            payload: payload.into(),
            result: None,
            steps: Vec::new(),
        })))
    }

    async fn stored(&self, id: &str) -> Result<Option<Box<RunDetails>>> {
        let keys = [run_key(id), payload_key(id), result_key(id)];
        let found = self.read(&keys.iter().cloned().collect()).await?;
        let run: Option<RunRecord> = value_of(&found, &keys[0])?;
        let Some(RunRecord { info, is_expired: false, .. }) = run else { return Ok(None) };
        let (payload, result) = (value_of(&found, &keys[1])?, value_of(&found, &keys[2])?);
        let payload = Option::unwrap_or_default(payload);
        Ok(Some(Box::new(RunDetails { info, payload, result, steps: Vec::new() })))
    }

    fn subject_of(&self, id: &str) -> String {
        format!("{}/{id}", self.table)
    }

    /// It polls. Unless this node ends the run, it is late by 5 ms or a tenth of the time that it has waited.
    async fn wait(&self, id: &str, most: Duration) -> Result<Reply> {
        let (started_at, most) = (Instant::now(), most.min(MAX_WAIT));
        let listener = self.router.listen(&self.subject_of(id));
        loop {
            let Some(run) = self.find(id).await? else { return Ok(Reply::NotFound) };
            let waited = started_at.elapsed();
            if run.info.state.has_ended() || waited >= most {
                return Ok(Reply::Run(run));
            }
            listener.pause((waited / 10).clamp(MIN_POLL, MAX_POLL).min(most - waited)).await;
        }
    }

    async fn list(
        &self,
        state: Option<RunState>,
        limit: u32,
        cursor: Option<&str>,
    ) -> Result<RunPage> {
        if !(1..=MAX_LISTED_RUNS).contains(&limit) {
            return Err(invalid(format!("a page has 1 to {MAX_LISTED_RUNS} runs")));
        }
        let prefix = state.map_or(LIST_PREFIX.into(), RunState::list_prefix);
        let scan = Scan::default().prefix(&prefix).reverse().limit(limit);
        let page = self.page(&cursor.into_iter().fold(scan, Scan::cursor)).await?;
        let runs = self.listed_runs(&page).await?.into_iter().map(|run| run.info).collect();
        Ok(RunPage { runs, next: page.next.map(|key| key.to_string()) })
    }

    /// The runs on a page of a list, without those that have changed their state since.
    pub(super) async fn listed_runs(&self, page: &Page) -> Result<Vec<RunRecord>> {
        let listed = Vec::from_iter(page.rows.iter().map(|(key, _)| key.to_string()));
        let key_of = |listed: &String| run_key(listed.rsplit('/').next().unwrap_or_default());
        let found = self.read(&listed.iter().map(key_of).collect()).await?;
        let mut runs = Vec::new();
        for entry in &listed {
            let run: Option<RunRecord> = value_of(&found, &key_of(entry))?;
            runs.extend(run.filter(|run| run.info.list_key() == *entry));
        }
        Ok(runs)
    }

    async fn history(&self, id: &str) -> Result<Vec<Step>> {
        let (mut scan, mut steps) =
            (Scan::default().prefix(&history_prefix(id)), Vec::<Step>::new());
        loop {
            let page = self.page(&scan).await?;
            for (key, value) in &page.rows {
                steps.push(decode(&key.to_string(), value)?);
            }
            let Some(next) = page.next else { break };
            scan = scan.cursor(next);
        }
        steps.sort_unstable_by_key(|step| step.number);
        Ok(steps)
    }

    /// The table is created by the first write, and until then counts as empty.
    pub(super) async fn page(&self, scan: &Scan) -> Result<Page> {
        match Box::pin(self.router.scan_rows(&self.table, scan)).await {
            Err(TableError::NoSuchTable(_)) => Ok(Page::default()),
            page => page,
        }
    }

    /// Reads one snapshot.
    async fn read(&self, keys: &BTreeSet<String>) -> Result<BTreeMap<String, Option<Bytes>>> {
        if keys.is_empty() {
            return Ok(BTreeMap::new());
        }
        let txn = keys.iter().fold(Txn::default(), |txn, key| txn.get(key.as_str()));
        let values = match Box::pin(self.router.transact(&self.table, txn)).await {
            Err(TableError::NoSuchTable(_)) => vec![None; keys.len()],
            result => result?.values,
        };
        Ok(keys.iter().cloned().zip(values).collect())
    }
}

/// The table starts with the queue's name, so both belong to the same team.
pub(super) fn table_of(queue: &str) -> Result<String> {
    let is_plain = queue.bytes().all(|byte| byte.is_ascii_alphanumeric() || b"-_".contains(&byte));
    if is_plain && (1..=MAX_QUEUE_BYTES).contains(&queue.len()) {
        return Ok(format!("{queue}{TABLE_SUFFIX}"));
    }
    Err(invalid(format!(
        "a queue of workflows must have a name of 1 to {MAX_QUEUE_BYTES} characters from a-z A-Z 0-9 - _"
    )))
}

fn value_of<T: DeserializeOwned>(
    found: &BTreeMap<String, Option<Bytes>>,
    key: &str,
) -> Result<Option<T>> {
    found.get(key).and_then(Option::as_ref).map(|value| decode(key, value)).transpose()
}

/// What to report if the step that has failed is one of `effects`, and not one that a rule has added.
fn refusal_of(effects: &Transaction, failed: FailedStep) -> Option<Result<Reply>> {
    match failed {
        FailedStep::Task(index) if (index as usize) < effects.queues().count() => {
            Some(Err(invalid("the step was not committed, because the ID of a new task is taken")))
        }
        FailedStep::Addition(_) => Some(Err(invalid(
            "the step was not committed, because the sum of an addition is out of bounds",
        ))),
        _ => {
            effects.fallible_steps().any(|(_, step)| step == failed).then_some(Ok(Reply::Conflict))
        }
    }
}

/// The table of runs has the name of its queue and this.
pub const TABLE_SUFFIX: &str = "_synod-runs";
const MAX_QUEUE_BYTES: usize = 50;
const IMMEDIATE_ATTEMPTS: u32 = 4;
const BACKOFF: Backoff = Backoff::new(Duration::from_millis(1), Duration::from_millis(50));
const CONFLICT_TIMEOUT: Duration = Duration::from_secs(5);
const MIN_POLL: Duration = Duration::from_millis(5);
const MAX_POLL: Duration = Duration::from_millis(250);
const MAX_WAIT: Duration = Duration::from_hours(1);
