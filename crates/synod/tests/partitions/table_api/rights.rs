//! Every route and every request of the SDK, asked by every kind of user.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use serde_json::{Value, json};
use synod::client::{Access, Credentials, Remote, RemoteOptions};
use synod::tables::{
    Ask, Expect, SiteChange, Span, TableError, Tables, Transaction, Txn, TxnFinish, TxnRecord,
    TxnTask,
};
use synod::topics::{TopicClient, TopicSettings};

use super::retrying::{Retrying, by_range, call, fill, start};
use synod_testkit::cluster::Cluster;
use synod_testkit::web_client::WebClient;

/// Root comes last: what it may do was left undone by the others.
const USERS: [&str; 6] = ["reader", "writer", "both", "lister", "other", "root"];

fn auth(web_client: &WebClient, path: &str, body: &Value) -> Value {
    let page = web_client.send("POST", &format!("/v3/auth/{path}"), &body.to_string());
    serde_json::from_str(&page.is(200).html).unwrap()
}

fn with_token(nobody: &WebClient, name: &str) -> WebClient {
    let answer = auth(nobody, "authenticate", &json!({ "name": name, "password": "pw" }));
    nobody.with("Authorization", answer["token"].as_str().unwrap())
}

async fn guarded() -> (Cluster, WebClient) {
    let (cluster, tables) = start(1);
    tables.create_table("t", by_range()).await.unwrap();
    fill(&tables, "t", 0..2).await;
    let topics = TopicClient::new(tables.0.clone());
    topics.create_topic("e", TopicSettings::default()).await.unwrap();
    let web_client = WebClient::at(&cluster.endpoints());
    for name in USERS {
        auth(&web_client, "user/add", &json!({ "name": name, "password": "pw" }));
        auth(&web_client, "role/add", &json!({ "name": name }));
        auth(&web_client, "user/grant", &json!({ "user": name, "role": name }));
    }
    for (name, access, key, end) in [
        ("reader", "READ", "synod/rows/t", ""),
        ("writer", "WRITE", "synod/rows/t", ""),
        ("writer", "WRITE", "synod/topics/e", ""),
        ("both", "WRITE", "synod/tasks/q/", "synod/tasks/q0"),
        ("both", "READWRITE", "synod/rows/", "synod/rows0"),
        ("lister", "READ", "synod/tables/", "synod/tables0"),
        ("other", "READWRITE", "synod/rows/t2", ""),
    ] {
        let [key, end] = [key, end].map(|key| STANDARD.encode(key));
        let permission = json!({ "permType": access, "key": key, "range_end": end });
        auth(&web_client, "role/grant", &json!({ "name": name, "perm": permission }));
    }
    auth(&web_client, "enable", &json!({}));
    (cluster, web_client)
}

#[tokio::test]
async fn every_route_obeys_roles() {
    let (_cluster, nobody) = guarded().await;
    let user = |name| nobody.logged_in(&format!("{name}:pw"));
    let status = |name, who: &str| if name == "root" || who.contains(name) { 200 } else { 403 };
    let feed = json!({ "create": { "name": "f", "prefix": "a", "topic": "c" } }).to_string();
    for name in USERS {
        user(name).send("POST", "/synod/v1/feeds", &feed).is(status(name, ""));
        user(name).get("/synod/v1/feeds").is(status(name, ""));
        user(name).get("/console/feeds").is(status(name, ""));
    }
    // A reader of rows gets a list with only the names of its tables.
    for (page, who) in
        [("/console/tables", "lister reader both"), ("/console/tables/view?name=t", "lister")]
    {
        nobody.get(page).is(401);
        for name in USERS {
            user(name).get(page).is(status(name, who));
        }
    }
    assert_eq!(call(&nobody.logged_in("root:wrong"), "GET /t").0, 401);
    assert_eq!(call(&nobody.with("Authorization", "wrong"), "GET /t").0, 401);
    assert_eq!(call(&with_token(&nobody, "reader"), "GET /t").0, 200);
    for (request, who) in [
        // The list has only the tables whose rows the user may read.
        ("GET", "lister reader both other"),
        ("GET /t", "reader both"),
        ("GET /t/locate/1", "reader both"),
        ("GET /t/rows", "reader both"),
        ("GET /t/rows/1", "reader both"),
        (r#"PUT /t/rows/1 {"value":""}"#, "writer both"),
        ("DELETE /t/rows/1", "writer both"),
        ("POST /t/txn", "reader both"),
        (r#"POST /t/txn {"get":[1],"write":[{"delete":1}]}"#, "both"),
        (r#"POST /t/txn {"write":[{"add":9,"amount":1}]}"#, "both"),
        (r#"POST /t/txn {"write":[{"delete":1}],"publish":[{"topic":"e","value":""}]}"#, "writer"),
        (r#"PUT /t/indexes/i {"fields":["a"]}"#, ""),
        ("GET /t/indexes", "reader both"),
        ("GET /t/indexes/i", "reader both"),
        ("GET /t/indexes/i/rows", "reader both"),
        ("DELETE /t/indexes/i", ""),
        (r#"POST /t/split {"at":5}"#, ""),
        (r#"POST /t/merge {"at":5}"#, ""),
        ("DELETE /t", ""),
        ("PUT /t", ""),
    ] {
        assert_eq!(call(&nobody, request).0, 401, "{request}");
        for name in USERS {
            assert_eq!(call(&user(name), request).0, status(name, who), "{name}: {request}");
        }
    }
}

#[tokio::test]
async fn every_request_of_the_sdk_obeys_roles_as_they_change() {
    let (cluster, web_client) = guarded().await;
    let client = |name: Option<&str>| {
        let credentials = name.map(|name| Credentials { user: name.into(), password: "pw".into() });
        let access = Access { tls: None, credentials };
        Retrying(
            Remote::with_access(&cluster.clients(), RemoteOptions::default(), &access).unwrap(),
        )
    };
    let (nobody, users) = (client(None), USERS.map(|name| client(Some(name))));
    assert!(matches!(client(Some("unknown")).overview().await, Err(TableError::Forbidden(_))));
    let table = || "t".to_owned();
    let txn = |txn| Ask::Txn { table: table(), txn };
    let put = || Transaction::default().put("t", 1, "");
    for (ask, who) in [
        (Ask::Overview, "lister"),
        (Ask::Describe { table: table() }, "reader both"),
        (Ask::ScanReverse { table: table(), span: Span::default(), limit: 1 }, "reader both"),
        (Ask::Scan { table: table(), span: Span::default(), limit: 1 }, "reader both"),
        (txn(Txn::default().get(1)), "reader both"),
        (txn(Txn::default().put(1, "")), "writer both"),
        (txn(Txn::default().when(1, Expect::Present).put(1, "")), "both"),
        (Ask::Commit(put().request_id("r")), "writer both"),
        (Ask::Commit(put().get("t", 1)), "both"),
        (Ask::Commit(put().publish("e", TxnRecord::new(""))), "writer"),
        (Ask::Commit(put().enqueue("q", TxnTask::new(""))), "both"),
        (Ask::Split { table: table(), at: 5.into() }, ""),
        (Ask::Merge { table: table(), at: 5.into() }, ""),
        (Ask::ChangeSite { node: "n1".into(), change: SiteChange::default() }, ""),
        (Ask::Remove { table: table() }, ""),
        (Ask::Create { table: table(), settings: by_range().into() }, ""),
    ] {
        assert!(matches!(nobody.ask(ask.clone()).await, Err(TableError::Forbidden(_))), "{ask:?}");
        for (name, user) in USERS.into_iter().zip(&users) {
            match (name == "root" || who.contains(name), user.ask(ask.clone()).await) {
                (true, Ok(_)) | (false, Err(TableError::Forbidden(_))) => {}
                (_, result) => panic!("{name}: {ask:?}: {result:?}"),
            }
        }
    }
    let step = put().finish(TxnFinish::new("q", "task", 1, 0));
    assert!(matches!(users[1].commit_transaction(step).await, Err(TableError::Forbidden(_))));
    let revoked = json!({ "name": "reader", "role": "reader" });
    auth(&with_token(&web_client, "root"), "user/revoke", &revoked);
    assert!(matches!(users[0].get_row("t", 1).await, Err(TableError::Forbidden(_))));
    assert_eq!(users[1].put_row("t", 1, "").await, Ok(()));
}
