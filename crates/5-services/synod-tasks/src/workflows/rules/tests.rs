//! The rules on a table in memory, in the orders that matter.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;

use super::{Result, act, cancel, expire, on_dead_task, resume, retry, signal, start};
use crate::completion::WORKER_LOST;
use crate::record::TaskRecord;
use crate::workflows::call::{Action, Event, OUTAGE, Reply, Retries};
use crate::workflows::records::{
    Concern, Outcome, RunRecord, RunState, TaskPurpose, parts_prefix, run_key,
};
use crate::workflows::rows::{Halt, Rows};

#[derive(Default)]
struct World {
    table: BTreeMap<String, Bytes>,
    /// Each with its delay. No worker removes them.
    tasks: BTreeMap<String, u64>,
    now_ms: u64,
}

impl World {
    fn with_run() -> (Self, u64) {
        let mut world = World { now_ms: 1_000, ..World::default() };
        assert_eq!(world.apply(|rows| start(rows, "r", "w", "1")), Reply::Done);
        let turn = world.resume("r");
        (world, turn)
    }

    fn try_apply(&mut self, rule: impl Fn(&mut Rows) -> Result<Reply>) -> Result<Reply> {
        let mut keys = BTreeSet::<String>::new();
        loop {
            let found = keys.iter().map(|key| (key.clone(), self.table.get(key).cloned()));
            let mut rows = Rows::new(found.collect(), self.now_ms);
            match rule(&mut rows) {
                Err(Halt::Unread(key)) => assert!(keys.insert(key)),
                Err(error) => return Err(error),
                Ok(reply) => {
                    let (new, canceled) = rows.apply(&mut self.table);
                    self.tasks.retain(|id, _| !canceled.contains(id));
                    self.tasks.extend(new);
                    return Ok(reply);
                }
            }
        }
    }

    fn apply(&mut self, rule: impl Fn(&mut Rows) -> Result<Reply>) -> Reply {
        self.try_apply(rule).unwrap()
    }

    fn run(&self, id: &str) -> RunRecord {
        serde_json::from_slice(&self.table[&run_key(id)]).unwrap()
    }

    fn resume(&mut self, id: &str) -> u64 {
        let task = self.run(id).task.unwrap();
        assert!(self.tasks.contains_key(&task));
        match self.apply(|rows| resume(rows, &task, TaskPurpose::CONTINUE)) {
            Reply::Resumed(run) => run.turn,
            other => panic!("{other:?}"),
        }
    }

    fn act(&mut self, id: &str, turn: u64, action: &Action) -> Reply {
        self.apply(|rows| act(rows, id, turn, 0, action))
    }

    /// Lets the run's task die after three attempts, and returns the run's state.
    fn kill_task(&mut self, id: &str, error: &str) -> RunState {
        let task = TaskRecord {
            id: self.run(id).task.unwrap(),
            payload: TaskPurpose::CONTINUE.into(),
            begun: 3,
            error: error.into(),
            ..TaskRecord::default()
        };
        self.apply(|rows| on_dead_task(rows, &task));
        assert!(!self.tasks.contains_key(&task.id));
        self.run(id).info.state
    }

    fn signal(&mut self, signal_id: &str) -> Reply {
        self.apply(|rows| signal(rows, "r", "go", signal_id, signal_id))
    }
}

fn step(name: &str, result: std::result::Result<&str, &str>, attempts: u32) -> Action {
    let result = result.map(String::from).map_err(String::from);
    Action::Step {
        name: name.into(),
        result,
        retries: Retries::new(attempts, Duration::from_secs(1)),
    }
}

fn receive(name: &str) -> Action {
    Action::Wait {
        name: name.into(),
        event: Event::Signal("go".into()),
        timeout_ms: Some(500),
        unreached: None,
    }
}

/// A sleep that the function begins without having reached the finished step `hold`.
fn early_sleep(name: &str, duration_ms: u64) -> Action {
    let (timeout_ms, unreached) = (Some(duration_ms), Some("hold".into()));
    Action::Wait { name: name.into(), event: Event::Time, timeout_ms, unreached }
}

/// Starts a child of the run `r`, and returns its ID and the action that joins it.
fn start_child(world: &mut World, turn: u64, name: &str) -> (String, Action) {
    let child = Action::Child { name: name.into(), workflow: "w".into(), payload: "1".into() };
    let Reply::Stored(Outcome::Succeeded { result }) = world.act("r", turn, &child) else {
        panic!()
    };
    let id: String = serde_json::from_str(&result).unwrap();
    let (name, event) = (format!("{name}:result"), Event::Child(id.clone()));
    (id, Action::Wait { name, event, timeout_ms: None, unreached: None })
}

fn succeeded(result: &str) -> Reply {
    Reply::Stored(Outcome::Succeeded { result: result.into() })
}

fn failure() -> Outcome {
    Outcome::Failed { error: "no".into() }
}

#[test]
fn the_first_outcome_of_a_step_stays_and_an_old_turn_changes_nothing() {
    let (mut world, turn) = World::with_run();
    assert_eq!(world.apply(|rows| start(rows, "r", "other", "2")), Reply::Duplicate);
    assert_eq!(world.act("r", turn, &step("a", Ok("1"), 1)), succeeded("1"));
    assert_eq!(world.act("r", turn, &step("a", Err("late"), 1)), succeeded("1"));
    assert_eq!(world.act("r", turn, &receive("b")), Reply::Suspended);
    let before = world.table.clone();
    assert_eq!(world.act("r", turn, &step("c", Ok("1"), 1)), Reply::Suspended);
    assert_eq!(world.act("r", turn, &Action::End(failure())), Reply::Suspended);
    assert_eq!(world.table, before);
}

#[test]
fn a_signal_replaces_the_timer_and_one_after_the_timeout_is_kept_for_the_next_wait() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &receive("a"));
    let timer = world.run("r").task.unwrap();
    assert_eq!(world.tasks[&timer], 500);
    assert_eq!([world.signal("1"), world.signal("1")], [Reply::Done, Reply::Duplicate]);
    assert!(!world.tasks.contains_key(&timer));
    world.now_ms += 9_000;
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &receive("a")), succeeded("1"));
    world.act("r", turn, &receive("b"));
    world.now_ms += 500;
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &receive("b")), Reply::Stored(Outcome::TimedOut));
    world.signal("2");
    assert_eq!(world.act("r", turn, &receive("b")), Reply::Stored(Outcome::TimedOut));
    assert_eq!(world.act("r", turn, &receive("c")), succeeded("2"));
}

#[test]
fn a_cancellation_ends_one_wait_however_often_it_is_sent() {
    let (mut world, turn) = World::with_run();
    world.apply(|rows| cancel(rows, "r", false));
    assert_eq!(world.act("r", turn, &step("a", Ok("1"), 1)), succeeded("1"));
    assert_eq!(world.act("r", turn, &receive("b")), Reply::Stored(Outcome::Canceled));
    assert_eq!(world.apply(|rows| cancel(rows, "r", false)), Reply::Done);
    assert_eq!(world.act("r", turn, &receive("c")), Reply::Suspended);
    world.apply(|rows| cancel(rows, "r", true));
    assert_eq!(world.run("r").info.state, RunState::Canceled);
    assert!(matches!(world.signal("1"), Reply::Refused(_)));
}

#[test]
fn a_retry_reopens_a_failed_step_unless_the_function_has_gone_on() {
    let (mut world, turn) = World::with_run();
    assert_eq!(world.act("r", turn, &step("a", Err("no"), 2)), Reply::Suspended);
    assert_eq!(world.tasks[&world.run("r").task.unwrap()], 1_000);
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &step("a", Err("no"), 2)), Reply::Stored(failure()));
    world.act("r", turn, &Action::End(failure()));
    world.apply(|rows| retry(rows, "r", false));
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &step("a", Ok("1"), 2)), succeeded("1"));

    world.act("r", turn, &step("b", Err("no"), 1));
    world.act("r", turn, &step("undo", Ok("1"), 1));
    world.act("r", turn, &Action::End(failure()));
    world.apply(|rows| retry(rows, "r", false));
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &step("b", Ok("1"), 1)), Reply::Stored(failure()));
}

#[test]
fn a_dead_task_fails_a_child_and_wakes_its_parent() {
    let (mut world, turn) = World::with_run();
    let (id, join) = start_child(&mut world, turn, "c");
    assert_eq!(world.act("r", turn, &join), Reply::Suspended);
    assert_eq!(world.run("r").task, None);
    while world.kill_task(&id, WORKER_LOST) != RunState::Failed {}
    assert_eq!(world.run(&id).concern(), Concern::Unjoined("r".into()));
    let turn = world.resume("r");
    assert!(matches!(world.act("r", turn, &join), Reply::Stored(Outcome::Failed { .. })));
    assert_eq!(world.table[&world.run(&id).info.list_key()], "\"none\"");
}

#[test]
fn only_crashes_without_progress_fail_a_run_and_outages_never_do() {
    let (mut world, _) = World::with_run();
    for number in 0..20 {
        assert_eq!(world.kill_task("r", WORKER_LOST), RunState::Running);
        assert_eq!(world.tasks[&world.run("r").task.unwrap()], 0);
        let turn = world.resume("r");
        world.act("r", turn, &step(&number.to_string(), Ok("1"), 1));
    }
    assert_eq!(world.run("r").info.error, None);
    for _ in 0..20 {
        assert_eq!(world.kill_task("r", OUTAGE), RunState::Running);
        world.now_ms += 3_600_000;
    }
    assert_eq!(world.run("r").concern(), Concern::StalledSince(1_000));
    let has_failed = [(); 4].map(|()| world.kill_task("r", WORKER_LOST) == RunState::Failed);
    assert_eq!(has_failed, [false, false, false, true]);
}

#[test]
fn a_run_that_workers_refuse_fails_after_ten_minutes() {
    let (mut world, _) = World::with_run();
    (0..20).for_each(|_| assert_eq!(world.kill_task("r", "unknown"), RunState::Running));
    world.now_ms += 600_000;
    assert_eq!(world.kill_task("r", "unknown"), RunState::Failed);
}

#[test]
fn senders_cannot_fill_the_history() {
    let (mut world, turn) = World::with_run();
    let large = "1".repeat(30_000);
    let sent = (0..100).take_while(|number| {
        world.apply(|rows| signal(rows, "r", "go", &number.to_string(), &large)) == Reply::Done
    });
    assert_eq!(sent.count(), 35);
    for number in 0..35 {
        assert_eq!(world.act("r", turn, &receive(&number.to_string())), succeeded(&large));
    }
    assert_eq!(world.act("r", turn, &step("a", Ok("1"), 1)), succeeded("1"));
}

#[test]
fn an_id_is_free_only_when_all_rows_of_its_run_are_gone() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &step("a", Err("no"), 1));
    world.act("r", turn, &Action::End(failure()));
    let keys = Vec::from_iter(
        world.table.keys().filter(|key| key.starts_with(&parts_prefix("r"))).cloned(),
    );
    let seen = world.run("r");
    world.apply(|rows| expire(rows, &seen, &keys[..1], false));
    assert_eq!(world.apply(|rows| retry(rows, "r", false)), Reply::NotFound);
    assert_eq!(world.apply(|rows| start(rows, "r", "w", "2")), Reply::Duplicate);
    let seen = world.run("r");
    world.apply(|rows| expire(rows, &seen, &keys[1..], true));
    assert_eq!(world.table, BTreeMap::new());
    world.now_ms += 1_000;
    assert_eq!(world.apply(|rows| start(rows, "r", "w", "2")), Reply::Done);
    assert_eq!(world.act("r", turn, &step("a", Ok("old"), 1)), Reply::Suspended);
}

#[test]
fn the_history_and_the_inbox_are_bounded() {
    let (mut world, turn) = World::with_run();
    (0..100).for_each(|number| assert_eq!(world.signal(&number.to_string()), Reply::Done));
    assert!(matches!(world.signal("more"), Reply::Refused(_)));
    let large = "1".repeat(64 * 1024);
    let stored = (0..100).take_while(|number| {
        world
            .try_apply(|rows| act(rows, "r", turn, 0, &step(&number.to_string(), Ok(&large), 1)))
            .is_ok()
    });
    assert_eq!(stored.count(), 48);
    let refused = world.act("r", turn, &step("48", Err("refused"), 5));
    assert!(matches!(refused, Reply::Stored(Outcome::Failed { error }) if error.contains("limit")));
    let reserve = (0..100).take_while(|number| {
        world
            .try_apply(|rows| {
                act(rows, "r", turn, 0, &step(&format!("undo {number}"), Ok(&large), 1))
            })
            .is_ok()
    });
    assert_eq!(reserve.count(), 4);
    world.act("r", turn, &Action::End(failure()));
    assert_eq!(world.run("r").info.state, RunState::Failed);
}

#[test]
fn a_full_history_never_makes_a_child_look_failed() {
    let (mut world, turn) = World::with_run();
    let large = Outcome::Succeeded { result: "1".repeat(64 * 1024) };
    let children = Vec::from_iter((0..60).map(|n| start_child(&mut world, turn, &n.to_string())));
    let mut joined = 0;
    for (id, join) in children {
        let child_turn = world.resume(&id);
        world.act(&id, child_turn, &Action::End(large.clone()));
        if let Ok(reply) = world.try_apply(|rows| act(rows, "r", turn, 0, &join)) {
            assert_eq!(reply, Reply::Stored(large.clone()));
            joined += 1;
        }
    }
    assert!((49..60).contains(&joined), "{joined}");
}

#[test]
fn a_worker_cannot_go_on_from_steps_that_a_restore_has_removed() {
    let (mut world, turn) = World::with_run();
    let backup = world.table.clone();
    world.act("r", turn, &step("debit", Ok("1"), 1));
    let credit = |rows: &mut Rows| act(rows, "r", turn, 1, &step("credit", Ok("1"), 1));
    assert_eq!(world.apply(credit), succeeded("1"));
    world.table = backup.clone();
    assert_eq!(world.apply(credit), Reply::Suspended);
    assert_eq!(world.table, backup);
}

#[test]
fn a_child_is_retried_only_by_force_once_its_parent_has_gone_on() {
    for compensates in [false, true] {
        let (mut world, turn) = World::with_run();
        let (id, join) = start_child(&mut world, turn, "c");
        let child_turn = world.resume(&id);
        world.act(&id, child_turn, &Action::End(failure()));
        world.act("r", turn, &join);
        assert!(matches!(world.apply(|rows| retry(rows, &id, false)), Reply::Refused(_)));
        if compensates {
            world.act("r", turn, &step("refund", Ok("1"), 1));
        }
        world.act("r", turn, &Action::End(failure()));
        assert_eq!(world.apply(|rows| retry(rows, &id, false)) == Reply::Done, !compensates);
        assert_eq!(world.apply(|rows| retry(rows, &id, true)) == Reply::Done, compensates);
    }
}

#[test]
fn a_retry_keeps_the_failure_that_an_invalid_call_has_followed() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &step("ship", Err("no"), 1));
    world.act("r", turn, &Action::Abort("the refund has an unknown option".into()));
    world.apply(|rows| retry(rows, "r", false));
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &step("ship", Ok("1"), 1)), Reply::Stored(failure()));
}

#[test]
fn a_run_keeps_its_input_if_its_first_task_is_replaced() {
    let mut world = World::default();
    for payload in ["w 1", "w 2"] {
        let reply = world.apply(|rows| resume(rows, "r", payload));
        assert!(matches!(reply, Reply::Resumed(run) if run.payload == "1"));
    }
}

#[test]
fn a_full_inbox_admits_the_signal_that_the_run_waits_for() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &receive("a"));
    for number in 0..100 {
        world.apply(|rows| signal(rows, "r", "ping", &format!("p{number}"), "1"));
    }
    assert_eq!(world.signal("1"), Reply::Done);
}

#[test]
fn a_descendant_of_a_run_that_has_compensated_is_retried_only_by_force() {
    let (mut world, turn) = World::with_run();
    let [(first, join), (second, _)] = ["a", "b"].map(|name| start_child(&mut world, turn, name));
    let middle_turn = world.resume(&second);
    let child = Action::Child { name: "c".into(), workflow: "w".into(), payload: "1".into() };
    let Reply::Stored(Outcome::Succeeded { result }) = world.act(&second, middle_turn, &child)
    else {
        panic!()
    };
    let grandchild = result.trim_matches('"');
    for id in [first.as_str(), grandchild] {
        let turn = world.resume(id);
        world.act(id, turn, &Action::End(failure()));
    }
    world.act("r", turn, &join);
    world.act("r", turn, &step("refund", Ok("1"), 1));
    assert!(matches!(world.apply(|rows| retry(rows, grandchild, false)), Reply::Refused(_)));
}

fn required(world: &mut World) -> Vec<String> {
    let task = world.run("r").task.unwrap();
    match world.apply(|rows| resume(rows, &task, TaskPurpose::CONTINUE)) {
        Reply::Resumed(run) => run.required_steps,
        other => panic!("{other:?}"),
    }
}

#[test]
fn a_cancellation_passes_added_steps_and_waits_and_survives_a_renamed_wait() {
    let failed_attempt = step("mail", Err("no"), 2);
    for (last, is_signaled) in
        [(receive("paid"), false), (receive("paid"), true), (failed_attempt, false)]
    {
        for name in ["paid", "renamed"] {
            let (mut world, turn) = World::with_run();
            world.act("r", turn, &step("hold", Ok("1"), 1));
            assert_eq!(world.act("r", turn, &last), Reply::Suspended);
            if is_signaled {
                world.signal("1");
            }
            world.apply(|rows| cancel(rows, "r", false));
            assert_eq!(required(&mut world), [""; 0]);
            let turn = world.run("r").turn;
            assert_eq!(world.act("r", turn, &step("audit", Ok("1"), 1)), succeeded("1"));
            assert_eq!(world.act("r", turn, &early_sleep("added", 0)), succeeded("null"));
            assert_eq!(world.act("r", turn, &receive(name)), Reply::Stored(Outcome::Canceled));
            // The canceled wait has left the signal for the compensation.
            let refund = if is_signaled { succeeded("1") } else { Reply::Suspended };
            assert_eq!(world.act("r", turn, &receive("refund")), refund);
        }
    }
}

#[test]
fn a_cancellation_ends_the_wait_that_a_run_had_begun_before_a_step_was_removed() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &step("hold", Ok("1"), 1));
    let (event, timeout_ms) = (Event::Time, Some(500));
    world.act("r", turn, &Action::Wait { name: "a".into(), event, timeout_ms, unreached: None });
    world.apply(|rows| cancel(rows, "r", false));
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &early_sleep("a", 500)), Reply::Stored(Outcome::Canceled));
}

#[test]
fn a_canceled_run_that_would_wait_before_a_finished_step_fails_and_keeps_its_cancellation() {
    for (force, next) in [(true, early_sleep("added", 500)), (false, receive("paid"))] {
        let (mut world, turn) = World::with_run();
        world.act("r", turn, &step("hold", Ok("1"), 1));
        assert_eq!(world.act("r", turn, &early_sleep("added", 500)), Reply::Suspended);
        world.apply(|rows| cancel(rows, "r", false));
        let turn = world.resume("r");
        assert_eq!(world.act("r", turn, &early_sleep("added", 500)), Reply::Suspended);
        assert!(world.run("r").info.error.unwrap().contains("finished step \"hold\""));
        assert_eq!(world.apply(|rows| retry(rows, "r", force)), Reply::Done);
        let turn = world.resume("r");
        assert_eq!(world.act("r", turn, &next), Reply::Stored(Outcome::Canceled));
    }
}

#[test]
fn changed_code_must_reach_the_wait_that_has_timed_out() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &receive("a"));
    world.now_ms += 500;
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &receive("a")), Reply::Stored(Outcome::TimedOut));
    world.act("r", turn, &step("release", Ok("1"), 1));
    assert_eq!(required(&mut world), ["a"]);
}

#[test]
fn changed_code_must_reach_the_wait_that_was_canceled_until_a_forced_retry() {
    let (mut world, turn) = World::with_run();
    world.apply(|rows| cancel(rows, "r", false));
    world.act("r", turn, &receive("a"));
    world.act("r", turn, &step("release", Ok("1"), 1));
    assert_eq!(required(&mut world), ["a"]);
    world.act("r", turn, &Action::Skip("a".into()));
    assert_eq!(world.apply(|rows| cancel(rows, "r", false)), Reply::TooLate);
    world.apply(|rows| retry(rows, "r", true));
    assert_eq!(required(&mut world), [""; 0]);
    world.apply(|rows| cancel(rows, "r", false));
    let turn = world.resume("r");
    assert_eq!(world.act("r", turn, &receive("b")), Reply::Stored(Outcome::Canceled));
}

#[test]
fn only_a_forced_retry_skips_a_failure_whose_compensation_has_reported_no_step() {
    let (mut world, turn) = World::with_run();
    world.act("r", turn, &step("cause", Err("no"), 1));
    assert_eq!(required(&mut world), ["cause"]);
    for (force, expected) in [(false, vec!["cause"]), (true, vec![])] {
        let turn = world.resume("r");
        world.act("r", turn, &Action::Skip("cause".into()));
        world.apply(|rows| retry(rows, "r", force));
        assert_eq!(required(&mut world), expected);
    }
}
