//! The setting and the metrics of self-tuning, and the setting of leader leases.

use std::fmt;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType::Gauge;
use synod_node::{Tuning, TuningStatus};
use synod_protocol::{Protocol, Service, SettingType, Settings, TypedSetting, setting_type};
use tokio::sync::watch;

pub(super) const PROTOCOL: Protocol = Protocol {
    settings: &[SELF_TUNING.untyped(), LEADER_LEASES.untyped()],
    ..Protocol::new(|context, _| {
        let metrics = Box::new(TuningMetrics(context.tuning.clone()));
        context.metrics.with(|registry| registry.register_collector(metrics));
        Ok(Service::default())
    })
};

/// The rules of self-tuning that the node follows.
pub const SELF_TUNING: TypedSetting<Tuning> =
    TypedSetting::new("self-tuning", setting_type!(Tuning, "RULES", parse, format), HELP)
        .env("SYNOD_SELF_TUNING")
        .up_help(HELP);

/// Whether the node's partition leaders answer reads under a lease, which depends on clocks.
pub const LEADER_LEASES: TypedSetting<bool> =
    TypedSetting::new("leader-leases", SettingType::SWITCH, LEASES_HELP).up_help(LEASES_HELP);

const LEASES_HELP: &str = "Let the partitions that this node leads answer reads without a round \
    trip; reads can be stale if a monotonic clock stops, or runs 25% faster than another";

const HELP: &str = "Rules of self-tuning: `all`, `none`, or a comma-separated list of \
    `election-timeout`, `fast-failover`, `leader-placement` and `slow-handover` [default: all]";

const EXPECTED: &str = "`all`, `none`, or a list of `election-timeout`, `fast-failover`, \
    `leader-placement` and `slow-handover`";

pub(crate) fn rules(settings: &Settings) -> Tuning {
    settings.value(&SELF_TUNING).unwrap_or(Tuning::ALL)
}

fn format(rules: &Tuning) -> String {
    let names = [
        rules.election_timeout.then_some("election-timeout"),
        rules.fast_failover.then_some("fast-failover"),
        rules.leader_placement.then_some("leader-placement"),
        rules.slow_handover.then_some("slow-handover"),
    ];
    let names = Vec::from_iter(names.into_iter().flatten());
    if names.is_empty() { "none".into() } else { names.join(",") }
}

fn parse(text: &str) -> Result<Tuning, String> {
    match text {
        "all" => return Ok(Tuning::ALL),
        "none" => return Ok(Tuning::NONE),
        _ => {}
    }
    let mut rules = Tuning::NONE;
    for name in text.split(',') {
        match name.trim() {
            "election-timeout" => rules.election_timeout = true,
            "fast-failover" => rules.fast_failover = true,
            "leader-placement" => rules.leader_placement = true,
            "slow-handover" => rules.slow_handover = true,
            _ => return Err(format!("unknown rule `{name}`; expected {EXPECTED}")),
        }
    }
    Ok(rules)
}

#[derive(Debug)]
struct TuningMetrics(watch::Receiver<TuningStatus>);

impl Collector for TuningMetrics {
    fn encode(&self, mut out: DescriptorEncoder<'_>) -> fmt::Result {
        let status = self.0.borrow().clone();
        for (name, help, value) in [
            (
                "synod_election_timeout_seconds",
                "Current election timeout.",
                status.election_timeout.as_secs_f64(),
            ),
            (
                "synod_heartbeat_gap_seconds",
                "Longest recent gap between the heartbeats of a peer.",
                status.longest_heartbeat_gap.as_secs_f64(),
            ),
            (
                "synod_fast_failover",
                "1 if an election starts as soon as the leader refuses connections.",
                f64::from(status.fast_failover),
            ),
        ] {
            out.encode_descriptor(name, help, None, Gauge)?.encode_gauge(&value)?;
        }
        for (name, help, counts) in [
            (
                "synod_election_timeout_reason",
                "1 for the reason of the current election timeout.",
                [(status.timeout_reason.name(), 1)].into(),
            ),
            (
                "synod_leader_placement",
                "1 for the reason why the coordination group's leader stays or moves.",
                [(status.placement.name(), 1)].into(),
            ),
            (
                "synod_partition_leader_placement",
                "Partitions led by this node, by the reason why their leader stays or moves.",
                status.partitions,
            ),
        ] {
            let mut family = out.encode_descriptor(name, help, None, Gauge)?;
            for (reason, count) in counts {
                family.encode_family(&[("reason", reason)])?.encode_gauge(&i64::from(count))?;
            }
        }
        Ok(())
    }
}
