//! Links through failovers, new addresses and prefixes, removal, restore and recovery.

use std::fs;

use synod_testkit::{TIMEOUT, http, succeed, wait_for};

use super::site::{Site, assert_contains, wait_until};
use super::wan::Wan;

#[test]
fn a_link_survives_the_loss_of_the_node_at_each_end() {
    let (mut hub, mut branch) = (Site::start(3, &[]), Site::start(3, &[]));
    hub.run("site init hub --prefix m:");
    branch.run(&format!("site link {} --name branch", hub.urls()));
    hub.redis("INCR m:n");
    branch.wait_for_value("m:n", "1");
    let dialer = wait_for("the node that dials", TIMEOUT, || {
        let mut all = branch.nodes.nodes.iter().map(|node| http::get(&node.client(), "/metrics"));
        all.position(|own| own.is_some_and(|(_, text)| text.contains("synod_site_link_")))
    });
    branch.redis("INCRBY m:n 10");
    branch.nodes.kill(dialer);
    hub.nodes.kill(0);
    for site in [&hub, &branch] {
        site.wait_for_value("m:n", "11");
    }
    hub.redis("INCRBY m:n 100");
    branch.redis("INCRBY m:n 1000");
    for site in [&hub, &branch] {
        site.wait_for_value("m:n", "1111");
    }
}

#[test]
fn a_link_gets_a_new_address_and_is_removed_and_created_again() {
    let hub = Site::hub(2);
    let (old, new) = (Wan::to(hub.urls()), Wan::to(hub.urls()));
    let (edge, link) = (Site::dialing("edge", &old.address), format!("site link {}", new.address));
    for number in 1..=20 {
        edge.redis("INCR m:n");
        hub.wait_for_value("m:n", &number.to_string());
    }
    assert!(old.accepted() < 20, "{} connections", old.accepted());
    old.cut();
    let id = super::access::link_id(&edge);
    edge.run(&link);
    assert_eq!(super::access::link_id(&edge), id, "a new ID would reset the cursors");
    edge.redis("SET m:gone 1");
    hub.wait_for_value("m:gone", "1");

    let removed = edge.run("site remove hub");
    assert_contains(&removed, "not received from hub");
    assert!(!removed.contains("first exchange"), "{removed}");
    assert!(hub.report().links.is_empty() && edge.report().links.is_empty());
    hub.redis("DEL m:gone");
    assert_eq!([&hub, &edge].map(|site| site.redis("INCR m:n")), ["21", "21"]);
    edge.run(&link);
    for site in [&hub, &edge] {
        site.wait_for_value("m:n", "22");
        site.wait_for_value("m:gone", "nil");
    }

    assert_contains(&hub.run("site remove edge"), "`synod sites remove hub` there");
    edge.wait_for_error("has removed this link");
    edge.run(&link);
    wait_until("an acknowledgement", || edge.redis("SYNOD.SYNC 1 1000") == "1");
    wait_until("collection", || hub.report().tombstones + edge.report().tombstones == 0);
    edge.wait_for_link("an idle link", |link| link.unsent == 0);
    new.cut();
    edge.redis("MSET m:a 1 m:b 2");
    let removed = edge.run("site remove hub");
    assert_contains(&removed, "not sent to hub: 2");
    assert_contains(&removed, "`synod sites remove edge` there");
}

#[test]
fn removing_a_link_before_its_first_exchange_warns_of_missed_deletions() {
    let hub = Site::hub(1);
    let edge = Site::dialing("edge", &hub.urls());
    hub.redis("SADD m:cart old");
    hub.redis("SET m:old 1");
    edge.wait_for_value("m:old", "1");
    edge.run("site remove hub");
    hub.redis("DEL m:old m:cart");
    wait_until("collection", || hub.report().tombstones == 0);
    hub.redis("SADD m:cart new newer");
    hub.redis("SET m:last 1");
    // The edge's first batch never reaches the hub.
    edge.redis(&format!("SET m:large {}", "v".repeat(200_000)));
    let wan = Wan::with_limit(hub.urls(), 100_000);
    edge.run(&format!("site link {}", wan.address));
    edge.wait_for_value("m:last", "1");
    assert_eq!(edge.redis("SYNOD.SYNC 1 500"), "0");
    wan.cut();
    assert_contains(&edge.run("site remove hub"), "first exchange with hub may not have finished");
    assert_eq!([edge.redis("GET m:old"), edge.redis("SCARD m:cart")], ["1", "1"]);

    edge.run(&format!("site link {}", hub.urls()));
    wait_until("the first exchange", || edge.redis("SYNOD.SYNC 1 1000") == "1");
    assert_eq!([edge.redis("GET m:old"), edge.redis("SCARD m:cart")], ["nil", "2"]);
}

#[test]
fn a_token_waits_for_a_deleted_key_at_an_edge_that_cannot_send_it() {
    let hub = Site::hub(1);
    let wan = Wan::with_limit(hub.urls(), 100_000);
    let edge = Site::dialing("edge", &wan.address);
    edge.redis("SET m:first 1");
    wait_until("an acknowledgement", || edge.redis("SYNOD.SYNC 1 1000") == "1");
    let away = Site::dialing("away", &edge.urls());
    // No batch with this key reaches the hub.
    away.redis(&format!("SET m:gone {}", "v".repeat(200_000)));
    wait_until("an acknowledgement", || away.redis("SYNOD.SYNC 1 1000") == "1");
    away.run("site remove edge");
    away.redis("DEL m:gone");
    wait_until("collection", || away.report().tombstones == 0);
    let await_token = format!("SYNOD.AWAIT {} 1000", away.redis("SYNOD.SEEN"));
    away.run(&format!("site link {}", hub.urls()));
    wait_until("the token at the hub", || hub.redis(&await_token) == "OK");
    assert_eq!(edge.redis(&await_token), "LAGGING");
    assert_eq!(edge.redis("EXISTS m:gone"), "1");

    edge.run(&format!("site link {}", hub.urls()));
    wait_until("the token at the edge", || edge.redis(&await_token) == "OK");
    assert_eq!(edge.redis("EXISTS m:gone"), "0");
}

#[test]
fn a_deleted_counter_has_only_the_new_increments_of_a_site_that_returns() {
    let hub = Site::hub(1);
    let edge = Site::dialing("edge", &hub.urls());
    edge.redis("SET m:text a");
    edge.redis("INCRBY m:n 5");
    hub.wait_for_value("m:n", "5");
    wait_until("an acknowledgement", || edge.redis("SYNOD.SYNC 1 1000") == "1");
    edge.run("site remove hub");
    hub.redis("DEL m:n m:text");
    wait_until("collection", || hub.report().tombstones == 1);
    assert_eq!(edge.redis("INCR m:n"), "6");
    edge.run(&format!("site link {}", hub.urls()));
    for site in [&hub, &edge] {
        site.wait_for_value("m:n", "1");
    }
    wait_until("collection", || hub.report().tombstones + edge.report().tombstones == 0);
}

#[test]
fn a_new_prefix_spreads_once_no_site_has_plain_keys_under_it() {
    let hub = Site::hub(1);
    let edge = Site::dialing("edge", &hub.urls());
    edge.redis("SET <b>:old 1");
    edge.refuses("site init edge --prefix <b>:", "must have no keys");
    hub.run("site init hub --prefix <b>:");
    hub.redis("SET <b>:new 1");
    edge.wait_for_error("<b>:old");
    for site in [&hub, &edge] {
        assert_contains(&site.web().get("/console/sites").html, "&lt;b&gt;:");
    }
    edge.redis("DEL <b>:old");
    edge.wait_for_value("<b>:new", "1");
    assert_eq!(edge.report().prefixes, ["<b>:", "m:"]);
}

#[test]
fn a_restored_or_recovered_site_replicates_only_after_it_is_linked_again() {
    let hub = Site::hub(2);
    let mut edge = Site::start(2, &[]);
    edge.run(&format!("site link {} --name edge", hub.urls()));
    let (backup, node) = (edge.nodes.folder().join("backup"), &edge.nodes.nodes[0]);
    let (backup, data) = (backup.to_str().unwrap(), node.data().display().to_string());
    let members = format!("--initial-cluster=n1={}", node.peer());
    edge.redis("MSET m:n 1 m:gone 1");
    hub.wait_for_value("m:gone", "1");
    edge.run(&format!("backup create {backup}"));
    hub.redis("DEL m:gone");
    edge.redis("INCRBY m:n 10");
    hub.wait_for_value("m:n", "11");

    edge.nodes.kill(0);
    edge.nodes.nodes.truncate(1);
    succeed(&["recover", "--data", &data]);
    restart_and_relink(&mut edge, &hub, "111");
    edge.nodes.kill(0);
    fs::remove_dir_all(&data).unwrap();
    succeed(&["backup", "restore", backup, "--data", &data, "--name=n1", &members]);
    restart_and_relink(&mut edge, &hub, "211");
}

fn restart_and_relink(edge: &mut Site, hub: &Site, merged: &str) {
    edge.nodes.restart(0);
    assert_ne!(edge.redis("INCRBY m:n 100"), "100", "the site has kept its data");
    wait_until("all partitions", || edge.output("site list").status.success());
    let report = edge.report();
    assert!(report.name == "edge" && report.prefixes == ["m:"], "{report:?}");
    assert!(report.links.is_empty() && report.lost_links == ["hub"], "{report:?}");
    edge.run("site remove hub");
    let link = format!("site link {}", hub.urls());
    edge.refuses(&link, "`synod sites remove edge` at hub");
    assert_ne!(hub.redis("GET m:n"), merged);
    hub.run("site remove edge");
    edge.run(&link);
    for site in [hub, edge] {
        site.wait_for_value("m:n", merged);
        site.wait_for_value("m:gone", "nil");
    }
}

#[test]
fn a_data_directory_that_was_rolled_back_does_not_replicate() {
    let hub = Site::hub(1);
    let mut edge = Site::dialing("edge", &hub.urls());
    edge.nodes.kill(0);
    edge.nodes.nodes[0].copy_files();
    edge.nodes.restart(0);
    edge.redis("INCR m:n");
    hub.wait_for_value("m:n", "1");
    edge.nodes.kill(0);
    edge.nodes.nodes[0].roll_back_files();
    edge.nodes.restart(0);
    edge.redis("INCRBY m:n 5");
    edge.wait_for_error("replaced by an older copy");
    assert_eq!(hub.redis("GET m:n"), "1");
}
