//! Nodes with something in them to look at.

use bytes::Bytes;
use serde_json::{Value, json};
use synod::LeaseId;
use synod::client::{Kv, Remote};
use synod::jobs::JobSpec;
use synod::jobs::cluster::names::JobKey;
use synod::jobs::cluster::records::{Totals, encode};
use synod::jobs::cluster::{JobId, JobRecord, JobState};
use synod::kv::{Change, KeyValue};
use synod::registry::{Check, CheckResult, Instance, Probe, Registry, Status};
use tokio::runtime::Runtime;

use synod_testkit::cluster::Cluster;
use synod_testkit::http;
use synod_testkit::load::{remote, runtime};
use synod_testkit::web_client::WebClient;

/// Wants to leave an attribute, a text area and a title, to be a script, and to add to a query.
pub const EVIL: &str = "'\"></textarea></title><script>alert(1)</script><img src=x>&amp;id=%41+#";

pub struct Bench {
    pub kv: Remote,
    pub web_client: WebClient,
    pub cluster: Cluster,
    runtime: Runtime,
}

impl Bench {
    /// One node that runs no jobs: their records stay as they are put.
    pub fn new() -> Bench {
        Bench::on(Cluster::start_with(1, &["--jobs=false"]))
    }

    pub fn on(cluster: Cluster) -> Bench {
        let runtime = runtime();
        let kv = runtime.block_on(async { remote(&cluster.clients()) });
        Bench { kv, web_client: WebClient::at(&cluster.nodes[0].client()), cluster, runtime }
    }

    pub fn run<T, E: std::fmt::Debug>(&self, work: impl Future<Output = Result<T, E>>) -> T {
        self.runtime.block_on(work).unwrap()
    }

    pub fn put(&self, key: impl Into<Bytes>, value: impl Into<Bytes>) {
        self.run(self.kv.txn(Change::new().put(key, value).into_txn()));
    }

    pub fn put_many(&self, number: usize, pair: impl Fn(usize) -> (String, String)) {
        for first in (0..number).step_by(125) {
            let pairs = (first..number.min(first + 125)).map(&pair);
            let change = pairs.fold(Change::new(), |change, (key, value)| change.put(key, value));
            self.run(self.kv.txn(change.into_txn()));
        }
    }

    pub fn get(&self, key: impl Into<Bytes> + Send) -> Option<KeyValue> {
        self.run(self.kv.get(key)).1
    }

    pub fn lease(&self) -> LeaseId {
        self.run(self.kv.lease_grant(LeaseId::NONE, 600)).1.id
    }

    /// Takes a place in the line of a lock.
    pub fn line_up(&self, name: &str, value: &str) -> LeaseId {
        let lease = self.lease();
        let place = Change::new().put_leased(format!("{name}/{lease}"), value.to_owned(), lease);
        self.run(self.kv.txn(place.into_txn()));
        lease
    }

    pub fn json(&self, method: &str, path: &str, body: &Value) -> Value {
        let (status, answer) =
            http::send(&self.web_client.address, method, path, &body.to_string()).unwrap();
        assert_eq!(status, 200, "{path}: {answer}");
        serde_json::from_str(&answer).unwrap()
    }

    /// An instance that nobody probes, with these words wherever it may have some.
    pub fn register(&self, service: &str, id: &str, status: Status, words: &str) {
        let instance = Instance {
            id: id.into(),
            zone: words.into(),
            tags: vec![words.into()],
            metadata: [(words.into(), words.into())].into(),
            checks: vec![Check::new(words, Probe::Told)],
            ..Instance::new(service, &self.web_client.address).unwrap()
        };
        let registry = Registry::new(&self.kv);
        self.run(registry.register(&instance));
        self.run(registry.report(service, id, words, &CheckResult::new(status, words)));
    }

    pub fn dead_letter(&self, queue: &str, id: &str, words: &str) {
        let path = format!("/synod/v1/tasks/{queue}");
        self.json("POST", &path, &json!({ "id": id, "payload": words, "attempts": 1 }));
        let taken = self.json("POST", &format!("{path}/take"), &json!({}));
        self.json(
            "PUT",
            &format!("{path}/{id}"),
            &json!({ "lease": taken["lease"], "error": words }),
        );
    }

    /// Something of every kind, with these words wherever users have a say.
    pub fn fill(&self, words: &str) {
        self.put(format!("app/{words}"), words.to_owned());
        self.put("app/binary", (0..=255).collect::<Vec<u8>>());
        self.register(words, words, Status::Critical, words);
        self.register(words, "second", Status::Passing, words);
        self.run(Registry::new(&self.kv).drain(words, "second", words));
        self.put("synod/routers//1", json!({ "name": words, "complaints": [words] }).to_string());
        self.line_up(words, words);
        self.line_up(words, words);
        self.put("synod/alerts/rules/sick", format!("instance of {words} critical"));
        self.put(format!("synod/alerts/rules/{words}"), words.to_owned());
        self.web_client.wait_for("/console/alerts", ">firing<");
        self.json("PUT", "/synod/v1/tables/users", &json!({ "scheme": "range" }));
        self.json("POST", "/synod/v1/tables/users/split", &json!({ "at": words }));
        self.dead_letter("mails", "welcome", words);
        for (number, state) in [(1, JobState::Failed(words.into())), (2, JobState::Submitted)] {
            let id: JobId = format!("000000000001-0000000{number}").parse().unwrap();
            let record = JobRecord {
                spec: JobSpec::new("wordcount", [words], words),
                state,
                epoch: 1,
                build: "test".into(),
                totals: Totals::default(),
                attempts: 4,
                reduce_attempts: None,
                runs_commands: false,
                name: words.into(),
                submitted_ms: 1_700_000_000_000,
                started_ms: 0,
                ended_ms: 0,
            };
            self.put(id.key(JobKey::Record), encode(&record).unwrap());
        }
    }
}
