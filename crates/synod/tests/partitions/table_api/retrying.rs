//! Clients that outlast elections. All that tests ask through them comes to the same if it is done twice.

use std::time::{Duration, Instant};

use serde_json::Value;
use synod::client::Remote;
use synod::tables::{Ask, Key, Reply, Scheme, Span, Splitting, TableError, Tables, Txn};

use synod_testkit::cluster::Cluster;
use synod_testkit::load::remote;
use synod_testkit::web_client::WebClient;
use synod_testkit::{TIMEOUT, wait_for};

#[derive(Clone)]
pub struct Retrying<T>(pub T);

impl<T: Tables> Tables for Retrying<T> {
    async fn ask(&self, ask: Ask) -> Result<Reply, TableError> {
        let (began, mut may_be_done) = (Instant::now(), false);
        loop {
            match self.0.ask(ask.clone()).await {
                result if began.elapsed() > TIMEOUT => return result,
                Err(TableError::Unavailable(_)) => {}
                Err(TableError::Unknown(_)) => may_be_done = !matches!(ask, Ask::Txn { .. }),
                Err(_) if may_be_done => return Ok(Reply::Done),
                result => return result,
            }
            tokio::time::sleep(Duration::from_millis(50)).await;
        }
    }
}

pub fn start(nodes: usize) -> (Cluster, Retrying<Remote>) {
    let cluster = Cluster::start_with(nodes, &["--jobs=false"]);
    let tables = Retrying(remote(&cluster.clients()));
    (cluster, tables)
}

pub fn by_range() -> Scheme {
    Scheme::Range(Splitting::default())
}

/// Writes rows whose values are their ids.
pub async fn fill(tables: &impl Tables, table: &str, ids: std::ops::Range<u64>) {
    let txn = ids.fold(Txn::default(), |txn, id| txn.put(id, id.to_string()));
    tables.transact(table, txn).await.unwrap();
}

/// The ids of such rows, read in small pages.
pub async fn ids(tables: &impl Tables, table: &str, mut span: Span) -> Vec<u64> {
    let mut found = Vec::new();
    loop {
        let page = tables.scan(table, span.clone(), 7).await.unwrap();
        assert!(page.rows.len() <= 7);
        assert!(page.rows.iter().all(|(key, value)| *value == key.to_string()));
        found.extend(page.rows.iter().map(|(key, _)| key).filter_map(Key::id));
        let Some(next) = page.next else { return found };
        span.from = next;
    }
}

/// Status and answer of `METHOD PATH BODY`, the path below that of tables.
pub fn call(web_client: &WebClient, request: &str) -> (u16, Value) {
    let mut words = request.splitn(3, ' ');
    let [method, path, body] = [(); 3].map(|()| words.next().unwrap_or_default());
    wait_for("a definite answer", TIMEOUT, || {
        let page = web_client.send(method, &format!("/synod/v1/tables{path}"), body);
        let answer = serde_json::from_str(&page.html).expect(&page.head);
        (!matches!(page.status, 503 | 504)).then_some((page.status, answer))
    })
}

#[track_caller]
pub fn done(web_client: &WebClient, request: &str) -> Value {
    let (status, answer) = call(web_client, request);
    assert_eq!(status, 200, "{request}: {answer}");
    answer
}
