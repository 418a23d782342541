//! Quotas of directories, and those of tables and topics, which share their command and API.

use synod_testkit::{TIMEOUT, wait_for};

use super::{Fixture, MIB, ROOT, random};

const QUOTAS: &str = "/synod/v1/quotas";

#[test]
fn a_directory_stays_within_its_quota_also_after_a_restart() {
    let mut f = Fixture::start(1, &[]);
    f.write("two", random(2 * MIB));
    f.run("files put two logs/a");
    f.run("quota set directory logs 2MiB");
    f.refuses("files put two logs/deep/b", "directory logs would exceed its quota of 2.0 MiB");
    f.wait(f.files.put("logs/a", random(2 * MIB)));
    f.run("files put two other/b");
    let pairs = vec![("b".into(), "b".into())];
    let rename =
        synod::files::Rename { from_prefix: "other/".into(), to_prefix: "logs/".into(), pairs };
    let moved = f.runtime.block_on(f.files.rename(rename));
    assert!(matches!(moved, Err(synod::files::FileError::QuotaExceeded(_))), "{moved:?}");

    f.cluster.nodes[0].kill();
    f.cluster.nodes[0].start();
    f.cluster.nodes[0].wait_ready();
    f.web.send("PUT", &format!("{ROOT}/logs/c"), "x").is(507).assert_contains("its quota");
    f.run("files rm logs/a");
    f.run("files put two logs/c");
    f.run("quota remove directory logs");
    f.run("files put two logs/d");
    assert!(f.run("quota list").lines().nth(1).unwrap().contains("4.0 MiB"));
}

#[test]
fn every_node_enforces_the_quotas_of_tables_and_topics_also_on_a_new_one_of_that_name() {
    let (f, value) = (Fixture::start(3, &[]), "x".repeat(90_000));
    f.run("table create users");
    f.run("topics create logs");
    f.run("quota set table users 100000");
    f.run("quota set topic logs 100000");
    for client in f.cluster.clients() {
        // The read is linearizable, so this node has applied both quotas afterwards.
        f.run(&format!("quota list --endpoints {client}"));
    }
    let writes = [format!("table put users 1 {value}"), format!("topics produce logs {value}")];
    for (write, target) in writes.iter().zip(["table users", "topic logs"]) {
        f.run(write);
        for client in f.cluster.clients() {
            f.refuses(&format!("{write} --endpoints {client}"), &format!("{target} would exceed"));
        }
    }
    let row = format!(r#"{{"value": "{value}"}}"#);
    f.web
        .send("PUT", "/synod/v1/tables/users/rows/2", &row)
        .is(507)
        .assert_contains("quota_exceeded");
    let report = String::from_utf8(f.command("doctor").output().unwrap().stdout).unwrap();
    assert!(
        report.contains("The topic logs uses") && report.contains("The table users"),
        "{report}"
    );

    f.web.send("DELETE", "/synod/v1/tables/users/rows/1", "").is(200);
    f.run("topics delete logs");
    f.run("topics create logs");
    for write in &writes {
        let is_accepted = || f.command(write).output().unwrap().status.success().then_some(());
        wait_for("the write to be accepted", TIMEOUT, is_accepted);
    }
    f.refuses(&writes[1], "topic logs would exceed");
}

#[test]
fn invalid_quotas_are_rejected() {
    let f = Fixture::start(1, &[]);
    f.refuses("quota set topic a/b 1M", "is not the name of a topic");
    f.refuses("quota set team none 1M", "team none does not exist");
    f.refuses("quota set table files:index 1M", "a table name must be");
    f.refuses("quota set directory a/b 1M", "top-level directory");
    for rest in ["", r#", "quota_bytes": -1"#, r#", "quota": 1"#] {
        f.web
            .send("POST", QUOTAS, &format!(r#"{{"kind": "directory", "name": "a"{rest}}}"#))
            .is(400);
    }
    assert_eq!(f.run("quota list --json"), "");
}
