//! Commands and messages that are refused, and what they leave unchanged.

use synod_sites_server::{API_PATH, LINK_PATH};
use synod_testkit::port::Ports;

use super::site::{PASSWORD, Site, assert_contains};

#[test]
fn mistakes_are_explained_and_a_cluster_that_is_no_site_stores_nothing() {
    let (hub, plain, unused) = (Site::hub(2), Site::start(1, &[]), Ports::claim(1));
    let (url, nobody) = (hub.urls(), unused.address(0));
    // The hub's own port, under a name that Synod does not take for loopback.
    let alias = url.replace("127.0.0.1", "127.1");
    for (arguments, reason) in [
        (url.clone(), "pass --name"),
        (format!("{nobody} --name a"), "cannot connect"),
        (format!("{alias} --name a"), "--insecure"),
        (format!("ftp://{url} --name a"), "invalid URL"),
        (format!("http://ann:{PASSWORD}@{url} --name a"), "--remote-user"),
        (format!("{url} --name a --remote-user ann:{PASSWORD}"), "colon"),
        (format!("{url} --name a --remote-cacert missing.pem"), "cannot read"),
        (format!("{url} --name a --remote-cacert Cargo.toml"), "no certificate"),
        (format!("{url} --name a/b"), "letters, digits"),
    ] {
        plain.refuses(&format!("site link {arguments}"), reason);
    }
    plain.refuses("site init a\"b", "letters, digits");
    plain.refuses("site init a --prefix=", "--prefix");
    plain.refuses("site init a --partitions 0", "at least one partition");
    plain.refuses("site remove hub", "no link to hub");
    hub.refuses(&format!("site link {}", plain.urls()), "the other cluster is not a site");
    assert_contains(&plain.run("site list"), "not a site");
    plain.web().get("/console/sites").assert_contains("not a site");
    assert_eq!(String::from_utf8_lossy(&plain.output("get synod/ --prefix").stdout), "");

    hub.refuses(&format!("site link {alias} --insecure"), "both sites are named hub");
    hub.refuses("site init hub --partitions 3", "2 Redis partitions, not 3");
    plain.run("site init single");
    plain.refuses(&format!("site link {url}"), "the same number");
    for body in [vec![], vec![9], vec![1, 0, 0xff, 0xff, 0xff, 0xff, 0x0f]] {
        assert_eq!(hub.post(body.into()).0, 400);
    }
    let (_, too_large) = hub.post(vec![0; (12 << 20) + 1].into());
    assert_contains(&String::from_utf8_lossy(&too_large), "exceeds");
    hub.web().send("POST", API_PATH, "{").is(400);
    hub.web().with("Origin", "null").send("POST", LINK_PATH, "").is(403);
    assert!(hub.report().links.is_empty());
}

#[test]
fn a_cluster_becomes_a_site_while_a_member_is_down() {
    let mut cluster = Site::start(3, &[]);
    cluster.nodes.kill(2);
    super::site::wait_until("the site", || cluster.output("site init a").status.success());
}
