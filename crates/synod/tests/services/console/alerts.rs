//! Alerts and their rules.

use synod::registry::Status;

use super::bench::{Bench, EVIL};

#[test]
fn a_rule_is_added_fires_is_silenced_and_removed() {
    let bench = Bench::new();
    let page = bench
        .web_client
        .get("/console/alerts")
        .assert_contains("No alerts are firing")
        .assert_contains("no rules");
    let again = page
        .press("Add rule", &[("rule", EVIL)])
        .is(400)
        .assert_contains("invalid rule")
        .assert_lacks("<script");
    again
        .press("Add rule", &[("rule", "instance critical")])
        .assert_contains(">instance-critical<");
    bench.register("web", "w1", Status::Critical, "no");
    let page = bench
        .web_client
        .wait_for("/", "1 firing")
        .assert_contains("Alert instance-critical")
        .follow("Alerts");
    let asked = page
        .assert_contains(">firing<")
        .assert_contains("id=w1")
        .row("<code>instance critical<")
        .follow("Silence");
    asked.press("Silence rule", &[("minutes", "0")]).is(400);
    let page = asked
        .press("Silence rule", &[("minutes", "90")])
        .assert_contains(">silenced<")
        .assert_contains("ends in 1 h");
    let asked = page.press("End silence", &[]).assert_lacks(">silenced<").follow("Remove");
    asked.press("Remove rule", &[]).assert_contains("no rules");
    asked.press("Remove rule", &[]).is(404);
    bench.web_client.wait_for("/console/alerts", "No alerts are firing");
}
