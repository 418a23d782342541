//! Feeds of the tables and of a key prefix, which start at random times during the faults.
//!
//! - `feed`: a record's `before` is not the previous `after` of its key, or its `op` does not fit them.
//! - `tables-settle`: folding a topic does not reproduce its source, or a feed stays behind.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::time::Duration;

use base64::prelude::{BASE64_STANDARD, Engine};
use fastrand::Rng;
use serde_json::{Value, json};
use synod_client::{Consistency, Kv};
use synod_feeds::Relay;
use synod_kafka::{Broker, BrokerOptions};
use synod_node::Request;
use synod_request::kv::{Change, Command, KeyRange, RangeRequest};
use synod_tables::{FeedSettings, FeedSource, Router, Span, TableError, Tables, ValueFormat};
use tokio::task::JoinSet;

use super::checker::{Shared, TableChecker};
use super::work::{TABLES, pause};
use crate::host::Host;

/// Starts a host's broker and relay.
pub(super) fn start_relay(tasks: &mut JoinSet<()>, host: &Host, router: Router) -> Arc<Relay> {
    let options = BrokerOptions {
        node: host.id,
        readers: host.process.as_ref().expect("the host is up").node.readers(),
        flags: "num.partitions=2 log.retention.ms=-1".parse().expect("the flags are valid"),
        cleanup_interval: Duration::from_secs(5),
        run_blocking: |work| work(),
    };
    let relay = Relay::new(router.clone(), Broker::new(router, options));
    let (delivering, broker) = (relay.clone(), relay.broker().clone());
    tasks.spawn(async move { delivering.run().await });
    tasks.spawn(async move { broker.maintain().await });
    tasks.spawn(relay.clone().supervise_feeds());
    relay
}

/// Creates the feeds, which share a topic, and then creates and deletes a further one.
pub(super) async fn operate(relay: Arc<Relay>, router: Router, checker: Shared, mut rng: Rng) {
    for name in FEEDS {
        pause(&mut rng, 3_000).await;
        while relay.create_feed(name, &settings(name, TOPIC)).await.is_err() {
            pause(&mut rng, 500).await;
        }
    }
    while !checker.open().is_healed {
        drop(relay.create_feed("passing", &settings(TABLES[0], "passing")).await);
        pause(&mut rng, 4_000).await;
        drop(router.delete_feed("passing").await);
        pause(&mut rng, 8_000).await;
    }
}

fn settings(name: &str, topic: &str) -> FeedSettings {
    let source = if name == PREFIX { FeedSource::Prefix } else { FeedSource::Table }(name.into());
    FeedSettings {
        source,
        topic: topic.into(),
        format: ValueFormat::Base64,
        has_tombstones: true,
        has_schema: false,
    }
}

/// Changes keys, and compacts their history before the feed has read it.
pub(super) async fn write_keys(router: Router, checker: Shared, mut rng: Rng) {
    while !checker.open().is_closed {
        let (key, value) = (format!("{PREFIX}/{}", rng.u32(..6)), checker.open().number());
        let change = match rng.u32(..12) {
            0 => Change::new().delete_prefix(PREFIX),
            1 | 2 => Change::new().delete(key),
            _ => Change::new().put(key, value.to_string()),
        };
        if let Ok((header, _)) = router.store().txn(change.into_txn()).await
            && rng.u32(..5) == 0
        {
            let compact = Command::Compact { revision: header.revision };
            drop(router.store().node().request(Request::Write(compact)).await);
        }
        pause(&mut rng, 600).await;
    }
}

pub(super) async fn inspect(
    relay: &Relay,
    router: &Router,
    checker: &Shared,
) -> Result<Vec<String>, TableError> {
    let mut feeds = relay.describe_feeds(None).await?;
    feeds.retain(|feed| feed.state != "streaming" || feed.lag() != "0");
    let mut problems = Vec::from_iter(feeds.iter().map(|feed| format!("{feed:?}")));
    let Some(folded) = fold_topic(relay, checker).await else {
        return Ok(vec!["the feeds' topic cannot be read".into()]);
    };
    let mut stored = Images::new();
    let mut add = |feed: &str, key: String, value: &[u8]| {
        stored.insert((feed.into(), key), json!({ "_base64": BASE64_STANDARD.encode(value) }));
    };
    for table in TABLES {
        for (key, value) in router.scan(table, Span::default(), 1000).await?.rows {
            add(table, key.to_string(), &value);
        }
    }
    let keys = RangeRequest { range: KeyRange::prefix(PREFIX), ..RangeRequest::default() };
    for found in router.store().range(keys, Consistency::Linearizable).await?.1.kvs {
        add(PREFIX, String::from_utf8_lossy(&found.key).into(), &found.value);
    }
    let differing = stored.keys().chain(folded.keys()).find(|&at| stored.get(at) != folded.get(at));
    problems.extend(differing.map(|at| {
        format!("{at:?} is {:?}, but its feed says {:?}", stored.get(at), folded.get(at))
    }));
    Ok(problems)
}

/// By feed and key.
type Images = BTreeMap<(String, String), Value>;

async fn fold_topic(relay: &Relay, checker: &Shared) -> Option<Images> {
    let (client, mut images) = (relay.broker().client(), Images::new());
    for (partition, offsets) in (0..).zip(client.offset_ranges(TOPIC).await.ok()?) {
        let mut reader = client.reader(TOPIC, partition, offsets);
        while let Some(records) = reader.next_batch().await.ok()? {
            for value in records.into_iter().filter_map(|record| record.value) {
                let change = serde_json::from_slice(&value).expect("a feed writes JSON");
                fold(&mut images, &change, &mut checker.open());
            }
        }
    }
    Some(images)
}

fn fold(images: &mut Images, change: &Value, checker: &mut TableChecker) {
    let text = |name: &str| change["source"][name].as_str().unwrap_or_default().to_owned();
    let (at, after) = ((text("name"), text("key")), &change["after"]);
    let old = if after.is_null() { images.remove(&at) } else { images.insert(at, after.clone()) };
    let ops = match (&old, after) {
        (None, _) => "cr",
        (_, Value::Null) => "d",
        _ => "u",
    };
    let old = old.unwrap_or_default();
    let fits = change["before"] == old && change["op"].as_str().is_some_and(|op| ops.contains(op));
    checker.require(fits, "feed", || format!("{change} follows {old}"));
    checker.count(if change["op"] == "r" { "scanned_rows" } else { "feed_changes" });
}

const TOPIC: &str = "changes";
const PREFIX: &str = "keys";
/// Each has the name of its source.
const FEEDS: [&str; 3] = [TABLES[0], PREFIX, TABLES[1]];
