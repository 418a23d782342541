//! Named tasks, dependencies, limits and transactions.

use synod_base::GroupId;
use synod_request::rows::{PartResult, TxnId};

use super::*;

const DAY_MS: u64 = 24 * 3_600_000;

fn named(id: &str, due_ms: u64, after: &[&str]) -> QueuedTask {
    let after = after.iter().map(|id| (*id).to_owned()).collect();
    let features = Features { is_named: true, after, ..Features::default() };
    QueuedTask { id: id.into(), due_ms, attempts: 5, features, ..QueuedTask::default() }
}

fn txn(number: u64) -> TxnId {
    TxnId { primary: GroupId(1), number }
}

fn enqueue(id: &str, requires_new: bool) -> QueueStep {
    QueueStep::Enqueue { task: Box::new(named(id, 0, &[])), requires_new }
}

fn cancel(id: &str) -> QueueStep {
    QueueStep::Cancel { id: id.into() }
}

fn evaluated(reported: &[u32], false_conditions: &[u32]) -> Answer {
    Answer::Evaluated(PartResult {
        has_failed: !false_conditions.is_empty(),
        false_conditions: false_conditions.into(),
        sums: reported.iter().map(|position| (*position, 1)).collect(),
        values: Vec::new(),
    })
}

impl Replicas {
    fn add(&mut self, task: QueuedTask, now_ms: u64) -> Answer {
        self.run(&Command::Add { tasks: vec![task], submitted_ms: now_ms, now_ms })
    }

    fn claim_within(&mut self, limits: ClaimLimits, now_ms: u64) -> Vec<(Bytes, QueuedTask)> {
        let (id, suspects) = (ClaimId { worker: WORKER, number: 1 }, Suspects::TakeOne);
        match self.run(&Command::ClaimWithin { id, limit: 9, now_ms, suspects, limits }) {
            Answer::Tasks(tasks) => tasks,
            other => panic!("{other:?}"),
        }
    }

    fn claim_all(&mut self, now_ms: u64) -> Vec<(Bytes, QueuedTask)> {
        self.claim_within(ClaimLimits::default(), now_ms)
    }

    fn succeed(&mut self, (key, task): &(Bytes, QueuedTask), result: &str, now_ms: u64) {
        let ending =
            Ending { key: key.clone(), id: task.id.clone(), worker: WORKER, failure: None };
        self.run(&Command::Finish { endings: vec![(ending, result.into())], now_ms });
    }

    fn result(&mut self, id: &str, now_ms: u64) -> Option<String> {
        match self.buffering.query(&Query::Result { id: id.into(), now_ms }).unwrap() {
            Answer::Succeeded { result } => Some(result),
            _ => None,
        }
    }

    fn prepare(&mut self, number: u64, steps: Vec<QueueStep>, now_ms: u64) -> Answer {
        self.run(&Command::Prepare { id: txn(number), part: (0..).zip(steps).collect(), now_ms })
    }

    fn decide(&mut self, number: u64, commit: bool) {
        self.run(&Command::Decide { ids: vec![txn(number)], commit, now_ms: 10 });
    }

    fn stored_bytes(&self) -> u64 {
        self.buffering.lists.value_bytes()
    }
}

#[test]
fn an_id_is_taken_for_a_day_and_while_its_task_can_run() {
    let mut queue = Replicas::new();
    for id in ["done", "with-result", "dead", "running"] {
        assert_eq!(queue.add(named(id, 1, &[]), 1), Answer::Done);
    }
    let claimed = queue.claim_all(1);
    queue.succeed(&claimed[0], "", 5_000);
    queue.succeed(&claimed[1], "42", 5_000);
    queue.fail(&claimed[2], None);
    let mut is_free =
        |id: &str, now_ms| queue.add(named(id, 9 * DAY_MS, &[]), now_ms) == Answer::Done;
    let ids = ["done", "with-result", "dead", "running"];
    assert_eq!(ids.map(|id| is_free(id, DAY_MS)), [false; 4]);
    assert_eq!(ids.map(|id| is_free(id, DAY_MS + 1)), [true, false, true, false]);
    assert_eq!(queue.find("dead"), Ok(Place::Listed(State::Later)));
    assert_eq!(queue.result("with-result", DAY_MS + 4_999).as_deref(), Some("42"));
    assert_eq!(queue.result("with-result", DAY_MS + 5_000), None);
}

#[test]
fn expired_results_are_deleted() {
    let mut queue = Replicas::new();
    queue.claim_all(1);
    let empty = queue.stored_bytes();
    queue.add(named("a", 1, &[]), 1);
    let claimed = queue.claim_all(1);
    queue.succeed(&claimed[0], "a result", 1);
    assert!(queue.stored_bytes() > empty);
    queue.claim_all(2 * DAY_MS);
    assert_eq!(queue.result("a", 1).as_deref(), Some("a result"), "a worker's clock has counted");
    queue.run(&Command::Finish { endings: Vec::new(), now_ms: 2 * DAY_MS });
    assert_eq!(queue.stored_bytes(), empty);
}

#[test]
fn a_task_waits_for_the_next_one_with_the_id_of_a_canceled_dependency() {
    let mut queue = Replicas::new();
    assert_eq!(queue.add(named("c", 1, &["a"]), 1), Answer::UnknownDependency("a".into()));
    queue.add(named("a", 1, &[]), 1);
    queue.add(named("b", 1, &[]), 1);
    queue.add(named("c", 1, &["a", "b", "a"]), 1);
    let claimed = queue.claim_all(1);
    queue.succeed(&claimed[0], "", 1);
    queue.run(&Command::Cancel { key: claimed[1].0.clone(), id: "b".into() });
    assert_eq!(queue.find("c"), Ok(Place::Listed(State::Waiting)));
    queue.add(named("b", 2, &[]), 2);
    let claimed = queue.claim_all(2);
    assert_eq!(names(&claimed), "b1");
    queue.add(named("d", 3, &[]), 3);
    queue.succeed(&claimed[0], "", 3);
    assert_eq!(names(&queue.claim_all(3)), "c1d1");
}

#[test]
fn tasks_start_by_age_and_in_the_order_of_submissions_whose_clocks_differ() {
    let mut queue = Replicas::new();
    for (id, due_ms, now_ms) in [("a", 20, 10), ("b", 30, 30), ("c", 25, 25), ("d", 40, 25)] {
        queue.add(named(id, due_ms, &[]), now_ms);
    }
    assert_eq!(names(&queue.claim_all(40)), "a1b1c1d1");
}

#[test]
fn a_claim_keeps_to_the_limits() {
    let mut queue = Replicas::new();
    ["a", "b", "c", "d", "e"].into_iter().for_each(|id| drop(queue.add(named(id, 1, &[]), 1)));
    let limits = ClaimLimits { running: Some(3), per_second: Some(2) };
    let first = queue.claim_within(limits, 1);
    assert_eq!([&first, &queue.claim_within(limits, 999)].map(|got| names(got)), ["a1b1", ""]);
    assert_eq!(names(&queue.claim_within(limits, 1_000)), "c1");
    queue.succeed(&first[0], "", 1_000);
    assert_eq!(names(&queue.claim_within(limits, 1_000)), "d1");
}

#[test]
fn a_prepared_task_appears_with_the_commit_and_locks_its_id_until_then() {
    let mut queue = Replicas::new();
    let steps = vec![enqueue("a", true), enqueue("a", false)];
    assert_eq!(queue.prepare(1, steps, 1), evaluated(&[1], &[]));
    assert_eq!(queue.prepare(2, vec![enqueue("b", false)], 1), evaluated(&[], &[]));
    let locked = Answer::Locked(txn(1));
    assert_eq!(queue.prepare(3, vec![enqueue("a", false)], 1), locked);
    assert_eq!((queue.add(named("a", 1, &[]), 1), queue.find("a")), (locked.clone(), Err(locked)));
    assert_eq!(names(&queue.claim_all(10)), "");
    queue.decide(1, true);
    queue.decide(2, false);
    queue.decide(2, true);
    assert_eq!(names(&queue.claim_all(10)), "a1");
}

#[test]
fn duplicates_commit_side_by_side_but_not_beside_a_cancellation() {
    let mut queue = Replicas::new();
    queue.add(named("a", 1, &[]), 1);
    assert_eq!(queue.prepare(1, vec![enqueue("a", false)], 1), evaluated(&[0], &[]));
    assert_eq!(queue.prepare(2, vec![enqueue("a", true)], 1), evaluated(&[0], &[0]));
    let replacement = || vec![cancel("a"), cancel("b"), enqueue("a", true)];
    assert_eq!(queue.prepare(3, replacement(), 1), Answer::Locked(txn(1)));
    queue.decide(1, true);
    queue.decide(2, false);
    assert_eq!(queue.prepare(3, replacement(), 1), evaluated(&[0], &[]));
    assert_eq!(names(&queue.claim_all(10)), "");
    queue.decide(3, true);
    assert_eq!(Vec::from_iter(queue.claim_all(10).iter().map(|(_, task)| task.due_ms)), [10]);
}

#[test]
fn the_ending_of_a_locked_task_counts_only_if_the_transaction_aborts() {
    for commit in [true, false] {
        let mut queue = Replicas::new();
        queue.add(named("a", 1, &[]), 1);
        let claimed = queue.claim_all(1);
        let finish =
            |attempt| QueueStep::Finish { id: "a".into(), attempt, due_ms: 1, result: "r".into() };
        assert_eq!(queue.prepare(1, vec![finish(2)], 1), evaluated(&[], &[0]));
        queue.decide(1, false);
        assert_eq!(queue.prepare(2, vec![finish(1)], 1), evaluated(&[], &[]));
        queue.fail(&claimed[0], Some(2));
        let held = Query::HeldBy { worker: WORKER, after: Bytes::new() };
        assert_eq!(queue.buffering.query(&held).unwrap(), Answer::Tasks(Vec::new()));
        queue.decide(2, commit);
        assert_eq!(queue.result("a", 10).is_some(), commit);
        assert_eq!(names(&queue.claim_all(10)), if commit { "" } else { "a2" });
    }
}

#[test]
fn the_worker_of_a_task_that_a_transaction_cancels_can_learn_it() {
    let mut queue = Replicas::new();
    queue.add(named("a", 1, &[]), 1);
    let claimed = queue.claim_all(1);
    queue.prepare(1, vec![cancel("a")], 1);
    queue.decide(1, true);
    queue.succeed(&claimed[0], "late", 10);
    assert_eq!((queue.result("a", 10), queue.find("a")), (None, Err(Answer::Nothing)));
    let query = Query::Canceled(vec![("a".into(), 1), ("a".into(), 2)]);
    assert_eq!(queue.buffering.query(&query).unwrap(), Answer::Canceled(vec![("a".into(), 1)]));
}

#[test]
fn an_import_replaces_only_a_task_that_is_there_and_not_running() {
    let mut queue = Replicas::new();
    queue.add(named("running", 1, &[]), 1);
    assert_eq!(names(&queue.claim_all(1)), "running1");
    queue.add(named("later", 100, &[]), 1);
    for (id, answer) in
        [("running", Answer::Nothing), ("missing", Answer::Nothing), ("later", Answer::Done)]
    {
        let item = Item::Task { task: Box::new(named(id, 1, &[])), is_dead: false };
        assert_eq!(queue.run(&Command::Import { item, replace: true, now_ms: 2 }), answer, "{id}");
    }
    assert_eq!(names(&queue.claim_all(2)), "later1");
    assert!(queue.claim_all(100).is_empty());
}

#[test]
fn a_replaced_task_of_a_schedule_is_neither_stopped_nor_imported_again() {
    let mut queue = Replicas::new();
    let import = |is_scheduled, replace| {
        let features = Features { is_scheduled, ..Features::default() };
        let task = Box::new(QueuedTask { features, ..named("tick@1", 1, &[]) });
        Command::Import { item: Item::Task { task, is_dead: false }, replace, now_ms: 2 }
    };
    assert_eq!(queue.run(&import(true, false)), Answer::Done);
    assert_eq!(queue.run(&import(false, true)), Answer::Done);
    let claimed = queue.claim_all(2);
    let query = Query::Canceled(vec![("tick@1".into(), claimed[0].1.due_ms)]);
    assert_eq!(queue.buffering.query(&query).unwrap(), Answer::Canceled(Vec::new()));
    queue.succeed(&claimed[0], "", 2);
    assert_eq!(queue.run(&import(true, false)), Answer::Nothing);
}

#[test]
fn exported_items_can_be_imported_in_any_order_and_only_once() {
    let mut source = Replicas::new();
    ["done", "dead", "running"].into_iter().for_each(|id| drop(source.add(named(id, 1, &[]), 1)));
    source.add(named("waiting", 1, &["running"]), 1);
    let claimed = source.claim_all(1);
    source.succeed(&claimed[0], "r", 1);
    source.fail(&claimed[1], None);
    let Ok(Answer::Items(items)) = source.buffering.query(&Query::Export { after: Bytes::new() })
    else {
        panic!("the answer to an export has items");
    };
    let mut copy = Replicas::new();
    for item in items.into_iter().rev().filter_map(|(_, item)| item) {
        let import = Command::Import { item, replace: false, now_ms: 2 };
        assert_eq!([copy.run(&import), copy.run(&import)], [Answer::Done, Answer::Nothing]);
    }
    assert_eq!(copy.result("done", 2).as_deref(), Some("r"));
    assert_eq!(copy.find("dead"), Ok(Place::Listed(State::Dead)));
    let claimed = copy.claim_all(2);
    assert_eq!(names(&claimed), "running1");
    copy.succeed(&claimed[0], "", 2);
    assert_eq!(names(&copy.claim_all(2)), "waiting1");
}
