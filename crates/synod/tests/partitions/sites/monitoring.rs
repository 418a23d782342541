//! Links in `site list`, metrics, the console, alerts and `doctor`.

use synod_testkit::http;

use super::site::{Site, assert_contains, wait_until};
use super::wan::Wan;

#[test]
fn a_cut_link_shows_everywhere_until_it_heals() {
    let hub = Site::hub(1);
    let wan = Wan::to(hub.urls());
    let edge = Site::dialing("edge", &wan.address);
    edge.redis("SET m:old 1");
    hub.wait_for_value("m:old", "1");
    wan.cut();
    edge.redis("DEL m:old");
    edge.redis("SET m:new 1");
    for series in [
        "link_unsent{site=\"hub\"} 2",
        "link_held_tombstones{site=\"hub\"} 1",
        "link_failing{site=\"hub\"} 1",
        "link_lag_seconds{site=\"hub\"}",
        "link_clock_offset_seconds{site=\"hub\"}",
    ] {
        wait_until(series, || http::get(&edge.urls(), "/metrics").unwrap().1.contains(series));
    }
    hub.wait_for_link("lag", |link| link.lag_ms > 2000 && link.urls.is_empty());
    assert_contains(&edge.run("site list"), &format!("hub: {}: ", wan.address));
    edge.web().get("/console/sites").row("hub").assert_contains("failing");
    wait_until("the alert", || edge.run("alerts").contains("site-link-failing"));
    assert_contains(&edge.run("alerts list --json"), "\"without_metric\":[]");
    wait_until("the finding", || {
        String::from_utf8_lossy(&edge.output("doctor").stdout).contains("link to site hub fails")
    });

    wan.heal();
    edge.wait_for_link("recovery", |link| {
        link.state() == "up" && link.unsent + link.held_tombstones == 0
    });
    wait_until("no alert", || !edge.run("alerts").contains("site-link-failing"));
    edge.run("alerts rules remove site-lag");
    edge.run("site init edge");
    assert!(!edge.run("alerts rules list").contains("site-lag"));
}
