//! The settings of self-healing, and the log entries and metrics for what the reconciler reports.

use std::collections::BTreeSet;
use std::time::Duration;

use prometheus_client::metrics::counter::Counter;
use prometheus_client::metrics::gauge::Gauge;
use synod_base::units;
use synod_client::Embedded;
use synod_protocol::{Context, Setting, SettingError, SettingKind, Settings};
use synod_tables::{Healing, ReconcilerEvent};

use crate::repair_log;

pub(super) const REPLACE_AFTER: Setting = Setting::new(
    "replace-after",
    DURATION,
    "Rebuild a member's partitions on the other nodes after it has been down for this long, or \
     `never`; use the same on all nodes [default: 10m]",
);

pub(super) const SCRUB_EVERY: Setting = Setting::new(
    "scrub-every",
    DURATION,
    "Verify the checksums of stored data and compare replicas this often, or `never`; use the \
     same on all nodes [default: 1d]",
);

const DURATION: SettingKind =
    SettingKind::Text { value_name: "DURATION", validate: |text| duration(text).map(drop) };

pub(crate) fn healing(settings: &Settings) -> Result<Healing, SettingError> {
    let read = |setting, default| settings.get(setting).map_or(Ok(default), duration);
    let Healing { replace_after, scrub_every } = Healing::default();
    Ok(Healing {
        replace_after: read(&REPLACE_AFTER, replace_after)?,
        scrub_every: read(&SCRUB_EVERY, scrub_every)?,
    })
}

fn duration(text: &str) -> Result<Option<Duration>, SettingError> {
    match units::duration(text) {
        _ if text == "never" => Ok(None),
        Ok(time) if !time.is_zero() => Ok(Some(time)),
        _ => Err(SettingError::InvalidText {
            reason: "expected a positive duration such as 10m, or `never`".into(),
        }),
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
