//! Real clients. What each library must be able to do is in its program, in `tests/clients`.

use std::process::Command;

use serde_json::{Value, json};

use super::agent::{eventually, has, start};
use synod_testkit::clients::{libraries, program};
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out};

#[test]
fn go_registers_watches_locks_and_counts_places() {
    let folder = libraries("go");
    let mut go = Command::new(folder.join("bin/go"));
    go.envs([("GOPATH", folder.as_os_str()), ("GOPROXY", "off".as_ref())]);
    go.env("CGO_ENABLED", "0").current_dir(program("consul-go")).args(["run", "."]);
    all_holds("Go", folder.join("pkg/mod/github.com/hashicorp/consul").exists(), go);
}

#[test]
fn node_registers_watches_and_locks() {
    let modules = libraries("node").join("node_modules");
    let mut node = Command::new("node");
    node.env("NODE_PATH", &modules).arg(program("node/consul_client.js"));
    all_holds("Node", modules.join("consul").exists(), node);
}

#[test]
fn python_registers_watches_and_locks() {
    let name = std::env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&name).args(["-c", "import consul"]).output();
    let mut python = Command::new(name);
    python.env("no_proxy", "127.0.0.1").arg(program("python/consul_client.py"));
    all_holds("Python", import.is_ok_and(|import| import.status.success()), python);
}

#[test]
fn prometheus_finds_scrapes_and_forgets_targets_both_ways() {
    // Not the one on the path: Debian 12 builds it without `consul_sd`.
    let prometheus = libraries("prometheus").join("bin/prometheus");
    if !has(prometheus.to_str().unwrap()) || !has("curl") {
        return;
    }
    let ((cluster, [agent]), ports) = (start(), Ports::claim(1));
    let client = cluster.nodes[0].client();
    let port: u16 = client.split_once(':').unwrap().1.parse().unwrap();
    agent.register("app", "a", json!({"Port": port, "Tags": ["m"], "Meta": {"my-team": "red"}}));
    let url = format!("http://{client}/synod/v1/prometheus?tag=m");
    let settings = json!({"global": {"scrape_interval": "1s"}, "scrape_configs": [
        {"job_name": "consul",
            "consul_sd_configs": [{"server": agent.http, "tags": ["m"], "refresh_interval": "1s"}]},
        {"job_name": "http", "http_sd_configs": [{"url": url, "refresh_interval": "1s"}]},
    ]});
    std::fs::write(cluster.folder().join("p.yml"), settings.to_string()).unwrap();
    let mut command = Command::new(prometheus);
    command.current_dir(cluster.folder()).args(["--config.file=p.yml", "--storage.tsdb.path=p"]);
    command.args(["--web.listen-address", &ports.address(0)]);
    let _prometheus = Process::start("prometheus", &mut command, cluster.folder());
    let targets = |job: &str| {
        let url = format!("http://{}/api/v1/targets", ports.address(0));
        let printed = Command::new("curl").args(["--noproxy", "*", &url]).output().ok()?.stdout;
        let printed: Value = serde_json::from_slice(&printed).ok()?;
        let all = printed["data"]["activeTargets"].as_array()?.iter();
        Some(all.filter(|one| one["scrapePool"] == job).cloned().collect::<Value>())
    };
    for (job, prefix) in [("consul", "__meta_consul_service"), ("http", "__meta_synod")] {
        eventually("a scrape", || targets(job).is_some_and(|all| all[0]["health"] == "up"));
        let labels = &targets(job).unwrap()[0]["discoveredLabels"];
        assert_eq!(labels[format!("{prefix}_metadata_my_team")], "red");
    }
    agent.put("agent/service/deregister/a", "");
    for job in ["consul", "http"] {
        eventually("the target to go", || targets(job) == Some(json!([])));
    }
}

fn all_holds(language: &str, has_library: bool, mut program: Command) {
    if !has_library {
        let what = format!("Consul's client for {language} (`.ci/install services`)");
        return leave_out(&what, "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let (cluster, [agent]) = start();
    program.env_remove("CONSUL_HTTP_ADDR").env_remove("CONSUL_HTTP_TOKEN").arg(&agent.http);
    let mut client = Process::start(language, &mut program, cluster.folder());
    let status = client.wait(TIMEOUT);
    assert!(status.success() && client.stdout().contains("all held"), "{language}: {status}");
}
