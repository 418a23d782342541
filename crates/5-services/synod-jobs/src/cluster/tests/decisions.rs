//! What coordinator and workers decide, one transaction at a time.

use super::*;
use crate::cluster::worker::AttemptProgress;
use crate::commit::Manifest;

#[test]
fn a_job_goes_from_submission_to_its_manifest() {
    let mut cluster = TestCluster::running(250, 2, 2);
    assert_eq!(cluster.job().tasks.len(), 252);
    assert_eq!(cluster.job().snapshot().bytes_total, 25_000);
    let stored: Vec<u8> = cluster.job().plan.values().flatten().copied().collect();
    assert_eq!(decode::<JobPlan>(&stored), Some(a_plan(250, 2)));
    // Two workers want different tasks.
    let (first, second) = (cluster.claim(1).unwrap(), cluster.claim(2).unwrap());
    assert!(second.task.number - first.task.number > 100);
    assert!(cluster.finish(1, &first) && cluster.finish(2, &second));
    cluster.finish_all(1);
    assert_eq!(cluster.job().snapshot().bytes_read, 25_000);
    assert_eq!(cluster.settle(), Some(Work::Commit));
    let manifest = Manifest { job: "wordcount".to_owned(), ..Manifest::default() };
    let change = cluster.coordinator.committed(
        &cluster.id,
        &cluster.store.view,
        cluster.record(),
        manifest.clone(),
    );
    assert!(cluster.store.apply(change));
    assert_eq!(cluster.record().record.state, JobState::Done(manifest));
    assert!(cluster.job().tasks.is_empty() && cluster.job().plan.is_empty());
    assert_eq!(cluster.next(), None);
}

#[test]
fn of_two_ends_of_one_attempt_one_takes_effect() {
    let mut cluster = TestCluster::running(1, 1, 2);
    let held = cluster.claim(1).unwrap();
    assert!(cluster.claim(2).is_none());
    assert!(cluster.finish(1, &held));
    assert!(!cluster.finish(1, &held));
    assert!(!cluster.store.apply(worker::given_back(&held, &cluster.job().tasks[&held.task])));
}

#[test]
fn reduces_wait_for_every_map() {
    let mut cluster = TestCluster::running(2, 1, 1);
    let first = cluster.claim(1).unwrap();
    let second = cluster.claim(1).unwrap();
    assert!(cluster.claim(1).is_none());
    assert!(cluster.finish(1, &first));
    assert!(cluster.claim(1).is_none());
    assert!(cluster.finish(1, &second));
    assert_eq!(cluster.claim(1).unwrap().task, TaskId::reduce(0));
}

#[test]
fn a_lost_workers_tasks_wait_again_also_its_finished_maps() {
    let mut cluster = TestCluster::running(2, 1, 2);
    let done = cluster.claim(1).unwrap();
    assert!(cluster.finish(1, &done));
    let under_way = cluster.claim(1).unwrap();
    cluster.store.end_lease(identity(1).lease);
    // Its claim went with its lease, and it cannot end what it began.
    assert!(!cluster.finish(1, &under_way));
    let again = cluster.claim(2).unwrap();
    assert_eq!((again.task, again.attempt()), (under_way.task, 1));
    assert!(cluster.finish(2, &again));
    // The reduce does not start before the lost output is there again.
    assert!(cluster.claim(2).is_none());
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.task(done.task).losses, 1);
    let again = cluster.claim(2).unwrap();
    assert_eq!((again.task, again.attempt()), (done.task, 1));
    assert!(cluster.finish(2, &again));
    assert_eq!(cluster.claim(2).unwrap().task, TaskId::reduce(0));
}

#[test]
fn finished_reduces_need_no_maps_any_more() {
    let mut cluster = TestCluster::running(1, 1, 2);
    cluster.finish_all(1);
    cluster.store.end_lease(identity(1).lease);
    assert_eq!(cluster.settle(), Some(Work::Commit));
}

#[test]
fn workers_with_another_program_are_left_out_and_named() {
    let mut cluster = TestCluster::running(1, 1, 0);
    cluster.register(3, "2-cd");
    assert!(cluster.claim(3).is_none());
    assert_eq!(cluster.settle(), None);
    cluster.now += limits().no_worker;
    assert_eq!(cluster.settle(), Some(Work::Clean));
    assert!(cluster.ended_why().contains("n3 runs a different build (2-cd, expected 1-ab)"));
}

#[test]
fn an_attempt_that_does_not_move_fails_and_one_that_does_goes_on() {
    let mut cluster = TestCluster::running(2, 1, 2);
    let (stuck, moving) = (cluster.claim(1).unwrap(), cluster.claim(2).unwrap());
    assert_eq!(cluster.settle(), None);
    cluster.now += limits().stall;
    assert!(cluster.store.apply(worker::refreshed(
        &moving,
        &identity(2),
        AttemptProgress { activity: 7, ..AttemptProgress::default() }
    )));
    assert_eq!(cluster.settle(), None);
    assert!(!worker::holds_claim(Some(cluster.job()), &stuck));
    assert!(worker::holds_claim(Some(cluster.job()), &moving));
    assert_eq!(cluster.task(stuck.task).failures.len(), 1);
    assert!(cluster.finish(2, &moving));
}

#[test]
fn a_wish_to_cancel_ends_the_job_unless_it_is_being_committed() {
    let mut cluster = TestCluster::running(1, 1, 1);
    let held = cluster.claim(1).unwrap();
    assert!(cluster.store.apply(Change::new().put(cluster.id.key(JobKey::Cancel), "")));
    assert!(cluster.claim(1).is_none());
    assert_eq!(cluster.settle(), Some(Work::Clean));
    assert!(cluster.store.apply(cluster.coordinator.cleaned(
        &cluster.id,
        &cluster.store.view,
        cluster.record(),
        None
    )));
    assert_eq!(cluster.record().record.state, JobState::Cancelled);
    assert!(!cluster.finish(1, &held));

    let mut cluster = TestCluster::running(1, 1, 1);
    cluster.finish_all(1);
    assert_eq!(cluster.settle(), Some(Work::Commit));
    assert!(cluster.store.apply(Change::new().put(cluster.id.key(JobKey::Cancel), "")));
    assert_eq!(cluster.settle(), Some(Work::Commit));
}

#[test]
fn a_deposed_coordinator_changes_nothing_and_the_next_one_goes_on() {
    let mut cluster = TestCluster::running(1, 1, 1);
    cluster.finish_all(1);
    let Some(Step::Change(late)) = cluster.next() else { panic!("it wants to commit") };
    cluster.store.end_lease(LeaseId(100));
    let election = election(&mut cluster.store, 101);
    assert!(!cluster.store.apply(late));
    let epoch = election.epoch.0;
    cluster.coordinator = Coordinator::new(election, limits());
    assert_eq!(cluster.settle(), Some(Work::Commit));
    assert_eq!(cluster.record().record.epoch, epoch);
}

#[test]
fn two_jobs_do_not_write_to_one_folder() {
    let mut cluster = TestCluster::running(1, 1, 1);
    let second: JobId = "02".parse().unwrap();
    submit(&mut cluster.store, &second, JobSpec::new("sort", ["/in"], "/out"));
    let step = cluster.coordinator.next(&cluster.store.view, &second, cluster.now);
    let Some(Step::Change(change)) = step else { panic!("{step:?}") };
    assert!(cluster.store.apply(change));
    let state = &cluster.store.view.jobs[&second].job.as_ref().unwrap().record.state;
    assert!(matches!(state, JobState::Failed(why) if why.contains("/out")), "{state:?}");
}

#[test]
fn plans_that_are_too_large_for_the_store_are_refused() {
    let cluster = TestCluster::new(JobSpec::new("wordcount", ["/in"], "/out"));
    let planned = cluster.coordinator.store_plan(
        &cluster.id,
        cluster.record(),
        &a_plan(401, 10_000),
        PROGRAM,
    );
    assert!(planned.unwrap_err().to_string().contains("larger splits"));
    let long = JobPlan { cuts: vec![vec![255; 20 << 20]], ..a_plan(1, 2) };
    let planned = cluster.coordinator.store_plan(&cluster.id, cluster.record(), &long, PROGRAM);
    assert!(planned.unwrap_err().to_string().contains("bytes"));
}

#[test]
fn only_the_latest_finished_jobs_are_remembered() {
    let mut cluster = TestCluster::running(1, 1, 1);
    for number in 2..=5 {
        let id: JobId = format!("0{number}").parse().unwrap();
        submit(&mut cluster.store, &id, JobSpec::new("sort", ["/in"], "/out"));
        let record = cluster.store.view.jobs[&id].job.clone().unwrap();
        let change = cluster.coordinator.checked(&id, &record, Some("no".to_owned()));
        assert!(cluster.store.apply(change));
    }
    let change = cluster.coordinator.prune(&cluster.store.view).unwrap();
    assert!(cluster.store.apply(change));
    let left: Vec<String> = cluster.store.view.jobs.keys().map(ToString::to_string).collect();
    assert_eq!(left, ["01", "04", "05"]);
    assert_eq!(cluster.coordinator.prune(&cluster.store.view), None);
}

#[test]
fn a_claim_that_nobody_remembers_is_given_back() {
    let mut cluster = TestCluster::running(1, 1, 1);
    let held = cluster.claim(1).unwrap();
    let known = BTreeSet::from([(held.job.clone(), held.task)]);
    let me = identity(1);
    assert_eq!(worker::stray_claim(&cluster.store.view, &me, &known), None);
    let change = worker::stray_claim(&cluster.store.view, &me, &BTreeSet::new()).unwrap();
    assert!(cluster.store.apply(change));
    assert_eq!(cluster.claim(1).unwrap().attempt(), 1);
}

#[test]
fn a_job_that_has_ended_leaves_a_report_in_the_place_of_its_tasks() {
    let mut cluster = TestCluster::running(3, 1, 2);
    let failing = cluster.claim(1).unwrap();
    cluster.fail(1, &failing, None);
    cluster.unix_ms += 500;
    let slow = cluster.claim(2).unwrap();
    cluster.unix_ms += 7_000;
    assert!(cluster.finish(2, &slow));
    cluster.finish_all(1);
    // What one has failed the other one does.
    cluster.finish_all(2);
    assert_eq!(cluster.settle(), Some(Work::Commit));
    let manifest = Manifest { job: "wordcount".to_owned(), ..Manifest::default() };
    cluster.coordinator.set_wall_clock(10_000);
    let change =
        cluster.coordinator.committed(&cluster.id, &cluster.store.view, cluster.record(), manifest);
    assert!(cluster.store.apply(change));
    let JobRecord { submitted_ms, started_ms, ended_ms, .. } = cluster.record().record;
    assert_eq!((submitted_ms, started_ms, ended_ms), (1_000, 2_000, 10_000));
    assert!(cluster.job().tasks.is_empty());
    let report = cluster.job().report().unwrap();
    assert_eq!((report.tasks.len(), report.tasks_left_out), (4, 0));
    let slowest = report.slowest(1)[0];
    assert_eq!((slowest.task, slowest.millis(), slowest.bytes), (slow.task, 7_000, 100));
    assert_eq!(report.nodes[slowest.node as usize], "n2");
    let workers = &cluster.store.view.workers;
    let registered = workers.values().find(|worker| worker.record.node == "n2").unwrap();
    assert_eq!(report.addresses[slowest.node as usize], registered.record.address);
    assert_eq!((report.failed_attempts, report.failures[0].task), (1, failing.task));
    assert_eq!(report.failures[0].failure.message, "it broke");
    assert_eq!(report.counters.map_bytes_in, 300);
    assert_eq!(report.skew.unwrap().largest, 0);
}

#[test]
fn a_report_of_very_many_tasks_keeps_those_that_ran_longest() {
    let mut cluster = TestCluster::running(2_100, 1, 1);
    for number in 0..2_100 {
        let held = cluster.claim(1).unwrap();
        cluster.unix_ms += number;
        assert!(cluster.finish(1, &held));
    }
    cluster.finish_all(1);
    let report = JobReport::of(cluster.job(), &cluster.store.view.workers);
    assert_eq!((report.tasks.len(), report.tasks_left_out), (2_000, 101));
    assert!(report.tasks.iter().all(|row| row.millis() >= 100));
    assert!(report.tasks.is_sorted_by_key(|row| row.task));
    assert!(encode(&report).unwrap().len() < 200_000);
}

#[test]
fn a_job_that_runs_commands_goes_to_workers_that_allow_it_and_without_one_it_ends() {
    let mut cluster = TestCluster::new(JobSpec::new("wordcount", ["/in"], "/out"));
    cluster.register(1, BUILD);
    let plan = a_plan(1, 1);
    assert!(cluster.store.apply(cluster.coordinator.checked(&cluster.id, cluster.record(), None)));
    let program = Program { runs_commands: true, ..PROGRAM };
    let changes =
        cluster.coordinator.store_plan(&cluster.id, cluster.record(), &plan, program).unwrap();
    assert!(changes.into_iter().all(|change| cluster.store.apply(change)));
    assert!(cluster.claim(1).is_none());
    assert_eq!(cluster.settle(), None);
    cluster.now += limits().no_worker / 2;
    let willing = WorkerRecord { runs_commands: true, ..registration(2, BUILD) };
    let willing = cluster.register_as(2, willing);
    assert!(cluster.claim(2).is_some());
    cluster.now += limits().no_worker;
    assert_eq!(cluster.settle(), None);
    cluster.store.end_lease(willing.lease);
    assert_eq!(cluster.settle(), None);
    cluster.now += limits().no_worker;
    assert_eq!(cluster.settle(), Some(Work::Clean));
    assert!(cluster.ended_why().contains("n1 does not run commands"), "{}", cluster.ended_why());
}

#[test]
fn a_worker_that_is_about_to_leave_takes_nothing_new_and_its_outputs_still_count() {
    let mut cluster = TestCluster::running(2, 1, 2);
    let map = cluster.claim(1).unwrap();
    assert!(cluster.finish(1, &map));
    cluster.register_as(1, WorkerRecord { draining: true, ..registration(1, BUILD) });
    assert!(cluster.claim(1).is_none());
    cluster.finish_all(2);
    assert_eq!(cluster.settle(), Some(Work::Commit));
    assert_eq!(cluster.task(map.task).losses, 0);
}

#[test]
fn maps_without_reduces_are_the_output_and_outlive_their_worker() {
    let mut cluster = TestCluster::running(2, 0, 2);
    let held = cluster.claim(1).unwrap();
    let part = ReduceOutput {
        partition: held.task.number,
        bytes: 1,
        records: 1,
        crc32c: 0,
        counters: Counters::default(),
        side_files: Vec::new(),
    };
    let made = AttemptOutput { output: TaskOutput::Reduce(part), ended_ms: 0, work: 1 };
    let change = worker::done(&held, &identity(1), &cluster.job().tasks[&held.task], made);
    assert!(cluster.store.apply(change));
    assert!(!cluster.job().has_outputs_of(&identity(1).id));
    cluster.store.end_lease(identity(1).lease);
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.task(held.task).losses, 0);
    cluster.finish_all(2);
    assert_eq!(cluster.settle(), Some(Work::Commit));
}
