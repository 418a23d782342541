//! Teams share the workers' slots, but not the limit on finished jobs.

use super::*;

/// Two workers with two slots each, and two teams.
fn cluster() -> TestCluster {
    let mut cluster = TestCluster::running(1, 1, 2);
    for number in [1, 2] {
        cluster.register_as(
            number,
            WorkerRecord { slots: 2, shares_cores: false, ..registration(number, BUILD) },
        );
    }
    let mut change = Change::new().delete_prefix(cluster.id.prefix());
    for team in ["blue", "red"] {
        change = change.put(format!("{}{team}--", synod_base::teams::JOB_SHARE_PREFIX), "");
    }
    assert!(cluster.store.apply_any(change));
    cluster
}

/// The job has many maps, and becomes the cluster's own.
fn start(cluster: &mut TestCluster, id: &str) {
    cluster.id = id.parse().unwrap();
    submit(&mut cluster.store, &cluster.id, JobSpec::new("wordcount", ["/in"], format!("/{id}")));
    assert!(cluster.store.apply(cluster.coordinator.checked(&cluster.id, cluster.record(), None)));
    let changes =
        cluster.coordinator.store_plan(&cluster.id, cluster.record(), &a_plan(20, 1), PROGRAM);
    changes.unwrap().into_iter().for_each(|change| assert!(cluster.store.apply(change)));
}

/// Returns the team of the task that the worker takes.
fn claim(cluster: &mut TestCluster, number: i64) -> Option<String> {
    let (me, view) = (identity(number), &cluster.store.view);
    let mut busy = BTreeSet::new();
    for (id, job) in &view.jobs {
        let own = job.attempts().filter(|(.., claim)| claim.record.worker == me.id);
        busy.extend(own.map(|(task, ..)| (id.clone(), task)));
    }
    let (mine, running) = (&view.workers[&me.id].record, busy.len() as u32);
    let ask =
        ClaimRequest { me: &me, mine, busy: &busy, running, now: cluster.now, unix_ms: 2_000 };
    let claim = TaskSelector::default().next(view, ask)?;
    assert!(cluster.store.apply(claim.change));
    Some(claim.job.split_team().0.unwrap().to_owned())
}

#[test]
fn a_team_leaves_one_slot_and_its_further_jobs_wait_without_failing() {
    let mut cluster = cluster();
    start(&mut cluster, "blue--01");
    assert!([1, 1, 2].into_iter().all(|worker| claim(&mut cluster, worker).is_some()));
    start(&mut cluster, "blue--02");
    assert_eq!(claim(&mut cluster, 2), None);
    for _ in 0..5 {
        assert_eq!(cluster.next(), None);
        cluster.now += limits().stall;
    }
    start(&mut cluster, "red--03");
    assert_eq!(claim(&mut cluster, 2).unwrap(), "red");
}

#[test]
fn a_free_slot_goes_to_the_team_with_the_fewest_tasks() {
    let mut cluster = cluster();
    start(&mut cluster, "blue--01");
    start(&mut cluster, "red--02");
    assert_eq!(
        [1, 1, 2, 2].map(|worker| claim(&mut cluster, worker).unwrap()),
        ["blue", "red", "blue", "red"]
    );
}

#[test]
fn jobs_whose_ids_name_no_created_team_take_all_slots() {
    let mut cluster = cluster();
    start(&mut cluster, "billing--01");
    assert!([1, 1, 2, 2].into_iter().all(|worker| claim(&mut cluster, worker).is_some()));
}

#[test]
fn each_team_keeps_the_jobs_that_it_has_finished_last() {
    let mut cluster = cluster();
    for id in ["blue--01", "red--03", "red--04", "red--05", "red--02"] {
        let id: JobId = id.parse().unwrap();
        submit(&mut cluster.store, &id, JobSpec::new("sort", ["/in"], "/out"));
        let record = cluster.store.view.jobs[&id].job.clone().unwrap();
        assert!(cluster.store.apply(cluster.coordinator.checked(&id, &record, Some("no".into()))));
    }
    let change = cluster.coordinator.prune(&cluster.store.view).unwrap();
    assert!(cluster.store.apply(change));
    let left = Vec::from_iter(cluster.store.view.jobs.keys().map(ToString::to_string));
    assert_eq!(left, ["blue--01", "red--02", "red--05"]);
    assert_eq!(cluster.coordinator.prune(&cluster.store.view), None);
}
