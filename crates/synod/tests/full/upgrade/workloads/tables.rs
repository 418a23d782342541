//! Transactions on tables, over HTTP.

use serde_json::{Value, json};
use synod_testkit::{TIMEOUT, wait_for};

use super::{Outcome, TABLE, Target, Workload};

/// A transaction inserts two rows, which are usually in different partitions.
pub struct Rows;

impl Workload for Rows {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let key = to.key(number);
        let [first, second] = ["a", "b"].map(|row| format!("{row}/{key}"));
        let transaction = json!({
            "when": [{ "key": first, "exists": false }],
            "write": [{ "put": first, "value": key }, { "put": second, "value": key }],
        });
        commit(to, TABLE, &transaction)
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let [first, second] = ["a", "b"].map(|row| {
            from.numbers_in(&from.rows(TABLE, &format!("{row}/{}", from.name)), "/value")
        });
        assert_eq!(first, second, "a transaction was not atomic: {from:?}");
        first
    }
}

/// A transaction writes to two tables, of which one has a feed, publishes a record and submits a task.
pub struct Sales;

impl Workload for Sales {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let key = to.key(number);
        let transaction = json!({
            "write": [
                { "put": key, "value": { "sale": key } },
                { "table": "totals", "add": to.name, "amount": 1 },
            ],
            "publish": [{ "topic": "sold", "value": key }],
            "enqueue": [{ "queue": "mails", "payload": key }],
        });
        commit(to, "sales", &transaction)
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let sales = from.numbers_in(&from.rows("sales", &from.name), "/key");
        let total = from.get(&format!("/synod/v1/tables/totals/rows/{}?format=json", from.name));
        assert_eq!(total["value"], sales.len(), "{from:?}");
        let check = |what: &str, read: &dyn Fn() -> Vec<usize>| {
            let delivered =
                wait_for(what, TIMEOUT, || Some(read()).filter(|all| all.len() >= sales.len()));
            assert_eq!(delivered, sales, "{what}: {from:?}");
        };
        check("the outbox's records", &|| from.records("sold"));
        check("the outbox's tasks", &|| from.tasks("mails"));
        check("the feed's changes", &|| {
            from.numbers_in(&from.address.objects("topics consume changes"), "/after/sale")
        });
        sales
    }
}

/// The transaction's condition must hold.
pub fn commit(to: &Target, table: &str, transaction: &Value) -> Outcome {
    let reply = to.post(&format!("tables/{table}/txn"), transaction);
    Outcome::of(reply.inspect(|reply| assert_eq!(reply["succeeded"], true, "{transaction}")))
}
