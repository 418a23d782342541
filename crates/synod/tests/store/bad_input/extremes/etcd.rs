//! Every call of the etcd API, over gRPC and as JSON. The templates are made from the schema, so
//! every field of every request is covered.

use bytes::Bytes;
use http_body_util::{BodyExt, Full};
use hyper_util::rt::{TokioExecutor, TokioIo};
use prost_reflect::{DescriptorPool, FieldDescriptor, Kind, MessageDescriptor};
use serde_json::{Value, json};
use synod_api::etcd::json::calls;
use synod_testkit::load::runtime;
use synod_testkit::succeed;

use super::target::{Answer, Target};
use super::template::variants;

#[test]
fn no_field_of_the_etcd_api_harms_a_node() {
    let (mut target, runtime) = (Target::start(), runtime());
    let (client, schema) = (target.client(), DescriptorPool::decode(synod_proto::SCHEMA).unwrap());
    let mut calls = calls();
    calls.dedup_by_key(|call| call.method.clone());
    for call in calls {
        let (service, name) = call.method[1..].split_once('/').unwrap();
        let service = schema.get_service_by_name(service).unwrap();
        let input = service.methods().find(|method| method.name() == name).unwrap().input();
        let waits = call.is_server_streaming || ["Lock", "Campaign"].contains(&name);
        let answer = if waits { Answer::Optional } else { Answer::Required };
        let mut fields = Fields {
            id: if service.name() == "Cluster" { add_learner(&mut target) } else { "1".into() },
            peer_address: target.unused_address(1 + u16::from(name == "MemberAdd")),
            oneof_index: 0,
        };
        let mut templates = Vec::from_iter((0..LARGEST_ONEOF).map(|index| {
            fields.oneof_index = index;
            fields.message(&input, 0)
        }));
        templates.sort();
        templates.dedup();
        for template in templates {
            add_ordinary_state(&mut target);
            // The ordinary request comes last, because it may delete what the others refer to.
            for variant in variants(&template, &mut target.rng).iter().rev() {
                let description = format!("{name} {}", variant.description);
                match call.read(variant.text.as_bytes()) {
                    Ok(messages) if target.rng.bool() => {
                        let sent = send_grpc(&client, &call.method, &messages[0]);
                        let ended = async { tokio::time::timeout(answer.timeout(), sent).await };
                        if runtime.block_on(ended).is_err() && !waits {
                            target.fail(format!("no answer to {description}"));
                        }
                    }
                    _ => {
                        let request = format!("POST {} {}", call.path, variant.text);
                        target.send_http(&client, &request, "", answer);
                    }
                }
                target.check(&description);
            }
        }
        if ["DeleteRange", "Txn"].contains(&name) {
            // An extreme range can contain every key.
            target.put_kept_key();
        }
    }
    let snapshot = target.folder.path().join("snapshot.db");
    succeed(&["snapshot", "save", snapshot.to_str().unwrap(), "--endpoints", &client]);
    target.finish();
}

#[test]
fn no_credentials_harm_a_node() {
    let mut target = Target::start();
    let (client, consul, redis) = (target.client(), target.consul(), target.redis());
    let root = json!({ "name": "root", "password": "secret" });
    post(&mut target, "auth/user/add", &root);
    post(&mut target, "auth/user/grant", &json!({ "user": "root", "role": "root" }));
    post(&mut target, "auth/enable", &json!({}));

    let login = r#"POST /v3/auth/authenticate {"name": "<t:nobody>", "password": "<t:x>"}"#;
    for variant in variants(login, &mut target.rng) {
        target.send_http(&client, &variant.text, "", Answer::Required);
        target.check(&variant.description);
    }
    for header in ["Authorization: <p:x>", "Authorization: Basic <b:x>", "X-Consul-Token: <p:x>"] {
        for variant in variants(header, &mut target.rng) {
            for (address, request) in [
                (&client, "POST /v3/lease/leases"),
                (&client, "GET /synod/v1/tables"),
                (&client, "GET /synod/v1/counters/c"),
                (&client, "GET /console/keys"),
                (&consul, "GET /v1/kv/k"),
            ] {
                let header = format!("{}\r\n", variant.text);
                target.send_http(address, request, &header, Answer::Required);
                target.check(&variant.description);
            }
        }
    }
    for variant in variants("auth <w:nobody> <w:x>", &mut target.rng) {
        target.exchange(&redis, &super::redis::encode(&variant.text), Answer::Required);
        target.check(&variant.description);
    }

    let token = post(&mut target, "auth/authenticate", &root)["token"].clone();
    let header = format!("Authorization: {}\r\n", token.as_str().unwrap());
    let (status, body) =
        target.send_http(&client, "POST /v3/auth/disable", &header, Answer::Required);
    assert_eq!(status, 200, "{body}");
    target.finish();
}

/// Makes templates of messages.
struct Fields {
    /// The ordinary value of `ID`: a lease or a member.
    id: String,
    peer_address: String,
    /// Which field of each `oneof` is set.
    oneof_index: usize,
}

impl Fields {
    fn message(&self, message: &MessageDescriptor, depth: usize) -> String {
        let is_set = |field: &FieldDescriptor| match field.containing_oneof() {
            Some(oneof) => {
                let index = self.oneof_index % oneof.fields().len();
                oneof.fields().nth(index).as_ref() == Some(field)
            }
            // It has the same type as `success`.
            None => field.name() != "failure",
        };
        let fields = message.fields().filter(|field| depth < MAX_DEPTH && is_set(field));
        let fields = fields.map(|field| match (field.name(), self.value(&field, depth)) {
            (name, value) if field.is_list() => format!(r#""{name}": [{value}]"#),
            (name, value) => format!(r#""{name}": {value}"#),
        });
        format!("{{{}}}", Vec::from_iter(fields).join(", "))
    }

    fn value(&self, field: &FieldDescriptor, depth: usize) -> String {
        match (field.name(), field.kind()) {
            ("peerURLs", _) => format!(r#""http://{}/<t:>""#, self.peer_address),
            // A voter that never starts takes the quorum away, as in etcd.
            ("isLearner", _) => "true".to_owned(),
            // Hashing a password is slow.
            ("no_password", _) => "<f:true>".to_owned(),
            ("ID" | "lease", _) => format!("<n:{}>", self.id),
            ("TTL", _) => "<n:600>".to_owned(),
            ("range_end", _) => r#""<b:>""#.to_owned(),
            (_, Kind::Message(inner)) => self.message(&inner, depth + 1),
            (_, Kind::String) => r#""<t:ann>""#.to_owned(),
            (_, Kind::Bytes) => r#""<b:k>""#.to_owned(),
            (_, Kind::Bool) => "<f:false>".to_owned(),
            _ => "<n:0>".to_owned(),
        }
    }
}

/// Adds the lease, key, user and role that ordinary values refer to, unless they exist.
fn add_ordinary_state(target: &mut Target) {
    post(target, "lease/grant", &json!({ "ID": 1, "TTL": 600 }));
    post(target, "kv/put", &json!({ "key": "aw==", "lease": 1 }));
    post(target, "auth/role/add", &json!({ "name": "ann" }));
    post(target, "auth/user/add", &json!({ "name": "ann", "options": { "no_password": true } }));
}

/// The ID of a learner that never starts.
fn add_learner(target: &mut Target) -> String {
    let url = format!("http://{}", target.unused_address(0));
    post(target, "cluster/member/add", &json!({ "peerURLs": [url], "isLearner": true }));
    let list = post(target, "cluster/member/list", &json!({}));
    let learner = list["members"].as_array().unwrap().iter().find(|m| m["isLearner"] == true);
    learner.unwrap()["ID"].as_str().unwrap().to_owned()
}

fn post(target: &mut Target, path: &str, body: &Value) -> Value {
    let request = format!("POST /v3/{path} {body}");
    let (_, answer) = target.send_http(&target.client(), &request, "", Answer::Required);
    serde_json::from_str(&answer).unwrap_or_default()
}

/// Ends when the call has, in whichever way.
async fn send_grpc(address: &str, method: &str, message: &[u8]) -> Option<()> {
    let stream = tokio::net::TcpStream::connect(address).await.ok()?;
    stream.set_nodelay(true).ok()?;
    let handshake =
        hyper::client::conn::http2::handshake(TokioExecutor::new(), TokioIo::new(stream));
    let (mut sender, connection) = handshake.await.ok()?;
    tokio::spawn(connection);
    let body = [&[0][..], &(message.len() as u32).to_be_bytes(), message].concat();
    let request = hyper::Request::post(format!("http://{address}{method}"))
        .header("content-type", "application/grpc")
        .header("te", "trailers")
        .body(Full::new(Bytes::from(body)));
    let response = sender.send_request(request.ok()?).await.ok()?;
    response.into_body().collect().await.ok().map(drop)
}

/// The targets of a comparison.
const LARGEST_ONEOF: usize = 5;

/// A transaction, an operation in it, and that operation's request.
const MAX_DEPTH: usize = 3;
