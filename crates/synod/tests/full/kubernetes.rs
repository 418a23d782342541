//! A real kube-apiserver that stores its objects in a three-node cluster, and keeps them and its
//! watches when the leader is killed. `.ci/install etcd` installs kube-apiserver; `curl` is its client.

use std::fs;
use std::process::{Command, Stdio};
use std::time::Duration;

use serde_json::{Value, json};
use synod_testkit::certificates::Authority;
use synod_testkit::clients::libraries;
use synod_testkit::cluster::Cluster;
use synod_testkit::etcd::Etcd;
use synod_testkit::port::Ports;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, succeed, synod, wait_for};

/// The default: lists and watches come from a cache, which relies on Synod's progress notifications.
#[test]
fn kube_apiserver_survives_a_failover_with_its_watch_cache() {
    survives_a_failover("--watch-cache=true");
}

/// Every page of a list is then a range request to Synod, and every watch is a watch on Synod.
#[test]
fn kube_apiserver_survives_a_failover_without_its_watch_cache() {
    survives_a_failover("--watch-cache=false");
}

#[test]
fn kube_apiserver_moves_from_etcd_with_its_objects_and_resource_versions() {
    let cluster = Cluster::start(3);
    let Some(etcd) = Etcd::start(cluster.folder()) else { return };
    let mut api = ApiServer::start(&cluster, &[etcd.endpoint()], "--watch-cache=false");
    api.wait_ready();
    api.expect(201, "POST", "/api/v1/namespaces", &json!({"metadata": {"name": "test"}}));
    let a = api.create("a");

    let (url, endpoints) = (format!("etcd://{}", etcd.endpoint()), cluster.endpoints());
    let step = |name| vec!["move", name, &url, "--endpoints", &endpoints];
    let follower = Process::start("follow", &mut synod(&step("follow")), cluster.folder());
    wait_for("the first copy", TIMEOUT, || follower.stderr().contains("following").then_some(()));
    let b = api.create("b");
    let lists = [
        CONFIG_MAPS,
        "/api/v1/namespaces",
        "/api/v1/services",
        "/apis/rbac.authorization.k8s.io/v1/clusterroles",
    ];
    // It compares every stored object, with its revisions.
    succeed(&[step("finish"), vec!["--stop-writes", "--max-pause=10s"]].concat());
    let objects = lists.map(|path| api.get(path)["items"].take());
    drop((api, etcd));

    let mut api = ApiServer::start(&cluster, &cluster.clients(), "--watch-cache=false");
    api.wait_ready();
    assert_eq!(lists.map(|path| api.get(path)["items"].take()), objects);
    let mut watch = api.watch(&cluster, &a);
    api.expect(200, "PUT", &path_of("b"), &with_value(&b, "moved"));
    assert_events(&mut watch, &["ADDED b", "MODIFIED b"]);
}

fn survives_a_failover(watch_cache: &str) {
    let mut cluster = Cluster::start(3);
    let mut api = ApiServer::start(&cluster, &cluster.clients(), watch_cache);
    api.wait_ready();
    api.expect(201, "POST", "/api/v1/namespaces", &json!({"metadata": {"name": "test"}}));

    let [a, _, _, _, e] = ["a", "b", "c", "d", "e"].map(|name| api.create(name));
    assert_eq!(api.get(&path_of("a")), a);
    let key = "/registry/configmaps/test/a";
    let stored = succeed(&["get", key, "--endpoints", &cluster.endpoints()]);
    assert!(stored.contains(a["metadata"]["uid"].as_str().unwrap()), "{stored}");
    let mut watch = api.watch(&cluster, &e);

    // All pages come from the revision of the first, so they do not include `f`.
    let first_page = api.get(&format!("{CONFIG_MAPS}?limit=2"));
    api.create("f");
    assert_eq!(api.pages_from(first_page), ["a b", "c d", "e"]);

    let updated = api.expect(200, "PUT", &path_of("a"), &with_value(&a, "updated"));
    let conflict = api.expect(409, "PUT", &path_of("a"), &with_value(&a, "stale"));
    assert_eq!(conflict["reason"], "Conflict");
    api.expect(200, "DELETE", &path_of("b"), &Value::Null);
    api.expect(404, "GET", &path_of("b"), &Value::Null);
    let mut events = vec!["ADDED f", "MODIFIED a", "DELETED b"];
    assert_events(&mut watch, &events);

    let objects = api.get(CONFIG_MAPS)["items"].take();
    let leader = cluster.wait_for_leader();
    cluster.nodes[leader].kill();
    assert_ne!(cluster.wait_for_leader(), leader);
    let list = wait_for("a list after the failover", TIMEOUT, || {
        api.request("GET", CONFIG_MAPS, &Value::Null).filter(|(status, _)| *status == 200)
    });
    assert_eq!(list.1["items"], objects);

    api.expect(200, "PUT", &path_of("a"), &with_value(&updated, "after the failover"));
    api.create("g");
    api.expect(200, "DELETE", &path_of("c"), &Value::Null);
    events.extend(["MODIFIED a", "ADDED g", "DELETED c"]);
    assert_events(&mut watch, &events);
    api.wait_ready();
}

/// A running kube-apiserver.
struct ApiServer {
    process: Process,
    port: Ports,
    ca_file: String,
}

impl ApiServer {
    fn start(cluster: &Cluster, store: &[String], watch_cache: &str) -> ApiServer {
        let program = libraries("kubernetes").join("bin/kube-apiserver");
        assert!(program.is_file(), "{} is missing: run `.ci/install etcd`", program.display());
        let ca = Authority::new("ca", cluster.folder());
        let serving = ca.sign("kube-apiserver", &["127.0.0.1"]);
        let tokens = cluster.folder().join("tokens.csv");
        fs::write(&tokens, format!("{TOKEN},admin,1,system:masters\n")).unwrap();
        let endpoints: Vec<String> =
            store.iter().map(|client| format!("http://{client}")).collect();
        let port = Ports::claim(1);

        let mut command = Command::new(program);
        // No proxy settings: all traffic stays on the loopback interface.
        command.env_clear().current_dir(cluster.folder());
        command.args(["--etcd-servers", &endpoints.join(","), watch_cache]);
        command.args(["--bind-address=127.0.0.1", "--secure-port", &port.number(0).to_string()]);
        // The endpoint reconciler rejects a loopback address.
        command.args(["--advertise-address=127.0.0.1", "--endpoint-reconciler-type=none"]);
        command.args(["--tls-cert-file", &serving.certificate]);
        command.args(["--tls-private-key-file", &serving.key]);
        command.args(["--service-account-key-file", &serving.certificate]);
        command.args(["--service-account-signing-key-file", &serving.key]);
        command.args(["--service-account-issuer", &format!("https://{}", port.address(0))]);
        command.args(["--service-cluster-ip-range=127.1.0.0/24", "--authorization-mode=RBAC"]);
        // JSON in place of protobuf lets the test read what is stored.
        command.arg("--storage-media-type=application/json").arg("--token-auth-file").arg(tokens);
        let process = Process::start("kube-apiserver", &mut command, cluster.folder());
        ApiServer { process, port, ca_file: ca.file }
    }

    /// Waits for `/readyz`, which includes kube-apiserver's own checks of its store.
    fn wait_ready(&mut self) {
        wait_for("kube-apiserver to be ready", 3 * TIMEOUT, || {
            assert!(self.process.is_running(), "kube-apiserver exited");
            let response = self.request("GET", "/readyz", &Value::Null);
            let ready = response.filter(|(status, _)| *status == 200);
            if ready.is_none() {
                // Each attempt starts a process, which competes with kube-apiserver for the CPU.
                std::thread::sleep(Duration::from_millis(200));
            }
            ready
        });
    }

    fn create(&self, name: &str) -> Value {
        let object = json!({"metadata": {"name": name}, "data": {"value": "created"}});
        self.expect(201, "POST", CONFIG_MAPS, &object)
    }

    fn get(&self, path: &str) -> Value {
        self.expect(200, "GET", path, &Value::Null)
    }

    /// The names on this page and on each following one.
    fn pages_from(&self, mut page: Value) -> Vec<String> {
        let mut pages = Vec::new();
        loop {
            let names: Vec<&str> = page["items"].as_array().unwrap().iter().map(name_of).collect();
            pages.push(names.join(" "));
            let Some(token) = page["metadata"]["continue"].as_str() else { return pages };
            page = self.get(&format!("{CONFIG_MAPS}?limit=2&continue={token}"));
        }
    }

    /// Watches the changes made after `object` was written. `curl` never reconnects.
    fn watch(&self, cluster: &Cluster, object: &Value) -> Process {
        let version = object["metadata"]["resourceVersion"].as_str().unwrap();
        let mut curl = self.curl(&format!("{CONFIG_MAPS}?watch=true&resourceVersion={version}"));
        Process::start("watch", curl.arg("--no-buffer"), cluster.folder())
    }

    /// The body of a response that must have this status.
    fn expect(&self, status: u16, method: &str, path: &str, body: &Value) -> Value {
        let response = self.request(method, path, body);
        let (actual, body) = response.unwrap_or_else(|| panic!("{method} {path}: no response"));
        assert_eq!(actual, status, "{method} {path}: {body}");
        body
    }

    /// The status and body of the response, if there is one.
    fn request(&self, method: &str, path: &str, body: &Value) -> Option<(u16, Value)> {
        let mut curl = self.curl(path);
        curl.args(["--request", method, "--max-time", "30", "--write-out", "\n%{http_code}"]);
        if !body.is_null() {
            curl.args(["--header", "Content-Type: application/json", "--data", &body.to_string()]);
        }
        let output = curl.stdin(Stdio::null()).output().expect("curl is installed");
        let stdout = String::from_utf8(output.stdout).unwrap();
        let (body, status) = stdout.rsplit_once('\n').filter(|_| output.status.success())?;
        Some((status.parse().unwrap(), serde_json::from_str(body).unwrap_or_else(|_| body.into())))
    }

    fn curl(&self, path: &str) -> Command {
        let mut curl = Command::new("curl");
        curl.args(["--disable", "--silent", "--noproxy", "*", "--cacert", &self.ca_file]);
        // Without this, kube-apiserver spreads JSON over several lines for curl.
        curl.args(["--user-agent", "synod-test", "--oauth2-bearer", TOKEN]);
        curl.arg(format!("https://{}{path}", self.port.address(0)));
        curl
    }
}

/// Asserts that the watch has delivered exactly these events, in order.
fn assert_events(watch: &mut Process, expected: &[&str]) {
    let output = watch.wait_for_output(|output| output.matches('\n').count() >= expected.len());
    let describe = |line: &str| {
        let event: Value = serde_json::from_str(line).unwrap();
        format!("{} {}", event["type"].as_str().unwrap(), name_of(&event["object"]))
    };
    assert_eq!(output.lines().map(describe).collect::<Vec<_>>(), expected, "{output}");
}

fn path_of(name: &str) -> String {
    format!("{CONFIG_MAPS}/{name}")
}

fn name_of(object: &Value) -> &str {
    object["metadata"]["name"].as_str().unwrap_or_default()
}

/// A changed copy, with the `resourceVersion` of the original.
fn with_value(object: &Value, value: &str) -> Value {
    let mut object = object.clone();
    object["data"]["value"] = value.into();
    object
}

const CONFIG_MAPS: &str = "/api/v1/namespaces/test/configmaps";
const TOKEN: &str = "test-token";
