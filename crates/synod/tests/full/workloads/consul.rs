//! Writes through Consul's HTTP API.

use std::ops::Range;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};

use super::target::{array, text};
use super::{Result, Target, Workload};

/// A put of a new key.
#[derive(Default)]
pub struct Keys;

impl Workload for Keys {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        to.address.call("PUT", &format!("/v1/kv/{}", to.key(number)), &to.value(number)).map(drop)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let get = |path: String| -> Result<Vec<Value>> {
            let body = from.address.request("GET", &format!("/v1/kv/{path}"), "")?;
            Ok(body.map_or_else(Vec::new, |body| array(body.parse().unwrap())))
        };
        // The values that fill a disk exceed the limit of one response.
        let mut pairs = Vec::new();
        for key in get(format!("{}?keys&consistent", from.name))? {
            pairs.extend(get(format!("{}?consistent", key.as_str().unwrap()))?);
        }
        let number = |pair: Value| {
            let value = BASE64_STANDARD.decode(text(&pair, "Value")).unwrap();
            let number = from.number(str::from_utf8(&value).unwrap()).unwrap();
            assert_eq!(pair["Key"], from.key(number));
            assert_eq!(pair["CreateIndex"], pair["ModifyIndex"], "{number} was written twice");
            number
        };
        Ok(pairs.into_iter().map(number).collect())
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| from.address.delete(&format!("/v1/kv/{}", from.key(number))))
    }
}

/// Registers a new instance without a health check, so that nothing connects to it.
#[derive(Default)]
pub struct Services;

impl Workload for Services {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        let (id, port) = (to.key(number), to.address.redis_port);
        let instance = json!({ "Name": to.name, "ID": id, "Address": "127.0.0.1", "Port": port });
        to.address.request("PUT", "/v1/agent/service/register", &instance.to_string()).map(drop)
    }

    fn read(&self, from: &Target, _: Range<usize>) -> Result<Vec<usize>> {
        let instances =
            from.address.get(&format!("/v1/catalog/service/{}?consistent", from.name))?;
        Ok(from.numbers_in(&array(instances), "ServiceID"))
    }

    fn delete(&mut self, from: &Target, mut numbers: Range<usize>) -> Result<()> {
        numbers.try_for_each(|number| {
            let path = format!("/v1/agent/service/deregister/{}", from.key(number));
            from.address.request("PUT", &path, "").map(drop)
        })
    }
}
