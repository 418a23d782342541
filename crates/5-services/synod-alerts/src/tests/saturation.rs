//! The findings about saturated stages.

use crate::Scrape;
use crate::doctor::{Diagnostics, Finding, NodeDiagnostics, stage_loads};

/// A scrape with the loop's CPU seconds, and those of other threads.
fn scrape(uptime: f64, event_loop: f64, threads: &[(&str, f64)]) -> Scrape {
    let mut page = format!(
        "etcd_server_has_leader 1\nsynod_uptime_seconds {uptime}\nsynod_threads_measured 1\n\
         synod_threads_cpu_seconds_total{{kind=\"loop\"}} {event_loop}\n"
    );
    for (number, (kind, cpu)) in threads.iter().enumerate() {
        let labels = format!("kind=\"{kind}\",thread=\"{number}\"");
        page += &format!("synod_thread_cpu_seconds_total{{{labels}}} {cpu}\n");
    }
    Scrape(page)
}

fn findings(earlier: Scrape, later: Scrape) -> Vec<Finding> {
    let node = NodeDiagnostics { endpoint: "n1".into(), member: None, pages: Ok([earlier, later]) };
    Diagnostics { nodes: vec![node], ..Diagnostics::default() }.findings()
}

#[test]
fn the_loop_is_saturated_above_80_percent_on_both_of_its_threads_together() {
    let found = |cpu: f64| {
        let later = scrape(110.0, 90.0 + cpu, &[("loop", 45.0 + cpu / 2.0); 2]);
        findings(scrape(100.0, 90.0, &[("loop", 45.0); 2]), later)
    };
    assert_eq!(found(8.0), []);
    let [finding]: [Finding; 1] = found(8.5).try_into().unwrap();
    assert_eq!(finding.what, "The event loop of n1 is saturated: it was 85 % busy.");
    assert!(finding.advice.contains("add nodes") && !finding.is_problem);
}

#[test]
fn one_busy_thread_saturates_its_stage_and_each_stage_has_its_remedy() {
    for (kind, remedy) in [
        ("wal", "write-ahead log"),
        ("engine", "compactions"),
        ("partition", "more partitions"),
        ("network", "more connections"),
        ("peer", "leaders"),
        ("background", "health checks"),
        ("gateway", "--gateway-threads"),
        ("sql", "MySQL sessions"),
    ] {
        let found = |first, second| {
            let later = scrape(2.0, 0.0, &[(kind, first), (kind, second)]);
            findings(scrape(1.0, 0.0, &[(kind, 0.0); 2]), later)
        };
        assert_eq!(found(0.7, 0.7), []);
        let [finding]: [Finding; 1] = found(0.0, 0.9).try_into().unwrap();
        assert!(finding.what.starts_with("n1 has saturated 1 of its 2 "), "{finding:?}");
        assert!(finding.advice.contains(remedy), "{finding:?}");
    }
}

#[test]
fn time_that_a_thread_has_used_for_another_kind_does_not_count() {
    let earlier = scrape(100.0, 50.0, &[("loop", 50.0)]);
    assert_eq!(findings(earlier, scrape(101.0, 50.0, &[("partition", 50.1)])), []);
}

#[test]
fn a_restart_a_short_period_and_a_node_that_does_not_measure_have_no_loads() {
    let unmeasured = Scrape("synod_uptime_seconds 1\nsynod_threads_measured 0\n".into());
    for earlier in [scrape(9.0, 0.0, &[]), scrape(1.9, 0.0, &[]), unmeasured, Scrape::default()] {
        assert_eq!(stage_loads(&[earlier, scrape(2.0, 1.0, &[])]), None);
    }
}
