//! Runs the `console` blocks of the README and the manual as printed, and compares the output.

use std::os::unix::fs::symlink;
use std::path::Path;
use std::process::Command;

use synod_testkit::shell::{Network, Shell, matches, page};
use synod_testkit::{example, leave_out};

#[test]
fn the_readme_session_runs_as_printed() {
    let Some(mut shell) = Shell::start(Network::Private, &POLLED) else { return };
    // In place of `cargo run -- up` in another terminal.
    shell.follow(
        "```console\n$ target/debug/synod up &\n...\nsynod n1 ready: <a> <b> <c>\n...\n```",
    );
    shell.follow(&page("README.md"));
}

#[test]
fn the_tutorial_runs_as_printed() {
    let Some(mut shell) = Shell::start(Network::Private, &POLLED) else { return };
    let link = |from: &Path, to| {
        symlink(from.canonicalize().unwrap(), shell.directory().join(to)).unwrap()
    };
    link(example("greeting").parent().unwrap(), "target/debug/examples");
    link(&Path::new(env!("CARGO_MANIFEST_DIR")).join("../../examples"), "examples");
    shell.follow(&page("docs/tutorial.md"));
    shell.run("jobs -r");
}

#[test]
fn the_example_of_mutual_tls_runs_as_printed() {
    if Command::new("openssl").arg("version").output().is_err() {
        return leave_out("the TLS example: no openssl", "SYNOD_TEST_REQUIRE_CLIENTS");
    }
    let Some(mut shell) = Shell::start(Network::Private, &[]) else { return };
    shell.run("PATH=$PWD/target/debug:$PATH");
    shell.follow(&page("docs/operations/tls.md"));
}

#[test]
fn only_marked_parts_of_the_output_may_vary() {
    assert!(matches(&["token <4>", "...", "key < 9"], &["token  17", "a", "b", "key < 9"]));
    assert!(matches(&["...", "OK"], &["OK"]));
    assert!(matches(&["id=<4>,at=<5>s"], &["id=17,at=0.3s"]));
    assert!(!matches(&["id=<4>,ok"], &["id=4,failed"]));
    assert!(!matches(&["id=<4>"], &["id="]));
    assert!(!matches(&["token <4>"], &["token"]));
    assert!(!matches(&["token <4>"], &["token 4 5"]));
    assert!(!matches(&["key < 9"], &["key = 9"]));
    assert!(!matches(&["OK", "..."], &[]));
    assert!(!matches(&[], &["synod: error"]));
}

/// Read-only commands whose output takes a moment to settle. A reader types slowly enough; the test
/// repeats them.
const POLLED: [&str; 12] = [
    "synod topics consume",
    "synod tasks status",
    "X-Canary",
    "sort -u statuses",
    "cluster.log | head -4",
    "grep ready: restarted.log",
    "synod status",
    "synod doctor",
    "synod tables describe",
    "synod locate",
    "synod rebalance --dry-run",
    "dig ",
];
