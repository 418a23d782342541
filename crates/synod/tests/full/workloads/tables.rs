//! Transactions on tables, over HTTP.

use std::ops::Range;

use serde_json::{Value, json};

use super::coordination::{cancel_tasks, tasks};
use super::target::{array, text};
use super::topics::{delete_records, records};
use super::{Failure, Result, TABLE, Target, Workload, require_equal};

/// A transaction inserts two rows, which are usually in different partitions.
#[derive(Default)]
pub struct Rows;

impl Workload for Rows {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let ([first, second], value) = (pair(&to.key(number)), to.value(number));
        let transaction = json!({
            "when": [{ "key": first, "exists": false }],
            "write": [{ "put": first, "value": value }, { "put": second, "value": value }],
        });
        commit(to, TABLE, &transaction)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let read = |prefix: String| Ok(from.numbers_in(&rows(from, TABLE, &prefix)?, "value"));
        let [first, second] = pair(&from.name);
        let first = read(first)?;
        require_equal("the two rows of each transaction", &first, &read(second)?).map(|()| first)
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            let deletions = pair(&from.key(number)).map(|key| json!({ "delete": key }));
            commit(from, TABLE, &json!({ "write": deletions }))
        })
    }
}

fn pair(key: &str) -> [String; 2] {
    ["a", "b"].map(|row| format!("{row}/{key}"))
}

/// A transaction writes a row that expires in ten years, and one that expires at once. It needs format 5.
#[derive(Default)]
pub struct Holds;

impl Workload for Holds {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let ([lasting, brief], value) = (pair(&to.key(number)), to.value(number));
        let writes = json!([
            { "put": lasting, "value": value, "ttl_seconds": 10 * 365 * 86_400 },
            { "put": brief, "value": value, "ttl_seconds": 0.001 },
        ]);
        commit(to, TABLE, &json!({ "write": writes }))
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let read = |prefix: String| Ok(from.numbers_in(&rows(from, TABLE, &prefix)?, "value"));
        let [lasting, brief] = pair(&from.name);
        let (lasting, none) = (read(lasting)?, Vec::new());
        require_equal("the expired rows", &none, &read(brief)?).map(|()| lasting)
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        Rows.delete(from, numbers)
    }
}

/// Submits a task, and finishes it in a transaction that adds 1 to its row. It needs format 5.
#[derive(Default)]
pub struct Steps;

impl Workload for Steps {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let key = to.key(number);
        let id = number.is_multiple_of(7).then_some(&key);
        let task = json!({ "payload": key, "id": id, "attempts": 1000, "backoff_seconds": 0 });
        to.address.post(&format!("tasks/{}", to.name), &task)?;
        // The task outlives a failure, and a later write then runs it.
        while run_step(to).map_err(|own| Failure { is_rejected: false, ..own })? != key {}
        Ok(())
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let all = rows(from, TABLE, &from.name)?;
        assert!(all.iter().all(|row| row["value"] == "1"), "wrong answer: {all:?}");
        Ok(from.numbers_in(&all, "key"))
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            commit(from, TABLE, &json!({ "write": [{ "delete": from.key(number) }] }))
        })
    }
}

/// Takes a task and commits its step twice, without a request ID. Returns its payload.
fn run_step(to: &Target) -> Result<String> {
    let post = |path: &str, body: &Value| to.address.request("POST", path, &body.to_string());
    let taken = post(&format!("tasks/{}/take", to.name), &json!({ "seconds": 10, "wait": 1 }))?;
    let task = taken.map(|body| body.parse::<Value>().unwrap()).filter(|own| own["id"].is_string());
    let task = task.ok_or_else(|| Failure::unknown("no task is ready"))?;
    let step = json!({
        "write": [{ "table": to.address.own(TABLE), "add": task["payload"], "amount": 1 }],
        "finish": {
            "queue": to.name,
            "id": task["id"],
            "attempt": task["attempt"],
            "due_ms": task["due_ms"],
        },
    });
    match (post("txn", &step), post("txn", &step)) {
        (Ok(Some(_)), Ok(Some(_))) => panic!("wrong answer: {step} was committed twice"),
        (Ok(Some(_)), _) | (_, Ok(Some(_))) => Ok(text(&task, "payload").to_owned()),
        (first, _) => first.and(Err(Failure::unknown("the attempt has lost its task"))),
    }
}

/// A transaction writes to two tables, of which one has a feed, publishes a record and submits a task.
#[derive(Default)]
pub struct Sales {
    /// The parts of a sale are deleted one after the other, so those below this number may differ.
    first_kept: usize,
}

impl Workload for Sales {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let key = to.key(number);
        let transaction = json!({
            // An ID takes space for an hour, even if its sale is deleted.
            "request_id": number.is_multiple_of(16).then(|| format!("sale/{key}")),
            "write": [
                { "put": key, "value": { "sale": key } },
                { "table": to.address.own("totals"), "add": key, "amount": 1 },
            ],
            "publish": [{ "topic": to.address.own("sold"), "key": key, "value": key }],
            "enqueue": [{ "queue": to.address.own("mails"), "payload": key }],
        });
        commit(to, "sales", &transaction)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let sales = from.numbers_in(&rows(from, "sales", &from.name)?, "key");
        let totals = rows(from, "totals", &from.name)?;
        assert!(totals.iter().all(|row| row["value"] == "1"), "wrong answer: {totals:?}");
        let changes = Vec::from_iter(records(from, "changes")?.iter().filter_map(inserted_row));
        let kept =
            |all: &[usize]| all[all.partition_point(|own| *own < self.first_kept)..].to_vec();
        for (what, numbers) in [
            ("the second table", from.numbers_in(&totals, "key")),
            ("the outbox's records", from.numbers_in(&records(from, "sold")?, "value")),
            (
                "the outbox's tasks",
                from.numbers_in(&tasks(from, &from.address.own("mails"))?, "payload"),
            ),
            ("the feed's changes", from.numbers_in(&changes, "sale")),
        ] {
            assert!(numbers.is_sorted_by(|a, b| a < b), "wrong answer: {what} are {numbers:?}");
            require_equal(what, kept(&numbers), kept(&sales))?;
        }
        Ok(sales)
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        self.first_kept = numbers.end;
        for key in numbers.map(|number| from.key(number)) {
            let deletions =
                json!([{ "delete": key }, { "table": from.address.own("totals"), "delete": key }]);
            commit(from, "sales", &json!({ "write": deletions }))?;
        }
        let is_old = |key: &Value| {
            from.number(key.as_str().unwrap()).is_some_and(|own| own < self.first_kept)
        };
        delete_records(from, "sold", |record| is_old(&record["value"]))?;
        delete_records(from, "changes", |one| {
            inserted_row(one).is_none_or(|row| is_old(&row["sale"]))
        })?;
        cancel_tasks(from, &from.address.own("mails"), self.first_kept)
    }
}

/// The row in a feed's record, unless that is a deletion.
fn inserted_row(record: &Value) -> Option<Value> {
    let mut change: Value = record["value"].as_str()?.parse().unwrap();
    Some(change["after"].take()).filter(Value::is_object)
}

/// The transaction's condition must hold.
pub fn commit(to: &Target, table: &str, transaction: &Value) -> Result<()> {
    let reply = to.address.post(&format!("tables/{}/txn", to.address.own(table)), transaction)?;
    assert_eq!(reply["succeeded"], true, "wrong answer: {}", transaction["when"]);
    Ok(())
}

/// The rows of a table whose keys have this prefix.
pub fn rows(from: &Target, table: &str, prefix: &str) -> Result<Vec<Value>> {
    let table = from.address.own(table);
    let (mut rows, mut next) = (Vec::new(), Some(prefix.to_owned()));
    while let Some(start) = next {
        let path = format!("tables/{table}/rows?from={start}&to={prefix}z&limit=1000");
        let mut page = from.address.get(&path)?;
        rows.extend(array(page["rows"].take()));
        next = page["next"].as_str().map(str::to_owned);
    }
    Ok(rows)
}
