//! Cron entries. Each enqueues one task per scheduled time, once in the whole cluster.
//!
//! An entry with a time zone or a time limit is under `cron2/`. Workers before 0.4.0 do not look there; they
//! would drop those fields.

use std::time::Duration;

use bytes::Bytes;
use chrono::{DateTime, Utc};
use chrono_tz::Tz;
use croner::Cron;
use croner::errors::CronError;
use serde::{Deserialize, Serialize};
use synod_base::Revision;
use synod_client::Kv;
use synod_request::kv::KeyValue;

use crate::damaged::{has_valid_id, quarantine, record_in};
use crate::keys::{KeyKind, Keys};
use crate::queue::{Queue, TaskError};
use crate::record::TaskRecord;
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
}

/// Further settings of a cron entry. Workers before 0.4.0 ignore an entry that has any.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
#[non_exhaustive]
pub struct ScheduleOptions {
    time_zone: Option<String>,
    timeout: Duration,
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

    /// Like [`Queue::set_cron`], with a time zone or a time limit.
    pub async fn set_schedule(
        &self,
        name: &str,
        pattern: &str,
        task: NewTask,
        options: ScheduleOptions,
    ) -> Result<Schedule, TaskError> {
        self.kv.cluster_clock().wait().await?;
        let [mut key, mut other_key] = keys_of(&self.keys, name);
        if options != ScheduleOptions::default() {
            std::mem::swap(&mut key, &mut other_key);
        }
        let task = NewTask { id: Some(name.to_owned()), after: Vec::new(), ..task };
        let task = self.build_task(task, TaskOptions::default().timeout(options.timeout))?;
        self.check_format(std::slice::from_ref(&task)).await?;
        if options.time_zone.is_some() {
            self.partitions.require_format_5("time zones").await?;
        }
        let timeout_ms = (task.timeout_ms > 0).then_some(task.timeout_ms);
        let entry = CronEntry { pattern: pattern.to_owned(), task: task.into(), next_ms: 0 };
        let declared = Schedule { entry, time_zone: options.time_zone, timeout_ms };
        loop {
            let found = read_each(&self.kv, &[key.clone(), other_key.clone()]).await?;
            let stored: Option<Schedule> = found.first().and_then(record_in);
            let schedule = declared.clone().replacing(stored.as_ref(), self.now())?;
            if found.len() == 1 && stored.as_ref() == Some(&schedule) {
                return Ok(schedule);
            }
            let mut change =
                Change::default().put(key.clone(), &schedule).delete(other_key.clone());
            for key in [&key, &other_key] {
                let seen = found.iter().find(|own| own.key == *key);
                change = change.if_unchanged(key, seen.map_or(Revision(0), |own| own.mod_revision));
            }
            if change.commit_known(&self.kv).await? {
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
    /// Sets the time of the next run.
    fn replacing(mut self, stored: Option<&Schedule>, now: u64) -> Result<Self, TaskError> {
        let next_ms = next(&self.entry.pattern, self.time_zone.as_deref(), now)?;
        if let Some(Schedule { entry, time_zone, .. }) = stored
            && (&entry.pattern, time_zone) == (&self.entry.pattern, &self.time_zone)
        {
            (self.entry.next_ms, self.entry.task.due_ms) = (entry.next_ms, entry.task.due_ms);
            return Ok(self);
        }
        self.entry.next_ms = next_ms.ok_or_else(|| TaskError::BadPattern {
            pattern: self.entry.pattern.clone(),
            reason: "it matches no time in the future".to_owned(),
        })?;
        Ok(self)
    }
}

/// For an entry without options, and for one with them.
fn keys_of(keys: &Keys, name: &str) -> [Bytes; 2] {
    [keys.one(KeyKind::Cron, name), keys.one(KeyKind::CronWithOptions, name)]
}

async fn read_all<K: Kv>(kv: &K, keys: &Keys) -> Result<Vec<KeyValue>, TaskError> {
    let ranges = [keys.range(KeyKind::Cron), keys.range(KeyKind::CronWithOptions)];
    Ok(read_ranges(kv, &ranges, Revision(0)).await?)
}

/// The first time after `now` that a pattern matches; `None` if its last time has passed.
fn next(pattern: &str, time_zone: Option<&str>, now: u64) -> Result<Option<u64>, TaskError> {
    let wrong = |reason: String| TaskError::BadPattern { pattern: pattern.to_owned(), reason };
    let cron: Cron = pattern.parse().map_err(|error| wrong(format!("{error}")))?;
    let name = time_zone.unwrap_or("UTC");
    let zone = name
        .parse::<Tz>()
        .map_err(|_| wrong(format!("unknown time zone `{name}`; use a name like Europe/Berlin")))?;
    let from = DateTime::<Utc>::from_timestamp_millis(now as i64);
    let from = from.ok_or_else(|| wrong("the system clock is out of range".to_owned()))?;
    match cron.find_next_occurrence(&from.with_timezone(&zone), false) {
        Ok(next) => Ok(Some(next.timestamp_millis() as u64)),
        Err(CronError::TimeSearchLimitExceeded) => Ok(None),
        Err(error) => Err(wrong(format!("{error}"))),
    }
}

/// Enqueues a task for each due entry. Runs that were missed without a worker are coalesced into one. An
/// entry is removed in the transaction that enqueues its last task.
pub(crate) async fn enqueue_due<K: Kv>(kv: &K, keys: &Keys, now: u64) -> Result<(), TaskError> {
    for found in read_all(kv, keys).await? {
        let change = match record_in::<Schedule>(&found) {
            Some(own) if own.entry.next_ms > now => continue,
            entry => entry.and_then(|entry| fire(keys, &found, entry, now)),
        };
        match change {
            Some(change) => {
                change.commit(kv).await?;
            }
            None => quarantine(kv, keys, &found).await?,
        }
    }
    Ok(())
}

/// The change that makes the task of an entry that is due; `None` if the entry is not valid.
fn fire(keys: &Keys, found: &KeyValue, mut schedule: Schedule, now: u64) -> Option<Change> {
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
    let change = Change::default().if_unchanged(&found.key, found.mod_revision);
    let change = change.put(keys.waiting(&task, now), &task);
    Some(match next(&entry.pattern, schedule.time_zone.as_deref(), now).ok()? {
        Some(next_ms) => {
            schedule.entry.next_ms = next_ms;
            change.put(found.key.clone(), &schedule)
        }
        None => change.delete(found.key.clone()),
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_daily_time_occurs_once_on_the_days_when_the_clocks_change() {
        // Each starts at midnight UTC on the day before: March 27 and October 30, 2027.
        for (start, expected) in
            [(1_806_105_600_000, [90, 1_500, 2_910]), (1_824_854_400_000, [30, 1_470, 2_970])]
        {
            let mut now: u64 = start;
            for minutes in expected {
                now = next("30 2 * * *", Some("Europe/Berlin"), now).unwrap().unwrap();
                assert_eq!((now - start) / 60_000, minutes);
            }
        }
        assert!(next("@daily", Some("Berlin"), 0).is_err());
    }

    #[test]
    fn a_repeated_hour_neither_pauses_an_interval_nor_repeats_a_daily_time() {
        // Midnight UTC on October 31, 2027, when the first of the two hours begins.
        let start: u64 = 1_824_940_800_000;
        let after = |pattern: &str, minutes: u64| {
            let now = start + minutes * 60_000 + 500;
            (next(pattern, Some("Europe/Berlin"), now).unwrap().unwrap() - start) / 60_000
        };
        for minutes in [30, 60, 90, 120] {
            assert_eq!(after("*/30 * * * *", minutes), minutes + 30);
            assert_eq!(after("30 2 * * *", minutes), 1_530);
        }
    }

    #[test]
    fn patterns_say_when() {
        // 2026-12-24 19:52:00 UTC, a Thursday.
        let now = 1_798_141_920_000;
        let minutes = |pattern| (next(pattern, None, now).unwrap().unwrap() - now) / 60_000;
        assert_eq!((minutes("*/5 * * * *"), minutes("@hourly")), (3, 8));
        assert_eq!(minutes("0 8 * * MON"), (3 * 24 + 12) * 60 + 8);
        for wrong in ["", "61 * * * *", "* * *"] {
            assert!(next(wrong, None, now).is_err(), "{wrong}");
        }
        for over in ["30 2 30 2 *", "0 52 19 24 12 * 2026", "* * * * * * 2025"] {
            assert_eq!(next(over, None, now), Ok(None), "{over}");
        }
    }
}
