//! What a request reads from its node does not grow with the number of other tables and topics.

use std::sync::Arc;
use std::sync::atomic::AtomicUsize;
use std::sync::atomic::Ordering::Relaxed;
use std::time::Duration;

use synod_kafka_wire::Record;
use synod_kafka_wire::messages::{CreatableTopic, CreateTopicsRequest, FindCoordinatorRequest};
use synod_request::Request;
use synod_request::kv::Command;
use synod_tables::{QuotaTarget, Settings, Tables, Transaction, TxnRecord};
use synod_topics::TopicClient;
use tokio::time::sleep;

use super::{Link, run_script};

#[test]
fn requests_read_no_more_beside_hundreds_of_live_and_deleted_tables() {
    run_script(|[link, other, _]| async move {
        let (client, others) = (link.new_broker().client(), other.new_broker().client());
        client.create_topic("orders", Default::default()).await.unwrap();
        link.router.create_table("rows", Settings::default()).await.unwrap();
        link.router.set_quota(&QuotaTarget::Table("rows".into()), Some(1 << 20)).await.unwrap();
        let before = measure(&link, &client, &other, "a").await;

        let names = Vec::from_iter((0..200).map(|number| format!("other-{number}")));
        let new = |name: &String| CreatableTopic { name: name.clone(), ..Default::default() };
        let topics = names.iter().map(new).collect();
        others.call(&CreateTopicsRequest { topics, ..Default::default() }).await.unwrap();
        let all = other.router.read_topics(None).await.unwrap().unwrap().tables;
        let old = all.iter().map(|(table, _)| (table.name.as_str(), table.id()));
        let old = Vec::from_iter(old.filter(|(name, _)| name.contains("other-1")));
        assert_eq!(other.router.remove_topics(&old).await, vec![Ok(()); 111]);
        for name in &names[..40] {
            other.router.create_table(name, Settings::default()).await.unwrap();
        }
        let after = measure(&link, &client, &other, "b").await;
        for (request, (before, after)) in REQUESTS.iter().zip(before.into_iter().zip(after)) {
            assert!(after < 2 * before, "{request}: {before} at first, and now {after}");
        }
        assert_eq!(client.list_topics().await.unwrap().len(), 1 + 200 - 111);
    });
}

#[test]
fn a_node_whose_history_was_compacted_reads_the_whole_catalog_again() {
    run_script(|[link, other, _]| async move {
        let (client, others) = (link.new_broker().client(), other.new_broker().client());
        client.create_topic("old", Default::default()).await.unwrap();
        others.delete_topic("old").await.unwrap();
        others.create_topic("new", Default::default()).await.unwrap();
        let revision = other.router.local_catalog_revision().await.unwrap();
        let compact = Request::Write(Command::Compact { revision });
        other.router.store().node().request(compact).await.unwrap();
        let topics = client.list_topics().await.unwrap();
        assert_eq!(Vec::from_iter(topics.iter().map(|topic| topic.name.as_str())), ["new"]);
        assert_eq!(link.router.overview().await.unwrap().catalog.tables.len(), 2);
    });
}

const REQUESTS: [&str; 5] = ["producer", "coordinator", "transaction", "topic", "table"];

/// The size of the node's replies for each of `REQUESTS`, right after another node has changed the catalog.
async fn measure(link: &Link, client: &TopicClient, other: &Link, round: &str) -> Vec<usize> {
    let (mut held, total) = (link.hold(|_| true), Arc::new(AtomicUsize::new(0)));
    let counter = total.clone();
    tokio::spawn(async move {
        while let Some(request) = held.recv().await {
            let counter = counter.clone();
            tokio::spawn(
                async move { counter.fetch_add(request.deliver_and_measure().await, Relaxed) },
            );
        }
    });
    let mut sizes = Vec::new();
    // The first pass catches up with all earlier changes.
    for (number, request) in REQUESTS.iter().chain(&REQUESTS).enumerate() {
        let name = format!("{round}{number}");
        other.router.create_table(&format!("change-{name}"), Settings::default()).await.unwrap();
        sleep(Duration::from_millis(500)).await;
        total.store(0, Relaxed);
        send(link, client, request, &name).await;
        sizes.push(total.load(Relaxed));
    }
    sizes.split_off(REQUESTS.len())
}

async fn send(link: &Link, client: &TopicClient, request: &str, name: &str) {
    match request {
        "producer" => {
            let mut producer = client.producer("orders").await.unwrap();
            producer.send(Record::default()).await.unwrap();
            producer.flush().await.unwrap();
        }
        "coordinator" => {
            let find = FindCoordinatorRequest { keys: vec![name.into()], ..Default::default() };
            client.call(&find).await.unwrap();
        }
        "transaction" => {
            let txn = Transaction::default().put("rows", name, "value");
            link.router
                .commit_transaction(txn.publish("orders", TxnRecord::new("sold")))
                .await
                .unwrap();
        }
        "topic" => {
            client.create_topic(name, Default::default()).await.unwrap();
            client.delete_topic(name).await.unwrap();
        }
        _ => {
            link.router.create_table(name, Settings::default()).await.unwrap();
            link.router.put_row(name, 1, "value").await.unwrap();
            link.router.remove_table(name).await.unwrap();
        }
    }
}
