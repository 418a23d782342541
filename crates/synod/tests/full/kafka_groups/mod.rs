//! Consumer groups, compared with a real Apache Kafka broker and used by real clients.
//!
//! Each scenario runs on both brokers with the same settings, and all its observations must be equal. The
//! intended differences are stated with [`Run::differs`], and listed in `docs/reference/topics.md`.

mod classic;
mod clients;
mod consumer;
mod members;
mod mixed;
mod offsets;
mod run;

use synod_testkit::apache_kafka::ApacheKafka;
use synod_testkit::kafka::Brokers;

use run::Run;

type Scenario = fn(&Run);

#[test]
fn groups_and_commits_follow_the_rules_of_apache_kafka() {
    let all = [classic::SCENARIOS, consumer::SCENARIOS, mixed::SCENARIOS, offsets::SCENARIOS];
    compare(&["offsets.retention.check.interval.ms=3600000"], &all.concat());
}

#[test]
fn retention_and_the_migration_policy_work_as_in_apache_kafka() {
    let settings = [
        "offsets.retention.minutes=1",
        "offsets.retention.check.interval.ms=5000",
        "group.consumer.migration.policy=disabled",
    ];
    compare(&settings, &[offsets::RETENTION_SCENARIOS, &[mixed::disabled_policy]].concat());
}

fn compare(settings: &[&str], scenarios: &[Scenario]) {
    let settings = [SETTINGS, settings].concat();
    let kafka = ApacheKafka::start(&[&settings[..], ASSIGN_AT_ONCE].concat());
    let synod = Brokers::start(1, &["--kafka-config", &settings.join(",")]);
    let mut problems = Vec::new();
    std::thread::scope(|scope| {
        let brokers = [(&kafka.address, true), (&synod.addresses[0], false)];
        let [kafka, synod] = brokers.map(|(address, is_kafka)| {
            Vec::from_iter(scenarios.iter().enumerate().map(|(number, scenario)| {
                scope.spawn(move || Run::observe(address, is_kafka, number, *scenario))
            }))
        });
        for (kafka, synod) in kafka.into_iter().zip(synod) {
            let (kafka, synod) = (kafka.join().unwrap(), synod.join().unwrap());
            let different = kafka.iter().zip(&synod).filter(|(kafka, synod)| kafka != synod);
            problems
                .extend(different.map(|(kafka, synod)| format!("Kafka {kafka}\nSynod {synod}")));
        }
    });
    assert!(problems.is_empty(), "\n{}", problems.join("\n\n"));
}

/// None is a default of either broker.
const SETTINGS: &[&str] = &[
    "group.min.session.timeout.ms=1000",
    "group.max.session.timeout.ms=900000",
    "group.initial.rebalance.delay.ms=1000",
    "group.max.size=3",
    "group.consumer.max.size=3",
    "group.consumer.min.session.timeout.ms=1000",
    "group.consumer.max.session.timeout.ms=900000",
    "group.consumer.session.timeout.ms=600000",
    "group.consumer.min.heartbeat.interval.ms=100",
    "group.consumer.heartbeat.interval.ms=900",
    "offset.metadata.max.bytes=100",
];

/// Otherwise Kafka's responses depend on when it computes an assignment.
const ASSIGN_AT_ONCE: &[&str] =
    &["group.consumer.assignment.interval.ms=0", "group.consumer.assignor.offload.enable=false"];
