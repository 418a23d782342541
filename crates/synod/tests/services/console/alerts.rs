//! Alerts and their rules.

use synod::registry::Status;

use super::bench::{Bench, EVIL};

#[test]
fn a_rule_is_added_fires_is_silenced_and_removed() {
    let bench = Bench::new();
    let page = bench.visitor.get("/console/alerts").says("No alerts are firing").says("no rules");
    let again =
        page.press("Add rule", &[("rule", EVIL)]).is(400).says("invalid rule").lacks("<script");
    again.press("Add rule", &[("rule", "instance critical")]).says(">instance-critical<");
    bench.register("web", "w1", Status::Critical, "no");
    let page =
        bench.visitor.wait_for("/", "1 firing").says("Alert instance-critical").follow("Alerts");
    let asked =
        page.says(">firing<").says("id=w1").row("<code>instance critical<").follow("Silence");
    asked.press("Silence rule", &[("minutes", "0")]).is(400);
    let page =
        asked.press("Silence rule", &[("minutes", "90")]).says(">silenced<").says("ends in 1 h");
    let asked = page.press("End silence", &[]).lacks(">silenced<").follow("Remove");
    asked.press("Remove rule", &[]).says("no rules");
    asked.press("Remove rule", &[]).is(404);
    bench.visitor.wait_for("/console/alerts", "No alerts are firing");
}
