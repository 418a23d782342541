//! Cron entries. Each enqueues one task per scheduled time, once in the whole cluster.
//!
//! An entry with a time zone or a time limit is under `cron2/`. Workers before 0.4.0 do not look there; they
//! would drop those fields. For the same reason, one that skips overlapping runs is under `cron3/`.

use std::time::Duration;

use bytes::Bytes;
use serde::{Deserialize, Serialize};
use synod_base::{FormatVersion, Revision};
use synod_client::Kv;
use synod_request::kv::KeyValue;

use crate::cron_times::CronTimes;
use crate::damaged::{has_valid_id, quarantine, record_in};
use crate::inspection::TaskStatus;
use crate::keys::{KeyKind, Keys};
use crate::lookup::Wanted;
use crate::queue::{Queue, TaskError};
use crate::record::{TaskRecord, is_zero};
use crate::task::{NewTask, Task, TaskOptions};
use crate::txn::{Change, read_each, read_ranges};

/// A recurring task.
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
pub struct CronEntry {
    /// A cron expression: minute, hour, day, month and weekday, optionally preceded by seconds.
    pub pattern: String,
    /// The template for its tasks, whose IDs are `NAME@TIME`.
    pub task: Task,
    /// When the next one is due, in milliseconds since 1970.
    pub next_ms: u64,
}

/// A [`CronEntry`] with its [`ScheduleOptions`].
#[derive(Clone, PartialEq, Eq, Debug, Serialize, Deserialize)]
#[non_exhaustive]
pub struct Schedule {
    #[serde(flatten)]
    pub entry: CronEntry,
    /// `None` stands for UTC.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub time_zone: Option<String>,
    /// The time limit of each attempt.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    pub timeout_ms: Option<u64>,
    /// See [`ScheduleOptions::skip_overlapping`].
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub skips_overlapping: bool,
    /// How many runs it has skipped for that reason.
    #[serde(default, skip_serializing_if = "is_zero")]
    pub skipped_runs: u64,
    /// Of its last task, if it skips overlapping runs.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    previous_id: Option<String>,
    /// What the clocks of its time zone show at the next run.
    #[serde(default, skip_serializing_if = "Option::is_none")]
    next_local_ms: Option<i64>,
}

/// Further settings of a cron entry. Workers before 0.4.0 ignore an entry that has any.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ScheduleOptions {
    time_zone: Option<String>,
    timeout: Duration,
    skips_overlapping: bool,
}

impl ScheduleOptions {
    /// Evaluates the pattern in an IANA time zone, such as `Europe/Berlin`. The default is `UTC`.
    #[must_use]
    pub fn time_zone(self, name: &str) -> Self {
        ScheduleOptions { time_zone: (name != "UTC").then(|| name.to_owned()), ..self }
    }

    /// See [`TaskOptions::timeout`].
    #[must_use]
    pub fn timeout(self, timeout: Duration) -> Self {
        ScheduleOptions { timeout, ..self }
    }

    /// Skips a run while the task of the previous one waits, runs or is being retried. Workers before 0.5.0
    /// ignore such an entry.
    #[must_use]
    pub fn skip_overlapping(self, skips_overlapping: bool) -> Self {
        ScheduleOptions { skips_overlapping, ..self }
    }
}

impl<K: Kv> Queue<K> {
    /// Creates or replaces a cron entry. `pattern` is evaluated in UTC. An entry whose times stay the same
    /// keeps its next run, even if that is overdue, so a program can declare its entries at every start.
    pub async fn set_cron(
        &self,
        name: &str,
        pattern: &str,
        task: NewTask,
    ) -> Result<CronEntry, TaskError> {
        Ok(self.set_schedule(name, pattern, task, ScheduleOptions::default()).await?.entry)
    }

    /// Like [`Queue::set_cron`], with further settings.
    pub async fn set_schedule(
        &self,
        name: &str,
        pattern: &str,
        task: NewTask,
        options: ScheduleOptions,
    ) -> Result<Schedule, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let keys = keys_of(&self.keys, name);
        let own_key = match &options {
            ScheduleOptions { skips_overlapping: true, .. } => &keys[2],
            other if *other != ScheduleOptions::default() => &keys[1],
            _ => &keys[0],
        };
        let task = NewTask { id: Some(name.to_owned()), after: Vec::new(), ..task };
        let task = self.build_task(task, TaskOptions::default().timeout(options.timeout))?;
        self.check_format(std::slice::from_ref(&task)).await?;
        if options.time_zone.is_some() {
            self.partitions.require_format(FormatVersion::V5, "time zones").await?;
        }
        if options.skips_overlapping {
            self.partitions.require_format(FormatVersion::V6, "schedules that skip runs").await?;
        }
        let timeout_ms = (task.timeout_ms > 0).then_some(task.timeout_ms);
        let entry = CronEntry { pattern: pattern.to_owned(), task: task.into(), next_ms: 0 };
        let declared = Schedule {
            entry,
            time_zone: options.time_zone,
            timeout_ms,
            skips_overlapping: options.skips_overlapping,
            skipped_runs: 0,
            previous_id: None,
            next_local_ms: None,
        };
        // An invalid pattern must not create the queue.
        declared.clone().advance(self.now())?;
        self.partitions.open().await?;
        loop {
            let found = read_each(&self.kv, &keys).await?;
            let stored: Option<Schedule> = found.first().and_then(record_in);
            let schedule = declared.clone().replacing(stored.as_ref(), self.now())?;
            if found.len() == 1 && stored.as_ref() == Some(&schedule) {
                return Ok(schedule);
            }
            let change = Change::default().put(own_key.clone(), &schedule);
            if superseding(change, own_key, &keys, &found).commit_known(&self.kv).await? {
                return Ok(schedule);
            }
        }
    }

    /// Removes a cron entry, and returns whether it existed.
    pub async fn remove_cron(&self, name: &str) -> Result<bool, TaskError> {
        let keys = keys_of(&self.keys, name);
        if read_each(&self.kv, &keys).await?.is_empty() {
            return Ok(false);
        }
        let change = keys.into_iter().fold(Change::default(), Change::delete);
        Ok(change.commit_known(&self.kv).await?)
    }

    /// All entries that have a time to come. Invalid ones are left out: workers move them to the
    /// dead-letter list.
    pub async fn cron(&self) -> Result<Vec<CronEntry>, TaskError> {
        Ok(self.schedules().await?.into_iter().map(|schedule| schedule.entry).collect())
    }

    /// Like [`Queue::cron`], with their options.
    pub async fn schedules(&self) -> Result<Vec<Schedule>, TaskError> {
        let found = read_all(&self.kv, &self.keys).await?;
        let mut all: Vec<Schedule> = found.iter().filter_map(record_in).collect();
        synod_base::sort::by(&mut all, |one, other| one.entry.task.id.cmp(&other.entry.task.id));
        Ok(all)
    }
}

impl Schedule {
    /// Treats this entry of a backup as a new declaration, so that it continues the runs of the stored one.
    pub(crate) fn restored_over(self, stored: &Schedule, now: u64) -> Result<Self, TaskError> {
        let declared = Schedule { skipped_runs: 0, previous_id: None, next_local_ms: None, ..self };
        declared.replacing(Some(stored), now)
    }

    /// Takes over the state of the stored entry, and sets the time of the next run.
    fn replacing(mut self, stored: Option<&Schedule>, now: u64) -> Result<Self, TaskError> {
        let has_next = self.advance(now)?;
        if let Some(stored) = stored.filter(|_| self.skips_overlapping) {
            self.previous_id = stored.previous_id.clone();
            self.skipped_runs = stored.skipped_runs;
        }
        if let Some(Schedule { entry, time_zone, next_local_ms, .. }) = stored
            && (&entry.pattern, time_zone) == (&self.entry.pattern, &self.time_zone)
        {
            (self.entry.next_ms, self.entry.task.due_ms) = (entry.next_ms, entry.task.due_ms);
            self.next_local_ms = *next_local_ms;
        } else if !has_next {
            return Err(self.invalid("it matches no time in the future".to_owned()));
        }
        Ok(self)
    }

    /// Moves the next run past `now`. Returns false if the pattern's last time has passed.
    fn advance(&mut self, now: u64) -> Result<bool, TaskError> {
        let times = CronTimes::new(&self.entry.pattern, self.time_zone.as_deref());
        let next = times.and_then(|times| times.next(now, self.next_local_ms));
        let Some(next) = next.map_err(|reason| self.invalid(reason))? else { return Ok(false) };
        self.entry.next_ms = next.unix_ms;
        self.next_local_ms = self.time_zone.as_ref().map(|_| next.local_ms);
        Ok(true)
    }

    fn invalid(&self, reason: String) -> TaskError {
        TaskError::BadPattern { pattern: self.entry.pattern.clone(), reason }
    }
}

/// The keys that an entry can have. Each further one is for options that an older release does not know.
pub(crate) fn keys_of(keys: &Keys, name: &str) -> [Bytes; 3] {
    KINDS.map(|kind| keys.one(kind, name))
}

/// Completes a change that writes an entry to `written`: it deletes the entry's other keys, and requires that
/// all of them are still as they were found.
pub(crate) fn superseding(
    mut change: Change,
    written: &Bytes,
    keys: &[Bytes],
    found: &[KeyValue],
) -> Change {
    for key in keys {
        if key != written {
            change = change.delete(key.clone());
        }
        let seen = found.iter().find(|record| record.key == *key);
        change = change.if_unchanged(key, seen.map_or(Revision(0), |record| record.mod_revision));
    }
    change
}

async fn read_all<K: Kv>(kv: &K, keys: &Keys) -> Result<Vec<KeyValue>, TaskError> {
    Ok(read_ranges(kv, &KINDS.map(|kind| keys.range(kind)), Revision(0)).await?)
}

/// Enqueues a task for each due entry. Runs that were missed without a worker are coalesced into one. An
/// entry is removed in the transaction that enqueues its last task.
pub(crate) async fn enqueue_due<K: Kv>(queue: &Queue<K>, now: u64) -> Result<(), TaskError> {
    let Queue { kv, keys, .. } = queue;
    let ranges =
        Vec::from_iter([KeyKind::Fired].into_iter().chain(KINDS).map(|kind| keys.range(kind)));
    let mut has_fired = false;
    for found in read_ranges(kv, &ranges, Revision(0)).await? {
        if found.key.starts_with(&ranges[0].key) {
            Box::pin(queue.import_fired(&found)).await?;
            continue;
        }
        let change = match record_in::<Schedule>(&found) {
            Some(own) if own.entry.next_ms > now => continue,
            Some(due) => {
                let is_skipped = Box::pin(is_unfinished(queue, due.previous_id.as_deref())).await?;
                let is_partitioned = queue.layout_with(&[]).await?.0.partitioned().is_some();
                has_fired |= is_partitioned;
                fire(keys, &found, due, is_skipped, is_partitioned, now)
            }
            None => None,
        };
        match change {
            Some(change) => {
                change.commit(kv).await?;
            }
            None => quarantine(kv, keys, &found).await?,
        }
    }
    if has_fired {
        for found in read_ranges(kv, &ranges[..1], Revision(0)).await? {
            Box::pin(queue.import_fired(&found)).await?;
        }
    }
    Ok(())
}

async fn is_unfinished<K: Kv>(queue: &Queue<K>, id: Option<&str>) -> Result<bool, TaskError> {
    let Some(id) = id else { return Ok(false) };
    let found = queue.locate(id, Wanted::Any).await?;
    Ok(found.is_some_and(|task| task.status != TaskStatus::Dead))
}

/// The change that makes the task of an entry that is due; `None` if the entry is not valid.
fn fire(
    keys: &Keys,
    found: &KeyValue,
    mut schedule: Schedule,
    is_skipped: bool,
    is_partitioned: bool,
    now: u64,
) -> Option<Change> {
    let entry = &schedule.entry;
    let name = String::from_utf8_lossy(&found.key);
    let name = name.rsplit('/').next().unwrap_or_default();
    let id = format!("{name}@{}", entry.next_ms);
    let task = Task { id, is_named: false, due_ms: entry.next_ms, ..entry.task.clone() };
    let task =
        TaskRecord { timeout_ms: schedule.timeout_ms.unwrap_or(0), ..TaskRecord::from(task) };
    if !has_valid_id(&task) {
        return None;
    }
    let mut change = Change::default().if_unchanged(&found.key, found.mod_revision);
    if is_skipped {
        schedule.skipped_runs = schedule.skipped_runs.saturating_add(1);
    } else {
        let key = match is_partitioned {
            true => keys.one(KeyKind::Fired, &task.id),
            false => keys.waiting(&task, now),
        };
        change = change.put(key, &task);
        schedule.previous_id = schedule.skips_overlapping.then_some(task.id);
    }
    Some(match schedule.advance(now).ok()? {
        true => change.put(found.key.clone(), &schedule),
        false => change.delete(found.key.clone()),
    })
}

const KINDS: [KeyKind; 3] = [KeyKind::Cron, KeyKind::CronWithOptions, KeyKind::CronWithoutOverlap];
