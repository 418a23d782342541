//! When a worker starts a task after a late claim, a failure, or the success of a dependency.

use std::future::{pending, ready};
use std::time::Duration;

use synod_node::Request;
use synod_request::kv::{Command, TxnOp};
use synod_tasks::{NewTask, Queue, Task, WorkerOptions};
use tokio::sync::mpsc::{UnboundedReceiver, unbounded_channel};
use tokio::time::timeout;

use super::{Link, run_script};

#[test]
fn a_claim_that_takes_effect_after_its_worker_has_looked_for_it_is_run() {
    run_script(|[link]| async move {
        let mut claims = link.hold(is_claim);
        let mut started = start_worker(&link, vec![named("a")], Ok(())).await;
        let late = claims.recv().await.unwrap().time_out();
        // The worker has found that it holds nothing, and claims again.
        let second = claims.recv().await.unwrap();
        drop(claims);
        late.deliver().await;
        second.deliver().await;
        assert_eq!(timeout(Duration::from_secs(5), started.recv()).await, Ok(Some("a".into())));
    });
}

#[test]
fn a_retry_does_not_wait_for_maintenance() {
    run_script(|[link]| async move {
        let task = NewTask { backoff: Duration::from_millis(100), ..named("a") };
        let mut started = start_worker(&link, vec![task], Err("failed".into())).await;
        assert_eq!(started.recv().await.unwrap(), "a");
        assert_eq!(timeout(BEFORE_MAINTENANCE, started.recv()).await, Ok(Some("a".into())));
    });
}

#[test]
fn a_dependent_task_does_not_wait_for_maintenance() {
    run_script(|[link]| async move {
        let dependent = NewTask { after: vec!["a".into()], ..named("b") };
        let mut started = start_worker(&link, vec![named("a"), dependent], Ok(())).await;
        assert_eq!(started.recv().await.unwrap(), "a");
        assert_eq!(timeout(BEFORE_MAINTENANCE, started.recv()).await, Ok(Some("b".into())));
    });
}

fn named(id: &str) -> NewTask {
    NewTask { id: Some(id.into()), ..NewTask::new("") }
}

/// Submits the tasks first. Every attempt sends its task's ID, and ends with `outcome`.
async fn start_worker(
    link: &Link,
    tasks: Vec<NewTask>,
    outcome: Result<(), String>,
) -> UnboundedReceiver<String> {
    let queue = Queue::new(link.router.store(), "work").unwrap();
    for task in tasks {
        queue.submit(task).await.unwrap();
    }
    let (sender, started) = unbounded_channel();
    let handle = move |task: Task| {
        drop(sender.send(task.id));
        ready(outcome.clone())
    };
    tokio::spawn(async move { queue.work(WorkerOptions::default(), handle, pending()).await });
    started
}

fn is_claim(request: &Request) -> bool {
    let Request::Write(Command::Txn(txn)) = request else { return false };
    let is_running = |key: &[u8]| String::from_utf8_lossy(key).contains("/run/");
    txn.success.iter().any(|op| matches!(op, TxnOp::Put(put) if is_running(&put.key)))
}

/// A worker runs maintenance when it starts, and then once a second.
const BEFORE_MAINTENANCE: Duration = Duration::from_millis(500);
