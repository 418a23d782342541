//! Putting tasks into a queue, and looking at them.

use std::sync::Arc;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use serde::Serialize;
use synod_base::{LeaseId, Revision};
use synod_client::ids::Uuids;
use synod_client::{ClientError, Kv};
use synod_request::RequestError;
use thiserror::Error;

use crate::bundle::{self, BUNDLE};
use crate::cron::CronEntry;
use crate::damaged::{decode_task, listed, record_in};
use crate::keys::{Keys, Place, is_name, share_of};
use crate::limits::Limits;
use crate::task::{NewTask, Task};
use crate::txn::{Change, MOST_BYTES, Made, count, decode, names, read};
use crate::upkeep::behind_key;

/// Why something could not be done with a queue.
#[derive(Clone, PartialEq, Eq, Debug, Error)]
pub enum TaskError {
    /// The store has no answer.
    #[error(transparent)]
    Client(#[from] ClientError),
    /// Such a name cannot stand in a key.
    #[error(
        "invalid queue or task name `{name}`: use 1 to 200 characters from a-z A-Z 0-9 - _ . : @"
    )]
    BadName {
        /// Which.
        name: String,
    },
    /// A task has 1 MiB at most, as it stands in JSON.
    #[error(
        "the task is {bytes} bytes, which exceeds the limit of 1 MiB; store the data elsewhere \
         and pass a reference to it"
    )]
    TooLarge {
        /// How many.
        bytes: usize,
    },
    /// It would be waited for in vain.
    #[error(
        "task `{name}` not found; you can only wait for a task that was given this name within \
         the last 24 hours"
    )]
    Unknown {
        /// Which.
        name: String,
    },
    /// Not a pattern of cron's.
    #[error("invalid cron expression `{pattern}`: {reason}")]
    BadPattern {
        /// As given.
        pattern: String,
        /// What is wrong with it.
        reason: String,
    },
    /// Somebody else has written there.
    #[error("the record `{key}` cannot be read: {reason}")]
    Damaged {
        /// Where.
        key: String,
        /// What is wrong with it.
        reason: String,
    },
}

/// How many tasks a queue has.
#[derive(Clone, Copy, PartialEq, Eq, Debug, Default, Serialize)]
pub struct TaskCounts {
    /// Due, and not begun.
    pub ready: u64,
    /// Not due yet.
    pub later: u64,
    /// Waiting for other tasks.
    pub waiting: u64,
    /// Being done.
    pub running: u64,
    /// Failed for good.
    pub dead: u64,
    /// Workers that live.
    pub workers: u64,
}

/// Which tasks.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum TaskState {
    /// Due, and not begun.
    Ready,
    /// Not due yet.
    Later,
    /// Waiting for other tasks.
    Waiting,
    /// Failed for good.
    Dead,
}

impl TaskState {
    fn place(self) -> Place {
        match self {
            TaskState::Ready => Place::Ready,
            TaskState::Later => Place::Later,
            TaskState::Waiting => Place::Wait,
            TaskState::Dead => Place::Dead,
        }
    }
}

/// A queue of tasks. It is there as soon as somebody uses it.
#[derive(Clone)]
pub struct Queue<K: Kv> {
    pub(crate) kv: K,
    pub(crate) keys: Keys,
    clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    names: Arc<Uuids>,
}

impl<K: Kv> std::fmt::Debug for Queue<K> {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("Queue").field("keys", &self.keys).finish_non_exhaustive()
    }
}

impl<K: Kv> Queue<K> {
    /// The queue of this name.
    pub fn new(kv: &K, name: &str) -> Result<Self, TaskError> {
        Queue::with_clock(kv, name, Arc::new(unix_ms))
    }

    /// The same, by another clock: milliseconds since 1970.
    pub fn with_clock(
        kv: &K,
        name: &str,
        clock: Arc<dyn Fn() -> u64 + Send + Sync>,
    ) -> Result<Self, TaskError> {
        check_name(name)?;
        Ok(Queue { kv: kv.clone(), keys: Keys::of(name), clock, names: Arc::default() })
    }

    pub(crate) fn now(&self) -> u64 {
        (self.clock)()
    }

    /// Puts a task into the queue; answers with its name. One that has a name of its own can be submitted
    /// again when it is not known whether it was: it is taken once.
    pub async fn submit(&self, task: NewTask) -> Result<String, TaskError> {
        let task = self.made(task)?;
        let after = self.still_to_come(&task.after).await?;
        let task = Task { after, ..task };
        let place = match task.after.is_empty() {
            true => self.keys.waiting(&task, self.now()),
            false => self.keys.one(Place::Wait, &task.id),
        };
        let change = Change::default().put(place, &task);
        if !task.is_named {
            // The error says whether it happened.
            change.make_surely(&self.kv).await?;
            return Ok(task.id);
        }
        let name = self.keys.one(Place::Name, &task.id);
        let seconds = NAME_SECONDS + (task.due_ms.saturating_sub(self.now()) / 1_000) as i64;
        let (_, granted) = self.kv.lease_grant(LeaseId::NONE, seconds).await?;
        let change = change.if_at(&name, Revision(0)).put_with(name, &false, granted.id);
        // It is taken once, however often it is tried; the caller may go on with that.
        for _ in 0..TRIES {
            if change.clone().make(&self.kv).await? != Made::Perhaps {
                return Ok(task.id);
            }
            tokio::time::sleep(PAUSE).await;
        }
        Err(ClientError::from(RequestError::TimedOut).into())
    }

    /// Those of these tasks that have not succeeded. One that nobody knows would be waited for in vain.
    async fn still_to_come(&self, names: &[String]) -> Result<Vec<String>, TaskError> {
        let mut to_come = Vec::new();
        for name in names {
            let found = self.kv.get(self.keys.one(Place::Name, name)).await?.1;
            let found = found.ok_or_else(|| TaskError::Unknown { name: name.clone() })?;
            if !decode::<bool>(&found)? {
                to_come.push(name.clone());
            }
        }
        Ok(to_come)
    }

    /// Puts many tasks into the queue, up to a hundred with one write. They have no names of their own, and
    /// wait for no others. An error leaves those in the queue that were written before.
    pub async fn submit_all(
        &self,
        tasks: impl IntoIterator<Item = NewTask>,
    ) -> Result<u64, TaskError> {
        let mut made = Vec::new();
        for task in tasks {
            made.push(self.made(NewTask { id: None, after: Vec::new(), ..task })?);
        }
        let now = self.now();
        made.sort_by_cached_key(|task| self.keys.waiting(task, now));
        let is_due = |task: &Task| task.due_ms <= now;
        let mut rest = &made[..];
        while let Some(first) = rest.first() {
            let mut size = 0;
            let together = rest.iter().take(BUNDLE).take_while(|task| {
                size += size_of(task);
                size < MOST_BYTES && is_due(task) == is_due(first)
            });
            let (now_written, later) = rest.split_at(together.count().max(1));
            let change = bundle::put(Change::default(), &self.keys, now_written, now);
            change.make_surely(&self.kv).await?;
            rest = later;
        }
        Ok(made.len() as u64)
    }

    fn made(&self, new: NewTask) -> Result<Task, TaskError> {
        let is_named = new.id.is_some();
        let id = match new.id {
            Some(id) => id,
            // They ascend, so tasks of the same time keep their order.
            None => self.names.next().unwrap_or_else(|| self.now().to_string()),
        };
        new.after.iter().chain([&id]).try_for_each(|name| check_name(name))?;
        let delay = new.delay.min(LONGEST_DELAY).as_millis() as u64;
        let task = Task {
            id,
            is_named,
            payload: new.payload,
            priority: new.priority.min(9),
            due_ms: self.now() + delay,
            begun: 0,
            attempts: new.attempts.max(1),
            backoff_ms: new.backoff.as_millis() as u64,
            after: new.after,
            error: String::new(),
        };
        let bytes = size_of(&task);
        if bytes < MOST_BYTES { Ok(task) } else { Err(TaskError::TooLarge { bytes }) }
    }

    /// How many tasks there are.
    pub async fn counts(&self) -> Result<TaskCounts, TaskError> {
        // At one revision: tasks go from one place to the next.
        let range = |place| self.keys.range(place);
        let (at, waiting) = count(&self.kv, range(Place::Wait), Revision(0)).await?;
        let single = async |place| Ok::<_, ClientError>(count(&self.kv, range(place), at).await?.1);
        let shared = async |place| {
            let keys = names(&self.kv, range(place), at, 0).await?;
            Ok::<u64, ClientError>(keys.iter().map(|key| share_of(key)).sum())
        };
        Ok(TaskCounts {
            ready: shared(Place::Ready).await?,
            later: shared(Place::Later).await?,
            waiting,
            running: single(Place::Run).await?,
            dead: single(Place::Dead).await?,
            workers: single(Place::Worker).await?,
        })
    }

    /// The first tasks in this state, at most so many. An invalid record is listed as a task with
    /// no attempts, whose payload is the record's value.
    pub async fn list(&self, state: TaskState, most: usize) -> Result<Vec<Task>, TaskError> {
        let mut tasks = Vec::new();
        for found in read(&self.kv, self.keys.range(state.place()), most as i64).await? {
            tasks.extend(listed(&found));
        }
        tasks.truncate(most);
        Ok(tasks)
    }

    /// Gives a dead task all its attempts again; false if there is none of this name.
    pub async fn retry(&self, id: &str) -> Result<bool, TaskError> {
        let Some(found) = self.kv.get(self.keys.one(Place::Dead, id)).await?.1 else {
            return Ok(false);
        };
        let now = self.now();
        let task = Task { begun: 0, due_ms: now, ..decode_task(&found)? };
        let change = Change::default().take(&found).put(self.keys.waiting(&task, now), &task);
        Ok(change.make_surely(&self.kv).await?)
    }

    /// Takes a task away that is not being done; false if there is none of this name.
    pub async fn cancel(&self, id: &str) -> Result<bool, TaskError> {
        for place in [Place::Wait, Place::Dead, Place::Later, Place::Ready] {
            let mut range = self.keys.range(place);
            loop {
                let page = read(&self.kv, range.clone(), PAGE).await?;
                for found in &page {
                    let tasks = listed(found);
                    if !tasks.iter().any(|task| task.id == id) {
                        continue;
                    }
                    let rest: Vec<Task> = tasks.into_iter().filter(|task| task.id != id).collect();
                    let change = Change::default().take(found);
                    let change = bundle::put(change, &self.keys, &rest, self.now());
                    return Ok(change.make_surely(&self.kv).await?);
                }
                let Some(last) = page.last() else { break };
                range = behind_key(range, &last.key);
            }
        }
        Ok(false)
    }

    /// A task at each of these times, as cron writes them (in UTC); it takes the place of an entry of this
    /// name.
    pub async fn set_cron(
        &self,
        name: &str,
        pattern: &str,
        task: NewTask,
    ) -> Result<CronEntry, TaskError> {
        check_name(name)?;
        let task = self.made(NewTask { id: Some(name.to_owned()), after: Vec::new(), ..task })?;
        let entry = CronEntry::new(pattern, task, self.now())?;
        let change = Change::default().put(self.keys.one(Place::Cron, name), &entry);
        change.make_surely(&self.kv).await?;
        Ok(entry)
    }

    /// Takes an entry away.
    pub async fn remove_cron(&self, name: &str) -> Result<bool, TaskError> {
        let key = self.keys.one(Place::Cron, name);
        let Some(found) = self.kv.get(key).await?.1 else { return Ok(false) };
        Ok(Change::default().take(&found).make_surely(&self.kv).await?)
    }

    /// All entries that have a time to come. Invalid ones are left out: workers move them to the
    /// dead-letter list.
    pub async fn cron(&self) -> Result<Vec<CronEntry>, TaskError> {
        let entries = read(&self.kv, self.keys.range(Place::Cron), 0).await?;
        Ok(entries.iter().filter_map(record_in).collect())
    }

    /// What all workers keep to from now on.
    pub async fn set_limits(&self, limits: Limits) -> Result<(), TaskError> {
        let change = Change::default().put(self.keys.single("limits"), &limits);
        change.make_surely(&self.kv).await?;
        Ok(())
    }
}

fn check_name(name: &str) -> Result<(), TaskError> {
    is_name(name).then_some(()).ok_or_else(|| TaskError::BadName { name: name.to_owned() })
}

/// As it stands in the store.
fn size_of(task: &Task) -> usize {
    serde_json::to_vec(task).map_or(0, |text| text.len())
}

fn unix_ms() -> u64 {
    SystemTime::now().duration_since(UNIX_EPOCH).map_or(0, |since| since.as_millis() as u64)
}

/// A hundred years.
const LONGEST_DELAY: Duration = Duration::from_secs(100 * 366 * 24 * 3_600);
const TRIES: u32 = 20;
const PAUSE: Duration = Duration::from_millis(200);
/// A name is not taken a second time for a day.
pub(crate) const NAME_SECONDS: i64 = 24 * 3_600;
const PAGE: i64 = 500;
