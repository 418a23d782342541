//! `synod tasks submit|status|list|describe|retry|cancel|cron|limit|partitions|upgrade`.

use std::io::Write;
use std::time::Duration;

use clap::{Args, Subcommand, ValueEnum};
use serde_json::json;
use synod::client::Remote;
use synod::tasks::{
    Limits, NewTask, Queue, Schedule, ScheduleOptions, TaskError, TaskOptions, TaskState,
    TaskStatus,
};

use super::connect::{Cluster, block_on};
use super::failure::Failure;
use super::output::{confirm, print_objects, print_table};
use super::task_output::{date, describe, found, object, row};
use super::{Outcome, parse, queues, stdin};

/// Submit background tasks and manage task queues
#[derive(Args, Debug)]
#[command(mut_args = |flag| flag.global(true), subcommand_negates_reqs = true)]
#[command(after_help = "Examples:
  synod tasks submit mails ann@example.org --delay 10m
  synod tasks status mails
  synod work mails -- ./send-mail.sh       run the tasks")]
pub struct Tasks {
    #[command(subcommand)]
    command: Action,
    #[command(flatten)]
    cluster: Cluster,
}

#[derive(Subcommand, Debug)]
enum Action {
    /// Submit a task to a queue and print its ID
    #[command(after_help = "Examples:
  synod tasks submit mails ann@example.org
  synod tasks submit reports q3 --id report-q3 --after import-q3
  synod tasks submit crawl - < urls.txt      one task per line")]
    Submit {
        /// Queue name
        queue: String,
        /// Task payload, or `-` to submit one task per line of standard input
        payload: String,
        /// Delay before the task can run
        #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse::duration)]
        delay: Duration,
        /// Custom task ID; deduplicates submissions until a day after the task is due
        #[arg(long, value_name = "NAME")]
        id: Option<String>,
        /// Run only after these tasks have succeeded
        #[arg(long, value_name = "NAME,..", value_delimiter = ',')]
        after: Vec<String>,
        /// Keep the task's success and result for a day, as with --id
        #[arg(long)]
        keep_result: bool,
        #[command(flatten)]
        how: TaskFlags,
    },
    /// Show the number of tasks by state, in one queue or in each
    #[command(after_help = "Example:\n  synod tasks status mails")]
    Status {
        /// Queue name [default: all queues]
        queue: Option<String>,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// List tasks, starting with those that run next
    #[command(after_help = "Example:\n  synod tasks list mails --state dead")]
    List {
        /// Queue name
        queue: String,
        /// List tasks in this state
        #[arg(long, value_enum, default_value_t = State::Ready)]
        state: State,
        /// Maximum number of tasks to list
        #[arg(long, value_name = "N", default_value_t = 20)]
        limit: usize,
        /// Print one JSON object per line
        #[arg(long)]
        json: bool,
    },
    /// Show a task's state, and its error or result
    #[command(after_help = "Example:\n  synod tasks describe reports report-q3")]
    Describe {
        /// Queue name
        queue: String,
        /// Task ID
        id: String,
        /// Print a JSON object
        #[arg(long)]
        json: bool,
    },
    /// Retry dead tasks
    #[command(after_help = "Examples:
  synod tasks retry mails report-q3
  synod tasks retry mails                    retry all dead tasks")]
    Retry {
        /// Queue name
        queue: String,
        /// Task ID [default: all dead tasks]
        id: Option<String>,
    },
    /// Cancel a task and free its ID
    #[command(after_help = "Example:\n  synod tasks cancel mails report-q3")]
    Cancel {
        /// Queue name
        queue: String,
        /// Task ID
        id: String,
        /// Stop the task if it is running
        #[arg(long)]
        force: bool,
    },
    /// Submit a task repeatedly on a cron schedule
    #[command(after_help = "Examples:
  synod tasks cron reports nightly '0 3 * * *' all --time-zone Europe/Berlin
  synod tasks cron reports nightly --remove
  synod tasks cron reports                   list the schedules")]
    Cron {
        /// Queue name
        queue: String,
        /// Schedule name
        name: Option<String>,
        /// Cron expression: minute, hour, day of month, month, day of week
        #[arg(requires = "payload")]
        times: Option<String>,
        /// Payload of the scheduled tasks
        payload: Option<String>,
        /// IANA time zone of the cron expression
        #[arg(long, value_name = "NAME", default_value = "UTC")]
        time_zone: String,
        /// Skip a run while the task of the previous one has not ended
        #[arg(long, requires = "times")]
        skip_overlapping: bool,
        /// Remove the schedule
        #[arg(long, conflicts_with = "times", requires = "name")]
        remove: bool,
        /// List the schedules as one JSON object per line
        #[arg(long, conflicts_with_all = ["times", "remove"])]
        json: bool,
        #[command(flatten)]
        how: TaskFlags,
    },
    /// Change the concurrency or rate limit of a queue; without options, remove both
    #[command(after_help = "Example:\n  synod tasks limit crawl --running 10 --per-second 2")]
    Limit {
        /// Queue name
        queue: String,
        /// Maximum number of tasks running at once, across all workers, or `none`
        #[arg(long, value_name = "N", value_parser = limit)]
        running: Option<Limit>,
        /// Maximum number of tasks started per second, or `none`
        #[arg(long, value_name = "N", value_parser = limit)]
        per_second: Option<Limit>,
    },
    /// Spread a busy queue over the nodes, or show its number of partitions
    #[command(after_help = "Examples:
  synod tasks partitions crawl 8
  synod tasks partitions crawl 0             use the key-value store instead")]
    Partitions {
        /// Queue name
        queue: String,
        /// Number of partitions, up to 64
        #[arg(value_parser = clap::value_parser!(u32).range(..=64))]
        count: Option<u32>,
        /// Print a JSON object
        #[arg(long, conflicts_with = "count")]
        json: bool,
    },
    /// Give an empty queue from before 0.5.0 a partition, like that of a new queue
    #[command(
        after_help = "Example:\n  synod tasks upgrade mails                  upgrade the queue's clients first"
    )]
    Upgrade {
        /// Queue name
        queue: String,
    },
}

#[derive(Args, Debug)]
struct TaskFlags {
    /// Priority from 0 to 9; lower numbers run first
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u8).range(0..=9))]
    priority: u8,
    /// Maximum number of attempts
    #[arg(long, value_name = "N", default_value_t = 5, value_parser = clap::value_parser!(u32).range(1..))]
    attempts: u32,
    /// Delay before the first retry; doubles with each further retry, until it reaches an hour
    #[arg(long, value_name = "DURATION", default_value = "1s", value_parser = parse::duration)]
    backoff: Duration,
    /// Fail an attempt that runs for this long; 0s sets no limit
    #[arg(long, value_name = "DURATION", default_value = "0s", value_parser = parse::duration)]
    time_limit: Duration,
}

impl TaskFlags {
    fn task(&self, payload: String) -> NewTask {
        let TaskFlags { priority, attempts, backoff, .. } = *self;
        NewTask { priority, attempts, backoff, ..NewTask::new(payload) }
    }
}

#[derive(Clone, Copy, Debug, ValueEnum)]
enum State {
    /// Due but not started
    Ready,
    /// Not due yet
    Later,
    /// Waiting for other tasks
    Waiting,
    /// Claimed by a worker
    Running,
    /// Failed permanently
    Dead,
}

impl Tasks {
    pub fn run(self) -> Outcome {
        block_on(async move {
            let kv = self.cluster.connect()?;
            let mut out = std::io::stdout().lock();
            match self.command {
                Action::Submit { queue, payload, delay, id, after, keep_result, how } => {
                    let queue = Queue::new(&kv, &queue)?;
                    let task = NewTask { delay, id, after, ..how.task(payload) };
                    let options = TaskOptions::default().timeout(how.time_limit);
                    if task.payload == "-" {
                        if task.id.is_some() || !task.after.is_empty() || keep_result {
                            return Err(Failure::WrongUse(NOT_FOR_LINES.into()));
                        }
                        return submit_lines(&queue, &task, &options).await;
                    }
                    let submission =
                        queue.submit_with(task, options.keep_result(keep_result)).await?;
                    if submission.is_duplicate {
                        eprintln!("synod: duplicate ID; the earlier task was left unchanged");
                    }
                    writeln!(out, "{}", submission.id)?;
                }
                Action::Status { queue, json } => {
                    queues::print_status(&self.cluster, &kv, queue, json).await?
                }
                Action::List { queue, state, limit, json } => {
                    let state = match state {
                        State::Ready => TaskStatus::Ready,
                        State::Later => TaskStatus::Later,
                        State::Waiting => TaskStatus::Waiting,
                        State::Running => TaskStatus::Running,
                        State::Dead => TaskStatus::Dead,
                    };
                    let tasks = Queue::new(&kv, &queue)?.list_details(state, limit).await?;
                    if json {
                        return print_objects(tasks.iter().map(object));
                    }
                    let time = if state == TaskStatus::Running { "STARTED" } else { "DUE" };
                    let head = ["TASK", time, "BEGUN", "PAYLOAD", "ERROR"].map(str::to_owned);
                    let rows = tasks.iter().map(row);
                    let rows: Vec<Vec<String>> = [head.to_vec()].into_iter().chain(rows).collect();
                    print_table(&mut out, &rows)?;
                }
                Action::Retry { queue, id: Some(id) } => {
                    found(Queue::new(&kv, &queue)?.retry(&id).await?, &id)?;
                    confirm(&format!("task {id} will run again"));
                }
                Action::Retry { queue, id: None } => {
                    let queue = Queue::new(&kv, &queue)?;
                    let dead = queue.list(TaskState::Dead, usize::MAX / 2).await?;
                    let mut retried = 0;
                    for task in &dead {
                        match queue.retry(&task.id).await {
                            Ok(_) => retried += 1,
                            Err(error @ TaskError::Damaged { .. }) => {
                                writeln!(std::io::stderr(), "skipped: {error}")?;
                            }
                            Err(error) => return Err(error.into()),
                        }
                    }
                    writeln!(out, "{retried}")?;
                }
                Action::Describe { queue, id, json } => {
                    describe(&Queue::new(&kv, &queue)?, &id, json).await?
                }
                Action::Cancel { queue, id, force } => {
                    cancel(&Queue::new(&kv, &queue)?, &id, force).await?;
                    confirm(&format!("task {id} canceled"));
                }
                Action::Cron { queue, name: Some(name), remove: true, .. } => {
                    found(Queue::new(&kv, &queue)?.remove_cron(&name).await?, &name)?;
                    confirm(&format!("schedule {name} removed"));
                }
                Action::Cron {
                    queue,
                    name: Some(name),
                    times: Some(times),
                    payload,
                    time_zone,
                    skip_overlapping,
                    how,
                    ..
                } => {
                    let task = how.task(payload.unwrap_or_default());
                    let options = ScheduleOptions::default()
                        .time_zone(&time_zone)
                        .timeout(how.time_limit)
                        .skip_overlapping(skip_overlapping);
                    let queue = Queue::new(&kv, &queue)?;
                    let entry = queue.set_schedule(&name, &times, task, options).await?.entry;
                    writeln!(out, "{name} next at {}", date(entry.next_ms))?;
                }
                Action::Cron { queue, json: true, .. } => {
                    let all = Queue::new(&kv, &queue)?.schedules().await?;
                    print_objects(all.iter().map(
                        |schedule @ Schedule { entry, time_zone, timeout_ms, .. }| {
                            json!({
                                "name": entry.task.id, "pattern": entry.pattern,
                                "payload": entry.task.payload, "next_ms": entry.next_ms,
                                "time_zone": time_zone.as_deref().unwrap_or("UTC"),
                                "timeout_ms": timeout_ms, "skipped_runs": schedule.skipped_runs,
                                "skip_overlapping": schedule.skips_overlapping,
                            })
                        },
                    ))?;
                }
                Action::Cron { queue, .. } => {
                    let all = Queue::new(&kv, &queue)?.schedules().await?;
                    for Schedule { entry, time_zone, skipped_runs, .. } in all {
                        let zone = time_zone.map(|name| format!(" in {name}")).unwrap_or_default();
                        let (name, pattern) = (&entry.task.id, &entry.pattern);
                        write!(out, "{name}  {pattern}{zone}  next at {}", date(entry.next_ms))?;
                        match skipped_runs {
                            0 => writeln!(out)?,
                            count => writeln!(out, "  {count} skipped")?,
                        }
                    }
                }
                Action::Partitions { queue, count: Some(count), .. } => {
                    Queue::new(&kv, &queue)?.set_partitions(count).await?;
                    confirm(&format!("partitions of queue {queue} set to {count}"));
                }
                Action::Partitions { queue, count: None, json } => {
                    let count = Queue::new(&kv, &queue)?.partition_count().await?;
                    match json {
                        true => print_objects([json!({"queue": queue, "partitions": count})])?,
                        false => writeln!(out, "{count}")?,
                    }
                }
                Action::Upgrade { queue } => {
                    Queue::new(&kv, &queue)?.upgrade().await?;
                    confirm(&format!("queue {queue} is stored in partitions"));
                }
                Action::Limit { queue, running, per_second } => {
                    let update = |old: Limits| match (running, per_second) {
                        (None, None) => Limits::default(),
                        _ => Limits {
                            running: running.map_or(old.running, |limit| limit.0),
                            per_second: per_second.map_or(old.per_second, |limit| limit.0),
                        },
                    };
                    let old = Queue::new(&kv, &queue)?.update_limits(update).await?;
                    let [new, old] = [update(old), old].map(as_flags);
                    confirm(&format!("limits of queue {queue} set to {new}; they were {old}"));
                }
            }
            Ok(())
        })
    }
}

/// The value of a flag of `limit`. `None` removes that limit.
#[derive(Clone, Copy, Debug)]
struct Limit(Option<u32>);

fn limit(text: &str) -> Result<Limit, String> {
    let number = (text != "none").then(|| text.parse()).transpose();
    number.map(Limit).map_err(|_| "expected a number of tasks, or `none`".into())
}

fn as_flags(Limits { running, per_second }: Limits) -> String {
    let [running, per_second] =
        [running, per_second].map(|limit| limit.map_or("none".into(), |count| count.to_string()));
    format!("--running {running} --per-second {per_second}")
}

async fn cancel(queue: &Queue<Remote>, id: &str, force: bool) -> Outcome {
    let is_canceled = if force { queue.force_cancel(id).await? } else { queue.cancel(id).await? };
    if !is_canceled && !force && queue.get(id).await?.is_some() {
        return Err(Failure::Failed(format!("`{id}` is running; add --force to stop it")));
    }
    if !is_canceled && queue.result(id).await?.is_some() {
        return Err(Failure::Failed(format!("`{id}` has already succeeded")));
    }
    found(is_canceled, id)
}

async fn submit_lines(queue: &Queue<Remote>, like: &NewTask, options: &TaskOptions) -> Outcome {
    let mut lines = stdin::Lines::read("the list of tasks", MAX_LIST_BYTES, MAX_PAYLOAD_BYTES)?;
    let mut submitted = 0;
    loop {
        let batch = lines.next_batch()?;
        if batch.is_empty() {
            return Ok(writeln!(std::io::stdout(), "{submitted}")?);
        }
        let tasks = batch.into_iter().map(|payload| NewTask { payload, ..like.clone() });
        let tasks = tasks.map(|task| (task, options.clone())).collect();
        let ids = queue.submit_batch(tasks).await.inspect_err(|_| {
            if submitted > 0 {
                eprintln!("synod: the first {submitted} tasks were submitted");
            }
        })?;
        submitted += ids.len();
    }
}

const NOT_FOR_LINES: &str =
    "--keep-result, --id and --after cannot be used when tasks are read from standard input";
/// A list of tasks is sent in many requests, so it can be larger than one.
const MAX_LIST_BYTES: usize = 256 * 1024 * 1024;
/// The limit of a whole task.
const MAX_PAYLOAD_BYTES: usize = 1024 * 1024;

impl From<TaskError> for Failure {
    fn from(error: TaskError) -> Self {
        match error {
            TaskError::Client(error) => error.into(),
            TaskError::Damaged { .. } => Failure::Failed(error.to_string()),
            error => Failure::WrongUse(error.to_string()),
        }
    }
}
