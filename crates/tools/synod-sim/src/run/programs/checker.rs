//! The final checks: every increment counted once, no update lost, one receiver per message.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_state::kv::EventKind;

use super::work::{COUNTER, GUARDED, Increments, Observations};
use crate::history::Violation;
use crate::run::Run;

impl Run {
    pub(in crate::run) fn check_programs(&mut self) -> BTreeMap<&'static str, u64> {
        let number = |key: &str| {
            let events = self.applied.events.values().rev().flatten();
            let mut of_key = events.filter(|event| event.kv.key == key);
            let last = of_key.next().filter(|event| event.kind == EventKind::Put);
            let text = last.map(|event| String::from_utf8_lossy(&event.kv.value).into_owned());
            text.and_then(|text| text.parse::<i64>().ok()).unwrap_or(0)
        };
        let (counter, guarded) = (number(COUNTER), number(GUARDED));
        let observations: &mut Observations = &mut self.programs.observations();
        let mut broken = std::mem::take(&mut observations.violations);
        broken.extend(check("counter-exact", &observations.counted, counter));
        broken.extend(check("lost-update", &observations.guarded, guarded));
        let lost: Vec<_> = observations.sent.difference(&observations.received).collect();
        if !lost.is_empty() {
            let what = format!("{lost:?} were sent and not received");
            broken.push(Violation::new("message-once", what));
        }
        let known = |message: &Bytes| {
            observations.sent.contains(message) || observations.perhaps_sent.contains(message)
        };
        if let Some(message) = observations.received.iter().find(|message| !known(message)) {
            broken.push(Violation::new("message-once", format!("{message:?} was never sent")));
        }
        broken.extend(observations.tasks.check());
        let events: Vec<_> = self.applied.events.values().flatten().collect();
        broken.extend(observations.services.check(&events));
        broken.extend(observations.rate_limits.check());
        let counts = BTreeMap::from([
            ("requests_admitted", observations.rate_limits.admitted.len() as u64),
            ("drains", observations.services.drained.len() as u64),
            ("tasks_done", observations.tasks.done.len() as u64),
            ("tasks_failed", observations.tasks.failures),
            ("programs_died", self.programs.deaths),
            ("additions", observations.counted.sums.len() as u64),
            ("writes_under_lock", observations.guarded.sums.len() as u64),
            ("permits_taken", observations.entered),
            ("meetings", observations.passed),
            ("messages", observations.received.len() as u64),
            ("ids", observations.ids.len() as u64),
        ]);
        self.world.violations.extend(broken);
        counts
    }
}

/// All additions that were acknowledged have counted, once, and of the others none more than once.
fn check(promise: &'static str, increments: &Increments, number: i64) -> Option<Violation> {
    let acknowledged = increments.sums.len() as i64;
    let most = acknowledged + increments.unknown as i64;
    let is_right = (acknowledged..=most).contains(&number) && increments.twice.is_empty();
    let Increments { twice, unknown, .. } = increments;
    let what = format!(
        "it is {number}; {acknowledged} succeeded, {unknown} perhaps; told twice: {twice:?}"
    );
    (!is_right).then(|| Violation::new(promise, what))
}
