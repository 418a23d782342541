//! The settings of the reconciler, and the log entries and metrics for what it reports.

use std::collections::BTreeSet;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use synod_base::units;
use synod_client::Embedded;
use synod_protocol::{Context, SettingType, Settings, declare_settings, setting_type};
use synod_tables::{DEFAULT_KEEP_DELETED, Healing, ReconcilerEvent};

use crate::repair_log;

declare_settings! {
    pub(super) const SETTINGS;
    /// Rebuild a member's partitions on the other nodes after it has been down for this long, or
    /// `never`; use the same on all nodes [default: 10m]
    pub REPLACE_AFTER: Option<Duration> = "replace-after", DURATION;
    /// Verify the checksums of stored data and compare replicas this often, or `never`; use the
    /// same on all nodes [default: 1d]
    pub SCRUB_EVERY: Option<Duration> = "scrub-every", DURATION;
    /// Keep deleted tables and topics for this long, so that they can be undeleted; 0s removes them
    /// at once; use the same on all nodes [default: 1d]
    pub KEEP_DELETED: Duration = "keep-deleted", ANY_DURATION;
}

const ANY_DURATION: SettingType<Duration> =
    setting_type!(Duration, "DURATION", units::duration, |time| format!("{}ns", time.as_nanos()));

const DURATION: SettingType<Option<Duration>> =
    setting_type!(Option<Duration>, "DURATION", duration, |time| {
        time.map_or("never".into(), |time| format!("{}ns", time.as_nanos()))
    });

pub(crate) fn healing(settings: &Settings) -> Healing {
    let Healing { replace_after, scrub_every } = Healing::default();
    Healing {
        replace_after: settings.value(&REPLACE_AFTER).unwrap_or(replace_after),
        scrub_every: settings.value(&SCRUB_EVERY).unwrap_or(scrub_every),
    }
}

pub(crate) fn keep_deleted(settings: &Settings) -> Duration {
    settings.value(&KEEP_DELETED).unwrap_or(DEFAULT_KEEP_DELETED)
}

fn duration(text: &str) -> Result<Option<Duration>, &'static str> {
    match units::duration(text) {
        _ if text == "never" => Ok(None),
        Ok(time) if !time.is_zero() => Ok(Some(time)),
        _ => Err("expected a positive duration such as 10m, or `never`"),
    }
}

pub(super) struct Events {
    kv: Embedded,
    unavailable: Gauge,
    comparisons: Counter,
    has_differences: Gauge,
    /// The tables and partitions whose replicas differed at their last comparison.
    different: BTreeSet<(String, usize)>,
}

impl Events {
    pub fn new(context: &Context) -> Self {
        let (unavailable, comparisons, has_differences) = <(Gauge, Counter, Gauge)>::default();
        context.metrics.with(|registry| {
            let help =
                "Partitions that cannot serve; only the leader of the coordination group counts them";
            registry.register("synod_partitions_unavailable", help, unavailable.clone());
            let help = "Comparisons of a partition's replicas that this node has completed";
            registry.register("synod_replica_comparisons", help, comparisons.clone());
            let help = "1 if this node has found replicas that differ without a majority";
            registry.register("synod_replicas_differ", help, has_differences.clone());
        });
        let kv = Embedded::new(context.node.clone());
        Events { kv, unavailable, comparisons, has_differences, different: BTreeSet::new() }
    }

    pub fn report(&mut self, event: ReconcilerEvent) {
        let what = match event {
            ReconcilerEvent::Unavailable(count) => {
                self.unavailable.set(count as i64);
                return;
            }
            ReconcilerEvent::Tables(names) => {
                self.different.retain(|(table, _)| names.contains(table));
                self.has_differences.set((!self.different.is_empty()).into());
                return;
            }
            ReconcilerEvent::Replacing(name) => {
                format!("member {name} stays down; rebuilding its replicas on the other nodes")
            }
            ReconcilerEvent::Purged { table, reason: None } => {
                return tracing::info!("purged the deleted table {table}");
            }
            ReconcilerEvent::Purged { table, reason: Some(reason) } => {
                format!("purged the deleted table {table} early, because {reason}")
            }
            ReconcilerEvent::Readmitted(name) => {
                format!("member {name} has returned, and takes replicas again")
            }
            ReconcilerEvent::Rebuilding { table, partition, member } => format!(
                "partition {partition} of table {table} differs on member {member}; rebuilding it \
                 from the others"
            ),
            ReconcilerEvent::Compared { table, partition, are_equal } => {
                if !self.on_compared((table.clone(), partition), are_equal) {
                    return;
                }
                format!(
                    "the replicas of partition {partition} of table {table} differ, and no \
                     majority agrees; restore the table from a backup"
                )
            }
            _ => return,
        };
        tokio::spawn(repair_log::record(self.kv.clone(), what));
    }

    /// Returns whether this is a new difference.
    fn on_compared(&mut self, partition: (String, usize), are_equal: bool) -> bool {
        self.comparisons.inc();
        let was_known = self.different.remove(&partition);
        self.different.extend((!are_equal).then_some(partition));
        self.has_differences.set((!self.different.is_empty()).into());
        !are_equal && !was_known
    }
}
