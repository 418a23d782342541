//! Jobs that wait for others or for their program, and where reduces go.

use super::*;
use crate::cluster::coordinator::Planner;
use crate::commit::Manifest;
use crate::priority::Priority;

/// A second job beside the desk's own; what the coordinator wants to do with it.
fn next_of(cluster: &mut TestCluster, id: &JobId) -> Option<Step> {
    cluster.coordinator.next(&cluster.store.view, id, cluster.now)
}

fn state_of(cluster: &TestCluster, id: &JobId) -> JobState {
    cluster.store.view.jobs[id].job.as_ref().unwrap().record.state.clone()
}

fn after(first: &JobId) -> JobSpec {
    JobSpec { after: vec![first.clone()], ..JobSpec::new("sort", ["/out"], "/out2") }
}

fn do_change(cluster: &mut TestCluster, id: &JobId) {
    let Some(Step::Change(change)) = next_of(cluster, id) else { panic!("a change is due") };
    assert!(cluster.store.apply(change));
}

fn end_first(cluster: &mut TestCluster, state: &str) {
    let manifest = Manifest { job: "wordcount".to_owned(), ..Manifest::default() };
    let change = match state {
        "done" => cluster.coordinator.committed(
            &cluster.id,
            &cluster.store.view,
            cluster.record(),
            manifest,
        ),
        "failed" => {
            cluster.coordinator.checked(&cluster.id, cluster.record(), Some("it broke".into()))
        }
        _ => {
            let cancel = Change::new().put(cluster.id.key(JobKey::Cancel), "");
            assert!(cluster.store.apply(cancel));
            let Some(Step::Change(change)) = cluster.next() else { panic!("it ends") };
            change
        }
    };
    assert!(cluster.store.apply(change));
}

#[test]
fn a_job_waits_until_the_one_before_it_is_done() {
    let mut cluster = TestCluster::running(1, 1, 1);
    let second: JobId = "02".parse().unwrap();
    let spec = after(&cluster.id);
    submit(&mut cluster.store, &second, spec);
    do_change(&mut cluster, &second);
    assert_eq!(state_of(&cluster, &second), JobState::Waiting);
    cluster.now += limits().stall * 3;
    assert_eq!(next_of(&mut cluster, &second), None, "it may wait as long as the first one lives");
    cluster.finish_all(1);
    assert_eq!(cluster.settle(), Some(Work::Commit));
    assert_eq!(next_of(&mut cluster, &second), None);
    end_first(&mut cluster, "done");
    assert_eq!(next_of(&mut cluster, &second), Some(Step::Work(Work::Check)));
    let record = cluster.store.view.jobs[&second].job.clone().unwrap();
    assert!(cluster.store.apply(cluster.coordinator.checked(&second, &record, None)));
    assert_eq!(next_of(&mut cluster, &second), Some(Step::Work(Work::Plan)));
}

#[test]
fn a_job_after_one_that_fails_or_is_cancelled_fails_with_its_reason_and_so_on() {
    for (state, why) in [("failed", "failed: it broke"), ("cancelled", "was cancelled")] {
        let mut cluster = TestCluster::new(JobSpec::new("wordcount", ["/in"], "/out"));
        let [second, third]: [JobId; 2] = ["02", "03"].map(|id| id.parse().unwrap());
        let spec = after(&cluster.id);
        submit(&mut cluster.store, &second, spec);
        submit(&mut cluster.store, &third, after(&second));
        do_change(&mut cluster, &second);
        do_change(&mut cluster, &third);
        end_first(&mut cluster, state);
        do_change(&mut cluster, &second);
        do_change(&mut cluster, &third);
        for job in [&second, &third] {
            let JobState::Failed(reason) = state_of(&cluster, job) else { panic!("it fails") };
            assert!(reason.contains(why), "{reason}");
        }
    }
}

#[test]
fn a_job_after_one_that_nobody_knows_is_refused_and_one_that_waits_can_be_cancelled() {
    let mut cluster = TestCluster::new(JobSpec::new("wordcount", ["/in"], "/out"));
    let [second, third, nobody]: [JobId; 3] = ["02", "03", "99"].map(|id| id.parse().unwrap());
    submit(&mut cluster.store, &second, after(&nobody));
    do_change(&mut cluster, &second);
    assert!(matches!(state_of(&cluster, &second), JobState::Failed(why) if why.contains("99")));
    let spec = after(&cluster.id);
    submit(&mut cluster.store, &third, spec);
    do_change(&mut cluster, &third);
    assert!(cluster.store.apply(Change::new().put(third.key(JobKey::Cancel), "")));
    do_change(&mut cluster, &third);
    assert_eq!(state_of(&cluster, &third), JobState::Cancelled);
}

#[test]
fn a_job_of_another_program_is_planned_by_that_one_and_ends_if_nobody_runs_it() {
    let mut cluster = TestCluster::new(JobSpec::new("mine", ["/in"], "/out"));
    let own = JobRecord { build: "other".into(), ..cluster.record().record.clone() };
    let put = Change::new().put(cluster.id.key(JobKey::Record), encode(&own).unwrap());
    assert!(cluster.store.apply(put));
    assert!(cluster.store.apply(cluster.coordinator.checked(&cluster.id, cluster.record(), None)));
    assert_eq!(cluster.next(), Some(Step::Work(Work::Plan)));
    let planner = |cluster: &mut TestCluster, build| {
        cluster.coordinator.planner(&cluster.store.view, &cluster.id, build, cluster.now)
    };
    cluster.register(1, BUILD);
    assert_eq!(planner(&mut cluster, "other"), Planner::This);
    assert_eq!(planner(&mut cluster, BUILD), Planner::Nobody(None));
    cluster.now += limits().no_worker / 2;
    let another = cluster.register(2, "other");
    assert_eq!(planner(&mut cluster, BUILD), Planner::Another);
    let leaves = WorkerRecord { draining: true, ..registration(2, "other") };
    cluster.register_as(2, leaves);
    // Its time begins anew.
    cluster.now += limits().no_worker;
    assert_eq!(planner(&mut cluster, BUILD), Planner::Nobody(None));
    cluster.store.end_lease(another.lease);
    cluster.now += limits().no_worker;
    let Planner::Nobody(Some(end)) = planner(&mut cluster, BUILD) else { panic!("it ends") };
    assert!(cluster.store.apply(end));
    let why = "no worker can run the job: n1 runs a different build (1-ab, expected other)";
    assert_eq!(cluster.ended_why(), why);
    assert_eq!(cluster.settle(), Some(Work::Clean));
}

#[test]
fn a_job_that_others_wait_for_is_not_forgotten() {
    let mut cluster = TestCluster::new(JobSpec::new("wordcount", ["/in"], "/out"));
    end_first(&mut cluster, "failed");
    for number in 2..=5 {
        let id: JobId = format!("0{number}").parse().unwrap();
        submit(&mut cluster.store, &id, JobSpec::new("sort", ["/in"], "/out"));
        let record = cluster.store.view.jobs[&id].job.clone().unwrap();
        assert!(cluster.store.apply(cluster.coordinator.checked(
            &id,
            &record,
            Some("no".to_owned())
        )));
    }
    let last: JobId = "06".parse().unwrap();
    let spec = after(&cluster.id);
    submit(&mut cluster.store, &last, spec);
    let change = cluster.coordinator.prune(&cluster.store.view).unwrap();
    assert!(cluster.store.apply(change));
    let left: Vec<String> = cluster.store.view.jobs.keys().map(ToString::to_string).collect();
    assert_eq!(left, ["01", "04", "05", "06"]);
}

/// A further job with a map and a reduce that may be claimed.
fn open_job(cluster: &mut TestCluster, id: &str, priority: Priority) -> JobId {
    let id: JobId = id.parse().unwrap();
    let spec = JobSpec { priority, ..JobSpec::new("wordcount", ["/in"], format!("/out-{id}")) };
    submit(&mut cluster.store, &id, spec);
    let record = |cluster: &TestCluster| cluster.store.view.jobs[&id].job.clone().unwrap();
    assert!(cluster.store.apply(cluster.coordinator.checked(&id, &record(cluster), None)));
    let changes =
        cluster.coordinator.store_plan(&id, &record(cluster), &a_plan(1, 1), PROGRAM).unwrap();
    assert!(changes.into_iter().all(|change| cluster.store.apply(change)));
    id
}

#[test]
fn tasks_of_a_higher_priority_are_claimed_first_and_of_one_priority_those_of_the_oldest_job() {
    let mut cluster = TestCluster::running(2, 1, 2);
    let running = cluster.claim(1).unwrap();
    for (id, priority) in [
        ("02", Priority::Low),
        ("03", Priority::High),
        ("04", Priority::VeryLow),
        ("05", Priority::High),
        ("06", Priority::VeryHigh),
        ("07", Priority::Normal),
    ] {
        open_job(&mut cluster, id, priority);
    }
    let mut order = Vec::new();
    while let Some(held) = cluster.claim(2) {
        order.push(held.job.to_string());
        assert!(cluster.finish(2, &held));
    }
    // Of the first job there is a map; its reduce waits for the one that runs, and that is not stopped.
    assert_eq!(
        order,
        ["06", "06", "03", "03", "05", "05", "01", "07", "07", "02", "02", "04", "04"]
    );
    assert!(worker::holds_claim(Some(cluster.job()), &running));
    assert!(cluster.finish(1, &running));
    assert_eq!(cluster.claim(2).unwrap().task, TaskId::reduce(0));
}

#[test]
fn a_job_of_a_low_priority_takes_what_those_above_it_have_no_use_for_and_waits_as_long_as_they_run()
{
    let mut cluster = TestCluster::running(1, 1, 2);
    let high = open_job(&mut cluster, "02", Priority::VeryHigh);
    let first = cluster.claim(1).unwrap();
    assert_eq!(first.job, high);
    // Its reduce waits for its map: meanwhile the other worker does something else.
    let other = cluster.claim(2).unwrap();
    assert_eq!(other.job, cluster.id);
    assert!(cluster.finish(2, &other));
    occupy(&mut cluster, 2);
    for _ in 0..5 {
        cluster.now += limits().stall - Duration::from_secs(1);
        assert_eq!(cluster.next(), None, "nobody has room");
    }
    assert_eq!(cluster.record().record.state, JobState::Running);
}

#[test]
fn a_spec_without_a_priority_is_a_normal_one_and_says_nothing_of_it() {
    let mut spec = JobSpec::new("wordcount", ["/in"], "/out");
    let text = String::from_utf8(encode(&spec).unwrap()).unwrap();
    assert!(!text.contains("priority"), "{text}");
    assert_eq!(decode::<JobSpec>(text.as_bytes()).unwrap().priority, Priority::Normal);
    spec.priority = Priority::VeryLow;
    assert_eq!(decode(&encode(&spec).unwrap()), Some(spec));
}

#[test]
fn a_worker_takes_the_maps_that_its_node_stores_first_and_then_the_others() {
    let mut cluster = TestCluster::running(4, 2, 1);
    cluster.selectors.entry(1).or_default().set_local_maps(cluster.id.clone(), [1, 3].into());
    for number in [1, 3, 0, 2] {
        let held = cluster.claim(1).unwrap();
        assert_eq!(held.task, TaskId::map(number));
        assert!(cluster.finish(1, &held));
    }
}

/// Workers 1 and 2 on machine `a`, worker 3 on `b`, each with a finished map; `b` has most of partition 1.
fn on_two_machines() -> TestCluster {
    let mut cluster = TestCluster::running(3, 2, 0);
    for (number, host) in [(1, "a"), (2, "a"), (3, "b")] {
        let record = WorkerRecord { host: host.to_owned(), ..registration(number, BUILD) };
        cluster.register_as(number, record);
        let held = cluster.claim(number).unwrap();
        let sections = if host == "a" { vec![(50, 5), (1, 1)] } else { vec![(10, 1), (90, 9)] };
        let output = map_output(sections);
        let made = AttemptOutput { output, ended_ms: 0, work: 1 };
        let change = worker::done(&held, &identity(number), &cluster.job().tasks[&held.task], made);
        assert!(cluster.store.apply(change));
    }
    cluster
}

#[test]
fn a_reduce_goes_to_the_machine_that_holds_most_of_its_input() {
    let mut cluster = on_two_machines();
    assert_eq!(cluster.claim(3).unwrap().task, TaskId::reduce(1));
    assert_eq!(cluster.claim(1).unwrap().task, TaskId::reduce(0));
}

#[test]
fn a_reduce_does_not_wait_for_a_machine_without_room_nor_longer_than_a_second() {
    let mut cluster = on_two_machines();
    assert_eq!(cluster.claim(1).unwrap().task, TaskId::reduce(0));
    assert!(cluster.claim(2).is_none(), "worker 3 is nearer, and has room");
    cluster.now += Duration::from_secs(1);
    assert_eq!(cluster.claim(2).unwrap().task, TaskId::reduce(1));

    let mut cluster = on_two_machines();
    assert_eq!(cluster.claim(3).unwrap().task, TaskId::reduce(1));
    assert!(cluster.claim(3).is_none(), "machine a is nearer");
    let first = cluster.claim(1).unwrap();
    cluster.fail(1, &first, None);
    // Both workers there are busy now, with another job.
    occupy(&mut cluster, 1);
    occupy(&mut cluster, 2);
    assert_eq!(cluster.claim(3).unwrap().task, TaskId::reduce(0));
}

#[test]
fn a_reduce_is_left_to_the_worker_whose_share_it_is_in_for_a_second_while_that_one_is_at_it() {
    let started = || {
        let mut cluster = TestCluster::running(2, 4, 0);
        for (number, host) in [(1, "a"), (2, "b")] {
            let record = WorkerRecord { host: host.to_owned(), ..registration(number, BUILD) };
            cluster.register_as(number, record);
        }
        for number in [1, 2] {
            let held = cluster.claim(number).unwrap();
            let made = AttemptOutput { output: map_output(vec![(50, 5); 4]), ended_ms: 0, work: 1 };
            let change =
                worker::done(&held, &identity(number), &cluster.job().tasks[&held.task], made);
            assert!(cluster.store.apply(change));
        }
        for reduce in [0, 1] {
            assert_eq!(cluster.claim(1).unwrap().task, TaskId::reduce(reduce));
        }
        cluster
    };
    let mut cluster = started();
    assert!(cluster.claim(1).is_none(), "worker 2 has room");
    assert_eq!(cluster.claim(2).unwrap().task, TaskId::reduce(2));
    cluster.now += Duration::from_millis(999);
    assert!(cluster.claim(1).is_none());
    cluster.now += Duration::from_millis(1);
    assert_eq!(cluster.claim(1).unwrap().task, TaskId::reduce(3));

    // It has no room, but works on one: the next one is soon its turn.
    let mut cluster = started();
    assert!(cluster.claim(2).is_some());
    assert!(cluster.claim(1).is_none());

    // It is busy with something else.
    let mut cluster = started();
    occupy(&mut cluster, 2);
    assert_eq!(cluster.claim(1).unwrap().task, TaskId::reduce(3));
}

#[test]
fn what_a_worker_has_failed_waits_for_one_that_has_not() {
    let mut cluster = TestCluster::running(1, 1, 2);
    let held = cluster.claim(1).unwrap();
    cluster.fail(1, &held, None);
    // The other one has room.
    assert!(cluster.claim(1).is_none());
    let held = cluster.claim(2).unwrap();
    assert_eq!(held.attempt(), 1);
    cluster.fail(2, &held, None);
    // Now it is the same with everybody.
    let held = cluster.claim(1).unwrap();
    cluster.fail(1, &held, None);
    cluster.store.end_lease(identity(2).lease);
    assert_eq!(cluster.claim(1).unwrap().attempt(), 3);
}

#[test]
fn half_the_attempts_are_kept_for_workers_that_are_busy_and_have_not_tried() {
    let slots = registration(2, BUILD).slots;
    let mut cluster = TestCluster::running(1 + slots as usize, 1, 2);
    let busy: Vec<ClaimedTask> = (0..slots).map(|_| cluster.claim(2).unwrap()).collect();
    for _ in 0..2 {
        // Without a right, say, it would fail all the attempts there are.
        let held = cluster.claim(1).unwrap();
        cluster.fail(1, &held, None);
    }
    assert!(cluster.claim(1).is_none());
    assert_eq!(cluster.settle(), None);
    assert!(cluster.finish(2, &busy[0]));
    assert_eq!(cluster.claim(2).unwrap().attempt(), 2);
}

#[test]
fn a_task_with_half_its_attempts_waits_two_minutes_for_workers_that_another_job_keeps_busy() {
    let mut cluster = TestCluster::running(1, 1, 2);
    for task in 0..registration(2, BUILD).slots {
        occupy_with(&mut cluster, 2, task);
    }
    for _ in 0..2 {
        let held = cluster.claim(1).unwrap();
        cluster.fail(1, &held, None);
    }
    assert!(cluster.claim(1).is_none());
    cluster.now += Duration::from_secs(119);
    assert!(cluster.claim(1).is_none());
    // The other job may take hours.
    cluster.now += Duration::from_secs(1);
    assert_eq!(cluster.claim(1).unwrap().attempt(), 2);
}

#[test]
fn a_task_is_left_for_two_minutes_to_workers_that_seem_to_have_room_and_do_not_take_it() {
    let mut cluster = TestCluster::running(1, 1, 2);
    for attempt in 0..3 {
        let held = cluster.claim(1).unwrap();
        assert_eq!(held.attempt(), attempt);
        cluster.fail(1, &held, None);
        assert!(cluster.claim(1).is_none());
        cluster.now += Duration::from_secs(119);
        assert!(cluster.claim(1).is_none());
        cluster.now += Duration::from_secs(1);
    }
    assert_eq!(cluster.claim(1).unwrap().attempt(), 3);
}

#[test]
fn a_job_may_wait_behind_another_for_any_time_but_not_for_workers_that_have_room() {
    let mut cluster = TestCluster::running(1, 1, 1);
    for task in 0..registration(1, BUILD).slots {
        occupy_with(&mut cluster, 1, task);
    }
    for _ in 0..10 {
        assert_eq!(cluster.settle(), None);
        cluster.now += limits().stall;
    }
    assert!(cluster.job().waiting(TaskKind::Map).next().is_some());
    cluster.store.delete(|kv| kv.key.starts_with(b"synod/jobs/job/00/"));
    cluster.now += limits().stall / 2;
    assert_eq!(cluster.settle(), None, "there was room for five minutes");
    cluster.now += limits().stall * 2;
    cluster.settle();
    assert!(
        cluster.ended_why().contains("no worker is accepting tasks"),
        "{}",
        cluster.ended_why()
    );
}

/// Two jobs with these outputs, as far as both can be before either knows of the other.
fn both_preparing(first: &str, second: &str) -> (TestCluster, JobId) {
    let mut cluster = TestCluster::new(JobSpec::new("wordcount", ["/in"], first));
    let id: JobId = "02".parse().unwrap();
    submit(&mut cluster.store, &id, JobSpec::new("wordcount", ["/in"], second));
    assert_eq!(cluster.next(), Some(Step::Work(Work::Check)));
    assert_eq!(next_of(&mut cluster, &id), Some(Step::Work(Work::Check)));
    for job in [cluster.id.clone(), id.clone()] {
        let record = cluster.store.view.jobs[&job].job.clone().unwrap();
        assert!(cluster.store.apply(cluster.coordinator.checked(&job, &record, None)));
    }
    (cluster, id)
}

#[test]
fn an_output_within_the_output_of_a_running_job_is_refused_whichever_was_first() {
    for (first, second) in [
        ("/out", "/out/sub"),
        ("/out/sub", "/out"),
        ("kv://out/", "kv://out/sub/"),
        ("s3://jobs/out/sub", "s3://jobs/out/"),
        ("/out", "/out/"),
    ] {
        let mut cluster =
            TestCluster::running_spec(JobSpec::new("wordcount", ["/in"], first), 1, 1, 1);
        let id: JobId = "02".parse().unwrap();
        submit(&mut cluster.store, &id, JobSpec::new("wordcount", ["/in"], second));
        do_change(&mut cluster, &id);
        let JobState::Failed(why) = state_of(&cluster, &id) else { panic!("it is refused") };
        assert!(why.contains(first) && why.contains("01"), "{why}");

        let (mut cluster, id) = both_preparing(first, second);
        assert_eq!(cluster.next(), Some(Step::Work(Work::Plan)), "the first one goes on");
        do_change(&mut cluster, &id);
        assert!(matches!(state_of(&cluster, &id), JobState::Ending(_)), "{first} {second}");
    }
    let (mut cluster, id) = both_preparing("/out/a", "/out/ab");
    assert_eq!(cluster.next(), Some(Step::Work(Work::Plan)));
    assert_eq!(next_of(&mut cluster, &id), Some(Step::Work(Work::Plan)));
}

#[test]
fn a_job_whose_record_is_overwritten_with_nonsense_gives_way_to_the_next() {
    let mut cluster = TestCluster::running(2, 1, 1);
    assert!(cluster.store.apply(Change::new().put(cluster.id.key(JobKey::Record), "nonsense")));
    let next: JobId = "02".parse().unwrap();
    submit(&mut cluster.store, &next, JobSpec::new("wordcount", ["/in"], "/out"));
    assert!(cluster.claim(1).is_none());
    assert_eq!(next_of(&mut cluster, &next), Some(Step::Work(Work::Check)));
}
