//! A team's jobs where they cannot run: on a restored copy, and locally with an output of keys.

use synod_testkit::{TIMEOUT, succeed, synod, wait_for};

use super::teams::Teams;

#[test]
fn a_restored_copy_deletes_a_team_that_has_unfinished_jobs() {
    let mut teams = Teams::start(&["--job-slots=4"]);
    ["shop", "blog"].into_iter().for_each(|name| teams.create(name));
    for name in ["shop", "news"] {
        teams.web("root").send("PUT", &format!("/synod/v1/files/{name}--in/a"), "a\n");
    }
    let start = |team: &str, input: &str, directory: &str| {
        let mut job = synod(&["streaming", "-input", input, "-output", directory]);
        job.args(["-mapper", "sleep 120", "-reducer", "NONE", "-background"]);
        job.args(["--endpoints", &teams.cluster.endpoints()]).current_dir(teams.cluster.folder());
        let output = job.env("SYNOD_USER", "root:pw").env("SYNOD_JOB_TEAM", team).output().unwrap();
        assert!(output.status.success(), "{output:?}");
        let printed = String::from_utf8([output.stdout, output.stderr].concat()).unwrap();
        let id = printed.split_whitespace().find(|word| word.starts_with(&format!("{team}--")));
        let id = id.unwrap().trim_end_matches(':').to_owned();
        wait_for("the job to run", TIMEOUT, || {
            let list = teams.run("root", "jobs list").unwrap();
            list.lines().any(|line| line.contains(&id) && line.contains("running")).then_some(())
        });
        id
    };
    let jobs = [
        start("shop", "synod://shop--in", "shop-out"),
        start("blog", "synod://shop--in", "foreign-out"),
        start("blog", "synod://news--in", "unrelated-out"),
    ];
    let location = teams.cluster.folder().join("backups").display().to_string();
    teams.run("root", &format!("backups create {location}")).unwrap();

    let node = &mut teams.cluster.nodes[0];
    node.kill();
    std::fs::remove_dir_all(node.data()).unwrap();
    let data = format!("--data={}", node.data().display());
    let members = format!("--initial-cluster=n1={}", node.peer());
    succeed(&["backups", "restore", &location, "--copy", &data, "--name=n1", &members]);
    node.start();
    node.wait_ready();
    let are_listed = || {
        let list = wait_for("the jobs", TIMEOUT, || teams.run("root", "jobs list").ok());
        jobs.each_ref().map(|id| list.contains(id.as_str()))
    };
    assert_eq!(are_listed(), [true; 3]);

    teams.run("root", "teams delete shop").unwrap();
    assert_eq!(are_listed(), [false, false, true]);
    assert!(teams.cluster.folder().join("shop-out").exists(), "it belongs to the original");
    teams.create("shop");
}

#[test]
fn a_local_job_that_cannot_claim_its_keys_is_told_to_run_on_the_cluster() {
    let teams = Teams::start(&[]);
    teams.create("shop");
    teams.web("shop").send("PUT", "/synod/v1/files/shop--in", "a b a\n");
    let mut job = synod(&["run", "wordcount", "synod://shop--in", "--output", "kv://shop--n/"]);
    job.args(["--store", &teams.cluster.endpoints()]).current_dir(teams.cluster.folder());
    let output = job.env("SYNOD_USER", "shop:pw").output().unwrap();
    let error = String::from_utf8_lossy(&output.stderr);
    assert!(!output.status.success() && error.contains("run the job on the cluster"), "{error}");
}
