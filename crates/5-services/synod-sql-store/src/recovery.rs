//! Finishes prepared branches that their commit has abandoned. Every router does this for every shard.
//!
//! The order of the steps makes it safe: list the branch, establish that no decision can be written any
//! more, and only then take an absent decision for a rollback.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use futures_util::future::join_all;
use synod_base::Revision;
use synod_client::background::LoopStatus;
use synod_client::mirror::Mirror;
use synod_client::{Consistency, Kv};
use synod_mysql_wire::{SqlError, code};
use synod_request::kv::{Change, KeyRange, RangeRequest};
use synod_sql::ShardId;
use tokio::time::{Instant, sleep, timeout};

use crate::catalog_records::deleted;
use crate::commit::BRANCH_TIMEOUT;
use crate::registration::Routers;
use crate::requests::{execute, find, get, store_error};
use crate::{Store, keys};

/// Access to the prepared branches of all routers. A call that times out is dropped.
pub trait Recovery: Send + Sync {
    /// The IDs of all transactions that have a prepared branch on this shard (`XA RECOVER`).
    fn prepared(
        &self,
        shard: ShardId,
    ) -> impl Future<Output = Result<Vec<String>, SqlError>> + Send;

    /// Commits or rolls back a prepared branch. No result proves that it is gone: MariaDB also reports an
    /// unknown ID while the connection that prepared the branch is open.
    fn finish(
        &self,
        shard: ShardId,
        id: &str,
        commit: bool,
    ) -> impl Future<Output = Result<(), SqlError>> + Send;

    /// Kills a router's connections to this shard.
    fn disconnect(
        &self,
        shard: ShardId,
        router_id: u64,
    ) -> impl Future<Output = Result<(), SqlError>> + Send;
}

/// What is known of a branch that a shard lists.
struct PreparedBranch {
    owner: u64,
    listed_at: Instant,
    /// The first incarnation of the owner that was read after the listing. No later one can decide.
    incarnation: Option<Revision>,
    /// Whether to commit it; `None` while it is left to its owner.
    commit: Option<bool>,
    /// Attempts to finish it before its owner's connections are killed.
    attempts_left: u32,
}

/// One shard's branches, by transaction ID.
type Branches = BTreeMap<String, PreparedBranch>;

impl<K: Kv> Store<K> {
    pub(crate) async fn recover(&self, shards: &impl Recovery, routers: &Mirror<Routers>) {
        let status = LoopStatus::periodic("sql-recovery");
        let mut known: BTreeMap<ShardId, Branches> = BTreeMap::new();
        loop {
            self.shared.commits.lock().needs_recovery = false;
            let (catalog, registered) = (self.catalog(), routers.read(Routers::ids));
            let settled = self.settle_in_doubt().await.map_err(store_error);
            known.retain(|shard, _| catalog.shards.contains_key(shard));
            for shard in catalog.shards.keys() {
                known.entry(*shard).or_default();
            }
            let mut passes = Vec::new();
            for (shard, branches) in &mut known {
                passes.push(self.recover_shard(shards, *shard, branches));
            }
            let results = join_all(passes).await;
            let has_work = results.contains(&Ok(true));
            status.record(settled.and(results.into_iter().try_for_each(|own| own.map(drop))));
            sleep(PASS_DELAY).await;
            if !has_work {
                tokio::select! {
                    biased;
                    () = self.shared.commits.wait_until(|commits| commits.needs_recovery) => {}
                    () = routers.wait_for(|now| (now.ids() != registered).then_some(())) => {}
                    () = sleep(SWEEP_INTERVAL) => {}
                }
            }
        }
    }

    /// Takes each branch one step further. Returns whether another pass should follow soon.
    async fn recover_shard(
        &self,
        shards: &impl Recovery,
        shard: ShardId,
        branches: &mut Branches,
    ) -> Result<bool, SqlError> {
        track(branches, list_prepared(shards, shard).await?, self.router_id());
        let (mut has_work, mut idle) = (false, Ok(false));
        let (mut holders, mut has_store_failed) = (BTreeSet::new(), false);
        for (id, branch) in branches {
            let Some(commit) = branch.commit else {
                if !has_store_failed {
                    match self.outcome(id, branch).await {
                        Ok(outcome) => branch.commit = outcome,
                        Err(error) => (idle, has_store_failed) = (Err(error), true),
                    }
                }
                if has_store_failed && self.is_decided_locally(id).await? {
                    branch.commit = Some(true);
                }
                has_work |= branch.commit.is_some();
                continue;
            };
            if branch.attempts_left == 0 {
                holders.insert(branch.owner);
                branch.attempts_left = MAX_ATTEMPTS;
                continue;
            }
            let finished = timeout(SHARD_TIMEOUT, shards.finish(shard, id, commit)).await;
            match finished.map_err(|_| timed_out())? {
                Ok(()) => tracing::warn!(shard = shard.0, id, commit, "recovered an XA branch"),
                Err(error) if matches!(error.code, code::XA_UNKNOWN_ID | code::XA_ROLLED_BACK) => {}
                Err(error) => {
                    tracing::warn!(shard = shard.0, id, %error, "cannot recover an XA branch");
                    idle = Err(error);
                    continue;
                }
            }
            branch.attempts_left -= 1;
            has_work = true;
        }
        for router in &holders {
            let disconnected = timeout(SHARD_TIMEOUT, shards.disconnect(shard, *router)).await;
            disconnected.map_err(|_| timed_out())??;
        }
        if has_work || !holders.is_empty() { Ok(true) } else { idle }
    }

    /// A decision is final, so this node's copy of it suffices. Readers wait for its branches, and must not
    /// have to wait for a leader too.
    async fn is_decided_locally(&self, id: &str) -> Result<bool, SqlError> {
        let range = KeyRange::one(keys::decision(id));
        let request = RangeRequest { range, ..RangeRequest::default() };
        let read = self.kv.range(request, Consistency::Serializable).await;
        let (_, found) = read.map_err(store_error)?;
        Ok(!found.kvs.is_empty() && !self.shared.commits.lock().active.contains(id))
    }

    /// Whether a listed branch must be committed or rolled back; `None` if it is still up to its owner.
    async fn outcome(
        &self,
        id: &str,
        branch: &mut PreparedBranch,
    ) -> Result<Option<bool>, SqlError> {
        let is_own = branch.owner == self.router_id();
        if is_own && self.shared.commits.lock().may_decide(id) {
            return Ok(None);
        }
        let (router, decision) = (keys::router(branch.owner), keys::decision(id));
        let reads = vec![get(keys::ROOT), get(router.clone()), get(decision.clone())];
        let result = execute(&self.kv, reads).await?;
        // Whoever deleted the catalog may have deleted the decisions too.
        find(&result, keys::ROOT).ok_or_else(deleted)?;
        let is_decided = find(&result, &decision).is_some();
        let Some(incarnation) = find(&result, &router).map(|key| key.create_revision) else {
            return Ok(Some(is_decided));
        };
        if is_own || *branch.incarnation.get_or_insert(incarnation) != incarnation {
            return Ok(Some(is_decided));
        }
        if branch.listed_at.elapsed() >= TAKEOVER_DELAY {
            // The owner reaches the store but not this shard. Ending its incarnation frees the branch.
            let end = Change::new().if_created_at(router.clone(), incarnation).delete(router);
            self.kv.txn(end.into_txn()).await.map_err(store_error)?;
        }
        Ok(None)
    }
}

/// Forgets the branches that are gone, and adds the new ones of Synod's routers.
fn track(branches: &mut Branches, listed: BTreeSet<String>, router_id: u64) {
    branches.retain(|id, _| listed.contains(id));
    let listed_at = Instant::now();
    for id in listed {
        let Some(owner) = keys::owner_of(&id) else { continue };
        // MariaDB can lose a branch that is finished just while its connection closes. This router has
        // closed its own connection; another router's is killed a pass ahead.
        let attempts_left = if owner == router_id { MAX_ATTEMPTS } else { 0 };
        let new =
            PreparedBranch { owner, listed_at, incarnation: None, commit: None, attempts_left };
        branches.entry(id).or_insert(new);
    }
}

pub(crate) async fn list_prepared(
    shards: &impl Recovery,
    shard: ShardId,
) -> Result<BTreeSet<String>, SqlError> {
    let listed = timeout(SHARD_TIMEOUT, shards.prepared(shard)).await.map_err(|_| timed_out())?;
    listed.map(BTreeSet::from_iter)
}

fn timed_out() -> SqlError {
    SqlError::new(code::SHARD_UNAVAILABLE, "the shard does not respond")
}

/// The least time between passes. It lets a shard finish closing the connection that held a branch.
const PASS_DELAY: Duration = Duration::from_millis(250);
/// No event announces a late prepare or a shard's restart, so shards are also listed this often.
const SWEEP_INTERVAL: Duration = Duration::from_secs(2);
/// Bounds how long a shard that hangs delays the recovery of the others.
const SHARD_TIMEOUT: Duration = Duration::from_secs(5);
/// An owner that reaches the shard has decided or given up by then.
const TAKEOVER_DELAY: Duration = BRANCH_TIMEOUT.saturating_add(Duration::from_secs(10));
/// Killing a router's connections fails its other transactions, so a shard gets five seconds to close one.
const MAX_ATTEMPTS: u32 = 20;
