//! Background tasks, and tasks that run on one node at a time.

use std::future::pending;
use std::sync::{Arc, LazyLock};
use std::time::Duration;

use synod_client::background::fail_essential;
use synod_client::single_node::{while_leader, while_locked};
use synod_client::{Embedded, Kv, OwnershipError, Session};
use synod_request::groups::NodeSummary;
use synod_server::protocol::{Protocol, Service};
use synod_server::{ExtraOptions, Server, ServerError, ServerOptions};
use synod_state::kv::{DeleteRangeRequest, KeyRange};
use tempfile::TempDir;
use tokio::sync::Notify;
use tokio::time::timeout;

use crate::common::{PATIENCE, lone_server};

#[tokio::test]
async fn a_protocol_runs_a_task_on_the_leader_off_the_event_loop_until_the_server_stops() {
    static STARTED: LazyLock<Arc<Notify>> = LazyLock::new(Arc::default);
    let (data, mut extra) = (TempDir::new().unwrap(), ExtraOptions::default());
    extra.protocols.push(Protocol::new(|context, _| {
        let (node, started) = (context.node.clone(), STARTED.clone());
        let task = async move {
            assert_eq!(std::thread::current().name(), Some("background"));
            started.notify_one();
            pending::<()>().await;
        };
        Ok(Service::default().with_loop(context, "test", async move {
            while_leader(&node, task).await;
        }))
    }));
    let server = Server::start_with(ServerOptions::new(data.path(), "n1"), extra).unwrap();
    timeout(PATIENCE, STARTED.notified()).await.unwrap();
    assert_eq!(Arc::strong_count(&STARTED), 2);
    server.stop().unwrap();
    assert_eq!(Arc::strong_count(&STARTED), 1);
}

#[tokio::test]
async fn a_panic_in_a_task_stops_its_server_and_no_other() {
    async fn bug() {
        panic!("a planted bug");
    }
    let other_data = TempDir::new().unwrap();
    let other = lone_server(other_data.path());
    for protocol in [
        Protocol::new(|context, _| Ok(Service::default().with_loop(context, "bug", bug()))),
        Protocol::new(|_, _| Ok(Service::default().with_named_task("bug", bug()))),
    ] {
        let (data, mut extra) = (TempDir::new().unwrap(), ExtraOptions::default());
        extra.protocols.push(protocol);
        let server = Server::start_with(ServerOptions::new(data.path(), "n1"), extra).unwrap();
        let kv = Embedded::new(server.node().clone());
        timeout(PATIENCE, async { while kv.get("key").await.is_ok() {} }).await.unwrap();
        assert!(matches!(server.stop(), Err(ServerError::Panicked)));
    }
    other.stop().unwrap();
}

#[tokio::test]
async fn a_port_that_ends_with_an_error_stops_its_server() {
    let (data, mut extra) = (TempDir::new().unwrap(), ExtraOptions::default());
    extra.protocols.push(Protocol::new(|_, _| {
        let port = async { fail_essential("port", "cannot listen") };
        Ok(Service::default().with_named_task("port", port))
    }));
    let server = Server::start_with(ServerOptions::new(data.path(), "n1"), extra).unwrap();
    let kv = Embedded::new(server.node().clone());
    timeout(PATIENCE, async { while kv.get("key").await.is_ok() {} }).await.unwrap();
    assert_eq!(server.stop().unwrap_err().to_string(), "the task port failed: cannot listen");
}

/// Nodes of the previous release take their locks through a `Session`.
#[tokio::test]
async fn a_locked_task_and_a_session_exclude_each_other() {
    let data = TempDir::new().unwrap();
    let server = lone_server(data.path());
    let kv = Embedded::new(server.node().clone());
    let other = Session::open(&kv, 600).await.unwrap();
    assert_eq!(
        while_locked(&kv, b"task", 600, other.try_lock(b"task")).await.unwrap().unwrap(),
        None
    );

    let held = other.try_lock(b"task").await.unwrap().expect("the task has released the lock");
    let task = while_locked(&kv, b"task", 600, kv.get(held.key));
    let release = async {
        // More round trips than a task needs to take a free lock.
        for _ in 0..10 {
            Session::open(&kv, 600).await.unwrap();
        }
        other.close().await.unwrap();
    };
    let (seen, ()) = tokio::join!(task, release);
    assert_eq!(seen.unwrap().unwrap().1, None);
}

#[tokio::test]
async fn a_task_is_dropped_when_its_lock_is_deleted() {
    let data = TempDir::new().unwrap();
    let server = lone_server(data.path());
    let kv = Embedded::new(server.node().clone());
    let task = async {
        let all = DeleteRangeRequest { range: KeyRange::prefix("task/"), prev_kv: false };
        kv.delete(all).await.unwrap();
        pending::<()>().await;
    };
    let ended = timeout(PATIENCE, while_locked(&kv, b"task", 600, task)).await.unwrap();
    assert!(matches!(ended, Err(OwnershipError::SessionLost)), "{ended:?}");
}

#[tokio::test]
async fn a_slow_node_runs_a_locked_task_only_while_no_other_wants_it() {
    let data = TempDir::new().unwrap();
    let server = lone_server(data.path());
    let slow = NodeSummary { is_handing_over: true, ..NodeSummary::default() };
    let (_summary, receiver) = tokio::sync::watch::channel(slow);
    let slow = Embedded::new(server.node().clone().with_summary(receiver));
    let fast = Embedded::new(server.node().clone());
    let (started, has_started) = tokio::sync::oneshot::channel();
    let first = while_locked(&slow, b"task", 600, async {
        started.send(()).unwrap();
        pending::<()>().await;
    });
    let second = async {
        has_started.await.unwrap();
        let again = while_locked(&slow, b"task", 600, pending::<()>());
        let revision = async || fast.get("key").await.unwrap().0.revision;
        let task = async {
            let before = revision().await;
            assert!(timeout(Duration::from_millis(1500), again).await.is_err());
            (before, revision().await)
        };
        Box::pin(while_locked(&fast, b"task", 600, task)).await.unwrap()
    };
    let (ended, (before, after)) =
        timeout(PATIENCE, Box::pin(async { tokio::join!(first, second) })).await.unwrap();
    assert!(matches!(ended, Err(OwnershipError::SessionLost)), "{ended:?}");
    assert_eq!(before, after, "the slow node has queued for the lock");
}
