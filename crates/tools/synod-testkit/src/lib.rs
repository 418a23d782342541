//! What the tests of the real binary share: processes that never outlive their test, ports that no
//! two tests use at once, a cluster, `etcdctl`, and waiting with a bound.
//!
//! Nothing here sleeps for a fixed time. It polls for a condition, and fails the test with a message after a
//! timeout.

#![allow(clippy::unwrap_used, reason = "a panic is how a test fails")]

pub mod apache_kafka;
pub mod certificates;
pub mod clients;
pub mod cluster;
pub mod configuration;
pub mod etcd;
pub mod etcdctl;
pub mod greeting;
pub mod http;
pub mod kafka;
pub mod kafka_connection;
pub mod load;
pub mod mount;
pub mod parts;
pub mod permissions;
pub mod port;
pub mod process;
pub mod proxy;
pub mod pty;
pub mod redis;
pub mod redis_large;
pub mod s3;
pub mod s3_port;
pub mod shell;
pub mod slow_disk;
pub mod text;
pub mod tls_tunnel;
pub mod unpack;
pub mod web_client;

use std::path::{Path, PathBuf};
use std::process::{Command, Stdio};
use std::time::{Duration, Instant};

/// The binary under test: SYNOD_BIN (a release build, say), or the one cargo built for this test.
pub fn binary() -> PathBuf {
    std::env::var_os("SYNOD_BIN").map_or_else(|| profile_dir().join("synod"), PathBuf::from)
}

/// An example program: from beside the binary under test if it is there, or else from this build.
/// `cargo test` builds the examples, unless `--test` selects one test binary.
pub fn example(name: &str) -> PathBuf {
    let beside = binary().with_file_name("examples").join(name);
    let path = if beside.is_file() { beside } else { profile_dir().join("examples").join(name) };
    assert!(path.is_file(), "{} is missing: run `cargo build --examples`", path.display());
    path
}

/// Cargo's target directory.
pub fn target_dir() -> PathBuf {
    profile_dir().parent().expect("a profile has a target directory").to_owned()
}

/// `target/debug`, for a test binary in `target/debug/build/PACKAGE/HASH/out`.
fn profile_dir() -> PathBuf {
    let test = std::env::current_exe().expect("the test binary has a path");
    let profile = test.ancestors().find(|directory| directory.join(".cargo-lock").exists());
    profile.expect("cargo puts tests below the directory of their profile").to_owned()
}

/// A file or directory under `crates/synod/tests`.
pub fn fixture(path: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join("../../synod/tests").join(path)
}

/// The name of the calling test, as `--exact` wants it.
pub fn test_name() -> String {
    std::thread::current().name().expect("the harness names a thread after its test").to_owned()
}

/// Runs the calling test again in a process of its own, as the last arguments of `wrapper`.
pub fn run_again(wrapper: &mut Command) {
    let test_binary = std::env::current_exe().expect("the test binary has a path");
    let output = wrapper.arg(test_binary).args(["--exact", &test_name()]).output().unwrap();
    let stdout = String::from_utf8_lossy(&output.stdout);
    let passed = output.status.success() && stdout.contains(" 1 passed");
    assert!(passed, "{stdout}{}", String::from_utf8_lossy(&output.stderr));
}

/// For a test that measures its own process: true in a process that runs no other test. Otherwise it runs the
/// calling test in such a process, and returns false.
pub fn is_alone_in_process() -> bool {
    const ALONE: &str = "SYNOD_TEST_ALONE";
    let is_alone = std::env::var_os(ALONE).is_some();
    if !is_alone {
        run_again(Command::new("env").env(ALONE, "1"));
    }
    is_alone
}

/// The binary with these arguments, without the caller's settings.
pub fn synod(arguments: &[&str]) -> Command {
    let mut command = Command::new(binary());
    command.args(arguments).env_remove("SYNOD_ENDPOINTS").env_remove("SYNOD_LOG");
    command
}

/// Runs a command of the binary that must succeed; its standard output.
pub fn succeed(arguments: &[&str]) -> String {
    let output = synod(arguments).stdin(Stdio::null()).output().expect("the binary can be run");
    let stderr = String::from_utf8_lossy(&output.stderr);
    assert!(output.status.success(), "synod {arguments:?}: {}: {stderr}", output.status);
    String::from_utf8(output.stdout).expect("the output is text")
}

/// Runs a command of the binary that must fail with this exit code and one line; the line.
pub fn refused(arguments: &[&str], code: i32) -> String {
    let output = synod(arguments).stdin(Stdio::null()).output().expect("the binary can be run");
    let stderr = String::from_utf8(output.stderr).expect("errors are text");
    assert_eq!(output.status.code(), Some(code), "synod {arguments:?}: {stderr}");
    assert_eq!(stderr.lines().count(), 1, "synod {arguments:?}: {stderr}");
    assert!(stderr.starts_with("synod: "), "synod {arguments:?}: {stderr}");
    stderr
}

/// Polls `look` until it returns a value; fails the test after `timeout`.
pub fn wait_for<T>(what: &str, timeout: Duration, mut look: impl FnMut() -> Option<T>) -> T {
    let started = Instant::now();
    loop {
        let looked_at = Instant::now();
        if let Some(found) = look() {
            return found;
        }
        assert!(started.elapsed() < timeout, "waited {timeout:?} in vain for {what}");
        // A costly look, such as a command, must not take the processor from what it waits for.
        let pause = (looked_at.elapsed() * 5).min(started.elapsed() / 10);
        std::thread::sleep(pause.clamp(POLL_INTERVAL, MAX_POLL_INTERVAL));
    }
}

/// Whether the process of which this is a `/proc/PID/status` may have huge pages.
pub fn may_have_huge_pages(status: impl AsRef<Path>) -> bool {
    let status = std::fs::read_to_string(status).expect("the process has a status");
    let value = status.lines().find_map(|line| line.strip_prefix("THP_enabled:"));
    value.expect("Linux tells since 5.0").trim() == "1"
}

/// Says something that is seen although the test passes: the test harness shows what is printed only
/// when a test fails.
pub fn print_uncaptured(line: &str) {
    use std::io::Write;
    // If nobody can read it, nothing is to be done.
    drop(writeln!(std::io::stderr(), "\n*** {line}"));
}

/// Reports that a check is skipped; fails instead if this environment variable is 1.
pub fn leave_out(what: &str, variable: &str) {
    let demanded = std::env::var(variable).is_ok_and(|value| value == "1");
    assert!(!demanded, "{variable}=1, but this cannot be done here: {what}");
    print_uncaptured(&format!("SKIPPED: {what}"));
}

/// How long a test waits for any one event.
pub const TIMEOUT: Duration = Duration::from_secs(60);

const POLL_INTERVAL: Duration = Duration::from_millis(10);
const MAX_POLL_INTERVAL: Duration = Duration::from_millis(250);
