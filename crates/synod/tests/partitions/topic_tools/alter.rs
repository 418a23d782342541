//! Changing configs, defaults, partitions and offsets, and the retention that results.

use super::*;

impl Fixture {
    fn start_offsets(&self, topic: &str) -> Vec<i64> {
        let ranges = self.runtime.block_on(self.client.offset_ranges(topic)).unwrap();
        ranges.into_iter().map(|range| range.start).collect()
    }
}

#[test]
fn the_longest_retention_of_any_node_applies_and_expired_arrivals_are_reported() {
    let mut f = Fixture::new(Cluster::start_adjusted(2, &[], |number, node| {
        node.arguments.push(format!("--kafka-config=log.retention.hours={}", [1, 2160][number]));
    }));
    let doctor = |f: &Fixture| {
        String::from_utf8(synod_testkit::synod(&f.arguments("doctor")).output().unwrap().stdout)
            .unwrap()
    };
    let is_published =
        |report: String| report.contains("=7776000000") && report.contains("=3600000");
    wait_for("both flags", TIMEOUT, || is_published(doctor(&f)).then_some(()));
    // Each node leads one partition of each topic.
    f.run("topics create kept --partitions 2 --replicas 1");
    f.run("topics create lost --partitions 2 --replicas 1 --retention 1d");
    for (topic, index) in [("kept", 0), ("kept", 1), ("lost", 0), ("lost", 1)] {
        f.produce_aged(topic, index, 1, Duration::from_hours(20 * 24));
    }
    wait_for("retention", TIMEOUT, || (!f.start_offsets("lost").contains(&0)).then_some(()));
    assert_eq!(f.start_offsets("kept"), [0, 0]);

    let report = wait_for("the finding", TIMEOUT, || {
        Some(doctor(&f)).filter(|report| report.contains("topic lost received"))
    });
    assert!(!report.contains("topic kept received"), "{report}");
    let mut nodes = f.cluster.nodes.iter_mut();
    let warned = nodes.find_map(|node| {
        node.process().stderr().contains("already expired").then(|| node.client())
    });
    let metrics = WebClient::at(&warned.unwrap()).get("/metrics").html;
    let count = metrics.split_once("\nsynod_kafka_expired_on_arrival_records_total ").unwrap().1;
    assert!(!count.starts_with('0'));

    f.prints("topics defaults --retention 10d", "log.retention.ms=864000000\n");
    wait_for("the new default", TIMEOUT, || (!f.start_offsets("kept").contains(&0)).then_some(()));
}

#[test]
fn topics_follow_the_defaults_of_the_cluster_unless_they_are_altered() {
    let f = Fixture::new(Cluster::start_with(1, &["--topic-partitions=5"]));
    f.prints("topics defaults", "num.partitions=5\n");
    f.run("topics defaults --config num.partitions=2 --config delete.topic.enable=FALSE");
    f.prints("topics create t", "with 2 partitions");
    f.refuses("topics delete t", 1, "delete.topic.enable");
    let defaults = f.json("topics defaults --retention forever --unset num.partitions");
    assert_eq!(defaults["num.partitions"], "5");

    let retention = || f.json("topics describe t")["configs"]["retention.ms"].clone();
    f.prints("topics alter t --retention 1h --partitions 3", "changed\ntopic t has 3 partitions");
    f.refuses("topics alter t --retention 2h --partitions 2", 1, "none can be removed");
    f.refuses("topics alter t --retention 2h --config preallocate=yes", 1, "true or false");
    f.refuses("topics alter t --retention 30", 2, "unit");
    f.refuses("topics alter t --unset retention", 2, "no config");
    f.refuses("topics alter t", 2, "--partitions");
    assert_eq!((retention(), f.start_offsets("t").len()), (json!("3600000"), 3));
    f.run("topics alter t --unset retention.ms");
    assert_eq!(retention(), "-1");
}

#[test]
fn offsets_are_reset_only_within_the_log_and_without_members() {
    let f = Fixture::start(1);
    f.run("topics create t --partitions 2");
    f.produce_aged("t", 0, 4, Duration::from_hours(5));
    f.produce("t", 0, 6);
    f.refuses("topics reset-offsets g --to end", 1, "no committed offsets");
    f.refuses(
        "topics reset-offsets g --topic t --to 5",
        1,
        "partition 1 of t has the offsets 0 to 0",
    );
    for (arguments, expected) in [
        ("--topic t --to end", "t 0 - 10\nt 1 - 0\n"),
        ("--to beginning --dry-run", "t 0 10 0\n"),
        ("--to-time 2h", "t 0 10 4\n"),
        ("--shift-by -1", "t 0 4 3\nt 1 0 0\n"),
        ("--to-time 2200-01-01T00:00:00Z", "t 0 3 10\n"),
        ("--topic t --partition 0 --to 5", "t 0 10 5\noffsets reset"),
    ] {
        f.prints(&format!("topics reset-offsets g {arguments}"), expected);
    }
    let join = JoinGroupRequest {
        group_id: "g".into(),
        session_timeout_ms: 600_000,
        rebalance_timeout_ms: 600_000,
        instance_id: Some("static".into()),
        protocol_type: "consumer".into(),
        protocols: vec![GroupProtocol { name: "range".into(), ..Default::default() }],
        ..Default::default()
    };
    f.call(&join, |response| response.error);
    f.refuses("topics reset-offsets g --to end", 1, "stop its consumers");
    f.prints("topics groups g", "\nt 0 5 10 5 ");
}

#[test]
fn a_group_has_configs_and_a_single_broker_has_none() {
    const GROUP_RESOURCE: i8 = 32;
    let (f, timeout) = (Fixture::start(1), "consumer.session.timeout.ms");
    let alter = |resource_type, name: &str, value: Option<&str>, validate_only| {
        let (operation, value) = (value.is_none().into(), value.map(Into::into));
        let configs = vec![ConfigChange { name: name.into(), operation, value }];
        let resources =
            vec![IncrementalAlterConfigsResource { resource_type, name: "1".into(), configs }];
        let request = IncrementalAlterConfigsRequest { resources, validate_only };
        let read = |own: AlterConfigsResponse| Ok(own.resources[0].error.into_result()?);
        f.runtime.block_on(f.client.call_with_retries(&request, read)).is_ok()
    };
    assert!(!alter(BROKER_RESOURCE, "log.retention.ms", Some("1"), false));
    assert!(alter(BROKER_RESOURCE, "leader.replication.throttled.rate", None, false));
    f.prints("topics defaults", "no defaults are changed");

    assert!(alter(GROUP_RESOURCE, timeout, Some("50000"), false));
    assert!(alter(GROUP_RESOURCE, timeout, Some("55000"), true));
    let resources = ["1", "2"].map(|name| DescribeConfigsResource {
        resource_type: GROUP_RESOURCE,
        name: name.into(),
        keys: Some(vec![timeout.into()]),
    });
    let request = DescribeConfigsRequest { resources: resources.into(), ..Default::default() };
    let described = f.call(&request, |response| response.resources[0].error).resources;
    assert_eq!([0, 1].map(|index| &*described[index].configs[0].value), ["50000", "45000"]);
}
