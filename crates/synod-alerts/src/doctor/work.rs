//! What the doctor says of what runs on a cluster: services, tasks, alerts.

use std::collections::BTreeMap;

use synod_base::readable::count;
use synod_registry::{Service, Status};

use super::{Examination, Finding, note, problem};
use crate::board::Board;

pub(super) fn findings(all: &Examination) -> Vec<Finding> {
    let mut found = some(all.services.iter().filter_map(|(name, one)| service(name, one)));
    found.extend(some(all.drains.iter().map(|(id, users)| {
        let what = format!("The drain of {id} hangs: it is still used by {}.", users.join(", "));
        problem(what, "Wait for their open calls, or restart the clients that do not let go.")
    })));
    found.extend(some(all.routers.iter().flat_map(|router| {
        let advice =
            "Its clients may route by an old state. Fix what it names; their logs say more.";
        let name = &router.name;
        router.complaints.iter().map(move |one| problem(format!("{name} complains: {one}"), advice))
    })));
    found.extend(some(all.dead_tasks.iter().map(|(queue, dead)| {
        let what = format!("Queue {queue} has tasks that failed for good: {}.", count(*dead));
        let list = format!("`synod tasks list {queue} --state dead` says why");
        problem(what, format!("{list}; then `synod tasks retry {queue}`, or cancel them."))
    })));
    found.extend(alerts(&all.board));
    let mut unseen: BTreeMap<&str, Vec<&str>> = BTreeMap::new();
    all.unseen.iter().for_each(|(what, why)| unseen.entry(why).or_default().push(what));
    found.extend(unseen.into_iter().map(|(why, what)| {
        let advice = "Ask again when there is a leader, as a user who may read `synod/` (--user).";
        problem(format!("Could not look at {}: {why}.", what.join(", ")), advice)
    }));
    found
}

fn service(name: &str, service: &Service) -> Option<Finding> {
    let all = service.instances.len();
    let staying = || service.instances.values().filter(|listed| listed.draining.is_none());
    let critical = staying().filter(|listed| listed.status() == Status::Critical).count();
    let advice = format!("`synod services list {name}` shows them. Repair one, or start another.");
    if service.taking_calls().next().is_none() {
        let why = format!("{critical} critical, {} drained", all - staying().count());
        return Some(problem(format!("Service {name} has no healthy instance: {why}."), advice));
    }
    let what = format!("Service {name} has critical instances: {critical} of {all}.");
    (critical > 0).then(|| note(what, advice))
}

fn alerts(board: &Board) -> Vec<Finding> {
    let mut found = some(board.firing().map(|alert| {
        let (name, summary) = (&alert.name, &alert.summary);
        if alert.silenced {
            let advice = format!("`synod alerts silence {name} --end` ends the silence.");
            return note(format!("Alert {name} fires, silenced: {summary}."), advice);
        }
        let advice = format!("Remove its cause; meanwhile `synod alerts silence {name} --for 1h`.");
        problem(format!("Alert {name} fires: {summary}."), advice)
    }));
    let set = "`synod alerts webhook set URL`";
    match (&board.webhook, &board.webhook_error) {
        (Some(at), Some(error)) => found.push(problem(
            format!("The webhook at {at} fails: {error}. Alerts that wait: {}.", board.unsent),
            format!("Repair the receiver, or name another with {set}. They are sent then."),
        )),
        (None, _) if !board.rules.is_empty() => {
            found.push(note(
                "Nobody is told of alerts: there is no webhook.",
                format!("Run {set}."),
            ));
        }
        _ => {}
    }
    let advice = "Set it anew with `synod alerts`, or remove it.";
    found.extend(some(board.faults.iter().map(|fault| problem(format!("{fault}."), advice))));
    found.extend(some(board.without_metric.iter().map(|name| {
        let advice = "Compare it with /metrics. Some series appear only with their first event.";
        note(format!("Rule {name} names a metric that no node has."), advice)
    })));
    found
}

/// The worst of one kind, and how many more there are.
fn some(findings: impl Iterator<Item = Finding>) -> Vec<Finding> {
    let mut findings: Vec<Finding> = findings.collect();
    findings.sort_by_key(|finding| !finding.is_problem);
    let more = findings.len().saturating_sub(MOST_OF_A_KIND);
    findings.truncate(MOST_OF_A_KIND);
    if let Some(last) = findings.last_mut().filter(|_| more > 0) {
        last.what.push_str(&format!(" (And {more} more of this kind.)"));
    }
    findings
}

const MOST_OF_A_KIND: usize = 10;
