//! Configs compared with Apache Kafka's.

use std::collections::BTreeMap;
use std::io::{Read, Write};
use std::net::TcpStream;

use synod::topics::ErrorCode;
use synod::topics::kafka::messages::*;
use synod::topics::kafka::{Request, decode_response, encode_request};
use synod_testkit::apache_kafka::ApacheKafka;
use synod_testkit::kafka::Brokers;
use synod_testkit::{TIMEOUT, wait_for};

/// The edges of every range, and words of every type.
const VALUES: &str = "|x|-131073|-3|-2|-1|0|1|3|4|9|10|17|18|22|23| 5 |0.5|1.5|1048576|2147483639|\
    2147483647|2147483648|9223372036854775807|9223372036854775808|true|FALSE|compact|\
    compact, delete|Delete|zstd|none|uncompressed|LogAppendTime|createtime|*|0:1,1:2|0:1,*|0:";

#[test]
fn topic_configs_have_the_types_defaults_and_valid_values_of_apache_kafka() {
    let (kafka, synod) = (ApacheKafka::start(&[]), Brokers::start(1, &[]));
    let mut both = [&kafka.address, &synod.addresses[0]].map(|at| TcpStream::connect(at).unwrap());
    let [expected, found] = both.each_mut().map(create_and_describe);
    assert_eq!(found, expected);
    let mut differences = Vec::new();
    for name in expected.keys().map(String::as_str).chain(["no.such.config"]) {
        let sets = VALUES.split('|').map(|value| (0, Some(value)));
        for (operation, value) in sets.chain([(0, None), (1, None), (2, Some("compact"))]) {
            let change =
                ConfigChange { name: name.into(), operation, value: value.map(Into::into) };
            let [expected, found] = both.each_mut().map(|broker| validate(broker, change.clone()));
            if found != expected {
                differences.push(format!("{change:?}: {found}, but Kafka has {expected}"));
            }
        }
    }
    assert!(differences.is_empty(), "{}", differences.join("\n"));
}

/// The value and type of each config of a new topic.
fn create_and_describe(broker: &mut TcpStream) -> BTreeMap<String, (String, i8)> {
    let topics = vec![CreatableTopic { name: "t".into(), ..Default::default() }];
    call(broker, &CreateTopicsRequest { topics, timeout_ms: 60_000, validate_only: false });
    let resources = vec![DescribeConfigsResource { name: "t".into(), ..Default::default() }];
    let request = DescribeConfigsRequest { resources, ..Default::default() };
    let described = wait_for("the topic", TIMEOUT, || {
        call(broker, &request).resources.pop().filter(|own| own.error == ErrorCode::NONE)
    });
    described.configs.into_iter().map(|own| (own.name, (own.value, own.config_type))).collect()
}

fn validate(broker: &mut TcpStream, change: ConfigChange) -> ErrorCode {
    let (name, configs) = ("t".into(), vec![change]);
    let resources = vec![IncrementalAlterConfigsResource { name, configs, ..Default::default() }];
    let request = IncrementalAlterConfigsRequest { resources, validate_only: true };
    wait_for("an answer", TIMEOUT, || {
        Some(call(broker, &request).resources[0].error).filter(|code| !code.is_retriable())
    })
}

fn call<R: Request>(broker: &mut TcpStream, request: &R) -> R::Response {
    let (request, mut length) = (encode_request(request, R::API.max_version, 1), [0; 4]);
    broker.write_all(&[&(request.len() as u32).to_be_bytes(), &request[..]].concat()).unwrap();
    broker.read_exact(&mut length).unwrap();
    let mut response = vec![0; u32::from_be_bytes(length) as usize];
    broker.read_exact(&mut response).unwrap();
    decode_response::<R>(response.into(), R::API.max_version).unwrap()
}
