//! Writes through Consul's HTTP API.

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::json;
use synod_testkit::http;

use super::{Outcome, Target, Workload};

/// A put of a new key.
pub struct Keys;

impl Workload for Keys {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        put(to, &format!("/v1/kv/{}", to.key(number)), &to.key(number))
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let pairs = from.get(&format!("/v1/kv/{}?recurse&consistent", from.name));
        let pairs = pairs.as_array().unwrap();
        for pair in pairs {
            assert_eq!(pair["Value"], BASE64_STANDARD.encode(pair["Key"].as_str().unwrap()));
            assert_eq!(pair["CreateIndex"], pair["ModifyIndex"], "{pair} was written twice");
        }
        from.numbers_in(pairs, "/Key")
    }
}

/// Registers a new instance without a health check, so that nothing connects to it.
pub struct Services;

impl Workload for Services {
    fn write(&mut self, to: &Target, number: usize) -> Outcome {
        let (id, port) = (to.key(number), to.address.redis_port);
        let instance = json!({ "Name": to.name, "ID": id, "Address": "127.0.0.1", "Port": port });
        put(to, "/v1/agent/service/register", &instance.to_string())
    }

    fn read(&self, from: &Target, _: usize) -> Vec<usize> {
        let instances = from.get(&format!("/v1/catalog/service/{}?consistent", from.name));
        from.numbers_in(instances.as_array().unwrap(), "/ServiceID")
    }
}

fn put(to: &Target, path: &str, body: &str) -> Outcome {
    match http::send(&to.address.client, "PUT", path, body) {
        Some((200, _)) => Outcome::Acknowledged,
        Some((500.., _)) | None => Outcome::Unknown,
        Some(reply) => panic!("unexpected reply to {path}: {reply:?}"),
    }
}
