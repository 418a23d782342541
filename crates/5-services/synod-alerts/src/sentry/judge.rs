//! For what each rule holds, since when, and what that makes of the ledger.
//!
//! A condition holds, does not hold, or cannot be seen: the node in question does not answer, or the registry
//! may be stale. What cannot be seen neither fires nor is resolved, and keeps its time.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use synod_registry::{Listed, Status};

use super::roll::Roll;
use super::{Now, Round};
use crate::board::{Alert, Labels, State};
use crate::ledger::{Episode, Ledger, Subject, Told};
use crate::meter::Reading;
use crate::rule::{Condition, Rule};
use crate::settings::Settings;

#[derive(Debug, Default)]
pub(super) struct Judge {
    /// By the name of the rule.
    cases: BTreeMap<String, Case>,
    /// A rule that is not known here has been removed.
    is_current: bool,
}

#[derive(Debug)]
struct Case {
    rule: String,
    sight: Sight,
    since: BTreeMap<Labels, Now>,
}

/// What one round has shown of one rule.
#[derive(Debug, Default)]
struct Sight {
    /// Each with its summary.
    holds: BTreeMap<Labels, String>,
    hidden: BTreeSet<Labels>,
    is_blind: bool,
}

impl Judge {
    pub fn look(&mut self, now: Now, settings: &Settings, round: &Round, roll: &Roll) {
        self.is_current = round.is_current;
        let mut before = std::mem::take(&mut self.cases);
        for (name, rule) in settings.rules() {
            let sight = Sight::of(rule, round, roll);
            let before = before.remove(name).filter(|case| case.rule == rule.text);
            let mut since = before.map(|case| case.since).unwrap_or_default();
            since.retain(|labels, _| sight.may_hold(labels));
            for labels in sight.holds.keys() {
                since.entry(labels.clone()).or_insert(now);
            }
            self.cases.insert(name.clone(), Case { rule: rule.text.clone(), sight, since });
        }
    }

    /// Ends what is over, and begins what has held for long enough.
    pub fn record(&self, now: Now, settings: &Settings, ledger: &mut Ledger, writer: u64) {
        let is_over = |Subject { name, labels }: &Subject| match self.cases.get(name) {
            Some(Case { sight, .. }) if labels.contains_key(OVERFLOW) => {
                !sight.is_blind && sight.holds.len() <= MOST_FIRING
            }
            Some(case) => !case.sight.may_hold(labels),
            None => self.is_current,
        };
        for over in ledger.take(|one| one.ends_ms.is_none() && is_over(&one.subject)) {
            ledger.add(writer, Episode { ends_ms: Some(now.wall_ms.max(over.starts_ms)), ..over });
        }
        for (name, rule) in settings.rules() {
            let Some(case) = self.cases.get(name) else { continue };
            let firing = ledger.firing().filter(|one| one.subject.name == *name);
            let firing = firing.map(|one| &one.subject.labels).collect();
            for (labels, summary) in case.begins(now, rule, firing) {
                let (subject, rule) = (Subject { name: name.clone(), labels }, rule.text.clone());
                // The clock of the sender before may have been ahead.
                let earlier = ledger.episodes().filter(|one| one.subject == subject);
                let starts_ms = earlier.map(|one| one.starts_ms + 1).fold(now.wall_ms, u64::max);
                let (ends_ms, told, told_after) = (None, Told::No, BTreeSet::new());
                ledger.add(
                    writer,
                    Episode { subject, rule, summary, starts_ms, ends_ms, told, told_after },
                );
            }
        }
    }

    /// Those that fire, with what is measured now; then those that may.
    pub fn alerts(&self, ledger: &Ledger) -> Vec<Alert> {
        let firing = ledger.firing().map(|one| ((&one.subject.name, &one.subject.labels), one));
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
        for (&(name, labels), episode) in &firing {
            let fresh = self.cases.get(name).and_then(|case| case.sight.holds.get(labels));
            let alert = pending(name, labels, fresh.unwrap_or(&episode.summary), episode.starts_ms);
            alerts.push(Alert { state: State::Firing, sent: episode.told == Told::Yes, ..alert });
        }
        for (name, Case { sight, since, .. }) in &self.cases {
            let others = sight.holds.iter().filter(|one| !firing.contains_key(&(name, one.0)));
            for (labels, summary) in others.take(MOST_FIRING) {
                alerts.push(pending(name, labels, summary, since[labels].wall_ms));
            }
        }
        alerts
    }
}

impl Case {
    /// What is to fire beside those that do.
    fn begins(
        &self,
        now: Now,
        rule: &Rule,
        mut firing: BTreeSet<&Labels>,
    ) -> Vec<(Labels, String)> {
        let hold = match rule.condition {
            Condition::NoLeader => rule.hold.max(ELECTION),
            _ => rule.hold,
        };
        let overflow = label(OVERFLOW, "true");
        let overflows = firing.contains(&overflow);
        firing.retain(|labels| **labels != overflow);
        let mut due = self.sight.holds.iter().filter(|(labels, _)| {
            !firing.contains(labels) && now.instant - self.since[*labels].instant >= hold
        });
        let fit = due.by_ref().take(MOST_FIRING.saturating_sub(firing.len()));
        let mut begins: Vec<_> = fit.map(|(labels, text)| (labels.clone(), text.clone())).collect();
        if due.next().is_some() && !overflows {
            let all = self.sight.holds.len();
            let summary =
                format!("the rule has {all} matches; only {MOST_FIRING} are reported individually");
            begins.push((overflow, summary));
        }
        begins
    }
}

impl Sight {
    fn of(rule: &Rule, round: &Round, roll: &Roll) -> Sight {
        let mut sight = Sight::default();
        match &rule.condition {
            Condition::NoLeader if roll.leader().is_some() => {}
            Condition::NoLeader => sight.holds = [(Labels::new(), no_leader(roll))].into(),
            // Who is cut off would call all others down.
            Condition::MemberDown if roll.leader().is_none() => sight.is_blind = true,
            Condition::MemberDown => {
                for member in roll.members().filter(|member| member.missed > 0) {
                    let down = format!("{} is not responding to its peers", member.name);
                    sight.note(&member.name, member.is_down().then_some(down));
                }
            }
            Condition::InstanceCritical { .. } if !round.is_current => sight.is_blind = true,
            Condition::InstanceCritical { service } => {
                let is_meant = |name: &String| service.as_ref().is_none_or(|meant| meant == name);
                let meant = round.services.iter().filter(|(name, _)| is_meant(name));
                let instances = meant.flat_map(|(_, service)| service.instances.values());
                sight.holds = instances.filter_map(|listed| critical(listed)).collect();
            }
            Condition::OfNode(_) => {
                for member in roll.members() {
                    let name = &member.name;
                    match member.standing.as_ref().and_then(|one| one.readings.get(&rule.text)) {
                        Some(Reading::Holds(what)) => {
                            sight.note(name, Some(format!("{name}: {what}")))
                        }
                        Some(Reading::Fine | Reading::NoMetric) => {}
                        None => sight.note(name, None),
                    }
                }
            }
        }
        sight
    }

    /// It holds for a node, or without a summary it cannot be seen there.
    fn note(&mut self, node: &str, summary: Option<String>) {
        if let Some(summary) = summary {
            self.holds.insert(label("node", node), summary);
        } else {
            self.hidden.insert(label("node", node));
        }
    }

    fn may_hold(&self, labels: &Labels) -> bool {
        self.is_blind || self.holds.contains_key(labels) || self.hidden.contains(labels)
    }
}

fn no_leader(roll: &Roll) -> String {
    let silent = roll.members().filter(|member| member.missed > 0);
    let silent: Vec<&str> = silent.map(|member| member.name.as_str()).collect();
    let summary = format!("{} has no leader and cannot accept writes", roll.name(roll.node()));
    match silent.is_empty() {
        true => summary,
        false => format!("{summary}; no response from {}", silent.join(", ")),
    }
}

/// One that is being drained is meant to go.
fn critical(listed: &Listed) -> Option<(Labels, String)> {
    let instance = listed.draining.is_none().then_some(&listed.instance)?;
    let check =
        instance.checks.iter().find(|check| listed.state_of(check).0 == Status::Critical)?;
    let (id, service, output) = (&instance.id, &instance.service, listed.state_of(check).1);
    let colon = if output.is_empty() { "" } else { ": " };
    let mut summary =
        format!("instance {id} of {service} is failing health check {}{colon}{output}", check.id);
    summary.truncate(summary.floor_char_boundary(MOST_SUMMARY_BYTES));
    let labels = [("service".into(), service.clone()), ("instance".into(), id.clone())];
    Some((labels.into(), summary))
}

fn label(name: &str, value: &str) -> Labels {
    [(name.to_owned(), value.to_owned())].into()
}

/// So long without a leader is an election, and nobody need get up for it.
const ELECTION: Duration = Duration::from_secs(3);
/// Of one rule. One more alert, with the label below, stands for the rest.
const MOST_FIRING: usize = 50;
const OVERFLOW: &str = "overflow";
const MOST_SUMMARY_BYTES: usize = 256;
