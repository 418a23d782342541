//! Topics as the output of jobs, and the permissions that jobs need.

use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use synod::jobs::cluster::JobId;
use synod::jobs::commit::Manifest;
use synod::jobs::{Progress, Publication};
use synod::server::local_stores;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, wait_for};

use super::{Fixture, PLACES, assert_contains};

#[test]
fn a_repeated_commit_appends_once_and_a_commit_after_cleanup_never() {
    let f = Fixture::start(1, &[]);
    f.run("topics produce in a a");
    // The manifest of so many parts does not fit in an offset's metadata.
    f.run("run wordcount topic://in --output DIR/staged --reduces 99 --no-sync --store ENDPOINTS");
    let folder = &f.cluster.folder().join("staged");
    let manifest: &Manifest =
        &serde_json::from_slice(&std::fs::read(folder.join("_SUCCESS")).unwrap()).unwrap();
    let (output, progress) = (Path::new("topic://out"), &Progress::new());
    let stores = local_stores(&f.cluster.clients());
    let store = stores.output_of(output).unwrap().unwrap();
    let claim = |job: &str| store.claim(output, Some(&job.parse::<JobId>().unwrap())).unwrap();
    let publish = |mark| store.publish(&Publication { output, mark, folder, manifest }, progress);

    let (first, second) = (claim("01"), claim("02"));
    assert_eq!(store.published(output, &first).unwrap(), None);
    let deposed = f.transaction("out", "synod-jobs/out/01");
    publish(&first).unwrap();
    publish(&first).unwrap();
    assert!(f.runtime.block_on(deposed.commit()).is_err());
    let found = store.published(output, &first).unwrap().unwrap();
    assert_eq!((&found.counters, found.cut.parts), (&manifest.counters, 99));
    assert_eq!(store.clean(output, &first, progress).unwrap(), Some(found));

    f.transaction("out", "synod-jobs/out/02");
    assert_eq!(store.clean(output, &second, progress).unwrap(), None);
    assert_contains(&publish(&second).unwrap_err().to_string(), "terminated");
    f.run("topics produce out later");
    assert_eq!(f.consume("out"), "a=2 =later");
    assert_contains(&f.run("topics groups --json"), "\"lag\":0");
}

#[test]
fn a_coordinator_that_is_killed_while_it_appends_leaves_no_duplicate() {
    let f = Fixture::start(1, &["--jobs", "false"]);
    // Small batches make the commit slow enough to interrupt.
    f.run("topics create out --config max.message.bytes=200");
    let lines: String = (10_000..20_000).map(|number| format!("{number}\n")).collect();
    std::fs::write(f.cluster.folder().join("lines"), &lines).unwrap();
    let mut first = f.spawn("worker --data DIR/w1 --name w1");
    let mut job = f.spawn("run sort DIR/lines --output topic://out --staging DIR");
    let written = || f.wait(f.client.describe_topic("out")).partitions[0].end_offset;
    wait_for("the first batch", TIMEOUT, || written().filter(|end| *end > 0));
    first.kill();
    assert!(f.consume("out").is_empty(), "the commit was not interrupted");
    let _second = f.spawn("worker --data DIR/w2 --name w2");
    assert!(job.wait(TIMEOUT).success(), "{}", job.stderr());
    assert!(f.run("topics consume out") == lines && written() > Some(10_002));
}

#[test]
fn a_refused_record_leaves_neither_output_nor_an_open_transaction() {
    let f = Fixture::start(1, &[]);
    f.run("topics create out --config max.message.bytes=200");
    f.run(&format!("topics produce in a {}", "z".repeat(300)));
    for place in PLACES {
        f.refuses(&format!("run sort topic://in --output topic://out -q {place}"), 1, "TOO_LARGE");
    }
    f.run("topics produce out later");
    assert_eq!(f.consume("out"), "=later");
}

#[test]
fn a_job_needs_its_users_permissions_on_the_topics() {
    let f = Fixture::start(1, &[]);
    f.run("topics produce in a");
    f.run("topics produce in-secret s");
    let web = WebClient::at(&f.cluster.nodes[0].client());
    let auth = |path: &str, body: Value| {
        web.send("POST", &format!("/v3/auth/{path}"), &body.to_string()).is(200);
    };
    for name in ["root", "ann"] {
        auth("user/add", json!({ "name": name, "password": "pw" }));
        auth("role/add", json!({ "name": name }));
        auth("user/grant", json!({ "user": name, "role": name }));
    }
    for (access, key) in [
        ("READWRITE", "jobs/"),
        ("READ", "topics/in"),
        ("WRITE", "topics/out"),
        ("WRITE", "topics/other"),
        ("WRITE", "topic-transactions/synod-jobs/out/"),
    ] {
        let end = key.strip_suffix('/').map(|key| format!("synod/{key}0")).unwrap_or_default();
        let [key, end] = [format!("synod/{key}"), end].map(|key| BASE64_STANDARD.encode(key));
        let perm = json!({ "permType": access, "key": key, "range_end": end });
        auth("role/grant", json!({ "name": "ann", "perm": perm }));
    }
    auth("enable", json!({}));

    let job = |from, to, place| {
        format!("run sort topic://{from} --output topic://{to} -q --user ann:pw {place}")
    };
    for place in PLACES {
        f.run(&job("in", "out", place));
        for (from, to) in [("in-secret", "out"), ("out", "out"), ("in", "in"), ("in", "new")] {
            f.refuses(&job(from, to, place), 1, "needs");
        }
    }
    f.refuses(&job("in", "other", PLACES[0]), 1, "synod/topic-transactions/synod-jobs/other/");
    f.run(&job("in", "other", PLACES[1]));
    // This command does not look at the topic itself, so only the node can refuse it.
    let stage = "[[job]]\njob = 'sort'\ninputs = ['topic://in-secret']\noutput = 'topic://out'";
    std::fs::write(f.cluster.folder().join("jobs.toml"), stage).unwrap();
    let pipeline = "pipeline DIR/jobs.toml --background --staging DIR --user ann:pw";
    f.refuses(pipeline, 1, "read on topic://in-secret, write on topic://out");
    f.refuses("topics consume out --user ann:pw", 1, "permission");
    f.refuses("topics produce in x --user ann:pw", 1, "permission");
    assert_eq!(f.consume("out --user root:pw"), "=a =a");
}
