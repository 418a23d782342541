//! A request for one table or topic costs about as much beside thousands of others, live or deleted.

use std::time::Duration;

use serde_json::json;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::messages::*;

use super::cpu_time;
use crate::faults::cluster::Cluster;
use crate::faults::node::Node;
use crate::faults::trial::Trial;
use crate::workloads::{
    Address, Client, Failure, KAFKA_TRANSACTIONS, Kind, connect_to_kafka, eventually, retry,
};

#[test]
fn requests_beside_many_tables() {
    let (mut trial, mut cluster) = (Trial::new(), Cluster::new(1, &[]));
    let (topics, tables) = trial.choose(&[(OTHERS, 0), (0, OTHERS)]);
    cluster.nodes[0].flags.retain(|flag| !flag.starts_with("--memory-budget"));
    cluster.start();
    let node = &mut cluster.nodes[0];
    let address = node.address.clone();
    create_topics(&address, &["kafka-records-0", "debits", "credits"].map(String::from));
    let mut clients = [Kind::named("kafka-records"), KAFKA_TRANSACTIONS]
        .map(|kind| Client::new(kind, 0, address.clone()));
    let mut created = 0;
    let mut send = |request: &str| {
        created += 1;
        let name = [format!("brief-{created}")];
        match request {
            "a producer" => clients[0].require_writes(1),
            "a transaction" => clients[1].require_writes(1),
            "a new topic" => _ = (create_topics(&address, &name), delete_topics(&address, &name)),
            _ => _ = (create_table(&address, &name[0]), delete_table(&address, &name[0])),
        }
    };
    let requests = ["a producer", "a transaction", "a new topic", "a new table"];
    let fresh = requests.map(|request| median_cost(node, || send(request)));

    trial.announce(&format!("{topics} topics and {tables} tables, and as many deleted ones"));
    let names = |count| Vec::from_iter((0..2 * count).map(|number| format!("other-{number}")));
    names(topics).chunks(100).for_each(|some| create_topics(&address, some));
    names(topics)[topics..].chunks(100).for_each(|some| delete_topics(&address, some));
    names(tables).iter().for_each(|name| create_table(&address, name));
    names(tables)[tables..].iter().for_each(|name| delete_table(&address, name));
    for (request, fresh) in requests.into_iter().zip(fresh) {
        trial.check(request, |_| {
            let levels_off = retry(Duration::from_secs(15), || {
                let aged = median_cost(node, || send(request));
                println!("CPU time of {request}: {fresh:.1?} at first, and now {aged:.1?}");
                let is_level = aged < 2 * fresh + Duration::from_millis(2);
                is_level.then_some(()).ok_or_else(|| Failure::unknown((fresh, aged)))
            });
            levels_off.expect("a request costs about as much as at first");
        });
    }
}

/// The median leaves out the rounds of the background tasks, which do visit every table.
fn median_cost(node: &mut Node, mut request: impl FnMut()) -> Duration {
    let mut costs = Vec::from_iter((0..21).map(|_| {
        let before = cpu_time(node);
        request();
        cpu_time(node).saturating_sub(before)
    }));
    costs.sort();
    costs[costs.len() / 2]
}

fn create_topics(address: &Address, names: &[String]) {
    let new = |name: &String| CreatableTopic { name: name.clone(), ..Default::default() };
    let request =
        CreateTopicsRequest { topics: names.iter().map(new).collect(), ..Default::default() };
    eventually("new topics", || {
        let response = connect_to_kafka(address, &address.kafka)?.call(&request);
        let codes = response.topics.iter().map(|topic| topic.error);
        require_codes(codes, ErrorCode::TOPIC_ALREADY_EXISTS)
    });
}

fn delete_topics(address: &Address, names: &[String]) {
    let old = |name: &String| DeletableTopic { name: Some(name.clone()), topic_id: 0 };
    let request =
        DeleteTopicsRequest { topics: names.iter().map(old).collect(), ..Default::default() };
    eventually("the deletion of topics", || {
        let response = connect_to_kafka(address, &address.kafka)?.call(&request);
        let codes = response.topics.iter().map(|topic| topic.error);
        require_codes(codes, ErrorCode::UNKNOWN_TOPIC_OR_PARTITION)
    });
}

/// `repeated` is the answer if an earlier attempt has succeeded.
fn require_codes(
    mut codes: impl Iterator<Item = ErrorCode>,
    repeated: ErrorCode,
) -> Result<(), Failure> {
    let failed = codes.find(|code| ![ErrorCode::NONE, repeated].contains(code));
    failed.map_or(Ok(()), |code| Err(Failure::unknown(code)))
}

fn create_table(address: &Address, name: &str) {
    eventually("a new table", || address.request("PUT", &format!("tables/{name}"), "{}"));
    let put = json!({ "write": [{ "put": "key", "value": "value" }] });
    eventually("a row", || address.post(&format!("tables/{name}/txn"), &put));
}

fn delete_table(address: &Address, name: &str) {
    eventually("the deletion of a table", || address.delete(&format!("tables/{name}")));
}

const OTHERS: usize = 2000;
