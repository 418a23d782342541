//! Polls the cluster's topics and consumer lag, for `/metrics` and for `lag` alert rules.
//!
//! A scrape only reads the last result. A failed poll removes its series, so that a stale value is never
//! taken for a current one. Every node polls, because every node keeps the `for` timers of alerts.
//! A poll asks all members, so in a large cluster only the voters poll, and less often.

use std::cmp::Reverse;
use std::collections::BTreeMap;
use std::fmt;
use std::sync::Arc;
use std::time::Duration;

use prometheus_client::collector::Collector;
use prometheus_client::encoding::DescriptorEncoder;
use prometheus_client::metrics::MetricType;
use synod_alerts::ConsumerLag;
use synod_base::Revision;
use synod_client::NodeHandle;
use synod_client::background::LoopStatus;
use synod_protocol::Service;
use synod_request::groups::is_large_cluster;
use synod_topics::{TopicClient, TopicDescription, TopicError};
use tokio::sync::watch;
use tokio::time::{Instant, sleep, timeout};

use super::ServerContext;

pub(super) fn start(context: &ServerContext<'_>) -> Option<Service> {
    let gauges = watch::Sender::default();
    let collector = Box::new(LastPoll(gauges.subscribe()));
    context.metrics.with(|registry| registry.register_collector(collector));
    let poller = Poller {
        client: context.extensions().get().expect("the server inserts a topic client"),
        node: context.node.clone(),
        router: context.tables.clone(),
        gauges,
        lag: context.alert_state.lag.clone(),
        ends: BTreeMap::new(),
        catalog_revision: None,
        has_topics: false,
    };
    Some(Service::default().with_internal_loop(context, "topic-metrics", poller.run()))
}

struct Poller {
    client: TopicClient,
    node: NodeHandle,
    router: synod_tables::Router,
    gauges: watch::Sender<Vec<GaugeFamily>>,
    lag: watch::Sender<Option<Arc<[ConsumerLag]>>>,
    /// By topic and partition.
    ends: BTreeMap<(String, i32), CachedEnd>,
    catalog_revision: Option<Revision>,
    /// As of `catalog_revision`.
    has_topics: bool,
}

/// Reading an end offset wakes an idle partition, so it is reused while the partition's size stays the same.
struct CachedEnd {
    offset: i64,
    /// Read before the offset, so no append goes unnoticed.
    size_bytes: Option<u64>,
    read_at: Instant,
}

impl Poller {
    async fn run(mut self) {
        // A cluster without partitions gets no requests and no series.
        while !self.router.has_partitions().await {
            sleep(MIN_PAUSE).await;
        }
        let status = LoopStatus::new("topic-metrics");
        loop {
            let (started_at, mut gauges) = (Instant::now(), Vec::new());
            let own = self.node.summary().unwrap_or_default();
            let lag = match own.is_learner && is_large_cluster(own.member_count) {
                true => {
                    status.succeed();
                    None
                }
                false => match timeout(TIMEOUT, self.poll(&mut gauges)).await {
                    Ok(polled) => status.record(polled),
                    Err(_) => status.record(Err("the partitions do not respond")),
                },
            };
            self.gauges.send_replace(gauges);
            self.lag.send_replace(lag.map(Arc::from));
            let pause = (started_at.elapsed() * PAUSE_FACTOR).clamp(MIN_PAUSE, MAX_PAUSE);
            sleep(pause.max(MIN_PAUSE_PER_MEMBER * own.member_count as u32)).await;
        }
    }

    async fn poll(
        &mut self,
        gauges: &mut Vec<GaugeFamily>,
    ) -> Result<Vec<ConsumerLag>, TopicError> {
        // A listing asks every member.
        let topics = match self.is_without_topics().await {
            true => Vec::new(),
            false => self.client.list_topics().await?,
        };
        gauges.extend(topic_gauges(&topics));
        if topics.is_empty() {
            self.ends.clear();
            return Ok(Vec::new());
        }
        let mut groups = self.client.list_groups().await?;
        self.client.load_committed_offsets(&mut groups).await?;
        let committed = Vec::from_iter(groups.iter().flat_map(|group| group.partitions.keys()));
        self.refresh_ends(&topics, committed).await?;

        let mut sums = BTreeMap::<_, (u64, bool)>::new();
        for group in &mut groups {
            let name = &group.name[..group.name.floor_char_boundary(MAX_LABEL_BYTES)];
            for (key, partition) in &mut group.partitions {
                partition.end_offset = self.ends.get(key).map(|end| end.offset);
                let (records, is_partial) = sums.entry((name, &key.0)).or_default();
                *records += partition.lag().unwrap_or(0);
                *is_partial |= partition.lag().is_none();
            }
        }
        let lag =
            Vec::from_iter(sums.into_iter().map(|((group, topic), (records, is_partial))| {
                ConsumerLag { group: group.into(), topic: topic.clone(), records, is_partial }
            }));
        gauges.extend(group_gauges(groups.len(), &lag));
        Ok(lag)
    }

    async fn is_without_topics(&mut self) -> bool {
        match self.router.read_topics(self.catalog_revision).await {
            Ok(Some(catalog)) => {
                self.catalog_revision = Some(catalog.revision);
                self.has_topics = !catalog.tables.is_empty();
            }
            Ok(None) => {}
            Err(_) => return false,
        }
        !self.has_topics
    }

    async fn refresh_ends(
        &mut self,
        topics: &[TopicDescription],
        mut wanted: Vec<&(String, i32)>,
    ) -> Result<(), TopicError> {
        let size = |(name, index): &(String, i32)| {
            let topic = &topics[topics.binary_search_by_key(&name, |topic| &topic.name).ok()?];
            topic.partitions.get(*index as usize)?.size_bytes
        };
        let read_at = Instant::now();
        self.ends.retain(|key, end| {
            let is_unchanged = end.size_bytes.is_some() && end.size_bytes == size(key);
            is_unchanged && read_at - end.read_at < MAX_END_AGE
        });
        wanted.retain(|key| !self.ends.contains_key(key));
        for (key, offset) in self.client.high_watermarks(wanted).await? {
            let size_bytes = size(&key);
            self.ends.insert(key, CachedEnd { offset, size_bytes, read_at });
        }
        Ok(())
    }
}

fn topic_gauges(topics: &[TopicDescription]) -> [GaugeFamily; 3] {
    let labels = |topic: &TopicDescription| vec![("topic", topic.name.clone())];
    [
        GaugeFamily::new("synod_topics", "Number of topics.", [(vec![], topics.len() as u64)]),
        GaugeFamily::new(
            "synod_topic_partitions",
            "Number of partitions of a topic.",
            topics.iter().map(|topic| (labels(topic), topic.partitions.len() as u64)),
        ),
        GaugeFamily::new(
            "synod_topic_size_bytes",
            "Size of a topic, counting one replica of each partition.",
            topics.iter().filter_map(|topic| Some((labels(topic), topic.size_bytes()?))),
        ),
    ]
}

fn group_gauges(count: usize, lag: &[ConsumerLag]) -> [GaugeFamily; 2] {
    let labels =
        |lag: &ConsumerLag| vec![("group", lag.group.clone()), ("topic", lag.topic.clone())];
    [
        GaugeFamily::new(
            "synod_topic_groups",
            "Number of consumer groups.",
            [(vec![], count as u64)],
        ),
        GaugeFamily::new(
            "synod_topic_group_lag",
            "Records in a topic after a consumer group's committed offsets.",
            lag.iter().filter(|lag| !lag.is_partial).map(|lag| (labels(lag), lag.records)),
        ),
    ]
}

type Label = (&'static str, String);

#[derive(Debug)]
struct GaugeFamily {
    name: &'static str,
    help: &'static str,
    series: Vec<(Vec<Label>, u64)>,
}

impl GaugeFamily {
    /// Keeps the series with the largest values.
    fn new(
        name: &'static str,
        help: &'static str,
        series: impl IntoIterator<Item = (Vec<Label>, u64)>,
    ) -> Self {
        let mut series = Vec::from_iter(series);
        series.sort_by_key(|(_, value)| Reverse(*value));
        series.truncate(MAX_SERIES);
        GaugeFamily { name, help, series }
    }
}

#[derive(Debug)]
struct LastPoll(watch::Receiver<Vec<GaugeFamily>>);

impl Collector for LastPoll {
    fn encode(&self, mut encoder: DescriptorEncoder<'_>) -> fmt::Result {
        for family in self.0.borrow().iter().filter(|family| !family.series.is_empty()) {
            let mut encoder =
                encoder.encode_descriptor(family.name, family.help, None, MetricType::Gauge)?;
            for (labels, value) in &family.series {
                match labels.is_empty() {
                    true => encoder.encode_gauge(value)?,
                    false => encoder.encode_family(labels)?.encode_gauge(value)?,
                }
            }
        }
        Ok(())
    }
}

/// Per metric.
const MAX_SERIES: usize = 500;
const MAX_LABEL_BYTES: usize = 255;
const TIMEOUT: Duration = Duration::from_secs(30);
/// The pause is this many times as long as the poll, so that large clusters are polled less often.
const PAUSE_FACTOR: u32 = 100;
const MIN_PAUSE: Duration = Duration::from_secs(3);
const MIN_PAUSE_PER_MEMBER: Duration = Duration::from_millis(300);
const MAX_PAUSE: Duration = Duration::from_secs(20);
/// Retention can remove exactly as many bytes as were appended.
const MAX_END_AGE: Duration = Duration::from_secs(300);
