//! Findings about what runs on a cluster: services, task queues and alerts.

use std::collections::BTreeMap;

use synod_base::readable::count;
use synod_registry::{Service, Status};

use super::{Diagnostics, Finding, note, problem};
use crate::overview::Overview;

pub(super) fn findings(all: &Diagnostics) -> Vec<Finding> {
    let mut found = truncated(all.services.iter().filter_map(|(name, one)| service(name, one)));
    found.extend(truncated(all.drains.iter().map(|(id, users)| {
        let what =
            format!("Draining {id} has not finished: it is still used by {}.", users.join(", "));
        problem(
            what,
            "Wait for their in-flight requests to finish, or restart the clients that keep using \
             it.",
        )
    })));
    found.extend(truncated(all.routers.iter().flat_map(|router| {
        let advice = "Its clients may have stale routes. Fix the reported problem; see their logs.";
        let name = &router.name;
        router.complaints.iter().map(move |one| problem(format!("{name} reports: {one}"), advice))
    })));
    found.extend(truncated(all.dead_tasks.iter().map(|(queue, dead)| {
        let what = format!("Queue {queue} has permanently failed tasks: {}.", count(*dead));
        let list = format!("Run `synod tasks list {queue} --state dead` to see the errors");
        problem(what, format!("{list}, then run `synod tasks retry {queue}` or cancel the tasks."))
    })));
    found.extend(alerts(&all.board));
    let mut unseen: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    all.unseen.iter().for_each(|(what, why)| unseen.entry(why).or_default().push(what));
    found.extend(unseen.into_iter().map(|(why, what)| {
        let advice = "Retry when the cluster has a leader and no script is busy, as a user with \
            permission to read `synod/` (--user).";
        problem(format!("Could not check {}: {why}.", what.join(", ")), advice)
    }));
    found
}

fn service(name: &str, service: &Service) -> Option<Finding> {
    let all = service.instances.len();
    let not_draining = || service.instances.values().filter(|record| record.draining.is_none());
    let critical = not_draining().filter(|record| record.status() == Status::Critical).count();
    let advice =
        format!("`synod services list {name}` lists the instances. Repair one, or start another.");
    if service.routable().next().is_none() {
        let why = format!("{critical} critical, {} drained", all - not_draining().count());
        return Some(problem(format!("Service {name} has no healthy instance: {why}."), advice));
    }
    let what = format!("Service {name} has critical instances: {critical} of {all}.");
    (critical > 0).then(|| note(what, advice))
}

fn alerts(board: &Overview) -> Vec<Finding> {
    let mut found = truncated(board.firing().map(|alert| {
        let (name, summary) = (&alert.name, &alert.summary);
        if alert.silenced {
            let advice = format!("To end the silence, run `synod alerts silence {name} --end`.");
            return note(format!("Alert {name} is firing (silenced): {summary}."), advice);
        }
        let advice = format!(
            "Fix the cause. To silence it until then, run `synod alerts silence {name} --for 1h`."
        );
        problem(format!("Alert {name} is firing: {summary}."), advice)
    }));
    let set = "`synod alerts webhook set URL`";
    match (&board.webhook, &board.webhook_error) {
        (Some(at), Some(error)) => found.push(problem(
            format!(
                "Delivery to the webhook at {at} is failing: {error}. Unsent alerts: {}.",
                board.unsent
            ),
            format!(
                "Fix the receiver, or set another with {set}. The unsent alerts are then \
                 delivered."
            ),
        )),
        (None, _) if !board.rules.is_empty() => {
            found.push(note(
                "No webhook is configured, so alert notifications are not sent.",
                format!("Run {set}."),
            ));
        }
        _ => {}
    }
    let advice = "Set it again with `synod alerts`, or remove it.";
    found.extend(truncated(board.faults.iter().map(|fault| problem(format!("{fault}."), advice))));
    found.extend(truncated(board.without_metric.iter().map(|name| {
        let advice = "Check the metric name against /metrics. Some series appear only after their \
            first event.";
        note(format!("Rule {name} refers to a metric that no node exports."), advice)
    })));
    found
}

/// Keeps the most severe findings of one kind, and mentions how many were omitted.
fn truncated(findings: impl Iterator<Item = Finding>) -> Vec<Finding> {
    let mut findings: Vec<Finding> = findings.collect();
    findings.sort_by_key(|finding| !finding.is_problem);
    let more = findings.len().saturating_sub(MAX_FINDINGS_PER_KIND);
    findings.truncate(MAX_FINDINGS_PER_KIND);
    if let Some(last) = findings.last_mut().filter(|_| more > 0) {
        last.what.push_str(&format!(" ({more} more of this kind not shown.)"));
    }
    findings
}

const MAX_FINDINGS_PER_KIND: usize = 10;
