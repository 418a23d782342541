//! Findings for conditions that are hard to produce on real nodes.

use synod_request::Member;

use crate::Scrape;
use crate::doctor::{Diagnostics, NodeDiagnostics};

/// The problems of a leader with these two scrapes.
fn problems(pages: [&str; 2]) -> String {
    let scrape =
        |scrape| Scrape(format!("etcd_server_has_leader 1\netcd_server_is_leader 1\n{scrape}"));
    let member = Some(Member { name: "n1".into(), ..Member::default() });
    let nodes =
        vec![NodeDiagnostics { endpoint: String::new(), member, pages: Ok(pages.map(scrape)) }];
    let findings = Diagnostics { nodes, ..Diagnostics::default() }.findings();
    findings.into_iter().filter(|one| one.is_problem).map(|one| one.what).collect()
}

#[test]
fn two_leaders_are_a_problem_unless_one_has_followed_the_other() {
    let problems = |first: [u8; 2], second: [u8; 2]| {
        let scrape = |is| Scrape(format!("etcd_server_has_leader 1\netcd_server_is_leader {is}"));
        let nodes = [("a", first), ("b", second)].map(|(endpoint, leads)| NodeDiagnostics {
            endpoint: endpoint.into(),
            member: None,
            pages: Ok(leads.map(scrape)),
        });
        let findings = Diagnostics { nodes: nodes.into(), ..Diagnostics::default() }.findings();
        String::from_iter(findings.into_iter().filter(|one| one.is_problem).map(|one| one.what))
    };
    assert_eq!(problems([1, 0], [0, 1]), "");
    assert_eq!(problems([1, 1], [1, 1]), "These nodes each lead a cluster of their own: a, b.");
}

#[test]
fn each_problem_is_reported_from_its_threshold() {
    let lag = "etcd_server_proposals_committed_total 9\netcd_server_proposals_applied_total";
    let quota = "etcd_server_quota_backend_bytes 100\netcd_mvcc_db_total_size_in_bytes";
    let history = "synod_revision 200000\nsynod_keys 5\nsynod_compact_revision";
    let compacted_once = format!("{history} 10000\nsynod_history_unbounded");
    let unbounded = format!("synod_history_unbounded 1\n{history}");
    for (scrape, well, ill, words) in [
        (lag, 9, 8, "n1 is more than a second behind"),
        (quota, 80, 81, "near its quota"),
        (history, 7, 0, "never been compacted"),
        (compacted_once.as_str(), 0, 1, "no longer compacted"),
        (unbounded.as_str(), 150_000, 10_000, "no longer compacted"),
        ("synod_disk_size_bytes 100\nsynod_disk_free_bytes", 10, 9, "nearly full"),
        ("synod_disk_inodes 100\nsynod_disk_free_inodes", 10, 9, "nearly out of inodes"),
        (r#"synod_port_unauthenticated{port="s3",insecure="false"}"#, 0, 1, "authentication: s3."),
        ("synod_disk_inodes_full", 0, 1, "is out of inodes"),
        ("synod_file_descriptors_exhausted", 0, 1, "file descriptors"),
    ] {
        assert_eq!(problems([&format!("{scrape} {well}"); 2].map(String::as_str)), "");
        assert!(problems([&format!("{scrape} {ill}"); 2].map(String::as_str)).contains(words));
    }
}

#[test]
fn a_log_is_a_problem_while_it_is_slow_and_not_afterwards() {
    let log = |fast, all| {
        let line =
            |(le, n)| format!("etcd_disk_wal_fsync_duration_seconds_bucket{{le=\"{le}\"}} {n}\n");
        [("0.064", fast), ("0.128", all), ("+Inf", all)].map(line).concat()
    };
    assert!(problems([&log(900, 900), &log(901, 909)]).contains("has slow write-ahead log"));
    assert_eq!(problems([&log(0, 900), &log(9, 909)]), "");
}

#[test]
fn a_note_about_the_disk_does_not_hide_the_quota() {
    let scrape = "synod_disk_size_bytes 1e13\nsynod_disk_free_bytes 1e11\n\
        etcd_server_quota_backend_bytes 100\netcd_mvcc_db_total_size_in_bytes 101";
    assert!(problems([scrape; 2]).contains("over its quota"));
}

#[test]
fn lost_data_is_reported_by_id_if_the_members_are_unknown() {
    let page = || crate::Scrape("synod_member_lost_data{member=\"4d5e\"} 1\n".into());
    let node = NodeDiagnostics { endpoint: "n1".into(), member: None, pages: Ok([page(), page()]) };
    let found = Diagnostics { nodes: vec![node], ..Diagnostics::default() }.findings();
    assert!(found.iter().any(|one| one.what.contains("reject them: 4d5e. If they are a majority")));
}

#[test]
fn a_compaction_is_not_suggested_when_bulk_data_uses_the_space() {
    let sizes = "etcd_server_quota_backend_bytes 100\netcd_mvcc_db_total_size_in_bytes 101";
    for (kv, is_bulk) in [("synod_kv_bytes 5", true), ("synod_kv_bytes 95", false), ("", false)] {
        for disk_full in [0, 1] {
            let page = || Scrape(format!("{sizes}\nsynod_disk_full {disk_full}\n{kv}\n"));
            let pages = Ok([page(), page()]);
            let nodes = vec![NodeDiagnostics { endpoint: "n1".into(), member: None, pages }];
            let found = Diagnostics { nodes, ..Diagnostics::default() }.findings();
            let advice: String = found.into_iter().map(|one| one.advice).collect();
            assert_eq!(advice.contains("and files take"), is_bulk, "{advice}");
            assert_ne!(advice.contains("synod compact"), is_bulk, "{advice}");
        }
    }
}

#[test]
fn a_node_without_a_leader_or_a_member_list_names_the_peers_that_it_cannot_reach() {
    let finding = |failures: [u32; 3]| {
        let line = |(member, count): (&str, u32)| {
            format!("synod_peer_connection_failures_total{{member=\"{member}\"}} {count}\n")
        };
        let page = String::from_iter(["n2", "n3", "n4"].into_iter().zip(failures).map(line));
        let pages = Ok([Scrape(String::new()), Scrape(page)]);
        let nodes = vec![NodeDiagnostics { endpoint: "n1".into(), member: None, pages }];
        let found = Diagnostics { nodes, ..Diagnostics::default() }.findings();
        found.into_iter().find(|one| one.what.contains("has no leader")).unwrap().what
    };
    assert!(finding([3, 0, 1]).ends_with("writes. Connections from n1 to n2, n4 have failed."));
    assert!(finding([0; 3]).ends_with("cannot accept writes."));
}

#[test]
fn an_initial_member_that_was_never_seen_may_hold_earlier_data() {
    for (name, is_initial) in [("n3", true), ("", false)] {
        let member = Some(Member { name: name.into(), ..Member::default() });
        let nodes =
            vec![NodeDiagnostics { endpoint: String::new(), member, pages: Err("down".into()) }];
        let found = Diagnostics { nodes, ..Diagnostics::default() }.findings();
        assert_eq!(found.iter().any(|one| one.what.contains("earlier data")), is_initial);
    }
}

#[test]
fn a_slow_node_is_a_problem_until_it_is_fast_again() {
    let page = |disk: u8, is_handing_over: u8| {
        let parts = format!(
            "synod_node_slow{{part=\"network\"}} 0\nsynod_node_slow{{part=\"disk\"}} {disk}"
        );
        problems(["", &format!("{parts}\nsynod_node_handing_over {is_handing_over}")])
    };
    assert!(
        page(1, 1).starts_with("The disk of n1 is much slower than those of its peers. It hands")
    );
    assert!(page(1, 0).contains("It keeps what it leads"));
    assert_eq!([page(0, 1), page(0, 0)], ["", ""]);
}
