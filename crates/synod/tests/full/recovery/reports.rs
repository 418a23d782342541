//! A continuous backup that makes no progress says so.

use synod_client::system_time_ms;
use synod_testkit::cluster::{Cluster, Node};
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, http, wait_for};
use tempfile::TempDir;

use super::location::Location;
use super::{Source, cli, has, value};
use crate::upgrade::Release;

#[test]
fn the_metric_doctor_the_alert_and_the_console_report_an_unreachable_location() {
    let source = Source::start(1, "1h", &[]);
    let node = &source.cluster.nodes[0];
    let console = WebClient::at(&node.client());
    source.checkpoint();
    wait_for("a recent cut", TIMEOUT, || (cut_age_seconds(node) <= 10.0).then_some(()));
    console.wait_for("/console/", "newest moment to restore").assert_lacks("has a gap");

    source.location.set_reachable(false);
    source.cli("put mode lost");
    let is_firing = || {
        let alerts = source.cli("alerts --json");
        alerts.lines().any(|line| line.contains("continuous-backup") && line.contains("firing"))
    };
    wait_for("the alert", 4 * TIMEOUT, || is_firing().then_some(()));
    assert!(cut_age_seconds(node) >= 120.0);
    let findings = cli(node, "doctor").unwrap_err();
    has(&findings, "The continuous backup has had no new moment to restore for");
    has(&findings, source.location.path.to_str().unwrap());

    source.location.set_reachable(true);
    let moment_ms = source.location.wait_for_moment(system_time_ms());
    console.wait_for("/console/", "The continuous backup has a gap from");
    wait_for("the alert to end", TIMEOUT, || (!is_firing()).then_some(()));
    assert!(cut_age_seconds(node) < 120.0);
    assert_eq!(value(&source.restore(moment_ms), "get mode"), "lost");
}

#[test]
fn before_an_upgrade_is_finished_the_setting_reports_that_and_stores_no_log() {
    let directory = TempDir::new().unwrap();
    let location = Location::new(directory.path(), false);
    let mut cluster = Cluster::start_within(1, |_| Release("d34be9ce").wrapper(), &[]);
    let node = &mut cluster.nodes[0];
    cli(node, "put mode old").unwrap();
    node.kill();
    node.wrapper.clear();
    node.arguments.extend(location.flags("1h"));
    node.start();
    node.wait_ready();
    let names_upgrade =
        |findings: &String| findings.contains("continuous backup before the cluster has format");
    wait_for("doctor", TIMEOUT, || cli(node, "doctor").err().filter(names_upgrade));
    wait_for("the scheduled backup", TIMEOUT, || location.files("", "backup").pop());
    assert!(["log", "bases"].iter().all(|name| !location.directory().join(name).exists()));
    assert_eq!(cli(node, "get synod/backup/chain").unwrap(), "");

    cli(node, "upgrade finish").unwrap();
    let source = Source { cluster, location, directory };
    assert_eq!(value(&source.restore(source.checkpoint()), "get mode"), "old");
}

pub fn cut_age_seconds(node: &Node) -> f64 {
    let (_, metrics) = http::get(&node.client(), "/metrics").unwrap();
    let age = metrics.lines().find_map(|line| line.strip_prefix("synod_backup_cut_age_seconds "));
    age.unwrap().parse().unwrap()
}
