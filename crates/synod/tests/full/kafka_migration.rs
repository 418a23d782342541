//! Runs `docs/guides/topics-migration.md` as printed, from Apache Kafka to three nodes of which
//! one is killed.

use synod_testkit::TIMEOUT;
use synod_testkit::apache_kafka::ApacheKafka;
use synod_testkit::clients::python;
use synod_testkit::kafka::Brokers;
use synod_testkit::process::Process;
use synod_testkit::shell::page;

use crate::kafka_tools::shell_with_tools;

#[test]
fn the_guide_moves_records_configs_and_a_group_while_a_node_is_killed() {
    let kafka = ApacheKafka::start(&[
        "log.retention.hours=2160",
        "message.max.bytes=4194304",
        "authorizer.class.name=org.apache.kafka.metadata.authorizer.StandardAuthorizer",
        "super.users=User:ANONYMOUS",
    ]);
    let mut synod = Brokers::start(3, &[]);
    let variables = [
        ("KAFKA", kafka.address.clone()),
        ("SYNOD", synod.bootstrap()),
        ("ETCDCTL_ENDPOINTS", synod.cluster.endpoints()),
        ("ROOT_PASSWORD", "root-secret".to_owned()),
        ("BILLING_PASSWORD", "billing-secret".to_owned()),
    ];
    let Some((mut shell, _tools)) = shell_with_tools(&variables, &POLLED) else { return };
    let nodes = synod.addresses.iter().zip(&mut synod.cluster.nodes);
    let pids: Vec<String> =
        nodes.map(|(address, node)| format!("{address}={}", node.process().id())).collect();
    let run = |function: &str| {
        let mut command = python("confluent_kafka", "kafka-mirror/applications.py")
            .expect("`.ci/install kafka` installs confluent-kafka");
        command.arg(function).args(&pids).envs(variables.clone());
        let mut process = Process::start(function, &mut command, synod.cluster.folder());
        assert!(process.wait(5 * TIMEOUT).success(), "{function} failed");
    };

    run("write_history");
    for command in KAFKA_SETUP {
        shell.run(&format!("{command} --bootstrap-server $KAFKA >/dev/null"));
    }
    let guide = page("docs/guides/topics-migration.md");
    let (start_mirror, move_applications) = guide.split_once("\n## 4. ").unwrap();
    shell.follow(start_mirror);
    run("write_and_kill_a_node");
    shell.follow(move_applications);
    run("check_records");
    run("check_configs");
    run("resume_group");
}

const KAFKA_SETUP: [&str; 4] = [
    "kafka-configs.sh --alter --user billing --add-config \"SCRAM-SHA-512=[password=$BILLING_PASSWORD]\"",
    "kafka-configs.sh --alter --user billing --add-config consumer_byte_rate=5000000",
    "kafka-acls.sh --add --allow-principal User:billing --consumer --topic orders --group billing",
    "kafka-configs.sh --alter --topic payments --add-config message.timestamp.type=LogAppendTime",
];

const POLLED: [&str; 3] = ["--list", "--describe", "compare orders"];
