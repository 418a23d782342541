//! Two-phase commit, recovery and the cleanup of decisions.

use synod_mysql_wire::code;
use synod_request::kv::Change;
use synod_sql::ShardId;
use tokio::task::JoinHandle;

use super::node::Fault;
use super::shards::State::{Committed, Prepared, RolledBack};
use super::shards::TestBranch;
use super::{Cluster, advance};
use crate::keys;

type Commit = JoinHandle<Result<(), u16>>;

impl Cluster {
    pub(super) fn commit_on(&self, on: [u32; 2]) -> Commit {
        let (store, transaction) = (self.first.clone(), self.first.begin());
        let mut branches = on.map(ShardId).map(|shard| TestBranch {
            shards: self.shards.seen_by(1),
            shard,
            id: transaction.id().to_owned(),
        });
        tokio::spawn(async move {
            store.commit(transaction, &mut branches).await.map_err(|error| error.code)
        })
    }

    fn decisions(&self) -> usize {
        self.node.list(keys::DECISIONS).len()
    }
}

/// A commit of the first router on shards 0 and 1, one second before it writes its decision.
async fn prepared() -> (Cluster, Commit) {
    let cluster = Cluster::start().await;
    let commit = cluster.commit_on([0, 1]);
    advance(1).await;
    assert_eq!(cluster.shards.states(), [Prepared; 2], "prepares run concurrently");
    (cluster, commit)
}

#[tokio::test(start_paused = true)]
async fn a_commit_is_one_write_and_a_down_shard_keeps_only_its_own_decisions() {
    let (cluster, commit) = prepared().await;
    cluster.shards.lock().cut.extend([(1, ShardId(1)), (2, ShardId(1))]);
    assert_eq!(commit.await.unwrap(), Ok(()));
    let before = cluster.node.revision();
    for commit in Vec::from_iter((0..2_500).map(|_| cluster.commit_on([0, 2]))) {
        assert_eq!(commit.await.unwrap(), Ok(()));
    }
    advance(60).await;
    assert_eq!((cluster.decisions(), cluster.node.revision() - before), (1, 2_500 + 25));
    cluster.shards.lock().cut.clear();
    advance(10).await;
    assert_eq!((cluster.decisions(), cluster.shards.states()), (0, vec![Committed; 5_002]));
}

#[tokio::test(start_paused = true)]
async fn a_decided_commit_is_finished_without_a_leader() {
    let (cluster, commit) = prepared().await;
    cluster.shards.lock().cut.extend([(1, ShardId(1)), (2, ShardId(1))]);
    assert_eq!(commit.await.unwrap(), Ok(()));
    cluster.node.lose_leader();
    cluster.shards.lock().cut.clear();
    advance(30).await;
    assert_eq!(cluster.shards.states(), [Committed; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_decision_is_repeated_until_it_is_answered_and_a_late_copy_is_deleted() {
    let (cluster, commit) = prepared().await;
    cluster.node.inject(&[Fault::Delay, Fault::LoseResponse]);
    assert_eq!(commit.await.unwrap(), Ok(()));
    advance(10).await;
    cluster.node.apply_delayed();
    assert_eq!(cluster.decisions(), 1);
    advance(10).await;
    assert_eq!((cluster.decisions(), cluster.shards.states()), (0, vec![Committed; 2]));
}

#[tokio::test(start_paused = true)]
async fn a_canceled_commit_is_rolled_back_only_if_it_has_not_sent_its_decision() {
    for (seconds, waiting, end) in [(0, RolledBack, RolledBack), (2, Prepared, Committed)] {
        let (cluster, commit) = prepared().await;
        cluster.node.inject(&[Fault::Delay; 1_000]);
        advance(seconds).await;
        commit.abort();
        advance(20).await;
        assert_eq!(cluster.shards.states(), [waiting; 2]);
        cluster.node.inject(&[]);
        advance(10).await;
        assert_eq!(cluster.shards.states(), [end; 2]);
    }
}

#[tokio::test(start_paused = true)]
async fn a_router_that_has_registered_again_cannot_decide_its_earlier_commits() {
    let (cluster, commit) = prepared().await;
    cluster.node.write(Change::new().delete(keys::router(1)));
    assert_eq!(commit.await.unwrap(), Err(code::DEADLOCK));
    assert_eq!(cluster.shards.states(), [RolledBack; 2]);
    assert_eq!(cluster.commit_on([0, 1]).await.unwrap(), Ok(()));
}

#[tokio::test(start_paused = true)]
async fn a_commit_that_another_router_has_finished_is_not_reported_as_rolled_back() {
    let (cluster, commit) = prepared().await;
    cluster.node.inject(&[Fault::LoseResponse; 1_000]);
    advance(2).await;
    cluster.first.close().await;
    advance(7).await;
    assert_eq!((cluster.decisions(), commit.is_finished()), (0, false));
    cluster.node.inject(&[]);
    assert_eq!(commit.await.unwrap(), Err(code::DURING_COMMIT));
    assert_eq!(cluster.shards.states(), [Committed; 2]);
}

#[tokio::test(start_paused = true)]
async fn a_branch_is_taken_over_from_a_registered_router_that_cannot_reach_it() {
    let (cluster, commit) = prepared().await;
    cluster.shards.lock().cut.insert((1, ShardId(1)));
    cluster.shards.lock().attached.insert(ShardId(1));
    cluster.shards.lock().branches.insert((ShardId(2), "another-program-1".to_owned()), Prepared);
    assert_eq!(commit.await.unwrap(), Ok(()));
    advance(30).await;
    assert_eq!(cluster.shards.states(), [Committed, Prepared, Prepared]);
    advance(30).await;
    assert_eq!(cluster.shards.states(), [Committed, Committed, Prepared]);
}

#[tokio::test(start_paused = true)]
async fn nothing_is_rolled_back_after_all_keys_were_deleted() {
    let (cluster, commit) = prepared().await;
    cluster.shards.lock().cut.insert((1, ShardId(1)));
    assert_eq!(commit.await.unwrap(), Ok(()));
    cluster.node.write(Change::new().delete_prefix("synod/"));
    advance(60).await;
    assert_eq!(cluster.shards.states(), [Committed, Prepared]);
}
