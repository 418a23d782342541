//! What is shown of jobs in every state, and its bounds.

use std::time::Duration;

use super::*;
use crate::cluster::records::decode;
use crate::cluster::status::{EstimateRow, JobDetail, JobRow, workers};
use crate::cluster::worker::AttemptProgress;
use crate::commit::Manifest;
use crate::forecast;

fn row(cluster: &TestCluster) -> JobRow {
    JobRow::of(&cluster.id, cluster.job(), None).unwrap()
}

fn detail(cluster: &TestCluster) -> JobDetail {
    JobDetail::of(&cluster.id, &cluster.store.view, None).unwrap()
}

#[test]
fn a_running_job_shows_its_attempts_its_failures_and_how_far_it_is() {
    let mut cluster = TestCluster::running(4, 2, 2);
    let failing = cluster.claim(1).unwrap();
    cluster.fail(1, &failing, None);
    let done = cluster.claim(1).unwrap();
    assert!(cluster.finish(1, &done));
    let running = cluster.claim(2).unwrap();
    cluster.report_work(2, &running, 30);
    let shown = detail(&cluster);
    assert_eq!((shown.row.state, shown.row.progress.phase), ("running", "map"));
    assert_eq!((shown.row.progress.maps_done, shown.row.progress.maps_total), (1, 4));
    assert_eq!((shown.row.progress.attempts_running, shown.row.progress.attempts_failed), (1, 1));
    let attempt = &shown.running[0];
    assert_eq!((attempt.task, attempt.attempt), (running.task, running.attempt()));
    assert_eq!((&*attempt.node, attempt.work_done, attempt.backup), ("n2", 30, false));
    assert_eq!(shown.report.failures[0].task, failing.task);
    assert_eq!(shown.report.tasks.len(), 1);
    let busy: Vec<u32> = workers(&cluster.store.view).iter().map(|worker| worker.running).collect();
    assert_eq!(busy, [0, 1]);
}

#[test]
fn how_fast_a_job_is_and_how_long_it_takes_are_shown_as_far_as_they_are_known() {
    let cluster = TestCluster::running(4, 2, 2);
    let shown = |rate, left| {
        let pace = forecast::Estimate { fraction: 0.5, rate, left };
        let detail = JobDetail::of(&cluster.id, &cluster.store.view, Some(pace)).unwrap().row;
        let row = JobRow::of(&cluster.id, cluster.job(), Some(pace)).unwrap();
        assert_eq!(detail.pace, row.pace, "one page says what the other does");
        // The pages take them from here.
        let serialized = serde_json::to_value(&row).unwrap();
        assert_eq!(serialized["rate"].as_u64(), row.pace.rate);
        assert_eq!(serialized["left_ms"].as_u64(), row.pace.left_ms);
        (row.pace.rate, row.pace.left_ms)
    };
    let left = Some(Duration::from_millis(90_500));
    assert_eq!(shown(Some(2_500.9), left), (Some(2_500), Some(90_500)));
    assert_eq!(shown(Some(0.0), None), (Some(0), None));
    assert_eq!(shown(None, None), (None, None));
    assert_eq!(shown(None, Some(Duration::MAX)).1, Some(u64::MAX));
    assert_eq!(row(&cluster).pace, EstimateRow::default(), "nobody has looked");
}

#[test]
fn a_job_that_is_done_shows_the_whole_of_what_it_did() {
    let mut cluster = TestCluster::running(3, 1, 1);
    cluster.finish_all(1);
    cluster.finish_all(1);
    assert_eq!(cluster.settle(), Some(Work::Commit));
    let counters = JobReport::of(cluster.job(), &cluster.store.view.workers).counters;
    let manifest = Manifest { job: "wordcount".to_owned(), counters, ..Manifest::default() };
    let change =
        cluster.coordinator.committed(&cluster.id, &cluster.store.view, cluster.record(), manifest);
    assert!(cluster.store.apply(change));
    let shown = detail(&cluster);
    let progress = &shown.row.progress;
    assert_eq!((shown.row.state, progress.phase), ("done", "done"));
    assert_eq!(progress.bytes_read, progress.bytes_total);
    assert_eq!((progress.maps_done, progress.reduces_done), (3, 1));
    assert_eq!(shown.report.tasks.len(), 4);
    assert!(shown.running.is_empty());
}

#[test]
fn a_job_that_failed_or_is_being_cancelled_says_so() {
    let mut cluster = TestCluster::running(1, 1, 1);
    let change = Change::new().put(cluster.id.key(JobKey::Cancel), "");
    assert!(cluster.store.apply(change));
    assert!(row(&cluster).cancelling);
    assert_eq!(cluster.settle(), Some(Work::Clean));
    assert_eq!((row(&cluster).state, row(&cluster).message), ("ending", None));
    let change =
        cluster.coordinator.cleaned(&cluster.id, &cluster.store.view, cluster.record(), None);
    assert!(cluster.store.apply(change));
    assert_eq!((row(&cluster).state, row(&cluster).cancelling), ("cancelled", false));

    let mut cluster = TestCluster::running(1, 1, 1);
    for _ in 0..4 {
        let held = cluster.claim(1).unwrap();
        cluster.fail(1, &held, Some(7));
        if cluster.settle() == Some(Work::Clean) {
            break;
        }
    }
    assert_eq!(row(&cluster).state, "ending");
    assert!(row(&cluster).message.unwrap().contains("it broke"));
}

#[test]
fn whatever_a_job_is_made_of_what_is_shown_has_a_bound() {
    let mut spec =
        JobSpec::new("x".repeat(100_000), (0..5_000).map(|n| format!("/in/{n}")), "/out");
    spec.name = Some("ü".repeat(100_000));
    spec.options = (0..5_000).map(|n| (format!("o{n}"), "v".repeat(5_000))).collect();
    let cluster = TestCluster::new(spec);
    let shown = detail(&cluster);
    assert_eq!(shown.row.name.chars().count(), 1_001);
    assert_eq!(shown.spec.inputs.len() as u64 + shown.spec.inputs_left_out, 5_000);
    assert!(serde_json::to_vec(&shown).unwrap().len() < 100_000);
    assert_eq!(shown.row.state, "submitted");
    assert_eq!(shown.row.millis(5_000), None);
}

#[test]
fn what_a_running_attempt_has_said_is_shown_and_claims_without_it_are_read_as_before() {
    let mut cluster = TestCluster::running(1, 1, 1);
    let held = cluster.claim(1).unwrap();
    let stored = |cluster: &TestCluster| encode(&cluster.job().claims[&held.task].record).unwrap();
    let silent = stored(&cluster);
    assert!(!String::from_utf8(silent.clone()).unwrap().contains("status"), "it costs nothing");
    assert_eq!(detail(&cluster).running[0].status, "");
    let mut report_status = |status: String| {
        let pace = AttemptProgress { activity: 1, status, ..AttemptProgress::default() };
        assert!(cluster.store.apply(worker::refreshed(&held, &identity(1), pace)));
        detail(&cluster).running[0].status.clone()
    };
    assert_eq!(report_status("half <b>way</b>".to_owned()), "half <b>way</b>");
    // Whatever another program has stored, what is shown has a bound.
    assert_eq!(report_status("ü".repeat(100_000)).chars().count(), 1_001);
    assert_eq!(report_status(String::new()), "");
    assert_eq!(decode::<ClaimRecord>(&silent).unwrap().status, "");
}
