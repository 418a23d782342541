//! Second attempts of slow tasks: when they are allowed, who takes them, and that one of two wins.

use super::*;
use crate::cluster::attempt_slot::AttemptSlot;
use crate::cluster::worker::AttemptProgress;

const SECOND: Duration = Duration::from_secs(1);

impl TestCluster {
    /// Time passes for everybody.
    fn pass(&mut self, seconds: u32) {
        self.now += SECOND * seconds;
        self.unix_ms += u64::from(seconds) * 1_000;
    }

    /// The attempt has done this much of its 100 bytes.
    pub(super) fn report_work(&mut self, number: i64, held: &ClaimedTask, work_done: u64) {
        self.report_activity(number, held, work_done, work_done);
    }

    fn report_activity(&mut self, number: i64, held: &ClaimedTask, work_done: u64, activity: u64) {
        let pace =
            AttemptProgress { activity, work_done, work_total: 100, ..AttemptProgress::default() };
        assert!(self.store.apply(worker::refreshed(held, &identity(number), pace)));
    }

    fn marked(&self) -> Vec<TaskId> {
        self.job().slow().collect()
    }
}

/// Three workers finish a map each in two seconds; the fourth, on `n4`, has done a tenth of its own
/// after ten.
fn straggler(spec: JobSpec) -> (TestCluster, ClaimedTask) {
    let mut cluster = TestCluster::running_spec(spec, 4, 1, 4);
    let slow = cluster.claim(4).unwrap();
    let others = [1, 2, 3].map(|number| (number, cluster.claim(number).unwrap()));
    assert_eq!(cluster.settle(), None);
    cluster.pass(2);
    for (number, held) in others {
        assert!(cluster.finish(number, &held));
    }
    assert_eq!(cluster.settle(), None);
    cluster.pass(7);
    assert_eq!(cluster.settle(), None);
    assert!(cluster.marked().is_empty(), "nine seconds are too few");
    cluster.pass(1);
    cluster.report_work(4, &slow, 10);
    (cluster, slow)
}

/// The same with four reduces of one map.
fn slow_reduce(spec: JobSpec) -> (TestCluster, ClaimedTask) {
    let mut cluster = TestCluster::running_spec(spec, 1, 4, 4);
    let map = cluster.claim(1).unwrap();
    assert!(cluster.finish(1, &map));
    assert_eq!(cluster.settle(), None);
    let slow = cluster.claim(4).unwrap();
    let others = [1, 2, 3].map(|number| (number, cluster.claim(number).unwrap()));
    assert_eq!(slow.task.kind, TaskKind::Reduce);
    assert_eq!(cluster.settle(), None);
    cluster.pass(2);
    for (number, held) in others {
        assert!(cluster.finish(number, &held));
    }
    assert_eq!(cluster.settle(), None);
    cluster.pass(8);
    cluster.report_work(4, &slow, 10);
    (cluster, slow)
}

fn count() -> JobSpec {
    JobSpec::new("wordcount", ["/in"], "/out")
}

#[test]
fn a_slow_attempt_gets_company_and_the_first_to_commit_wins_for_both() {
    for straggler_wins in [false, true] {
        let (mut cluster, slow) = straggler(count());
        assert!(cluster.claim(1).is_none(), "nobody has found it slow yet");
        assert_eq!(cluster.settle(), None);
        assert_eq!(cluster.marked(), [slow.task]);
        assert!(cluster.claim(4).is_none(), "not beside itself");
        let second = cluster.claim(1).unwrap();
        assert_eq!(
            (second.task, second.slot, second.attempt()),
            (slow.task, AttemptSlot::Second, 1)
        );
        assert!(cluster.claim(2).is_none(), "two are enough");
        assert_eq!(cluster.task(slow.task).backups, [1]);
        let (winner, loser) =
            if straggler_wins { ((4, &slow), (1, &second)) } else { ((1, &second), (4, &slow)) };
        assert!(cluster.finish(winner.0, winner.1));
        assert!(!worker::holds_claim(Some(cluster.job()), loser.1), "it is told to stop");
        assert!(!cluster.finish(loser.0, loser.1));
        assert_eq!(cluster.task(slow.task).done.as_ref().unwrap().attempt, winner.1.attempt());
        assert_eq!(cluster.job().snapshot().bytes_read, 400, "counted once");
        assert!(cluster.job().attempts().next().is_none());
        cluster.finish_all(2);
        assert_eq!(cluster.settle(), Some(Work::Commit));
        let report = JobReport::of(cluster.job(), &cluster.store.view.workers);
        assert_eq!(report.backup_attempts, 1);
        let was_backup = |task| report.tasks.iter().find(|row| row.task == task).unwrap().backup;
        assert_eq!(was_backup(slow.task), !straggler_wins);
    }
}

/// Seed 5138 of jobs in the simulator: the second attempt would have gone without the map, and won.
#[test]
fn a_slow_reduce_gets_no_company_while_a_map_is_lost() {
    let (mut cluster, slow) = slow_reduce(count());
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.marked(), [slow.task]);
    let map = TaskId::map(0);
    assert!(cluster.job().map_outputs().is_some());
    cluster.store.end_lease(identity(1).lease);
    assert!(cluster.claim(2).is_none(), "its output is not there, though nobody has said so");
    assert_eq!(cluster.settle(), None);
    assert!(cluster.task(map).done.is_none());
    assert_eq!(cluster.job().map_outputs(), None, "a reduce would go without it");
    let again = cluster.claim(2).unwrap();
    assert_eq!(again.task, map);
    assert!(cluster.claim(3).is_none(), "its output is being made");
    assert!(cluster.finish(2, &again));
    assert_eq!(cluster.settle(), None);
    assert_eq!(
        cluster.claim(2).map(|held| (held.task, held.slot)),
        Some((slow.task, AttemptSlot::Second))
    );
}

#[test]
fn an_attempt_with_little_or_no_input_left_that_does_not_come_to_an_end_gets_company() {
    for work_done in [99, 100] {
        let (mut cluster, slow) = straggler(count());
        cluster.report_work(4, &slow, work_done);
        assert_eq!(cluster.settle(), None);
        let ends_soon = work_done == 99;
        assert_eq!(cluster.marked().is_empty(), ends_soon, "it has ten seconds behind it");
        // Twice the time of the others without any work done, though it moves.
        for activity in 1..=4 {
            cluster.pass(1);
            cluster.report_activity(4, &slow, work_done, activity);
            assert_eq!(cluster.settle(), None);
        }
        assert_eq!(cluster.marked(), [slow.task]);
    }
}

#[test]
fn two_ends_in_the_same_moment_are_one_win_and_one_loss() {
    let (mut cluster, slow) = straggler(count());
    assert_eq!(cluster.settle(), None);
    let second = cluster.claim(1).unwrap();
    // Both look at the same records, and both write.
    let made = |worker| {
        let sections = vec![(10, 1); 2];
        let output = map_output(sections);
        worker::done(
            if worker == 1 { &second } else { &slow },
            &identity(worker),
            &cluster.job().tasks[&slow.task],
            AttemptOutput { output, ended_ms: 1, work: 1 },
        )
    };
    let (first, late) = (made(1), made(4));
    assert!(cluster.store.apply(first));
    assert!(!cluster.store.apply(late));
    assert_eq!(cluster.task(slow.task).done.as_ref().unwrap().attempt, second.attempt());
}

#[test]
fn an_attempt_that_goes_on_alone_is_still_one_to_be_helped() {
    let (mut cluster, slow) = straggler(count());
    assert_eq!(cluster.settle(), None);
    let second = cluster.claim(1).unwrap();
    // The first one's worker is lost: the second one goes on, and nobody begins anew.
    cluster.store.end_lease(identity(4).lease);
    assert_eq!(cluster.settle(), None);
    assert!(cluster.claim(2).is_none());
    cluster.pass(100);
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.marked(), [slow.task]);
    let third = cluster.claim(2).unwrap();
    assert_eq!((third.task, third.slot), (slow.task, AttemptSlot::First));
    // One fails, the other one wins.
    cluster.fail(1, &second, None);
    assert!(cluster.finish(2, &third));
    assert_eq!(cluster.task(slow.task).failures.len(), 1);
}

#[test]
fn jobs_whose_functions_must_not_run_twice_get_no_second_attempts() {
    let (mut cluster, _) = straggler(JobSpec { speculative: false, ..count() });
    assert_eq!(cluster.settle(), None);
    assert!(cluster.marked().is_empty());
    assert!(cluster.claim(1).is_none());
}

#[test]
fn of_a_job_whose_reduces_must_not_run_twice_only_maps_get_second_attempts_and_the_other_way_round()
{
    let but = |kind| JobSpec { not_speculative: Some(kind), ..count() };
    let (mut cluster, slow) = straggler(but(TaskKind::Reduce));
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.marked(), [slow.task]);
    let (mut cluster, _) = straggler(but(TaskKind::Map));
    assert_eq!(cluster.settle(), None);
    assert!(cluster.marked().is_empty());
    for (spec, is_helped) in [(but(TaskKind::Map), true), (but(TaskKind::Reduce), false)] {
        let (mut cluster, slow) = slow_reduce(spec);
        assert_eq!(cluster.settle(), None);
        assert_eq!(cluster.marked(), if is_helped { vec![slow.task] } else { Vec::new() });
    }
}

#[test]
fn a_spec_that_says_nothing_of_kinds_of_tasks_lets_both_run_twice() {
    let mut spec = count();
    let text = String::from_utf8(encode(&spec).unwrap()).unwrap();
    assert!(!text.contains("not_speculative"), "{text}");
    assert_eq!(decode::<JobSpec>(text.as_bytes()), Some(spec.clone()));
    spec.not_speculative = Some(TaskKind::Reduce);
    assert_eq!(decode(&encode(&spec).unwrap()), Some(spec));
}

#[test]
fn what_is_slow_because_it_is_large_is_left_alone() {
    let (mut cluster, slow) = straggler(count());
    // A hundred times the work of the others: at ten bytes a second it is as fast as they are.
    let pace = AttemptProgress {
        activity: 1,
        work_done: 500,
        work_total: 10_000,
        ..AttemptProgress::default()
    };
    assert!(cluster.store.apply(worker::refreshed(&slow, &identity(4), pace)));
    assert_eq!(cluster.settle(), None);
    assert!(cluster.marked().is_empty());
}

#[test]
fn second_attempts_wait_for_first_ones_and_are_one_in_ten_slots_at_most() {
    // Twenty workers, two of twenty tasks hang.
    let mut cluster = TestCluster::running_spec(count(), 20, 1, 20);
    let held: Vec<ClaimedTask> = (1..=20).map(|number| cluster.claim(number).unwrap()).collect();
    assert_eq!(cluster.settle(), None);
    cluster.pass(2);
    for (number, held) in (1..).zip(&held).skip(4) {
        assert!(cluster.finish(number, held));
    }
    assert_eq!(cluster.settle(), None);
    cluster.pass(30);
    for (number, held) in (1..).zip(&held).take(4) {
        cluster.report_work(number, held, number as u64);
    }
    assert_eq!(cluster.settle(), None);
    // Those with the longest way to go first: they did least.
    assert_eq!(cluster.marked(), [held[0].task, held[1].task]);
    let helped = [cluster.claim(10).unwrap(), cluster.claim(11).unwrap()];
    assert_eq!(cluster.settle(), None);
    assert!(cluster.claim(12).is_none());
    assert!(cluster.finish(10, &helped[0]));
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.claim(12).unwrap().task, held[2].task);
    // A map that waits goes first.
    cluster.store.end_lease(identity(20).lease);
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.claim(13).unwrap().task, held[19].task);
}

#[test]
fn the_slowest_quarter_of_the_workers_helps_nobody() {
    let mut cluster = TestCluster::running_spec(count(), 9, 1, 5);
    // Four workers do two tasks each; the fourth takes four times as long. The fifth one hangs.
    let hung = cluster.claim(5).unwrap();
    assert_eq!(cluster.settle(), None);
    for _ in 0..2 {
        let held = [1, 2, 3, 4].map(|number| (number, cluster.claim(number).unwrap()));
        cluster.pass(1);
        for (number, held) in &held[..3] {
            assert!(cluster.finish(*number, held));
        }
        cluster.pass(3);
        assert!(cluster.finish(4, &held[3].1));
    }
    cluster.pass(20);
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.marked(), [hung.task]);
    assert!(cluster.claim(4).is_none());
    assert!(cluster.claim(3).is_some());
}

#[test]
fn a_new_coordinator_watches_for_a_while_before_it_finds_anything_slow() {
    let (mut cluster, slow) = straggler(count());
    cluster.store.end_lease(LeaseId(100));
    let election = election(&mut cluster.store, 101);
    cluster.coordinator = Coordinator::new(election, limits());
    assert_eq!(cluster.settle(), None);
    assert!(cluster.marked().is_empty());
    cluster.pass(10);
    assert_eq!(cluster.settle(), None);
    assert_eq!(cluster.marked(), [slow.task]);
}
