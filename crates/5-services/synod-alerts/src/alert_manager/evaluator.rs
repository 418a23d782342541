//! Evaluates rules for the cluster, tracks how long each alert has been active, and updates the log.
//!
//! A condition is true, false or unknown. It is unknown if the node in question is unreachable or the
//! registry may be stale. An unknown alert neither fires nor resolves, and keeps its activation time.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use synod_registry::{InstanceRecord, Status};

use super::peers::Peers;
use super::{Now, Round};
use crate::lag::ConsumerLag;
use crate::metric_evaluator::Evaluation;
use crate::notification_log::{AlertKey, Delivery, Entry, NotificationLog};
use crate::overview::{Alert, Labels, State};
use crate::rule::{Condition, Rule};
use crate::settings::Settings;

#[derive(Debug, Default)]
pub(super) struct RuleEvaluator {
    pub lag: Option<Arc<[ConsumerLag]>>,
    /// Keyed by rule name.
    rules: BTreeMap<String, RuleState>,
    /// The settings are up to date, so a rule that is missing from them has been removed.
    is_current: bool,
}

#[derive(Debug)]
struct RuleState {
    rule: String,
    result: RuleResult,
    active_at: BTreeMap<Labels, Now>,
}

/// The result of one rule in one round.
#[derive(Debug, Default)]
struct RuleResult {
    /// The label sets for which the condition is true, with their summaries.
    active: BTreeMap<Labels, String>,
    unknown: BTreeSet<Labels>,
    is_all_unknown: bool,
}

impl RuleEvaluator {
    pub fn evaluate(&mut self, now: Now, settings: &Settings, round: &Round, peers: &Peers) {
        self.is_current = round.is_current;
        let mut before = std::mem::take(&mut self.rules);
        for (name, rule) in settings.rules() {
            let result = RuleResult::of(rule, round, peers, self.lag.as_deref());
            let before = before.remove(name).filter(|state| state.rule == rule.text);
            let mut active_at = before.map(|state| state.active_at).unwrap_or_default();
            active_at.retain(|labels, _| result.may_be_active(labels));
            for labels in result.active.keys() {
                active_at.entry(labels.clone()).or_insert(now);
            }
            self.rules
                .insert(name.clone(), RuleState { rule: rule.text.clone(), result, active_at });
        }
    }

    /// Resolves alerts that are no longer active, and fires those that have been pending for long enough.
    pub fn record(&self, now: Now, settings: &Settings, log: &mut NotificationLog, writer: u64) {
        let is_resolved = |AlertKey { name, labels }: &AlertKey| match self.rules.get(name) {
            Some(RuleState { result, .. }) if labels.contains_key(OVERFLOW) => {
                !result.is_all_unknown && result.active.len() <= MAX_FIRING
            }
            Some(state) => !state.result.may_be_active(labels),
            None => self.is_current,
        };
        for over in log.take(|one| one.ends_ms.is_none() && is_resolved(&one.key)) {
            log.add(writer, Entry { ends_ms: Some(now.wall_ms.max(over.starts_ms)), ..over });
        }
        for (name, rule) in settings.rules() {
            let Some(state) = self.rules.get(name) else { continue };
            let firing = log.firing().filter(|one| one.key.name == *name);
            let firing = firing.map(|one| &one.key.labels).collect();
            for (labels, summary) in state.newly_firing(now, rule, firing) {
                let (key, rule) = (AlertKey { name: name.clone(), labels }, rule.text.clone());
                // The previous sender's clock may have been ahead.
                let earlier = log.entries().filter(|one| one.key == key);
                let starts_ms = earlier.map(|one| one.starts_ms + 1).fold(now.wall_ms, u64::max);
                let (ends_ms, delivery, known_resolutions) =
                    (None, Delivery::Unsent, BTreeSet::new());
                log.add(
                    writer,
                    Entry { key, rule, summary, starts_ms, ends_ms, delivery, known_resolutions },
                );
            }
        }
    }

    /// The firing alerts with up-to-date summaries, then the pending ones.
    pub fn alerts(&self, log: &NotificationLog) -> Vec<Alert> {
        let firing = log.firing().map(|one| ((&one.key.name, &one.key.labels), one));
        let firing: BTreeMap<_, _> = firing.collect();
        let pending = |name: &String, labels: &Labels, summary: &String, since_ms| Alert {
            name: name.clone(),
            labels: labels.clone(),
            state: State::Pending,
            summary: summary.clone(),
            since_ms,
            sent: false,
            silenced: false,
        };
        let mut alerts = Vec::new();
        for (&(name, labels), entry) in &firing {
            let fresh = self.rules.get(name).and_then(|state| state.result.active.get(labels));
            let alert = pending(name, labels, fresh.unwrap_or(&entry.summary), entry.starts_ms);
            alerts.push(Alert {
                state: State::Firing,
                sent: entry.delivery == Delivery::Confirmed,
                ..alert
            });
        }
        for (name, RuleState { result, active_at, .. }) in &self.rules {
            let others = result.active.iter().filter(|one| !firing.contains_key(&(name, one.0)));
            for (labels, summary) in others.take(MAX_FIRING) {
                alerts.push(pending(name, labels, summary, active_at[labels].wall_ms));
            }
        }
        alerts
    }
}

impl RuleState {
    /// The alerts that are due to fire and are not in `firing`.
    fn newly_firing(
        &self,
        now: Now,
        rule: &Rule,
        mut firing: BTreeSet<&Labels>,
    ) -> Vec<(Labels, String)> {
        let hold = match rule.condition {
            Condition::NoLeader => rule.hold.max(MIN_NO_LEADER_DURATION),
            _ => rule.hold,
        };
        let overflow = label(OVERFLOW, "true");
        let overflows = firing.contains(&overflow);
        firing.retain(|labels| **labels != overflow);
        let mut due = self.result.active.iter().filter(|(labels, _)| {
            !firing.contains(labels) && now.instant - self.active_at[*labels].instant >= hold
        });
        let fit = due.by_ref().take(MAX_FIRING.saturating_sub(firing.len()));
        let mut newly_firing: Vec<_> =
            fit.map(|(labels, text)| (labels.clone(), text.clone())).collect();
        if due.next().is_some() && !overflows {
            let all = self.result.active.len();
            let summary =
                format!("the rule has {all} matches; only {MAX_FIRING} are reported individually");
            newly_firing.push((overflow, summary));
        }
        newly_firing
    }
}

impl RuleResult {
    fn of(rule: &Rule, round: &Round, peers: &Peers, lag: Option<&[ConsumerLag]>) -> RuleResult {
        let mut result = RuleResult::default();
        match &rule.condition {
            Condition::NoLeader if peers.leader().is_some() => {}
            Condition::NoLeader => result.active = [(Labels::new(), no_leader(peers))].into(),
            // A partitioned node would report all others as down.
            Condition::MemberDown if peers.leader().is_none() => result.is_all_unknown = true,
            Condition::MemberDown => {
                for member in peers.members().filter(|member| member.missed > 0) {
                    let down = format!("{} is not responding to its peers", member.name);
                    result.record_node(&member.name, member.is_down().then_some(down));
                }
            }
            Condition::InstanceCritical { .. } if !round.is_current => result.is_all_unknown = true,
            Condition::InstanceCritical { service } => {
                let is_selected =
                    |name: &String| service.as_ref().is_none_or(|selected| selected == name);
                let selected = round.services.iter().filter(|(name, _)| is_selected(name));
                let instances = selected.flat_map(|(_, service)| service.instances.values());
                result.active = instances.filter_map(|record| critical(record)).collect();
            }
            Condition::Lag { group, topic, max_records } => {
                let lag = lag.filter(|_| round.is_current);
                result.is_all_unknown = lag.is_none();
                for lag in lag.unwrap_or_default() {
                    if group.as_ref().is_none_or(|group| *group == lag.group)
                        && topic.as_ref().is_none_or(|topic| *topic == lag.topic)
                    {
                        result.record_lag(lag, *max_records);
                    }
                }
            }
            Condition::Node(_) => {
                for member in peers.members() {
                    let name = &member.name;
                    match member.status.as_ref().and_then(|one| one.readings.get(&rule.text)) {
                        Some(Evaluation::Holds(what)) => {
                            result.record_node(name, Some(format!("{name}: {what}")))
                        }
                        Some(Evaluation::Fine | Evaluation::NoMetric) => {}
                        None => result.record_node(name, None),
                    }
                }
            }
        }
        result
    }

    /// Marks the condition as true for a node, or as unknown if there is no summary.
    fn record_node(&mut self, node: &str, summary: Option<String>) {
        if let Some(summary) = summary {
            self.active.insert(label("node", node), summary);
        } else {
            self.unknown.insert(label("node", node));
        }
    }

    fn record_lag(&mut self, lag: &ConsumerLag, max_records: u64) {
        let ConsumerLag { group, topic, records, is_partial } = lag;
        let labels = || [("group".into(), group.clone()), ("topic".into(), topic.clone())].into();
        if *records > max_records {
            let summary = format!("group {group} has a lag of {records} on topic {topic}");
            self.active.insert(labels(), summary);
        } else if *is_partial {
            self.unknown.insert(labels());
        }
    }

    fn may_be_active(&self, labels: &Labels) -> bool {
        self.is_all_unknown || self.active.contains_key(labels) || self.unknown.contains(labels)
    }
}

fn no_leader(peers: &Peers) -> String {
    let unreachable = peers.members().filter(|member| member.missed > 0);
    let unreachable: Vec<&str> = unreachable.map(|member| member.name.as_str()).collect();
    let summary = format!("{} has no leader and cannot accept writes", peers.name(peers.node()));
    match unreachable.is_empty() {
        true => summary,
        false => format!("{summary}; no response from {}", unreachable.join(", ")),
    }
}

/// A draining instance is expected to fail its checks, and raises no alert.
fn critical(record: &InstanceRecord) -> Option<(Labels, String)> {
    let instance = record.draining.is_none().then_some(&record.instance)?;
    let check =
        instance.checks.iter().find(|check| record.state_of(check).0 == Status::Critical)?;
    let (id, service, output) = (&instance.id, &instance.service, record.state_of(check).1);
    let colon = if output.is_empty() { "" } else { ": " };
    let mut summary =
        format!("instance {id} of {service} is failing health check {}{colon}{output}", check.id);
    summary.truncate(summary.floor_char_boundary(MAX_SUMMARY_BYTES));
    let labels = [("service".into(), service.clone()), ("instance".into(), id.clone())];
    Some((labels.into(), summary))
}

fn label(name: &str, value: &str) -> Labels {
    [(name.to_owned(), value.to_owned())].into()
}

/// A shorter time without a leader is a normal election.
const MIN_NO_LEADER_DURATION: Duration = Duration::from_secs(3);
/// Per rule. One more alert, with the `OVERFLOW` label, stands for the rest.
const MAX_FIRING: usize = 50;
const OVERFLOW: &str = "overflow";
const MAX_SUMMARY_BYTES: usize = 256;
