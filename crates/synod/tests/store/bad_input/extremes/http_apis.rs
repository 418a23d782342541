//! Tables, tasks, counters, locks and IDs over HTTP, and tables through the SDK's protocol.

use synod::client::{Remote, RemoteOptions};
use synod::tables::{Ask, Key, SiteChange, Span, Tables, Txn};
use synod_testkit::load::runtime;

use super::target::Target;
use super::template::text;

const TABLES: &str = r#"
PUT /synod/v1/tables/<p:hash> {"partitions": <n:2>, "replicas": <n:1>}
PUT /synod/v1/tables/range {"scheme": "range"}
PUT /synod/v1/tables/<p:other> {"scheme": "<t:range>", "split_bytes": <n:100000>,
    "split_rate": <n:1000>, "merge_after_seconds": <n:100>}
PUT /synod/v1/tables/largest {"scheme": "range", "split_bytes": 18446744073709551615,
    "split_rate": 18446744073709551615, "merge_after_seconds": 18446744073709551615}
POST /synod/v1/tables/largest/split {"at": 5}
PUT /synod/v1/tables/<p:hash>/rows/<p:k> {"value": "<t:v>"}
PUT /synod/v1/tables/range/rows/<n:1> {"value": {"base64": "<b:v>"}}
GET /synod/v1/tables/<p:hash>/rows/<p:k>
GET /synod/v1/tables/hash/rows?from=<p:a>&to=<p:z>&limit=<n:10>
GET /synod/v1/tables/range/rows?from=<n:0>&to=<n:9>
GET /synod/v1/tables/<p:range>/locate/<p:k>
POST /synod/v1/tables/range/split {"at": "<t:m>"}
POST /synod/v1/tables/range/split {"at": <n:5>}
POST /synod/v1/tables/range/txn {"when": [{"key": "<t:a>", "exists": <f:false>}], "get": ["<t:b>"],
    "write": [{"put": "<t:z>", "value": "<t:v>"}, {"put": <n:1>, "value": "v"},
    {"delete": "<t:c>"}]}
POST /synod/v1/tables/hash/txn {"when": [{"key": <n:1>, "value": "<t:v>"}], "get": [<n:2>]}
POST /synod/v1/txn {"request_id": "<t:r>", "table": "hash", "write": [{"add": 9, "amount": <n:1>}]}
POST /synod/v1/tables/range/merge {"at": "<t:m>"}
DELETE /synod/v1/tables/hash/rows/<p:k>
GET /synod/v1/tables/<p:range>
DELETE /synod/v1/tables/<p:other>
"#;

const COORDINATION: &str = r#"
POST /synod/v1/ids {"kind": "<t:snowflake>", "count": <n:2>}
POST /synod/v1/counters/<p:c> {"add": <n:1>, "at_least": <n:-5>, "at_most": <n:5>}
POST /synod/v1/counters/<p:unbounded> {"add": <n:1>}
POST /synod/v1/counters/<p:once> {"add": <n:1>, "once": "<t:request>"}
POST /synod/v1/counters/<p:replaced> {"replace": <n:0>, "with": <n:0>}
GET /synod/v1/counters/<p:c>
POST /synod/v1/locks/<p:shared> {"ttl": <n:30>, "shared": <f:true>}
POST /synod/v1/locks/<p:semaphore> {"permits": <n:1000>, "take": <n:1>}
POST /synod/v1/locks/largest {"permits": 4294967295, "take": <n:4294967295>}
?POST /synod/v1/locks/<p:lock> {"ttl": <n:30>, "wait": <n:1>}
PUT /synod/v1/locks/<p:lock> {"lease": "<t:1>"}
DELETE /synod/v1/locks/<p:lock> {"lease": "<t:1>", "token": <n:1>}
POST /synod/v1/tasks/<p:q> {"payload": "<t:p>", "delay_seconds": <n:0>, "priority": <n:1>,
    "attempts": <n:3>}
POST /synod/v1/tasks/q {"payload": "p", "id": "<t:first>"}
POST /synod/v1/tasks/q {"payload": "p", "after": ["<t:first>"]}
POST /synod/v1/tasks/<p:q>/take {"seconds": <n:30>}
PUT /synod/v1/tasks/<p:q>/<p:first> {"lease": "<t:1>", "error": "<t:failed>"}
POST /synod/v1/tasks/q {"payload": "p", "timeout_seconds": <n:1>, "keep_result": true}
POST /synod/v1/tasks/q/check {"tasks": [{"id": "<t:first>", "due_ms": <n:1>}]}
PUT /synod/v1/schedules/q/<p:s> {"cron": "<t:@daily>", "time_zone": "<t:UTC>", "payload": "p"}
GET /synod/v1/tasks/<p:q>
GET /console/keys?prefix=<p:k>&from=<p:k>
GET /console/tasks?queue=<p:q>
"#;

#[test]
fn no_request_about_tables_harms_a_node() {
    let mut target = Target::start();
    target.send_http_templates(&target.client(), TABLES);

    // The SDK sends keys as they are stored, so they can be any bytes.
    let runtime = runtime();
    let _inside = runtime.enter();
    let remote = Remote::new(&[target.client()], RemoteOptions::default()).unwrap();
    for _ in 0..20 {
        let (name, table) = (text(&mut target.rng), "range".to_owned());
        let tag = target.rng.choice([&[][..], &[1], &[2], &[255]]).unwrap();
        let key = Key::from_stored(&[tag, name.as_bytes()].concat());
        let change = SiteChange { zone: Some(name.clone()), ..SiteChange::default() };
        for ask in [
            Ask::Txn { table: table.clone(), txn: Txn::default().put(key.clone(), name.clone()) },
            Ask::Scan {
                table: table.clone(),
                span: Span { from: key.clone(), to: None },
                limit: 9,
            },
            Ask::Split { table, at: key },
            Ask::Describe { table: name.clone() },
            Ask::ChangeSite { node: name.clone(), change },
        ] {
            let description = format!("{:.100}", format!("{ask:?}"));
            drop(runtime.block_on(remote.ask(ask)));
            target.check(&description);
        }
    }
    target.restart();
    target.send_http_templates(&target.client(), "GET /synod/v1/tables/range/rows");
    target.finish();
}

#[test]
fn no_request_about_tasks_counters_locks_or_ids_harms_a_node() {
    let mut target = Target::start();
    target.send_http_templates(&target.client(), COORDINATION);
    target.finish();
}
