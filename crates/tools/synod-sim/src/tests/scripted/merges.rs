//! Range merges while the source's outbox has undelivered events.

use std::time::Duration;

use synod_base::Wire;
use synod_feeds::Relay;
use synod_request::groups::{CallError, LeaderCall};
use synod_request::rows::Query;
use synod_tables::{Ask, Router, Scheme, Splitting, Tables, Transaction, TxnRecord};
use tokio::time::{sleep, timeout};

use super::run_script;

#[test]
fn a_merge_keeps_the_events_of_a_source_whose_leader_is_unreachable() {
    run_script(|[link]| async move {
        let (router, broker) = (&link.router, link.new_broker());
        let topics = broker.client();
        topics.create_topic(TOPIC, Default::default()).await.unwrap();
        router.create_table(TABLE, Scheme::Range(Splitting::default())).await.unwrap();
        let source = router.split(TABLE, KEY).await.unwrap().partitions[1].group;
        // No relay runs yet, so this event stays in the source's outbox.
        publish(router, "first").await;

        // The merge copies the rows, and then asks the source for its undelivered events.
        let backlogs = LeaderCall::Read(Query::Backlogs.to_bytes());
        let mut reads = link.hold_calls(move |group, call| group == source && *call == backlogs);
        router.ask(Ask::Merge { table: TABLE.into(), at: KEY.into() }).await.unwrap();
        let read = reads.recv().await.unwrap();

        // This write finds its row at the target, so the router drops the source from its cache.
        publish(router, "second").await;

        // The source is unreachable until the router stops asking.
        read.refuse(CallError::Unreachable);
        while let Ok(Some(read)) = timeout(Duration::from_secs(3), reads.recv()).await {
            read.refuse(CallError::Unreachable);
        }
        drop(reads);
        let has_waited = is_merging(router).await;

        let relay = Relay::new(router.clone(), broker);
        tokio::spawn(async move { relay.run().await });
        while is_merging(router).await || !router.backlogs(TABLE).await.unwrap().0.is_empty() {
            sleep(Duration::from_millis(100)).await;
        }
        let offsets = topics.offset_ranges(TOPIC).await.unwrap().remove(0);
        let (mut reader, mut events) = (topics.reader(TOPIC, 0, offsets), Vec::new());
        while let Some(records) = reader.next_batch().await.unwrap() {
            events.extend(records.into_iter().filter_map(|record| record.value));
        }
        assert_eq!(events, ["first", "second"]);
        assert!(has_waited, "the merge ended before its source had delivered");
    });
}

async fn publish(router: &Router, event: &'static str) {
    let txn = Transaction::default().put(TABLE, KEY, event).publish(TOPIC, TxnRecord::new(event));
    assert!(router.commit_transaction(txn).await.unwrap().succeeded);
}

async fn is_merging(router: &Router) -> bool {
    router.describe_table(TABLE).await.unwrap().handover.is_some()
}

const TABLE: &str = "rows";
const TOPIC: &str = "events";
/// The first key of the source.
const KEY: u64 = 10;
