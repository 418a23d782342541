//! Locks, tasks and jobs.

use serde_json::json;
use synod::client::lock;
use synod::tasks::{NewTask, Queue};

use super::bench::Bench;
use synod_testkit::cluster::Cluster;
use synod_testkit::process::Process;
use synod_testkit::{TIMEOUT, synod};

#[test]
fn a_broken_lock_goes_to_the_next_and_an_old_page_breaks_no_later_holder() {
    let bench = Bench::new();
    let first = bench.lease();
    let held = bench.run(lock::lock(&bench.kv, b"deploy", first));
    let second = bench.line_up("deploy", "");
    bench.line_up("synod/routers/web", "");
    let list = bench
        .web_client
        .get("/console/locks")
        .assert_lacks("routers")
        .assert_contains(&first.to_string());
    let list = list.assert_contains(&format!("'Token'><div>{}<", held.revision));
    list.follow("deploy").row(&second.to_string()).assert_contains("waiting").assert_lacks("Break");
    let asked = list.follow("Break");
    asked.press("Break lock", &[]).row(&second.to_string()).assert_contains(">held<");
    let next = bench.run(lock::try_lock(&bench.kv, b"deploy", second)).unwrap();
    bench.run(lock::release(&bench.kv, &next));
    bench.run(lock::lock(&bench.kv, b"deploy", first));
    asked.press("Break lock", &[]).is(409);
    assert!(bench.get(held.key).is_some());
}

#[test]
fn readers_hold_together_until_a_writer_stands_between() {
    let bench = Bench::new();
    let leases = ["read", "read", "", "read"].map(|value| bench.line_up("table", value));
    for (lease, state) in leases.iter().zip(["shared", "shared", "waiting", "waiting"]) {
        bench
            .web_client
            .get("/console/locks/view?name=table")
            .row(&lease.to_string())
            .assert_contains(state);
    }
}

#[test]
fn a_running_task_is_shown_with_its_whole_error_and_canceled() {
    let bench = Bench::new();
    bench.dead_letter("mails", "one", &format!("{}KeyError", "a frame\n".repeat(60)));
    let queue = Queue::new(&bench.kv, "mails").unwrap();
    assert!(bench.run(queue.retry("one")));
    assert!(bench.run(queue.take(600)).is_some());
    let page = bench.web_client.get("/console/tasks/view?queue=mails").follow("1 running");
    let row = page.row("KeyError").assert_contains("a frame\nKeyError</code>");
    row.follow("Cancel").press("Cancel task", &[]).assert_contains("Task canceled");
    assert_eq!(bench.run(queue.counts()).running, 0);
}

#[test]
fn dead_letters_are_retried_and_tasks_are_cancelled() {
    let bench = Bench::new();
    bench.dead_letter("mails", "one", "no such mailbox");
    bench.dead_letter("mails", "two", "spam");
    let queue = Queue::new(&bench.kv, "mails").unwrap();
    bench.run(queue.submit_all((0..70).map(|number| NewTask::new(format!("mail {number}")))));
    bench.web_client.get("/console/tasks").row(">mails<").assert_contains("'Ready'><div>70<");
    let dead =
        bench.web_client.get("/").follow("Queue mails has 2 dead tasks").row("no such mailbox");
    let page = dead.press("Retry", &[]).assert_contains("Task requeued");
    dead.press("Retry", &[]).is(409);
    let page = page.row("spam").follow("Cancel").press("Cancel task", &[]);
    let asked = page.follow("71 ready").follow("Next page").row("mail 60").follow("Cancel");
    asked.press("Cancel task", &[]).assert_contains("Task canceled");
    asked.press("Cancel task", &[]).is(409);
    let counts = bench.run(queue.counts());
    assert_eq!((counts.ready, counts.dead), (70, 0));
}

#[test]
fn a_running_job_is_cancelled_and_its_page_leads_back() {
    let bench = Bench::on(Cluster::start(1));
    let folder = bench.cluster.folder();
    std::fs::write(folder.join("in"), "a\n").unwrap();
    let mut job =
        synod(&["streaming", "--endpoints", &bench.web_client.address, "-mapper", "sleep 120"]);
    job.arg("-input").arg(folder.join("in")).arg("-output").arg(folder.join("out"));
    let mut job = Process::start("the job", &mut job, folder);
    let list = bench.web_client.wait_for("/console/jobs", ">running<");
    let own = list.all("href").find(|to| to.starts_with("/jobs/")).unwrap();
    bench.web_client.get(&own).is(200).follow("Overview").assert_contains("1 active");
    let asked = list.follow("Cancel");
    asked.press("Cancel job", &[]).assert_contains("Job cancellation requested");
    assert!(!job.wait(TIMEOUT).success());
    bench.web_client.wait_for("/console/jobs", ">cancelled<").assert_lacks(">Cancel<");
    asked.press("Cancel job", &[]).is(409);
}

#[test]
fn queues_that_the_overview_has_not_read_are_not_called_well() {
    let bench = Bench::new();
    for number in 0..200 {
        bench.json("POST", &format!("/synod/v1/tasks/q{number}"), &json!({ "payload": "p" }));
    }
    bench.web_client.wait_for("/", "<h1>No problems found</h1>");
    bench.dead_letter("unseen", "one", "spam");
    bench
        .web_client
        .wait_for("/", "No problems found in the data that was read")
        .assert_contains("the first 200 queues");
}
