//! The CPU time of a node's threads, and what the doctor concludes from it.

use synod::alerts::Scrape;
use synod::alerts::doctor::{Diagnostics, NodeDiagnostics};
use synod_resp::Reply;
use synod_testkit::redis::Nodes;
use synod_testkit::{TIMEOUT, http, wait_for};

/// The work limit does not count these conversions, so it runs for minutes.
const LONG_SCRIPT: &str = "local s = string.rep('1', 1000000) while true do local n = s + 1 end";

fn scrape(nodes: &Nodes) -> String {
    wait_for("the metrics", TIMEOUT, || Some(http::get(&nodes.endpoints(), "/metrics")?.1))
}

fn value(page: &str, series: &str) -> f64 {
    let value = page.lines().find_map(|line| line.strip_prefix(series)?.strip_prefix(' '));
    value.unwrap_or_else(|| panic!("{series} is not in\n{page}")).parse().unwrap()
}

fn cpu(page: &str, kind: &str) -> f64 {
    value(page, &format!("synod_threads_cpu_seconds_total{{kind=\"{kind}\"}}"))
}

/// Waits until partition threads have used this much more CPU time than in `earlier`.
fn scrape_after(nodes: &Nodes, earlier: &str, seconds: f64) -> String {
    let is_later = |page: &String| cpu(page, "partition") >= cpu(earlier, "partition") + seconds;
    wait_for("the script's CPU time", TIMEOUT, || Some(scrape(nodes)).filter(is_later))
}

#[test]
fn each_thread_is_counted_for_its_kind() {
    let nodes = Nodes::start_with(1, &["--network-threads=5"]);
    let expected = [("loop", 2), ("engine", 4), ("network", 5), ("peer", 2), ("background", 1)];
    let page = wait_for("the threads", TIMEOUT, || {
        let page = scrape(&nodes);
        let count = |kind: &str| value(&page, &format!("synod_threads{{kind=\"{kind}\"}}"));
        let are_all_there = expected.iter().all(|&(kind, all)| count(kind) == f64::from(all));
        are_all_there.then_some(page)
    });
    assert_eq!(value(&page, "synod_threads_measured"), 1.0);
    assert!(cpu(&scrape(&nodes), "other") >= cpu(&page, "other"));
}

#[test]
fn a_long_script_saturates_a_partition_thread_and_not_the_loop_that_started_it() {
    let nodes = Nodes::start_with(1, &["--partition-threads=1", "--network-threads=0"]);
    let mut client = nodes.client(0);
    assert_eq!(client.ask("INCR n"), Reply::Int(1));
    let idle = scrape(&nodes);
    client.send(&["EVAL", LONG_SCRIPT, "0"]);
    let earlier = scrape_after(&nodes, &idle, 0.2);
    let later = scrape_after(&nodes, &earlier, 0.6);

    // Other tests share the cores. The period is set to what the script needs on a core that it has
    // to itself.
    let uptime = "synod_uptime_seconds";
    let end = value(&earlier, uptime) + cpu(&later, "partition") - cpu(&earlier, "partition");
    let lines = later.lines().filter(|line| !line.starts_with(uptime));
    let later = format!("{uptime} {end}\n{}", Vec::from_iter(lines).join("\n"));
    let pages = Ok([Scrape(earlier), Scrape(later)]);
    let nodes = vec![NodeDiagnostics { endpoint: "n1".into(), member: None, pages }];
    let findings = Diagnostics { nodes, ..Diagnostics::default() }.findings();
    let found = findings.iter().find(|finding| finding.what.contains("partition thread"));
    assert!(found.is_some_and(|finding| finding.advice.contains("SLOWLOG")), "{findings:?}");
}
