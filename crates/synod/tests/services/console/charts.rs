//! The charts and the placement picture in Chromium, on a phone's width and by keyboard.

use serde_json::json;
use synod_base::readable::{count, size};
use synod_testkit::cluster::Cluster;
use synod_testkit::web_client::{WebClient, encoded};
use synod_testkit::{TIMEOUT, http, succeed, wait_for};

use super::bench::EVIL;
use super::chromium::Chromium;

#[test]
fn the_charts_show_a_load_and_a_failover_and_agree_with_the_metrics() {
    let Some(mut browser) = Chromium::start() else { return };
    let phone = json!({ "width": 375, "height": 800, "deviceScaleFactor": 1, "mobile": false });
    browser.call("Emulation.setDeviceMetricsOverride", phone);
    let mut cluster = Cluster::start_with(3, &["--jobs=false"]);
    succeed(&[
        "table",
        "create",
        "users",
        "--partitions",
        "6",
        "--endpoints",
        &cluster.endpoints(),
    ]);
    let leader = cluster.wait_for_leader();
    let [(_, viewer), (name, loaded)] = [1, 2].map(|offset| {
        let node = &cluster.nodes[(leader + offset) % 3];
        (node.name.clone(), node.client())
    });
    for _ in 0..40 {
        http::send(&loaded, "PUT", "/v1/kv/color", "red").unwrap();
    }
    let errors = metric(&loaded, "synod_api_errors_total");
    for _ in 0..7 {
        let read = r#"{"key": "YQ==", "serializable": true}"#;
        assert_eq!(http::send(&loaded, "POST", "/v3/kv/range", read).unwrap().0, 200);
        assert_eq!(http::send(&loaded, "POST", "/v3/kv/put", "{}").unwrap().0, 400);
    }
    // A status request that has timed out on a busy machine may add one.
    assert!((7..14).contains(&(metric(&loaded, "synod_api_errors_total") - errors)));
    let changes = || metric(&loaded, "synod_leader_changes_total");
    let before = wait_for("the first leader", TIMEOUT, || Some(changes()).filter(|seen| *seen > 0));
    cluster.nodes[leader].kill();
    wait_for("a failover", TIMEOUT, || {
        (changes() > before && http::is_healthy(&viewer)).then_some(())
    });

    browser.open(&format!("http://{viewer}/"));
    browser.choose("Charts");
    browser.assert_contains(&format!("The charts lack {}", cluster.nodes[leader].name));
    for period in ["Last day", "Last hour"] {
        let total = |series| format!("{name} {} in total", count(metric(&loaded, series)));
        wait_for("the charts to agree with /metrics", TIMEOUT, || {
            browser.choose(period);
            let expected = [
                ("requests", total("synod_api_requests_total")),
                ("errors", total("synod_api_errors_total")),
                ("leaders", total("synod_leader_changes_total")),
                ("disk", format!("{name} {}", size(metric(&loaded, "synod_disk_bytes")))),
            ];
            expected
                .iter()
                .all(|(chart, text)| legend(&mut browser, chart).contains(text))
                .then_some(())
        });
        for chart in ["requests", "errors", "median", "p99", "disk", "leaders"] {
            // The axis is at most twice the peak, so some line reaches the upper half.
            let lines = format!("[...document.querySelectorAll('#{chart} .plot .line')]");
            let rises = "line => line.getTotalLength() > 0 && line.getBBox().y <= 50";
            assert_eq!(browser.value(&format!("{lines}.some({rises})")), true, "{chart}");
        }
    }

    browser.choose("By API");
    assert!(
        !legend(&mut browser, "requests").contains("kafka"),
        "the nodes' polling is not counted"
    );
    browser.tab_to("api");
    browser.key("ArrowDown", 40, "");
    wait_for("Consul's requests", TIMEOUT, || {
        browser.choose("Show");
        (legend(&mut browser, "requests") == "consul 40 in total").then_some(())
    });
    assert_median_is_in_its_bucket(&legend(&mut browser, "median"), &loaded);
    browser.tab_to("Values");
    browser.key("Enter", 13, "\r");
    assert_eq!(browser.value("document.querySelector('#requests td').checkVisibility()"), true);
    assert_eq!(browser.value("document.documentElement.scrollWidth <= 375"), true);

    wait_for("a leader for every partition", TIMEOUT, || {
        browser.choose("Placement");
        let marks = ["leader", "follower", "unreachable"].map(|role| {
            browser.value(&format!("document.querySelectorAll('figure .{role}').length"))
        });
        (marks == [6, 6, 6]).then_some(())
    });
    let row = "document.querySelector('figure .unreachable').parentNode.previousSibling.innerText";
    assert_eq!(browser.value(row), cluster.nodes[leader].name);
    assert_eq!(browser.value("document.documentElement.scrollWidth <= 375"), true);
    // During the failover, a page may have had the status 503.
    browser.complaints.retain(|complaint| complaint["entry"]["source"] != "network");
    assert!(browser.complaints.is_empty(), "{:?}", browser.complaints);
}

#[test]
fn an_invalid_choice_is_rejected_or_stays_text() {
    let cluster = Cluster::start(1);
    let web = WebClient::at(&cluster.nodes[0].client());
    for (field, status) in [("period", 400), ("by", 400), ("node", 404), ("api", 200)] {
        let page = web.get(&format!("/console/charts?{field}={}", encoded(EVIL)));
        page.is(status).assert_lacks("<script").assert_lacks("<img");
    }
}

fn legend(browser: &mut Chromium, chart: &str) -> String {
    let text = browser.value(&format!("document.querySelector('#{chart} .legend')?.innerText"));
    text.as_str().unwrap_or_default().to_owned()
}

/// The sum over all labels.
fn metric(address: &str, name: &str) -> u64 {
    let (_, text) = http::get(address, "/metrics").unwrap();
    let series = text.lines().filter(|line| line.split(['{', ' ']).next() == Some(name));
    series.map(|line| line.rsplit(' ').next().unwrap().parse::<u64>().unwrap()).sum()
}

fn assert_median_is_in_its_bucket(legend: &str, address: &str) {
    let shown: f64 = legend.split(' ').nth(1).unwrap().parse().unwrap();
    let seconds = if legend.ends_with("ms") { shown / 1000.0 } else { shown };
    let (_, text) = http::get(address, "/metrics").unwrap();
    let bound = text.lines().find_map(|line| {
        let rest = line.strip_prefix("synod_api_request_seconds_bucket{le=\"")?;
        let (bound, requests) = rest.split_once("\",api=\"consul\"} ")?;
        (requests.parse::<u64>().unwrap() >= 20).then(|| bound.parse::<f64>().unwrap())
    });
    assert!((0.49..=1.01).contains(&(seconds / bound.unwrap())), "{legend}, {bound:?}");
}
