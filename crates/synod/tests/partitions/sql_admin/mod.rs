//! Operating MySQL sharding: `synod sql`, the demo, failovers, restores, users, TLS, the console and metrics.

mod access;
mod commands;
mod demo;
mod direct_ddl;
mod failover;
mod plan;
mod restore;

use synod_testkit::synod;
use synod_testkit::web_client::WebClient;

use crate::sql_support::Routers;

#[track_caller]
fn assert_contains(text: &str, part: &str) {
    let words = Vec::from_iter(text.split_whitespace()).join(" ");
    assert!(words.contains(part), "no {part:?} in:\n{text}");
}

#[track_caller]
fn assert_fails(routers: &Routers, line: &str, reason: &str) {
    let error = routers.try_sql(&Vec::from_iter(line.split(' '))).expect_err(line);
    assert_contains(&error, reason);
    assert!(error.lines().count() == 1 && !error.contains("secret"), "{error}");
}

fn doctor(routers: &Routers) -> String {
    let mut doctor = synod(&["doctor", "--timeout", "60s"]);
    let output = doctor.args(["--endpoints", &routers.cluster.endpoints()]).output();
    String::from_utf8(output.unwrap().stdout).unwrap()
}

/// For the first node.
fn web(routers: &Routers) -> WebClient {
    WebClient::at(&routers.cluster.clients()[0])
}
