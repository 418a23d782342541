//! What must hold at the end, whatever has failed: nothing counted twice or not at all, no update lost, each
//! message with one receiver.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_state::kv::EventKind;

use super::work::{COUNTER, GUARDED, Notes, Tally};
use crate::history::Violation;
use crate::run::Run;

impl Run {
    pub(in crate::run) fn judge_programs(&mut self) -> BTreeMap<&'static str, u64> {
        let number = |key: &str| {
            let events = self.applied.events.values().rev().flatten();
            let mut of_key = events.filter(|event| event.kv.key == key);
            let last = of_key.next().filter(|event| event.kind == EventKind::Put);
            let text = last.map(|event| String::from_utf8_lossy(&event.kv.value).into_owned());
            text.and_then(|text| text.parse::<i64>().ok()).unwrap_or(0)
        };
        let (counter, guarded) = (number(COUNTER), number(GUARDED));
        let notes: &mut Notes = &mut self.programs.notes();
        let mut broken = std::mem::take(&mut notes.violations);
        broken.extend(check("counter-exact", &notes.counted, counter));
        broken.extend(check("lost-update", &notes.guarded, guarded));
        let lost: Vec<_> = notes.sent.difference(&notes.received).collect();
        if !lost.is_empty() {
            let what = format!("{lost:?} were sent and not received");
            broken.push(Violation::new("message-once", what));
        }
        let known =
            |message: &Bytes| notes.sent.contains(message) || notes.perhaps_sent.contains(message);
        if let Some(message) = notes.received.iter().find(|message| !known(message)) {
            broken.push(Violation::new("message-once", format!("{message:?} was never sent")));
        }
        broken.extend(notes.tasks.judge());
        let events: Vec<_> = self.applied.events.values().flatten().collect();
        broken.extend(notes.services.judge(&events));
        let counts = BTreeMap::from([
            ("drains", notes.services.drained.len() as u64),
            ("tasks_done", notes.tasks.done.len() as u64),
            ("tasks_failed", notes.tasks.failures),
            ("programs_died", self.programs.deaths),
            ("additions", notes.counted.sums.len() as u64),
            ("writes_under_lock", notes.guarded.sums.len() as u64),
            ("permits_taken", notes.entered),
            ("meetings", notes.passed),
            ("messages", notes.received.len() as u64),
            ("ids", notes.ids.len() as u64),
        ]);
        self.world.violations.extend(broken);
        counts
    }
}

/// All additions that were acknowledged have counted, once, and of the others none more than once.
fn check(promise: &'static str, tally: &Tally, number: i64) -> Option<Violation> {
    let told = tally.sums.len() as i64;
    let most = told + tally.unknown as i64;
    let is_right = (told..=most).contains(&number) && tally.twice.is_empty();
    let Tally { twice, unknown, .. } = tally;
    let what =
        format!("it is {number}; {told} succeeded, {unknown} perhaps; told twice: {twice:?}");
    (!is_right).then(|| Violation::new(promise, what))
}
