//! Deletes decisions whose branches are gone, in batches and off the commit path.
//!
//! All branches are prepared before their decision is written, so one that a later listing lacks has been
//! committed. A shard may not have flushed that commit yet, and would list the branch again after a crash.
//! A decision is therefore deleted only after two such listings, [`CLEANUP_INTERVAL`] apart.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use synod_client::background::LoopStatus;
use synod_client::mirror::Mirror;
use synod_client::{Consistency, Kv};
use synod_mysql_wire::SqlError;
use synod_request::kv::{KeyRange, MAX_WRITES, RangeRequest};
use synod_sql::ShardId;
use tokio::time::sleep;

use crate::decision::Decision;
use crate::recovery::{Recovery, list_prepared};
use crate::registration::Routers;
use crate::requests::{delete, execute, store_error};
use crate::{Store, keys};

impl<K: Kv> Store<K> {
    pub(crate) async fn clean_up(&self, shards: &impl Recovery, routers: &Mirror<Routers>) {
        let status = LoopStatus::periodic("sql-cleanup");
        let mut finished_before = BTreeSet::new();
        loop {
            sleep(CLEANUP_INTERVAL).await;
            let counted = self.shared.commits.lock().backlog;
            let read = self.read_decisions(routers.read(Routers::ids)).await;
            let Ok(decisions) = read.inspect_err(|error| status.fail(error)) else {
                continue;
            };
            let finished = self.finished(shards, &decisions).await;
            let obsolete: Vec<&String> = finished.intersection(&finished_before).collect();
            if status.record(self.delete_decisions(&obsolete).await).is_some() {
                let backlog = &mut self.shared.commits.lock().backlog;
                *backlog = backlog.saturating_sub(counted) + decisions.len() - obsolete.len();
            }
            finished_before = finished;
        }
    }

    /// The decisions of this router and of unregistered ones. A stale read only postpones a deletion.
    async fn read_decisions(
        &self,
        mut others: Vec<u64>,
    ) -> Result<Vec<(String, Decision)>, SqlError> {
        others.retain(|router| *router != self.router_id());
        let mut decisions = Vec::new();
        for range in ranges_without(&others) {
            let mut request = RangeRequest { range, limit: PAGE_KEYS, ..RangeRequest::default() };
            loop {
                let read = self.kv.range(request.clone(), Consistency::Serializable).await;
                let (_, page) = read.map_err(store_error)?;
                // A decision that cannot be decoded is kept, because its shards are unknown.
                decisions.extend(page.kvs.iter().filter_map(|record| {
                    let id = keys::suffix(&record.key, keys::DECISIONS)?;
                    Some((id.to_owned(), serde_json::from_slice(&record.value).ok()?))
                }));
                match page.kvs.last().filter(|_| page.more) {
                    Some(last) => request.range.key = [&last.key[..], b"\0"].concat().into(),
                    None => break,
                }
            }
        }
        Ok(decisions)
    }

    /// The transactions that none of their shards lists any more.
    async fn finished(
        &self,
        shards: &impl Recovery,
        decisions: &[(String, Decision)],
    ) -> BTreeSet<String> {
        let catalog = self.catalog();
        let mut involved: BTreeSet<ShardId> =
            decisions.iter().flat_map(|(_, decision)| &decision.shards).copied().collect();
        involved.retain(|shard| catalog.shards.contains_key(shard));
        let listings = join_all(involved.iter().map(|shard| list_prepared(shards, *shard))).await;
        let listings: BTreeMap<_, _> = involved.into_iter().zip(listings).collect();
        let finished = decisions.iter().filter(|(id, decision)| {
            decision.shards.iter().all(|shard| match listings.get(shard) {
                Some(Ok(prepared)) => !prepared.contains(id),
                Some(Err(_)) => false,
                None => catalog.version >= decision.catalog_version,
            })
        });
        finished.map(|(id, _)| id.clone()).collect()
    }

    async fn delete_decisions(&self, ids: &[&String]) -> Result<(), SqlError> {
        for window in ids.chunks(MAX_WRITES * MAX_CONCURRENT_BATCHES) {
            let mut batches = Vec::new();
            for batch in window.chunks(MAX_WRITES) {
                let deletes = batch.iter().map(|id| delete(KeyRange::one(keys::decision(id))));
                batches.push(execute(&self.kv, deletes.collect()));
            }
            join_all(batches).await.into_iter().try_for_each(|result| result.map(drop))?;
        }
        Ok(())
    }
}

/// The ranges of all decisions but those of `routers`, which is sorted.
fn ranges_without(routers: &[u64]) -> Vec<KeyRange> {
    let mut rest = KeyRange::prefix(keys::DECISIONS);
    let mut ranges = Vec::new();
    for router in routers {
        let skipped = KeyRange::prefix(keys::decision(&keys::transaction_prefix(*router)));
        let key = std::mem::replace(&mut rest.key, skipped.range_end);
        ranges.push(KeyRange { key, range_end: skipped.key });
    }
    ranges.push(rest);
    ranges
}

/// InnoDB flushes its log at least once a second.
const CLEANUP_INTERVAL: Duration = Duration::from_secs(2);
const PAGE_KEYS: i64 = 2_000;
const MAX_CONCURRENT_BATCHES: usize = 8;
