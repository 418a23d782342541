//! A broker's background work for the partitions that its node leads: retention, compaction, and
//! transactions that their producers have not finished. Each step is safe on any node at any time, and is
//! tried again in the next round if it fails.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use futures_util::future::{join, join4};
use synod_base::GroupId;
use synod_client::background::LoopStatus;
use synod_kafka_wire::ErrorCode;
use synod_kafka_wire::batch::Producer;
use synod_request::groups::{SMALL_CLUSTER_MEMBERS, is_large_cluster};
use synod_topic_coordinator::{Call, Markers, SharedState, Transaction, TxnState};
use synod_topic_log::{Command, LogReader, Query, Segment};
use tokio::time::{Instant, sleep};

use crate::broker::{Broker, for_all};
use crate::config::Policy;
use crate::placement::Placement;
use crate::topics::Topic;

/// A partition that this node leads.
pub(crate) struct Led {
    pub topic: Arc<Topic>,
    pub group: GroupId,
    pub log: Arc<LogReader>,
}

impl Broker {
    /// Runs forever. It accesses nothing while the cluster has no partitions.
    pub async fn maintain(&self) {
        let refresh = async {
            let status = LoopStatus::periodic("topic-catalog");
            loop {
                sleep(INTERVAL).await;
                if self.router.has_partitions().await
                    && self.needs_catalog().await
                    && !self.refresh_catalog().await
                {
                    status.fail("cannot read the catalog");
                } else {
                    status.succeed();
                }
            }
        };
        let refresh = join(refresh, self.keep_configs_published());
        let (compaction, retention) = (self.compact_all(), self.enforce_retention());
        Box::pin(join4(refresh, compaction, retention, self.finish_txns())).await;
    }

    /// A read of the catalog involves all voters. In a large cluster, only the coordinator's replicas repeat
    /// it without a change, because they must know that theirs is recent.
    async fn needs_catalog(&self) -> bool {
        !is_large_cluster(self.router.member_count().await)
            || self.options.readers.find::<SharedState>().is_some()
            || self.router.local_catalog_revision().await != self.topics.cached().revision
    }

    /// Ascending. In a large cluster it asks no other node, so it may include groups without a majority.
    async fn led_groups(&self, groups: &BTreeSet<GroupId>) -> Vec<GroupId> {
        if is_large_cluster(self.router.member_count().await) {
            return self.router.groups_led_by(self.options.node).await;
        }
        let placement = self.recent_placement(groups).await;
        let groups = placement.groups.keys().copied();
        groups.filter(|group| placement.leader(*group) == Some(self.options.node)).collect()
    }

    async fn compact_all(&self) {
        let status = LoopStatus::new("topic-compaction");
        // The round in which each is tried again, and its error.
        let mut paused = BTreeMap::<GroupId, (u64, String)>::new();
        for round in 0..u64::MAX {
            let (led, mut result) = (self.next_cleanup(|policy| policy.compacts).await, Ok(()));
            let _attempt = status.long_attempt();
            paused.retain(|_, (until, _)| *until > round);
            for partition in &led {
                let Led { topic, group, .. } = partition;
                if !paused.contains_key(group)
                    && self.has_same_policy(topic)
                    && let Err(code) = self.compact(partition).await
                {
                    let why = format!("cannot compact topic {}: {code}", topic.name);
                    if [ErrorCode::KAFKA_STORAGE_ERROR, ErrorCode::CORRUPT_MESSAGE].contains(&code)
                    {
                        // The unfinished segment may be what has filled the disk.
                        let _tried = self.write(topic, *group, Command::StartRewrite).await;
                        paused.insert(*group, (round + PAUSE_ROUNDS, why.clone()));
                    }
                    result = Err(why);
                }
            }
            match led.iter().find_map(|own| paused.get(&own.group)) {
                Some((_, why)) => status.fail_now(why),
                None => _ = status.record(result),
            }
        }
    }

    /// A round can wait long after it has read the configs: for the clock, or for other partitions.
    fn has_same_policy(&self, topic: &Topic) -> bool {
        self.topics.cached().by_id.get(&topic.id).is_some_and(|now| now.policy == topic.policy)
    }

    async fn recent_placement(&self, groups: &BTreeSet<GroupId>) -> Placement {
        match self.placement.cached(groups, self.options.cleanup_interval) {
            Some(placement) => placement,
            None => self.placement.latest(groups).await,
        }
    }

    /// Waits for the next round, and returns the partitions with records. Their configs are current.
    async fn next_cleanup(&self, is_wanted: fn(&Policy) -> bool) -> Vec<Led> {
        // Each round reads the catalog, on every node.
        let factor = self.router.member_count().await / SMALL_CLUSTER_MEMBERS;
        sleep(self.options.cleanup_interval * factor.max(1) as u32).await;
        let (mut led, cached) = (Vec::new(), self.topics.cached());
        let mut groups = cached.groups();
        groups.extend(cached.coordinator);
        self.placement.keep_only(&groups);
        if cached.by_name.values().any(|topic| is_wanted(&topic.policy))
            && let Some(topics) = self.topics.latest().await
        {
            let own = self.led_groups(&topics.groups()).await;
            for topic in topics.by_name.values().filter(|topic| is_wanted(&topic.policy)) {
                for group in topic.partitions.iter().map(|partition| partition.group) {
                    if own.binary_search(&group).is_ok()
                        && let Some(log) = self.options.readers.get::<LogReader>(group)
                        && log.bounds().start < log.bounds().end
                    {
                        led.push(Led { topic: topic.clone(), group, log });
                    }
                }
            }
        }
        led
    }

    async fn enforce_retention(&self) {
        let [retention, txns] = ["topic-retention", "topic-transactions"].map(LoopStatus::new);
        let (mut unstable, mut checked_at) = (BTreeSet::new(), Instant::now());
        loop {
            let _attempt = retention.attempt();
            let (led, before) = (self.next_cleanup(|_| true).await, std::mem::take(&mut unstable));
            let Ok(now_ms) = self.now_ms().await else {
                retention.fail("the cluster time is unknown");
                continue;
            };
            let interval_ms = self.settings().number("log.retention.check.interval.ms");
            let is_due = checked_at.elapsed() >= Duration::from_millis(interval_ms as u64);
            let started_at = Instant::now();
            let (mut expired, mut stuck) = (Vec::new(), Vec::new());
            for partition in &led {
                let (bounds, segments, _) = partition.log.segments();
                let start = retained_from(&segments, &partition.topic.policy, now_ms);
                let start = start.filter(|_| is_due && self.has_same_policy(&partition.topic));
                expired.extend(start.map(|start| (partition, start)));
                if bounds.stable < bounds.end {
                    unstable.insert((partition.group, bounds.stable));
                    stuck
                        .extend(before.get(&(partition.group, bounds.stable)).and(Some(partition)));
                }
            }
            let deleted = for_all(&expired, |(own, start)| {
                Box::pin(self.write(&own.topic, own.group, Command::DeleteBefore(*start)))
            })
            .await;
            match expired.iter().zip(deleted).find_map(|(own, result)| Some((own.0, result.err()?)))
            {
                Some((own, code)) => retention.fail(format!("topic {}: {code}", own.topic.name)),
                None if is_due => {
                    checked_at = started_at;
                    retention.succeed();
                }
                None => {}
            }
            txns.record(match stuck.is_empty() {
                true => Ok(()),
                false => self.end_forgotten_txns(&stuck).await,
            });
        }
    }

    /// After a recovery from one node, a partition can have an open transaction that the coordinator has
    /// completed or never seen. Otherwise such a transaction has its markers, and this changes nothing.
    async fn end_forgotten_txns(&self, stuck: &[&Led]) -> Result<(), ErrorCode> {
        let oldest: Vec<Result<Option<(Producer, u64)>, _>> =
            for_all(stuck, |own| Box::pin(self.query(&own.topic, own.group, Query::OldestTxn)))
                .await;
        let known: Vec<Transaction> = self.coordinate(Call::ListTxns(None)).await?;
        let unread = oldest.iter().find_map(|own| own.as_ref().err().copied());
        for (partition, oldest) in stuck.iter().zip(oldest) {
            let Ok(Some((producer, txn))) = oldest else { continue };
            let known = known.iter().find(|known| known.number == txn);
            if !known.is_some_and(Transaction::is_open) {
                let commit =
                    known.is_some_and(|own| own.state == TxnState::Complete { commit: true });
                let command =
                    Command::EndTxn { producer, txn, commit, now_ms: self.now_ms().await? };
                self.write(&partition.topic, partition.group, command).await?;
            }
        }
        unread.map_or(Ok(()), Err)
    }

    async fn finish_txns(&self) {
        let status = LoopStatus::periodic("topic-transactions");
        loop {
            sleep(INTERVAL).await;
            if let Some(group) = self.topics.cached().coordinator
                && self.options.readers.get::<SharedState>(group).is_some_and(|own| !own.is_idle())
                && self.recent_placement(&[group].into()).await.leader(group)
                    == Some(self.options.node)
            {
                status.record(self.write_missing_markers().await);
            } else {
                status.succeed();
            }
        }
    }

    async fn write_missing_markers(&self) -> Result<(), ErrorCode> {
        let unfinished: Vec<Markers> = self.coordinate(Call::UnfinishedTxns).await?;
        let results = for_all(&unfinished, |markers| Box::pin(self.finish_txn(markers))).await;
        results.into_iter().collect()
    }
}

/// The new start offset, if whole segments are too old or not needed to keep `retention.bytes`.
fn retained_from(segments: &[Segment], policy: &Policy, now_ms: i64) -> Option<i64> {
    let mut rest_bytes: u64 = segments.iter().map(|segment| segment.size_bytes).sum();
    let expired = segments.iter().take_while(|segment| {
        rest_bytes -= segment.size_bytes;
        let time =
            if segment.max_timestamp < 0 { segment.modified_ms } else { segment.max_timestamp };
        (0..now_ms.saturating_sub(time)).contains(&policy.retention_ms)
            || (0..=rest_bytes as i64).contains(&policy.retention_bytes)
    });
    expired.last().filter(|_| policy.deletes).map(|segment| segment.end_offset)
}

/// After a compaction has failed for a lasting reason.
const PAUSE_ROUNDS: u64 = 24;
const INTERVAL: Duration = Duration::from_secs(1);

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn retention_deletes_only_leading_segments_that_are_beyond_a_limit() {
        let segments = [(10, 100), (20, -1), (30, 50)].map(|(end_offset, max_timestamp)| {
            let mut segment = Segment::default();
            (segment.end_offset, segment.max_timestamp) = (end_offset, max_timestamp);
            (segment.size_bytes, segment.modified_ms) = (1000, 500);
            segment
        });
        let start =
            |configs: &[(&str, &str)]| retained_from(&segments, &Policy::with(configs), 1000);
        let by_age = ["-1", "900", "899", "499"].map(|ms| start(&[("retention.ms", ms)]));
        assert_eq!(by_age, [None, None, Some(10), Some(30)]);
        let by_size = ["2001", "2000", "1", "0"].map(|bytes| start(&[("retention.bytes", bytes)]));
        assert_eq!(by_size, [None, Some(10), Some(20), Some(30)]);
        assert_eq!(start(&[("retention.ms", "0"), ("cleanup.policy", "compact")]), None);
    }
}
