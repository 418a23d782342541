//! Queues of tasks over a real node, over three, and over an etcd.

use std::collections::BTreeMap;
use std::sync::{Arc, Mutex};
use std::time::Duration;

use synod::client::{Embedded, Kv, Remote, RemoteOptions};
use synod::server::{Server, ServerOptions};
use synod::tasks::{Limits, NewTask, Queue, Task, TaskCounts, TaskError, TaskState, WorkerOptions};
use synod_testkit::cluster::Cluster;
use synod_testkit::etcd::Etcd;
use tempfile::TempDir;
use tokio::sync::watch;
use tokio::task::JoinSet;
use tokio::time::sleep;

#[tokio::test]
async fn tasks_are_done_over_an_embedded_node() {
    let data = TempDir::new().unwrap();
    let server = Server::start(ServerOptions::new(data.path(), "n1")).unwrap();
    all(&Embedded::new(server.node().clone())).await;
    server.stop().unwrap();
}

#[tokio::test]
async fn tasks_are_done_over_three_nodes() {
    let cluster = Cluster::start(3);
    all(&Remote::new(&cluster.clients(), RemoteOptions::default()).unwrap()).await;
}

#[tokio::test]
async fn tasks_are_done_over_an_etcd() {
    let folder = TempDir::new().unwrap();
    let Some(etcd) = Etcd::start(folder.path()) else { return };
    all(&Remote::new(&[etcd.endpoint()], RemoteOptions::default()).unwrap()).await;
}

async fn all<K: Kv>(kv: &K) {
    each_task_is_done_in_its_order(kv).await;
    many_tasks_cost_few_keys(kv).await;
    failures_are_tried_again_and_die(kv).await;
    a_dead_workers_task_comes_back(kv).await;
    limits_and_cron_are_kept_to(kv).await;
}

/// How often each task was done, in order.
type Log = Arc<Mutex<Vec<String>>>;

/// Does all tasks, until none is left.
async fn do_all<K: Kv>(queue: &Queue<K>, slots: usize) -> Vec<String> {
    let log = Log::default();
    let (stop, mut stopped) = watch::channel(false);
    let handle = |task: Task| {
        let log = log.clone();
        async move {
            log.lock().unwrap().push(task.payload);
            Ok(())
        }
    };
    let options = WorkerOptions { slots, ..WorkerOptions::default() };
    let work = queue.work(options, handle, async { drop(stopped.wait_for(|stop| *stop).await) });
    let watching = async {
        loop {
            let counts = queue.counts().await.unwrap();
            if (TaskCounts { workers: 0, ..counts }) == TaskCounts::default() {
                stop.send_replace(true);
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    let (worked, ()) = tokio::join!(work, watching);
    worked.unwrap();
    Arc::into_inner(log).unwrap().into_inner().unwrap()
}

async fn each_task_is_done_in_its_order<K: Kv>(kv: &K) {
    let queue = Queue::new(kv, "order").unwrap();
    let task = |payload: &str| NewTask::new(payload);
    queue.submit(task("second")).await.unwrap();
    queue.submit(NewTask { priority: 1, ..task("first") }).await.unwrap();
    let delay = Duration::from_millis(300);
    let named = NewTask { id: Some("a".into()), delay, ..task("third") };
    for _ in 0..3 {
        assert_eq!(queue.submit(named.clone()).await.unwrap(), "a", "it is taken once");
    }
    let after = vec!["a".to_owned()];
    queue.submit(NewTask { after, priority: 0, ..task("fourth") }).await.unwrap();
    let gone = queue.submit(NewTask { delay: delay * 1000, ..task("never") }).await.unwrap();
    let counts = queue.counts().await.unwrap();
    // On a slow machine, the third is already due.
    assert!(matches!((counts.ready, counts.later, counts.waiting), (2, 2, 1) | (3, 1, 1)));
    assert!(queue.cancel(&gone).await.unwrap() && !queue.cancel(&gone).await.unwrap());
    assert_eq!(do_all(&queue, 1).await, ["first", "second", "third", "fourth"]);
    assert!(queue.submit(NewTask { id: Some("a/b".into()), ..task("") }).await.is_err());
    let after = |name: &str| NewTask { after: vec![name.to_owned()], ..task("fifth") };
    let unknown = queue.submit(after("b")).await;
    assert!(matches!(unknown, Err(TaskError::Unknown { .. })), "{unknown:?}");
    // What it waits for has succeeded already.
    queue.submit(after("a")).await.unwrap();
    assert_eq!(queue.counts().await.unwrap().ready, 1);
    assert_eq!(do_all(&queue, 1).await, ["fifth"]);
}

async fn many_tasks_cost_few_keys<K: Kv>(kv: &K) {
    let queue = Queue::new(kv, "many").unwrap();
    let number = |number: u32| NewTask::new(format!("{number:04}"));
    assert_eq!(queue.submit_all((0..2_050).map(number)).await.unwrap(), 2_050);
    let listed = queue.list(TaskState::Ready, 5).await.unwrap();
    assert_eq!(listed.len(), 5);
    assert_eq!(queue.counts().await.unwrap().ready, 2_050);
    let keys = synod::kv::KeyRange::prefix("synod/tasks/many/");
    let all = synod::kv::RangeRequest { range: keys, count_only: true, ..Default::default() };
    let (_, found) = kv.range(all, synod::client::Consistency::Linearizable).await.unwrap();
    assert!(found.count <= 21, "{} keys", found.count);

    let mut workers = JoinSet::new();
    for _ in 0..2 {
        let queue = queue.clone();
        workers.spawn(async move { do_all(&queue, 20).await });
    }
    let mut done: Vec<String> = workers.join_all().await.concat();
    done.sort_unstable();
    assert_eq!(done, (0..2_050).map(|number| format!("{number:04}")).collect::<Vec<_>>());
}

async fn failures_are_tried_again_and_die<K: Kv>(kv: &K) {
    let queue = Queue::new(kv, "failures").unwrap();
    let backoff = Duration::from_millis(1);
    let task = |payload: &str| NewTask { attempts: 3, backoff, ..NewTask::new(payload) };
    queue.submit(task("fails")).await.unwrap();
    queue.submit(task("panics")).await.unwrap();
    let begun: Arc<Mutex<BTreeMap<String, u32>>> = Arc::default();
    let handle = |task: Task| {
        let begun = begun.clone();
        async move {
            *begun.lock().unwrap().entry(task.payload.clone()).or_default() += 1;
            assert!(task.payload != "panics", "a panic is a failure, too");
            Err(format!("attempt {}", task.begun))
        }
    };
    let dead = async {
        while queue.counts().await.unwrap().dead < 2 {
            sleep(Duration::from_millis(20)).await;
        }
    };
    queue.work(WorkerOptions::default(), handle, dead).await.unwrap();
    assert_eq!(begun.lock().unwrap().values().copied().collect::<Vec<_>>(), [3, 3]);
    let dead = queue.list(TaskState::Dead, 9).await.unwrap();
    let mut errors: Vec<&str> = dead.iter().map(|task| &*task.error).collect();
    errors.sort_unstable();
    assert_eq!(errors, ["attempt 3", "the task handler panicked"]);
    assert!(queue.retry(&dead[0].id).await.unwrap() && queue.cancel(&dead[1].id).await.unwrap());
    assert_eq!(do_all(&queue, 1).await.len(), 1);
}

async fn a_dead_workers_task_comes_back<K: Kv>(kv: &K) {
    let queue = Queue::new(kv, "deaths").unwrap();
    queue.submit(NewTask::new("x")).await.unwrap();
    let (begun, mut begins) = watch::channel(false);
    let hangs = |_| {
        begun.send_replace(true);
        std::future::pending()
    };
    let options = WorkerOptions { slots: 1, lease_seconds: 2 };
    tokio::select! {
        worked = queue.work(options, hangs, std::future::pending()) => panic!("{worked:?}"),
        begun = begins.wait_for(|begun| *begun) => drop(begun.unwrap()),
    }
    assert_eq!(do_all(&queue, 1).await, ["x"]);
}

async fn limits_and_cron_are_kept_to<K: Kv>(kv: &K) {
    let queue = Queue::new(kv, "limits").unwrap();
    queue.set_limits(Limits { running: Some(2), per_second: None }).await.unwrap();
    queue.submit_all((0..12).map(|number| NewTask::new(number.to_string()))).await.unwrap();
    let running = Arc::new(Mutex::new((0, 0)));
    let handle = |_| {
        let running = running.clone();
        async move {
            let begin = |change: i32| {
                let (now, most) = &mut *running.lock().unwrap();
                *now += change;
                *most = (*most).max(*now);
            };
            begin(1);
            sleep(Duration::from_millis(10)).await;
            begin(-1);
            Ok(())
        }
    };
    let empty = async {
        loop {
            let counts = queue.counts().await.unwrap();
            if counts.ready + counts.running == 0 {
                return;
            }
            sleep(Duration::from_millis(20)).await;
        }
    };
    queue
        .work(WorkerOptions { slots: 8, ..WorkerOptions::default() }, handle, empty)
        .await
        .unwrap();
    assert_eq!(running.lock().unwrap().1, 2);

    // Each second one, and never two for the same, although two workers look.
    queue.set_cron("tick", "* * * * * *", NewTask::new("tick")).await.unwrap();
    assert!(queue.set_cron("tick", "every now and then", NewTask::new("")).await.is_err());
    let names = Arc::new(Mutex::new(Vec::new()));
    let handle = |task: Task| {
        names.lock().unwrap().push(task.id);
        std::future::ready(Ok(()))
    };
    let enough = || async {
        while names.lock().unwrap().len() < 2 {
            sleep(Duration::from_millis(20)).await;
        }
    };
    let options = WorkerOptions::default();
    let (first, second) =
        tokio::join!(queue.work(options, handle, enough()), queue.work(options, handle, enough()));
    first.and(second).unwrap();
    assert!(queue.remove_cron("tick").await.unwrap());
    let mut names = names.lock().unwrap().clone();
    let count = names.len();
    names.dedup();
    assert_eq!(names.len(), count);
}
