//! Clients of etcd for programs in Go, Java, Node and Python: over TLS, as a user that may touch its own
//! keys alone. What each of them must be able to do is in its program, in `clients/`.
//!
//! Their libraries lie in the target folder, where `.ci/install etcd` puts them. Without them a test
//! says so and passes, unless SYNOD_TEST_REQUIRE_CLIENTS=1 (as in `.ci/run`).

use std::process::{Command, Stdio};

use synod_testkit::certificates::Authority;
use synod_testkit::clients::{libraries, program};
use synod_testkit::cluster::Node;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, leave_out};
use tempfile::TempDir;

#[test]
fn go_clients_lock_elect_and_move_amounts() {
    let folder = libraries("go");
    let mut go = Command::new(folder.join("bin/go"));
    go.envs([("GOPATH", folder.as_os_str()), ("GOPROXY", "off".as_ref())]);
    go.env("CGO_ENABLED", "0").current_dir(program("go")).args(["run", "."]);
    all_holds("Go", folder.join("pkg/mod/go.etcd.io").exists(), go);
}

#[test]
fn java_clients_lock() {
    let folder = libraries("java");
    let mut java = Command::new("java");
    java.args(["-XX:TieredStopAtLevel=1", "-XX:+UseSerialGC"]);
    java.arg("-cp").arg(folder.join("*")).arg(program("java/Client.java"));
    all_holds("Java", folder.join("filled-by").exists(), java);
}

#[test]
fn node_clients_lock() {
    let modules = libraries("node").join("node_modules");
    let mut node = Command::new("node");
    node.env("NODE_PATH", &modules).arg(program("node/client.js"));
    all_holds("Node", modules.join("etcd3").exists(), node);
}

#[test]
fn python_clients_lock() {
    let name = std::env::var("SYNOD_TEST_PYTHON").unwrap_or_else(|_| "python3".to_owned());
    let import = Command::new(&name).args(["-c", "import pyetcd"]).stderr(Stdio::null()).status();
    let mut python = Command::new(name);
    python.arg(program("python/client.py"));
    all_holds("Python", import.is_ok_and(|status| status.success()), python);
}

/// Starts a server with the user that the programs are, and runs one of them.
fn all_holds(language: &str, has_library: bool, mut program: Command) {
    let mut tool = Command::new(program.get_program());
    let tool = tool.arg("--version").stdout(Stdio::null()).stderr(Stdio::null()).status();
    if tool.is_err() || !has_library {
        let what = format!("etcd's client for {language} (`.ci/install etcd`)");
        return leave_out(&what, "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let folder = TempDir::new().unwrap();
    let authority = Authority::new("authority", folder.path());
    let server = authority.sign("server", &["127.0.0.1", "localhost"]);
    let mut node = Node::new("n1", folder.path());
    node.arguments =
        ["--cert", &server.certificate, "--key", &server.key].map(str::to_owned).to_vec();
    node.start();
    node.wait_ready();
    let Some(etcdctl) = Etcdctl::find(&format!("https://{}", node.client())) else { return };
    for change in [
        &["user", "add", "root:r"][..],
        &["user", "grant-role", "root", "root"],
        &["role", "add", "cook"],
        &["role", "grant-permission", "cook", "readwrite", "soup/", "--prefix"],
        &["user", "add", "ann:secret"],
        &["user", "grant-role", "ann", "cook"],
        &["auth", "enable"],
    ] {
        etcdctl.run(&[&["--cacert", &authority.file], change].concat());
    }
    program.args([&node.client(), &authority.file]);
    let mut client = Process::start(language, &mut program, folder.path());
    let status = client.wait(TIMEOUT);
    // A program of Node that waits for what cannot come any more ends well.
    assert!(status.success() && client.stdout().contains("all held"), "{language}: {status}");
}
