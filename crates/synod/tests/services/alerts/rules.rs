//! Rules, silences and the webhook on one node; users and roles.

use std::io::{Read, Write};
use std::net::TcpStream;

use serde_json::json;
use synod::registry::Status;

use super::operator::Operator;
use super::receiver::Receiver;
use synod_testkit::certificates::Authority;
use synod_testkit::cluster::Cluster;
use synod_testkit::etcdctl::Etcdctl;
use synod_testkit::{TIMEOUT, http, wait_for};

#[test]
fn rules_read_the_real_metrics_and_can_be_silenced() {
    let cluster = Cluster::start(1);
    let (at, receiver) = (Operator(cluster.endpoints()), Receiver::start(None));
    assert_eq!(
        at.run("alerts rules add disk under 100% for 1h"),
        "disk-under-100-percent-for-1h\n"
    );
    at.run("alerts rules add p99 over 1us --name slow");
    at.run("alerts rules add rate of synod_request_seconds_count{kind=\"put\"} over 0 --name busy");
    at.run("alerts rules add synod_keys over 1 --name keys");
    at.run("alerts rules add synod_kyes over 1 --name typo");
    at.run("alerts silence keys --for 1h");
    at.run(&format!("alerts webhook set {}", receiver.url));
    at.board("a round", |board| board.without_metric == ["typo"]);
    at.run("put synod/alerts/rules/odd nonsense");
    receiver.wait_for_notifications(&["slow", "n1"], &["firing"]);
    receiver.wait_for_notifications(&["busy", "n1"], &["firing"]);
    receiver.wait_for_notifications(&[], &["firing"; 2]);
    at.until(
        "alerts",
        0,
        &["pending", "silenced", "metric used by rule typo", "rules/odd is ignored"],
    );
    at.run("alerts silence keys --end");
    receiver.wait_for_notifications(&["keys"], &["firing"]);
    at.run("alerts rules remove keys");
    receiver.wait_for_notifications(&["keys"], &["firing", "resolved"]);
    let rules = at.run("alerts rules list");
    assert!(rules.contains("p99 over 1us") && !rules.contains("synod_keys"), "{rules}");
    at.run("alerts webhook remove");
    at.board("no webhook", |board| board.webhook.is_none());

    assert!(at.refused("alerts rules add leader gone", 2).contains("`no leader`"));
    assert!(at.refused("alerts rules add no leader --name a/b", 2).contains("name"));
    assert!(at.refused("alerts webhook set 127.0.0.1", 2).contains("invalid webhook URL"));
    assert!(at.refused("alerts rules remove keys", 1).contains("rule `keys` not found"));
    assert!(at.refused("alerts silence keys", 1).contains("rule `keys` not found"));

    let (mut browser, mut answer) = (TcpStream::connect(&at.0).unwrap(), String::new());
    browser.write_all(b"GET /alerts HTTP/1.0\r\nAccept: text/html,*/*\r\n\r\n").unwrap();
    browser.read_to_string(&mut answer).unwrap();
    assert!(answer.contains(" 303 ") && answer.contains("location: /console/alerts"), "{answer}");
}

#[test]
fn a_webhook_that_fails_gets_all_in_order_once_it_is_trusted_and_well() {
    let cluster = Cluster::start(1);
    let at = Operator(cluster.endpoints());
    let authority = Authority::new("authority", cluster.folder());
    let receiver = Receiver::start(Some(&authority.sign("pager", &["127.0.0.1"])));
    let set = format!("alerts webhook set {} --authorization secret", receiver.url);
    at.instance("web", Status::Critical);
    at.run(&set);
    at.run("alerts rules add instance of web critical --name web");
    let printed = at.until("doctor", 1, &["Delivery to the webhook at https://127.0.0.1:", "boom"]);
    assert!(
        !printed.contains('\u{1b}')
            && !(printed + &at.run("alerts list --json")).contains("secret")
    );
    receiver.wait_for_notifications(&[], &[]);
    receiver.record().refuses = true;
    at.run(&format!("{set} --webhook-ca {}", authority.file));
    at.instance("web", Status::Passing);
    wait_for("a second try", TIMEOUT, || (receiver.record().refused >= 2).then_some(()));
    at.until(
        "alerts",
        0,
        &["no alerts are firing", "webhook delivery failed: received HTTP status 503"],
    );
    receiver.record().refuses = false;

    let received = receiver.wait_for_notifications(&[], &["firing", "resolved"]);
    let head = receiver.record().head.clone();
    assert!(head.starts_with("POST /hook?key=secret ") && head.contains("authorization: secret"));
    let (fired, resolved) = (&received[0]["alerts"][0], &received[1]["alerts"][0]);
    let id = &fired["labels"]["cluster"];
    let labels = json!({ "alertname": "web", "cluster": id, "service": "web", "instance": "one" });
    assert_eq!((&received[0]["version"], &fired["labels"]), (&json!("4"), &labels));
    assert_eq!(fired["endsAt"], "0001-01-01T00:00:00Z");
    assert!(resolved["endsAt"].as_str() > fired["startsAt"].as_str());
    assert_eq!(received[0]["groupKey"], received[1]["groupKey"]);
    at.until("doctor", 0, &["No problems found"]);
}

#[test]
fn users_see_and_change_what_their_roles_allow() {
    let cluster = Cluster::start(1);
    let (at, receiver) = (Operator(cluster.endpoints()), Receiver::start(None));
    let Some(etcdctl) = Etcdctl::find(&at.0) else { return };
    ["shop", "payroll"].iter().for_each(|service| at.instance(service, Status::Critical));
    for change in [
        "user add root:r",
        "user grant-role root root",
        "role add shop",
        "role grant-permission shop read synod/alerts/rules/ --prefix",
        "role grant-permission shop read synod/services/shop/ --prefix",
        "user add ann:a",
        "user grant-role ann shop",
        "user add bob:b",
        "auth enable",
    ] {
        etcdctl.run(&change.split(' ').collect::<Vec<_>>());
    }
    let set = format!("webhook set {}", receiver.url);
    for change in ["rules add instance critical", &set, "silence instance-critical --end"] {
        assert!(
            at.refused(&format!("alerts {change} --user ann:a"), 1).contains("permission denied")
        );
        at.insist(&format!("alerts --user root:r {change}"));
    }
    receiver.wait_for_notifications(&[], &["firing"; 2]);
    assert_eq!(http::get(&at.0, "/alerts").unwrap().0, 401);
    assert!(at.refused("alerts --user bob:b", 1).contains("permission denied"));
    assert!(!at.until("alerts --user ann:a", 0, &["one of shop"]).contains("payroll"));
    at.until("doctor --user root:r", 1, &["one of payroll", "Service payroll"]);
    assert!(!at.until("doctor", 1, &["Could not check", "--user"]).contains("payroll"));
}
