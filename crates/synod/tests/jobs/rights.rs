//! With authentication, a job's map outputs, logs and error messages need the job's permissions.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;
use std::path::Path;

use serde_json::Value;
use synod::client::Credentials;
use synod_testkit::certificates::Authority;
use synod_testkit::cluster::{Cluster, wrapped};
use synod_testkit::etcd::Etcd;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::load::{remote, runtime};
use synod_testkit::mount::way_to_mount;
use synod_testkit::process::Process;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};
use synod_worker::RemoteAccess;

fn start(arguments: &[&str]) -> Option<Cluster> {
    let cluster = Cluster::start_with(1, arguments);
    enable_auth(&Etcdctl::find(&cluster.endpoints())?);
    Some(cluster)
}

/// Both ann and joe may submit jobs. Only ann may read `pay/`.
fn enable_auth(etcdctl: &Etcdctl) {
    for line in [
        "put pay/1 salary-9000",
        "user add root:r",
        "user add ann:a",
        "user add joe:j",
        "role add jobs",
        "role add pay",
        "role grant-permission jobs readwrite synod/job --prefix",
        "role grant-permission pay read pay/ --prefix",
        "user grant-role root root",
        "user grant-role ann jobs",
        "user grant-role ann pay",
        "user grant-role joe jobs",
        "auth enable",
    ] {
        etcdctl.run(&Vec::from_iter(line.split(' ')));
    }
}

fn start_worker(cluster: &Cluster, wrapper: &[String]) -> Process {
    let ann = ["--endpoints", &cluster.endpoints(), "--user", "ann:a"];
    start_worker_in(cluster.folder(), "w", &ann, wrapper).0
}

fn start_worker_in(
    folder: &Path,
    name: &str,
    access: &[&str],
    wrapper: &[String],
) -> (Process, WebClient) {
    let mut command = synod(&["worker", "--stop-with-stdin", "--name", name, "--slots", "1"]);
    command.args(access).arg("--data").arg(folder.join(name));
    let mut worker = Process::start(name, &mut wrapped(wrapper, command), folder);
    worker.wait_for_output(|output| output.contains(" ready") && output.ends_with('\n'));
    let web = WebClient::at(worker.stdout().split_whitespace().last().unwrap());
    (worker, web)
}

fn succeeds_as_ann(cluster: &Cluster, job: &[&str]) -> bool {
    succeeds(cluster.folder(), job, &["--endpoints", &cluster.endpoints(), "--user", "ann:a"])
}

/// `synod streaming` takes the flags in `access` only as environment variables.
fn succeeds(folder: &Path, job: &[&str], access: &[&str]) -> bool {
    let mut command = synod(job);
    let (endpoints, flags) = access.split_at(2);
    for flag in flags.chunks(2) {
        command.env(flag[0].replace("--", "SYNOD_").to_uppercase(), flag[1]);
    }
    Process::start("job", command.args(endpoints), folder).wait(TIMEOUT).success()
}

fn newest_job(access: &[&str]) -> String {
    let list = succeed(&[&["jobs", "list"], access].concat());
    list.lines().nth(1).unwrap().split_whitespace().next().unwrap().to_owned()
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.folder().join(name).to_str().unwrap().to_owned()
}

fn json(web: &WebClient, path: &str) -> Value {
    serde_json::from_str(&web.logged_in("ann:a").get(path).is(200).html).unwrap()
}

/// Changes a job's report to name another address. Returns the token that ann's command sends there.
fn token_at_other_address(cluster: &Cluster, id: &str) -> String {
    let (at, key) = (cluster.endpoints(), format!("synod/jobs/job/{id}/report"));
    let (etcdctl, listener) =
        (Etcdctl::find(&at).unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let report = etcdctl.run(&["--user", "joe:j", "get", "--print-value-only", &key]);
    let mut report: Value = serde_json::from_str(&report).unwrap();
    report["nodes"][0] = "other".into();
    report["failures"][0]["node"] = "other".into();
    report["addresses"][0] = listener.local_addr().unwrap().to_string().into();
    etcdctl.run(&["--user", "root:r", "put", &key, &report.to_string()]);

    let mut command = synod(&["jobs", "logs", id, "--endpoints", &at, "--user", "ann:a"]);
    let _logs = Process::start("logs", &mut command, cluster.folder());
    listener.set_nonblocking(true).unwrap();
    let (stream, _) = wait_for("the request", TIMEOUT, || listener.accept().ok());
    stream.set_nonblocking(false).unwrap();
    let mut lines = BufReader::new(stream).lines();
    lines
        .find_map(|line| Some(line.unwrap().strip_prefix("synod-job-token: ")?.to_owned()))
        .unwrap()
}

#[test]
fn nodes_and_workers_show_a_jobs_data_only_with_its_permissions() {
    for node_runs_jobs in [true, false] {
        let Some(cluster) = start(&["--jobs", &node_runs_jobs.to_string()]) else { return };
        let _worker = (!node_runs_jobs).then(|| start_worker(&cluster, &[]));
        let (at, output) = (cluster.endpoints(), path(&cluster, "out"));
        let [ann, joe] = ["ann:a", "joe:j"].map(|user| ["--endpoints", &at, "--user", user]);
        let job = [
            "streaming",
            "-input",
            "kv://pay/",
            "-output",
            &output,
            "-mapper",
            "sh -c \"cat >&2; exit 1\"",
        ];
        assert!(!succeeds_as_ann(&cluster, &job));

        let (node, list) = (WebClient::at(&at), "/jobs/api/v1/jobs");
        node.logged_in("ann:a").wait_for(list, "see `synod jobs logs");
        let id = json(&node, list)["jobs"][0]["id"].as_str().unwrap().to_owned();
        let detail = format!("{list}/{id}");
        let worker =
            WebClient::at(json(&node, &detail)["job"]["report"]["addresses"][0].as_str().unwrap());
        let page = format!("/jobs/{id}");
        for (web, page) in
            [(&worker, list), (&worker, &detail), (&worker, &page), (&node, "/console/jobs")]
        {
            web.get(page).is(401);
            web.logged_in("ann:a").wait_for(page, "see `synod jobs logs");
            web.logged_in("joe:j").get(page).is(200).assert_lacks("see `synod jobs logs");
        }
        let get = ["--user", "joe:j", "get", "--prefix", "synod/jobs/"];
        let records = Etcdctl::find(&at).unwrap().run(&get);
        assert!(
            records.contains("see `synod jobs logs") && !records.contains("salary"),
            "{records}"
        );
        for (file, status) in [("log/m000000/0", 200), ("map/m000000/0?partitions=0-0", 404)] {
            let file = format!("/jobs/v1/{id}/{file}");
            worker.get(&file).is(401);
            worker.with("Synod-Job-Token", "00").get(&file).is(401);
            worker.logged_in("ann:wrong").get(&file).is(401);
            worker.logged_in("joe:j").get(&file).is(403);
            worker.logged_in("ann:a").get(&file).is(status);
        }
        let logs = ["jobs", "logs", &id];
        assert!(succeed(&[&logs[..], &ann].concat()).contains("salary"));
        assert!(refused(&[&logs[..], &joe].concat(), 1).contains("permission denied"));
        let token = token_at_other_address(&cluster, &id);
        worker.with("Synod-Job-Token", &token).get(&format!("/jobs/v1/{id}/log/m000000/0")).is(401);

        let data =
            if node_runs_jobs { cluster.nodes[0].data() } else { cluster.folder().join("w") };
        let log = format!("{}/jobs/{id}/logs/m000000-0.log", data.display());
        let copy = ["run", "wordcount", &log, "--output", &output];
        assert!(refused(&[&copy[..], &joe].concat(), 1).contains("data directory"));
    }
}

#[test]
fn a_node_and_a_worker_fetch_each_others_map_outputs() {
    let Some(cluster) = start(&["--job-slots", "1"]) else { return };
    // In its own mount namespace, the worker counts as another machine.
    let Some((flags, _)) = way_to_mount(&path(&cluster, "")) else { return };
    let _worker = start_worker(&cluster, &["unshare".into(), flags.concat()]);
    assert_two_workers_shuffle(
        cluster.folder(),
        &["--endpoints", &cluster.endpoints(), "--user", "ann:a"],
    );
}

fn assert_two_workers_shuffle(folder: &Path, access: &[&str]) {
    let path = |name: &str| folder.join(name).to_str().unwrap().to_owned();
    // Each of two tasks waits for the other, so both workers get one.
    let [mapper, reducer] = ["maps", "reduces"].map(|name| {
        let folder = path(name);
        fs::create_dir(&folder).unwrap();
        let script = format!(
            "cd {folder}; touch $$; until [ $(ls | wc -l) -ge 2 ]; do sleep 0.1; done; echo met >&2; cat"
        );
        fs::write(format!("{folder}.sh"), script).unwrap();
        format!("sh {folder}.sh")
    });
    let [first, second, output] = ["first", "second", "out"].map(path);
    for input in [&first, &second] {
        fs::write(input, "a\nb\nc\nd\ne\nf\n").unwrap();
    }
    let files = ["-input", &first, "-input", &second, "-output", &output];
    let job = ["streaming", "-mapper", &mapper, "-reducer", &reducer, "-numReduceTasks", "2"];
    assert!(succeeds(folder, &[&job[..], &files].concat(), access));

    let id = newest_job(access);
    assert!(succeed(&[&["jobs", "logs", &id], access].concat()).contains("met\n"));
    let shown = succeed(&[&["jobs", "show", &id, "--json"], access].concat());
    let report = &serde_json::from_str::<Value>(&shown).unwrap()["report"];
    assert_eq!(report["nodes"].as_array().unwrap().len(), 2);
    assert!(report["lost_outputs"] == 0 && report["failed_attempts"] == 0, "{report}");
}

#[test]
fn workers_on_etcd_fetch_map_outputs_with_passwords_or_certificates() {
    for uses_certificates in [false, true] {
        let temporary = tempfile::tempdir().unwrap();
        let folder = temporary.path();
        let Some(mut etcd) = Etcd::start(folder) else { return };
        let at = etcd.endpoint();
        let Some(etcdctl) = Etcdctl::find(&at) else { return };
        let Some((flags, _)) = way_to_mount(folder.to_str().unwrap()) else { return };
        enable_auth(&etcdctl);
        let authority = Authority::new("ca", folder);
        let ann = authority.sign("ann", &["127.0.0.1"]);
        let mut access = vec!["--endpoints", &at];
        if uses_certificates {
            etcd.restart_with_tls(&authority);
            access.extend([
                "--cacert",
                &authority.file,
                "--cert",
                &ann.certificate,
                "--key",
                &ann.key,
            ]);
        } else {
            access.extend(["--user", "ann:a"]);
        }
        let _first = start_worker_in(folder, "w1", &access, &[]);
        let _second = start_worker_in(folder, "w2", &access, &["unshare".into(), flags.concat()]);
        assert_two_workers_shuffle(folder, &access);
    }
}

/// Runs a job whose mapper logs a salary and fails. Returns its ID.
fn fail_job(folder: &Path, access: &[&str]) -> String {
    let [input, output] = ["in", "out"].map(|name| folder.join(name).display().to_string());
    fs::write(&input, "salary-9000\n").unwrap();
    let mapper = "sh -c \"cat >&2; exit 1\"";
    let job = ["streaming", "-input", &input, "-output", &output, "-mapper", mapper];
    assert!(!succeeds(folder, &job, access));
    newest_job(access)
}

#[test]
fn a_worker_on_etcd_shows_a_jobs_data_only_to_users_who_may_submit_jobs() {
    let temporary = tempfile::tempdir().unwrap();
    let folder = temporary.path();
    let Some(etcd) = Etcd::start(folder) else { return };
    let at = etcd.endpoint();
    let Some(etcdctl) = Etcdctl::find(&at) else { return };
    for line in [
        "user add out:o",
        "user add rita:r",
        "role add read",
        "role grant-permission read read synod/jobs/ --prefix",
        "user grant-role rita read",
    ] {
        etcdctl.run(&Vec::from_iter(line.split(' ')));
    }
    let [ann, rita] = ["ann:a", "rita:r"].map(|user| ["--endpoints", &at, "--user", user]);
    let (_worker, web) = start_worker_in(folder, "w", &ann, &[]);
    let id = fail_job(folder, &ann);
    let [log, map] = ["log/m000000/0", "map/m000000/0?partitions=0-0"]
        .map(|file| format!("/jobs/v1/{id}/{file}"));
    web.get(&log).is(200).assert_contains("salary");

    enable_auth(&etcdctl);
    wait_for("the worker to refuse", TIMEOUT, || (web.get(&log).status == 401).then_some(()));
    web.get("/health").is(200);
    for page in ["/jobs/api/v1/jobs".to_owned(), format!("/jobs/{id}")] {
        web.get(&page).is(401);
        web.logged_in("out:o").get(&page).is(403);
        web.logged_in("ann:a").wait_for(&page, "salary");
        web.logged_in("rita:r").get(&page).is(200).assert_lacks("salary");
    }
    for (file, status) in [(&log, 200), (&map, 404)] {
        web.get(file).is(401);
        web.with("Synod-Job-Token", "00.00").get(file).is(401);
        web.logged_in("ann:wrong").get(file).is(401);
        web.logged_in("rita:r").get(file).is(403);
        web.logged_in("ann:a").get(file).is(status);
    }
    let logs = ["jobs", "logs", &id];
    assert!(succeed(&[&logs[..], &ann].concat()).contains("salary"));
    assert!(refused(&[&logs[..], &rita].concat(), 1).contains("permission denied"));

    let new_token = || {
        runtime().block_on(async {
            let ann = Credentials { user: "ann".into(), password: "a".into() };
            let tokens = RemoteAccess::new(remote(std::slice::from_ref(&at)).with_credentials(ann));
            tokens.token(&id.parse().unwrap(), &web.address).await.unwrap()
        })
    };
    let unregistered = new_token();
    etcdctl.run(&["--user", "ann:a", "del", "--prefix", "synod/jobs/signer/"]);
    web.with("Synod-Job-Token", &unregistered).get(&log).is(401);
    web.with("Synod-Job-Token", &new_token()).get(&log).is(200);
}

#[test]
fn a_worker_without_a_user_stops_serving_when_authentication_is_enabled() {
    let cluster = Cluster::start_with(1, &["--jobs", "false"]);
    let access = ["--endpoints", &cluster.endpoints()];
    let Some(etcdctl) = Etcdctl::find(&cluster.endpoints()) else { return };
    let (_worker, web) = start_worker_in(cluster.folder(), "w", &access, &[]);
    let log = format!("/jobs/v1/{}/log/m000000/0", fail_job(cluster.folder(), &access));
    web.get(&log).is(200);
    enable_auth(&etcdctl);
    wait_for("the worker to refuse", TIMEOUT, || (web.get(&log).status != 200).then_some(()));
    for path in [log.as_str(), "/jobs"] {
        web.get(path).is(503).assert_contains("rejects this process's user");
    }
}

#[test]
fn a_coordinator_without_a_jobs_permissions_leaves_it_to_another_worker() {
    let Some(cluster) = start(&["--jobs", "false"]) else { return };
    let joe = ["--endpoints", &cluster.endpoints(), "--user", "joe:j"];
    let _first = start_worker_in(cluster.folder(), "joe", &joe, &[]);
    let [input, first, second] = ["in", "first", "second"].map(|name| path(&cluster, name));
    fs::write(&input, "a\n").unwrap();
    // This job makes joe's worker the coordinator.
    assert!(succeeds_as_ann(&cluster, &["run", "wordcount", &input, "--output", &first]));
    let _second = start_worker(&cluster, &[]);
    assert!(succeeds_as_ann(&cluster, &["run", "wordcount", "kv://pay/", "--output", &second]));
}
