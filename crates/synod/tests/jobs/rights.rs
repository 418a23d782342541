//! With authentication, a job's map outputs, logs and error messages need the job's permissions.

use std::fs;
use std::io::{BufRead, BufReader};
use std::net::TcpListener;

use serde_json::Value;
use synod_testkit::cluster::{Cluster, wrapped};
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::mount::way_to_mount;
use synod_testkit::process::Process;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, refused, succeed, synod, wait_for};

/// Both ann and joe may submit jobs. Only ann may read `pay/`.
fn start(arguments: &[&str]) -> Option<Cluster> {
    let cluster = Cluster::start_with(1, arguments);
    let etcdctl = Etcdctl::find(&cluster.endpoints())?;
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
    Some(cluster)
}

fn start_worker(cluster: &Cluster, wrapper: &[String]) -> Process {
    let mut command = synod(&["worker", "--stop-with-stdin", "--name", "w", "--slots", "1"]);
    command.args([
        "--endpoints",
        &cluster.endpoints(),
        "--user",
        "ann:a",
        "--data",
        &path(cluster, "w"),
    ]);
    let mut worker = Process::start("w", &mut wrapped(wrapper, command), cluster.folder());
    worker.wait_for_output(|output| output.contains(" ready"));
    worker
}

fn succeeds_as_ann(cluster: &Cluster, job: &[&str]) -> bool {
    let mut command = synod(job);
    command.args(["--endpoints", &cluster.endpoints()]).env("SYNOD_USER", "ann:a");
    Process::start("job", &mut command, cluster.folder()).wait(TIMEOUT).success()
}

fn path(cluster: &Cluster, name: &str) -> String {
    cluster.folder().join(name).to_str().unwrap().to_owned()
}

fn json(web: &WebClient, path: &str) -> Value {
    serde_json::from_str(&web.logged_in("ann:a").get(path).is(200).html).unwrap()
}

/// Joe changes a job's report to name his own address. Returns the token that ann's command sends there.
fn token_at_other_address(cluster: &Cluster, id: &str) -> String {
    let (at, key) = (cluster.endpoints(), format!("synod/jobs/job/{id}/report"));
    let (etcdctl, listener) =
        (Etcdctl::find(&at).unwrap(), TcpListener::bind("127.0.0.1:0").unwrap());
    let report = etcdctl.run(&["--user", "joe:j", "get", "--print-value-only", &key]);
    let mut report: Value = serde_json::from_str(&report).unwrap();
    report["nodes"][0] = "other".into();
    report["failures"][0]["node"] = "other".into();
    report["addresses"][0] = listener.local_addr().unwrap().to_string().into();
    etcdctl.run(&["--user", "joe:j", "put", &key, &report.to_string()]);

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
    // Each of two tasks waits for the other, so both workers get one.
    let [mapper, reducer] = ["maps", "reduces"].map(|name| {
        let folder = path(&cluster, name);
        fs::create_dir(&folder).unwrap();
        let script = format!(
            "cd {folder}; touch $$; until [ $(ls | wc -l) -ge 2 ]; do sleep 0.1; done; cat"
        );
        fs::write(format!("{folder}.sh"), script).unwrap();
        format!("sh {folder}.sh")
    });
    let [first, second, output] = ["first", "second", "out"].map(|name| path(&cluster, name));
    for input in [&first, &second] {
        fs::write(input, "a\nb\nc\nd\ne\nf\n").unwrap();
    }
    let (at, files) =
        (cluster.endpoints(), ["-input", &first, "-input", &second, "-output", &output]);
    let job = ["streaming", "-mapper", &mapper, "-reducer", &reducer, "-numReduceTasks", "2"];
    assert!(succeeds_as_ann(&cluster, &[&job[..], &files].concat()));

    let node = WebClient::at(&at);
    let id = json(&node, "/jobs/api/v1/jobs")["jobs"][0]["id"].as_str().unwrap().to_owned();
    let report = &json(&node, &format!("/jobs/api/v1/jobs/{id}"))["job"]["report"];
    assert_eq!(report["nodes"].as_array().unwrap().len(), 2);
    assert!(report["lost_outputs"] == 0 && report["failed_attempts"] == 0, "{report}");
}
