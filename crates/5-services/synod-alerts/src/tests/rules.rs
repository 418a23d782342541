//! The meaning of rules, tested by evaluating them on scrapes.

use super::{at, settings};
use crate::{Evaluation, MetricEvaluator, Rule, Scrape, Webhook};

/// The result after these scrapes, each taken at the given second.
fn reading(rule: &str, pages: &[(u64, &str)]) -> Option<Evaluation> {
    let (mut metric_evaluator, settings, mut last) =
        (MetricEvaluator::default(), settings(&[("rules/r", rule)]), None);
    assert_eq!(settings.faults(), [""; 0]);
    for (second, scrape) in pages {
        last = metric_evaluator
            .read(at(second * 1_000).instant, &settings, &Scrape(scrape.to_string()))
            .remove(rule);
    }
    last
}

fn holds(summary: &str) -> Option<Evaluation> {
    Some(Evaluation::Holds(summary.into()))
}

#[test]
fn a_metric_is_the_sum_of_the_series_with_those_labels() {
    let scrape = [(0, "a{k=\"x\",j=\"\\\"},\"} 2\na{k=\"y\"} 3\na_more 100\n")];
    assert_eq!(reading("a over 4", &scrape), holds("a is 5"));
    assert_eq!(reading("a over 5", &scrape), Some(Evaluation::Fine));
    assert_eq!(reading("a{k=x} under 1K", &scrape), holds("a{k=\"x\"} is 2"));
    assert_eq!(reading("a{k=\"z\"} under 1", &scrape), Some(Evaluation::NoMetric));
}

#[test]
fn room_is_a_share_or_a_size() {
    let scrape = [(0, "synod_disk_free_bytes 4294967296\nsynod_disk_size_bytes 53687091200\n")];
    for (fires, rests) in [("disk under 10%", "disk under 8%"), ("disk under 5G", "disk under 4G")]
    {
        assert_eq!(reading(fires, &scrape), holds("4.0 GiB of 50.0 GiB free"));
        assert_eq!(reading(rests, &scrape), Some(Evaluation::Fine));
    }
}

#[test]
fn rates_and_percentiles_are_of_the_last_minute() {
    let counts = [(0, "c 1000"), (10, "c 1100"), (70, "c 1130")];
    assert_eq!(reading("rate of c over 1", &counts[..1]), None);
    assert_eq!(
        reading("rate of c over 1", &counts[..2]),
        holds("c is increasing by 10.00 per second")
    );
    assert_eq!(reading("rate of c over 1", &counts), Some(Evaluation::Fine));
    let scrape = |fast: u32, all: u32| {
        let line =
            |(le, n)| format!("synod_request_seconds_bucket{{le=\"{le}\",kind=\"put\"}} {n}\n");
        [("0.05", fast), ("0.1", all), ("+Inf", all)].map(line).concat()
    };
    let (calm, slow) = (scrape(9_000, 9_000), scrape(9_098, 9_100));
    let pages = [(0, &*calm), (10, &*slow), (70, &*slow)];
    assert_eq!(reading("p99 over 50ms", &pages[..2]), holds("p99 of reads and writes is 75.0 ms"));
    assert_eq!(
        reading("p90 of synod_request_seconds over 50ms", &pages[..2]),
        Some(Evaluation::Fine)
    );
    assert_eq!(reading("p99 over 50ms", &pages), Some(Evaluation::Fine));
}

#[test]
fn what_is_no_rule_is_refused() {
    let wrong = "|leader|no leader for|no leader for 5|no leader for -1s|no leader for 31d|disk under 5|\
        disk under 101%|disk over 5G|p99 over 50|p100 over 1s|a over NaN|\
        a{k=~x} over 1|a{k!=x} over 1|lag over 5s|lag over -1|lag of over 1|lag of group g over 1|\
        a{k=\"x} over 1|a{k=x,k=y} over 1|rate of over 1|rate(a) over 1|instance of critical|é over 1é";
    for text in wrong.split('|') {
        assert!(text.parse::<Rule>().is_err(), "{text}");
    }
    let long = |bound| format!("{} over {bound}", "a".repeat(200)).parse::<Rule>().unwrap().name();
    assert!(long(1) != long(2) && long(1).len() == 100);
}

#[test]
fn a_webhook_shows_only_where_it_is() {
    let hook = |url: &str| Webhook { url: url.into(), ..Webhook::default() };
    assert_eq!(hook("https://[::1]?key=a:b").endpoint(), "https://[::1]:443");
    assert_eq!(hook("https://[::1]?key=a:b").host_and_target(), ("[::1]", "/?key=a:b".into()));
    for url in
        ["", "localhost:80", "ftp://localhost", "http://", "http://a:b@localhost", "http://a b"]
    {
        assert!(hook(url).validate().is_err(), "{url}");
    }
}
