//! When the cluster was last backed up, as this node knows it, and the metrics that show it.

use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use prometheus_client::registry::Registry;
use synod_archive::{LAST_BACKUP_KEY, PARTIAL_BACKUP_KEY};
use synod_base::Revision;
use synod_client::mirror::{Mirror, Records};
use synod_client::{ClusterClock, Embedded};
use synod_net::metrics::AddMetric;
use synod_state::kv::{Event, KeyRange, KeyValue};

use crate::extra_options::BackupSchedule;

#[derive(Clone)]
pub(super) struct BackupStatus {
    pub failures: Counter,
    last: Mirror<LastBackup>,
    age_seconds: Gauge,
    is_partial: Gauge,
    clock: ClusterClock,
}

#[derive(Clone, Copy, PartialEq, Debug, Default)]
struct LastBackup {
    /// Of the last complete one, in seconds since 1970: 0 if there was none, and `None` until it is read.
    time: Option<u64>,
    is_newest_partial: bool,
}

impl BackupStatus {
    pub fn new(kv: &Embedded, schedule: Option<&BackupSchedule>, registry: &mut Registry) -> Self {
        let interval: Gauge = Gauge::default();
        let help = "Seconds since the last complete backup, or since 1970 if there was none";
        let age_seconds = registry.add("synod_backup_age_seconds", help);
        interval.set(schedule.map_or(0, |schedule| seconds(schedule.interval)));
        let help = "Seconds between scheduled backups; 0 if this node has no schedule";
        registry.register("synod_backup_interval_seconds", help, interval);
        let help = "Scheduled backups that failed on this node";
        let failures = registry.add("synod_backup_failures", help);
        let help = "1 if the newest backup lacks partitions, or parts of them";
        let is_partial = registry.add("synod_backup_partial", help);
        let last = Mirror::start(kv, KeyRange::prefix(KEY_PREFIX));
        BackupStatus { failures, last, age_seconds, is_partial, clock: kv.node().clock().clone() }
    }

    pub async fn update_metrics(&self) {
        loop {
            let (last, known) = self.last.wait_for(|known| Some((known.time?, *known))).await;
            self.is_partial.set(known.is_newest_partial.into());
            let now = Duration::from_millis(self.clock.now_ms());
            self.age_seconds.set(seconds(now.saturating_sub(Duration::from_secs(last))));
            let changed = self.last.wait_for(|new| (*new != known).then_some(()));
            drop(tokio::time::timeout(UPDATE_INTERVAL, changed).await);
        }
    }
}

impl Records for LastBackup {
    fn load(_: Revision, keys: Vec<KeyValue>) -> Self {
        let time_of = |key: &str| time_in(keys.iter().find(|record| record.key == key));
        LastBackup {
            time: Some(time_of(LAST_BACKUP_KEY)),
            is_newest_partial: time_of(PARTIAL_BACKUP_KEY) > 0,
        }
    }

    fn apply(&mut self, event: Event) {
        let time = time_in(Some(&event.kv));
        if event.kv.key == LAST_BACKUP_KEY {
            self.time = Some(time);
        } else if event.kv.key == PARTIAL_BACKUP_KEY {
            self.is_newest_partial = time > 0;
        }
    }
}

/// The number in a key, or 0.
pub(super) fn time_in(record: Option<&KeyValue>) -> u64 {
    record.and_then(|record| str::from_utf8(&record.value).ok()?.parse().ok()).unwrap_or(0)
}

fn seconds(time: Duration) -> i64 {
    i64::try_from(time.as_secs()).unwrap_or(i64::MAX)
}

const KEY_PREFIX: &str = "synod/backup/";
const UPDATE_INTERVAL: Duration = Duration::from_secs(1);
