//! Watches and keep-alives when their node loses its leader, or is none that serves them.

use futures_util::FutureExt;
use std::time::Duration;
use synod_base::{LeaseId, Revision};
use synod_request::WatchSpec;
use tonic::Status;

use super::node::{Call, events};
use super::*;
use crate::watcher::Watcher;

/// Long enough for a machine that is busy.
const TIMEOUT: Duration = Duration::from_secs(30);

fn no_leader() -> Status {
    Status::unavailable("etcdserver: no leader")
}

fn spec() -> WatchSpec {
    WatchSpec { range: KeyRange::one("k"), ..WatchSpec::default() }
}

fn watch_from(start_revision: i64) -> Call {
    Call { method: "watch", needs_leader: true, start_revision }
}

async fn revisions(watcher: &mut Watcher, count: usize) -> Vec<i64> {
    let mut seen = Vec::new();
    while seen.len() < count {
        let batch = watcher.next().await.unwrap();
        seen.extend(batch.events.iter().map(|event| event.event.kv.mod_revision.0));
    }
    seen
}

#[tokio::test]
async fn a_watch_whose_node_loses_its_leader_goes_on_elsewhere_with_the_next_event() {
    // The second is what some versions of etcd say when they mean the first.
    for end in [no_leader(), Status::cancelled("etcdserver: watch canceled")] {
        let (first, second) = (Node::start().await, Node::start().await);
        first.queue_responses(vec![events(&[2]), events(&[3, 4]), Err(end)]);
        second.queue_responses(vec![events(&[5, 6])]);
        let kv = client(&[&first, &second]);
        let mut watcher = kv.watch(spec()).await.unwrap();
        assert_eq!(revisions(&mut watcher, 5).await, [2, 3, 4, 5, 6]);
        assert_eq!(first.calls(), [watch_from(0)]);
        assert_eq!(second.calls(), [watch_from(5)]);
    }
}

#[tokio::test]
async fn a_watch_that_has_seen_nothing_yet_misses_nothing_when_it_moves() {
    let (first, second) = (Node::start().await, Node::start().await);
    first.queue_responses(vec![Err(no_leader())]);
    second.refuse(&no_leader(), 2).queue_responses(vec![events(&[2])]);
    let kv = client(&[&first, &second]);
    let mut watcher = kv.watch(spec()).await.unwrap();
    first.refuse(&no_leader(), 100);
    assert_eq!(revisions(&mut watcher, 1).await, [2]);
    assert_eq!(second.calls().last(), Some(&watch_from(2)));
}

#[tokio::test]
async fn a_leader_is_also_required_with_a_single_endpoint() {
    let node = Node::start().await;
    client(&[&node]).watch(spec()).await.unwrap();
    assert_eq!(node.calls(), [watch_from(0)]);
}

#[tokio::test]
async fn a_learner_is_passed_over_by_watches_and_keep_alives() {
    let (learner, voter) = (Node::start().await, Node::start().await);
    learner.refuse(&Status::failed_precondition("etcdserver: rpc not supported for learner"), 2);
    client(&[&learner, &voter]).watch(spec()).await.unwrap();
    client(&[&learner, &voter]).lease_keep_alive(LeaseId(7)).await.unwrap();
    for node in [learner, voter] {
        let keep_alive = Call { method: "keep-alive", needs_leader: true, start_revision: 0 };
        assert_eq!(node.calls(), [watch_from(0), keep_alive]);
    }
}

#[tokio::test]
async fn a_reader_that_never_waits_long_keeps_no_watch_from_opening_again() {
    let (first, second) = (Node::start().await, Node::start().await);
    first.queue_responses(vec![Err(no_leader())]);
    second.queue_responses(vec![events(&[2])]);
    let mut watcher = client(&[&first, &second]).watch(spec()).await.unwrap();
    let impatient = async {
        loop {
            match watcher.next().now_or_never() {
                Some(batch) => return batch.unwrap(),
                None => tokio::task::yield_now().await,
            }
        }
    };
    let batch = tokio::time::timeout(TIMEOUT, impatient).await.expect("the watch goes on");
    assert_eq!(batch.events[0].event.kv.mod_revision, Revision(2));
}
