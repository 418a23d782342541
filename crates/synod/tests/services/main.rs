//! Services: the registry over each kind of store, its commands, the channel, xDS, and restarts under load.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

#[path = "../support/mod.rs"]
mod support;

mod channel;
mod commands;
mod registry;
mod restarts;
mod xds;

use std::path::{Path, PathBuf};
use std::process::Command;

use support::cluster::Cluster;
use support::process::Process;
use support::{PATIENCE, leave_out};
use synod::client::{Remote, RemoteOptions};

fn remote(cluster: &Cluster) -> Remote {
    Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap()
}

async fn in_time<T>(what: &str, future: impl Future<Output = T>) -> T {
    tokio::time::timeout(PATIENCE, future).await.expect(what)
}

/// The example, from beside the binary under test. `cargo test` builds it unless told to build one test only.
fn greeting(cluster: &Cluster, words: &[&str]) -> Process {
    let mut command = Command::new(support::binary().with_file_name("examples").join("greeting"));
    command.args(words).env("SYNOD_ENDPOINTS", cluster.endpoints());
    Process::start("greeting", &mut command, cluster.folder())
}

/// An instance of it that serves, and its id.
fn instance(cluster: &Cluster, address: &str) -> (Process, String) {
    let mut process = greeting(cluster, &["serve", address]);
    let said = process.wait_for_output(|said| said.ends_with('\n'));
    (process, said.split(' ').next().unwrap().to_owned())
}

fn program(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("tests/clients").join(path)
}

/// The client of grpc-go, built in this folder.
fn go_client(folder: &Path) -> Option<Command> {
    let go = Path::new(env!("CARGO_TARGET_TMPDIR")).with_file_name("clients").join("go");
    if !go.join("pkg/mod/github.com/envoyproxy").exists() {
        leave_out("grpc-go over xDS (`.ci/run packages clients`)", "SYNOD_TEST_REQUIRE_CLIENTS");
        return None;
    }
    let (mut build, built) = (Command::new(go.join("bin/go")), folder.join("xds-go"));
    build.env("GOPATH", go).envs([("GOPROXY", "off"), ("CGO_ENABLED", "0")]);
    build.current_dir(program("xds-go")).args(["build", "-buildvcs=false", "-o"]).arg(&built);
    assert!(build.status().unwrap().success());
    Some(Command::new(built))
}
