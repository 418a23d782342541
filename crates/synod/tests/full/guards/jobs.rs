//! Which of a node's files a job can use, and who can change a job.

use std::fs;
use std::path::{Path, PathBuf};

use synod_testkit::cluster::Cluster;
use synod_testkit::synod;

use super::teams::{SECRET, Teams, has_secret};

fn count_words(input: &Path, output: &Path) -> String {
    format!("run wordcount {} --output {}", input.display(), output.display())
}

fn first_file(path: PathBuf) -> Option<PathBuf> {
    if path.is_file() {
        return Some(path);
    }
    fs::read_dir(path).ok()?.find_map(|entry| first_file(entry.ok()?.path()))
}

#[test]
fn a_job_reads_no_key_setting_or_data_of_any_node_on_its_machine() {
    let folder = tempfile::tempdir().unwrap();
    let [config, key, input, output] =
        ["synod.toml", "key.pem", "in", "out"].map(|name| folder.path().join(name));
    fs::write(&config, format!("gateway_upstream_key = '{}'", key.display())).unwrap();
    fs::write(&key, "key").unwrap();
    fs::write(&input, "a b").unwrap();
    let teams = Teams::start(&["--config", config.to_str().unwrap()]);
    let neighbour = Cluster::start(1);
    let entries =
        [&teams.cluster, &neighbour].map(|own| fs::read_dir(own.nodes[0].data()).unwrap());
    let state = entries.into_iter().flatten().filter_map(|entry| first_file(entry.unwrap().path()));
    let client_key = folder.path().join("client");
    fs::write(&client_key, "subject=ann\n-----BEGIN EC PRIVATE KEY-----\n").unwrap();
    for path in state.chain([config, key, client_key]) {
        let error = teams.run("root", &count_words(&path, &output)).unwrap_err();
        assert!(error.contains("jobs cannot access") || !path.exists(), "{error}");
    }
    teams.run("root", &count_words(&input, &output)).unwrap();
}

#[test]
fn a_confined_job_stays_in_the_listed_directories() {
    let folder = tempfile::tempdir().unwrap();
    let teams = Teams::start(&["--job-directories", folder.path().to_str().unwrap()]);
    let [inside, outside] = [folder.path(), teams.cluster.folder()];
    for place in [inside, outside] {
        fs::write(place.join("in"), "a b").unwrap();
    }
    std::os::unix::fs::symlink(outside, inside.join("link")).unwrap();
    let line = |from: &Path, to: &Path| count_words(&from.join("in"), &to.join("out"));
    let staged = format!(
        "{} --staging {}",
        count_words(&inside.join("in"), Path::new("kv://out/")),
        outside.display()
    );
    for line in
        [line(outside, inside), line(inside, outside), line(&inside.join("link"), inside), staged]
    {
        teams.assert_refused("root", &line, "--job-directories");
    }
    teams.run("root", &line(inside, inside)).unwrap();
}

/// Runs shell lines in a mapper, and checks which of them succeed. `folder` gets the job's files.
fn assert_commands(cluster: &Cluster, user: Option<&str>, folder: &Path, rows: &[(String, bool)]) {
    let ordinary = [
        "seq 99999 | sort -S 64K | awk '{ n++ } END { exit n != 99999 }'",
        "echo a > a && ln -s a b && mv a $(mktemp) && cat m.sh > /dev/null",
        "echo a > $mapreduce_task_output_dir/side",
        "python3 -c 'import tempfile; tempfile.TemporaryFile()'",
        "! cat /proc/$PPID/task/*/environ | grep -a PATH",
        "! env | grep ^SYNOD_LOG=",
    ];
    let rows = [rows, &ordinary.map(|line| (line.to_owned(), true))].concat();
    let test = |(line, _): &(String, bool)| format!("({line}) >&2 && echo true || echo false");
    fs::write(folder.join("m.sh"), Vec::from_iter(rows.iter().map(test)).join("\n")).unwrap();
    fs::write(folder.join("in"), "a\n").unwrap();
    let mut job = synod(&["streaming", "-D", "synod.streaming.environment=*", "-files", "m.sh"]);
    job.args(["-input", "in", "-output", "out", "-mapper", "sh m.sh", "-reducer", "NONE"]);
    job.args(["--endpoints", &cluster.endpoints()]).envs(user.map(|user| ("SYNOD_USER", user)));
    let ended = job.current_dir(folder).output().unwrap();
    assert!(ended.status.success(), "{}", String::from_utf8_lossy(&ended.stderr));
    let results = fs::read_to_string(folder.join("out/part-00000")).unwrap();
    assert_eq!(results.lines().count(), rows.len());
    for ((line, succeeds), result) in rows.iter().zip(results.lines()) {
        assert_eq!(result.trim(), succeeds.to_string(), "{line}");
    }
}

/// Each way to use an existing file, with the same expected result.
fn uses_of(file: &Path, succeeds: bool) -> Vec<(String, bool)> {
    assert!(file.is_file(), "{}", file.display());
    let lines = ["cat $f", "echo >> $f", "truncate -s 0 $f", "cp m.sh $f", "mv $f $f.old"];
    lines.map(|line| (format!("f={}; {line}", file.display()), succeeds)).into()
}

#[test]
fn a_confined_command_uses_all_files_except_those_of_nodes() {
    let [folder, settings] = [(); 2].map(|()| tempfile::tempdir().unwrap());
    let (own, config) = (folder.path().join("own"), settings.path().join("synod.toml"));
    fs::write(&own, "a").unwrap();
    fs::write(&config, "job_slots = 1").unwrap();
    let cluster = Cluster::start_with(2, &["--config", config.to_str().unwrap()]);
    cluster.wait_for_leader();
    let mut rows = [uses_of(&own, true), uses_of(&config, false)].concat();
    for node in &cluster.nodes {
        rows.extend(uses_of(&node.data().join("identity.toml"), false));
        rows.extend(uses_of(&first_file(node.data().join("wal")).unwrap(), false));
    }
    assert_commands(&cluster, None, folder.path(), &rows);
}

#[test]
fn a_command_on_an_open_node_creates_files_beside_its_data() {
    let cluster = Cluster::start(1);
    let file = cluster.nodes[0].data().with_file_name("new");
    fs::write(cluster.folder().join("in"), "a\n").unwrap();
    let mut job = synod(&["streaming", "-input", "in", "-output", "out", "-mapper"]);
    job.arg(format!("tee {}", file.display())).args(["--endpoints", &cluster.endpoints()]);
    assert!(job.current_dir(cluster.folder()).output().unwrap().status.success());
    assert!(file.exists());
}

#[test]
fn a_command_on_a_node_with_users_gets_the_listed_directories_or_all() {
    for is_listed in [false, true] {
        let [folder, other] = [(); 2].map(|()| tempfile::tempdir().unwrap());
        let path = folder.path().to_str().unwrap();
        let flags = ["--job-commands", "true", "--job-directories", path];
        let teams = Teams::start(if is_listed { &flags[..] } else { &[] });
        let mut rows = uses_of(&teams.cluster.nodes[0].data().join("identity.toml"), false);
        for (place, succeeds) in [(folder.path(), true), (other.path(), !is_listed)] {
            fs::write(place.join("file"), "a").unwrap();
            rows.extend(uses_of(&place.join("file"), succeeds));
        }
        rows.push((format!("cat /proc/{}/cmdline", std::process::id()), false));
        rows.push((format!("chmod 777 {}", teams.cluster.nodes[0].data().display()), false));
        rows.push((format!("ln -s in {path}/link"), false));
        assert_commands(&teams.cluster, Some("root:pw"), folder.path(), &rows);
    }
}

#[test]
fn only_a_user_with_a_jobs_permissions_changes_its_records() {
    let teams = Teams::start(&[]);
    for user in ["ann", "joe"] {
        teams.run("root", &format!("roles grant {user} readwrite key synod/job --prefix")).unwrap();
    }
    teams.run("root", "roles grant ann readwrite key pay/ --prefix").unwrap();
    teams.run("ann", "put pay/1 x").unwrap();
    teams.run("ann", "run wordcount kv://pay/ --output out").unwrap();
    let list = teams.run("ann", "jobs list").unwrap();
    let id = list.lines().nth(1).unwrap().split_whitespace().next().unwrap();
    teams.web("ann").send("POST", "/v3/lease/grant", r#"{"ID":7,"TTL":3600}"#).is(200);
    teams.run("ann", &format!("put synod/jobs/job/{id}/leased x --lease 7")).unwrap();
    teams.web("joe").send("POST", "/v3/lease/revoke", r#"{"ID":7}"#).is(403);
    teams.web("ann").send("POST", "/v3/lease/revoke", r#"{"ID":7}"#).is(200);
    for line in [
        "put synod/jobs/job/ID/cancel x",
        "put synod/jobs/job/ID/plan/000000 x",
        "put synod/jobs/job/ID/report x",
        "put synod/job-files/ID/000000 x",
        "delete synod/job-files/ID/ --prefix",
        "delete synod/jobs/job/ID/report",
        "delete synod/jobs/job/ID/task/ --prefix",
    ] {
        teams.assert_refused("joe", &line.replace("ID", id), "permission denied");
        teams.run("ann", &line.replace("ID", id)).unwrap();
    }
    for prefix in ["", "s/", "s/job/ID", "s/job/ID/", "s/job/ID/record"] {
        let line = format!("delete synod/job{prefix} --prefix").replace("ID", id);
        teams.assert_refused("joe", &line, "permission denied");
    }
    teams.run("ann", "delete synod/jobs/job/ --prefix").unwrap();
}

#[test]
fn a_team_reads_only_its_own_jobs() {
    let teams = Teams::start(&[]);
    fs::write(teams.cluster.folder().join("in"), "a\n").unwrap();
    let secrets = format!("-D password={SECRET} -cmdenv KEY={SECRET} -mapper cat -reducer NONE");
    teams.run("ann", &format!("streaming {secrets} -input in -output ann-out")).unwrap();
    teams.run("joe", "run wordcount in --output joe-out").unwrap();
    let list = teams.run("ann", "jobs list").unwrap();
    let id = list.split_whitespace().find(|word| word.starts_with("ann--")).unwrap();
    for line in [format!("jobs describe {id} --json"), format!("get synod/jobs/job/{id}/record")] {
        assert!(has_secret(&teams.run("ann", &line).unwrap()), "{line}");
        teams.assert_refused("joe", &line, "permission denied");
    }
    teams.assert_refused("joe", "get synod/jobs/ --prefix", "permission denied");
    for page in [format!("/jobs/{id}"), format!("/jobs/api/v1/jobs/{id}")] {
        teams.web("ann").wait_for(&page, id);
        teams.web("joe").get(&page).is(404);
    }
    for (user, sees) in [("ann", [true, false]), ("joe", [false, true]), ("root", [true, true])] {
        let pages = ["/jobs", "/jobs/api/v1/jobs", "/console/jobs"];
        let pages = pages.map(|page| teams.web(user).get(page).is(200).html);
        for list in pages.into_iter().chain([teams.run(user, "jobs list --json").unwrap()]) {
            assert_eq!(["ann--", "joe--"].map(|team| list.contains(team)), sees, "{user}: {list}");
        }
    }
}

#[test]
fn a_team_changes_only_its_own_jobs() {
    let teams = Teams::start(&[]);
    fs::write(teams.cluster.folder().join("m.sh"), "echo classified >&2; exit 1").unwrap();
    let submit = |user: &str| {
        let mut job = synod(&["streaming", "-files", "m.sh", "-input", "m.sh", "-output", "out"]);
        job.args(["-mapper", "sh m.sh", "--endpoints", &teams.cluster.endpoints()]);
        job.env("SYNOD_USER", user).env("SYNOD_JOB_TEAM", "ann");
        String::from_utf8(job.current_dir(teams.cluster.folder()).output().unwrap().stderr).unwrap()
    };
    assert!(submit("joe:pw").contains("SYNOD_JOB_TEAM"));
    assert!(!submit("ann:pw").contains("permission denied"));
    let list = teams.run("ann", "jobs list").unwrap();
    let id = list.split_whitespace().find(|word| word.starts_with("ann--")).unwrap();
    for user in ["ann", "joe"] {
        let (Ok(logs) | Err(logs)) = teams.run(user, &format!("jobs logs {id}"));
        assert_eq!(logs.contains("classified"), user == "ann", "{logs}");
    }
    for (line, is_for_owner) in [
        ("put synod/jobs/worker/w x", false),
        ("put synod/jobs/coordinator/1 x", false),
        ("put synod/jobs/job/ID/report x", false),
        ("put synod/job-files/0f-1/000000 x", false),
        ("delete synod/jobs/job/ --prefix", false),
        ("jobs retry ID", true),
        ("get synod/job-files/ID/000000", true),
        ("put synod/job-files/ann--new/000000 x", true),
        ("put synod/jobs/job/ID/cancel x", true),
        ("delete synod/jobs/job/ID/ --prefix", true),
    ] {
        let line = line.replace("ID", id);
        teams.assert_refused("joe", &line, "permission denied");
        assert_eq!(teams.run("ann", &line).is_ok(), is_for_owner, "{line}");
    }
    // The prefix `synod/jobs/worker/`.
    let workers = r#"{"key":"c3lub2Qvam9icy93b3JrZXIv","range_end":"c3lub2Qvam9icy93b3JrZXIw"}"#;
    let found = teams.web("joe").send("POST", "/v3/kv/range", workers).is(200);
    let found: serde_json::Value = serde_json::from_str(&found.html).unwrap();
    let lease = format!(r#"{{"ID":{}}}"#, found["kvs"][0]["lease"]);
    teams.web("joe").send("POST", "/v3/lease/revoke", &lease).is(403);
}
