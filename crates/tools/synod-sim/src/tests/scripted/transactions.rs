//! The guarantees of transactions that must not depend on placement, on the order of steps or on timing.

use std::time::Duration;

use synod_feeds::Relay;
use synod_request::groups::LeaderCall;
use synod_tables::{Expect, FailedStep, Scheme, TableError, Tables, Transaction, TxnRecord};
use synod_tasks::{NewTask, Queue, Task, commit_step};
use tokio::task::JoinSet;
use tokio::time::{Instant, sleep};

use super::run_script;

#[test]
fn a_request_id_applies_once_whatever_its_retries_name() {
    run_script(|[link]| async move {
        let (router, new) = (&link.router, || Transaction::default().request_id("checkout"));
        for table in ["a", "b"] {
            router.create_table(table, Scheme::Modulo(2)).await.unwrap();
        }
        let first = new().add("a", 0, 1, ..).add("b", 1, 2, ..);
        assert_eq!(router.commit_transaction(first).await.unwrap().sums, [1, 2]);
        let reordered = new().add("b", 1, 2, ..).add("a", 0, 1, ..);
        let result = router.commit_transaction(reordered).await.unwrap();
        assert_eq!((result.repeated, result.sums), (true, vec![2, 1]));
        for (table, key) in [("a", 2u64), ("a", 3), ("b", 2), ("b", 3)] {
            let error = router.commit_transaction(new().put(table, key, "")).await.unwrap_err();
            assert!(error.to_string().contains("a different transaction"), "{error}");
            assert_eq!(router.get_row(table, key).await, Ok(None));
        }
    });
}

#[test]
fn a_request_id_is_not_used_up_by_an_attempt_without_a_result() {
    run_script(|[link]| async move {
        let (router, new) = (&link.router, || Transaction::default().request_id("checkout"));
        router.create_table("a", Scheme::Modulo(2)).await.unwrap();
        router.put_row("a", 0, "text").await.unwrap();
        router.commit_transaction(new().add("a", 0, 1, ..)).await.unwrap_err();
        let other = new().when("a", 3, Expect::Absent).when("a", 1, Expect::Present).delete("a", 1);
        for repeated in [false, true] {
            let result = router.commit_transaction(other.clone()).await.unwrap();
            assert_eq!(
                (result.repeated, result.failed),
                (repeated, Some(FailedStep::Condition(1)))
            );
        }
    });
}

#[test]
fn records_with_one_key_arrive_in_order_whatever_rows_they_come_with() {
    run_script(|[link]| async move {
        let (router, broker) = (&link.router, link.new_broker());
        let topics = broker.client();
        topics.create_topic("events", Default::default()).await.unwrap();
        router.create_table("rows", Scheme::Modulo(2)).await.unwrap();
        // No relay runs yet, so all three wait in outboxes.
        for (row, event) in [(0u64, "placed"), (1, "paid"), (0, "shipped")] {
            let record = TxnRecord::new(event).key("17");
            let txn = Transaction::default().put("rows", row, event).publish("events", record);
            router.commit_transaction(txn).await.unwrap();
        }
        let relay = Relay::new(router.clone(), broker);
        tokio::spawn(async move { relay.run().await });
        sleep(Duration::from_secs(2)).await;
        let (mut reader, mut events) = (topics.reader("events", 0, 0..3), Vec::new());
        while let Some(records) = reader.next_batch().await.unwrap() {
            events.extend(records.into_iter().filter_map(|record| record.value));
        }
        assert_eq!(events, ["placed", "paid", "shipped"]);
    });
}

#[test]
fn transfers_from_several_nodes_wait_in_line_and_take_about_as_long_as_one_after_the_other() {
    run_script(|[first, second, third]| async move {
        let routers = [first.router, second.router, third.router];
        // By hash, the order of the keys is not that of their partitions.
        routers[0].create_table("accounts", Scheme::Hash(8)).await.unwrap();
        let mut times: Vec<Duration> = Vec::new();
        for client_count in [1usize, 12] {
            let (started_at, mut clients) = (Instant::now(), JoinSet::new());
            for client in 0..client_count {
                let router = routers[client % 3].clone();
                clients.spawn(async move {
                    for number in (client as u64..48).step_by(client_count) {
                        let mut txn = Transaction::default();
                        for (offset, amount) in [(0u64, -10), (1, 9), (3, 1)] {
                            txn = txn.add("accounts", (number + offset) % 8, amount, ..);
                        }
                        assert!(router.commit_transaction(txn).await.unwrap().succeeded);
                    }
                });
            }
            clients.join_all().await;
            times.push(started_at.elapsed());
        }
        assert!(times[1] <= times[0] * 3 / 2, "{times:?}");
        for account in 0..8u64 {
            assert_eq!(routers[0].get_row("accounts", account).await, Ok(Some("0".into())));
        }
    });
}

#[test]
fn an_attempt_that_loses_its_task_during_its_commit_does_not_repeat_the_step() {
    run_script(|[link]| async move {
        let router = &link.router;
        router.create_table("paid", Scheme::Hash(1)).await.unwrap();
        // This creates the shared table, so that the call held below is the step's.
        let empty = Transaction::default().request_id("empty").delete("paid", 1);
        router.commit_transaction(empty).await.unwrap();
        sleep(Duration::from_secs(1)).await;
        let queue = Queue::new(router.store(), "payments").unwrap();
        queue.submit(NewTask { backoff: Duration::ZERO, ..NewTask::new("") }).await.unwrap();
        let first = queue.take(60).await.unwrap().unwrap();

        let mut writes = link.hold_calls(|_, call| matches!(call, LeaderCall::Write(_)));
        let (own, txn) = (router.clone(), payment(&first.task));
        let slow = tokio::spawn(async move { commit_step(&own, txn).await });
        let held = writes.recv().await.unwrap();
        drop(writes);

        queue.end(&first.task.id, first.lease, Err("lost".into())).await.unwrap();
        let second = queue.take(60).await.unwrap().unwrap();
        assert_eq!(commit_step(router, payment(&first.task)).await, Err(TableError::TaskLost));
        assert!(commit_step(router, payment(&second.task)).await.unwrap().succeeded);
        held.deliver().await;
        assert_eq!(slow.await.unwrap(), Err(TableError::TaskLost));
        assert_eq!(router.get_row("paid", 1).await, Ok(Some("1".into())));
        assert_eq!(queue.counts().await.unwrap().running, 0);
    });
}

fn payment(task: &Task) -> Transaction {
    Transaction::default().add("paid", 1, 1, ..).finish(task.completion("payments"))
}
