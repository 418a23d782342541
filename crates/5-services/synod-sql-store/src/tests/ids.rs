//! `AUTO_INCREMENT` counters.

use futures_util::future::try_join_all;

use super::Cluster;
use crate::reset_ids_op;

#[tokio::test(start_paused = true)]
async fn ids_are_dense_across_routers_and_cost_one_request() {
    let Cluster { node, first, second, .. } = Cluster::start().await;
    let before = node.requests();
    let calls = [&first, &second].repeat(50).into_iter().map(|store| store.allocate_ids("t", 5, 0));
    let mut ids = try_join_all(calls).await.unwrap();
    ids.sort_unstable();
    assert_eq!(ids, Vec::from_iter((1..=500).step_by(5)));
    first.allocate_ids("t", 0, 17).await.unwrap();
    assert_eq!(node.requests() - before, 100);
    assert_eq!(first.allocate_ids("t/add", 1, 0).await, Ok(1));
    assert_eq!(second.allocate_ids("t", 1, 0).await, Ok(501));
}

#[tokio::test(start_paused = true)]
async fn a_counter_is_raised_by_explicit_ids_and_lowered_only_by_a_reset() {
    let Cluster { first, second, .. } = Cluster::start().await;
    assert_eq!(first.allocate_ids("t", 3, 10).await, Ok(11));
    tokio::try_join!(first.raise_ids("t", 1_000), second.raise_ids("t", 99)).unwrap();
    tokio::try_join!(first.raise_ids("t", 1_500), second.raise_ids("t", 2_000)).unwrap();
    assert_eq!(second.allocate_ids("t", 1, 0).await, Ok(2_000));
    first.update_if(Vec::new(), vec![reset_ids_op("t", 1)], |_| Ok(())).await.unwrap();
    second.refresh().await.unwrap();
    second.allocate_ids("t", 0, 7).await.unwrap();
    assert_eq!(first.allocate_ids("t", 1, 0).await, Ok(8));
    first.allocate_ids("t", 0, u64::MAX).await.unwrap();
    assert!(second.allocate_ids("t", 1, 0).await.unwrap_err().message.contains("exhausted"));
}
