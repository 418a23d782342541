//! Writes that replace the values of a few keys, so that only overwrites leave garbage.

use std::collections::BTreeSet;
use std::ops::Range;

use serde_json::json;
use synod_resp::Reply;

use super::redis::Connection;
use super::tables::{commit, rows};
use super::target::text;
use super::{Result, TABLE, Target, Workload};

/// How many keys a client overwrites in turn.
pub const OVERWRITTEN_KEYS: usize = 80;

/// The requests of one API.
pub struct Api {
    /// Without a value, it deletes the key.
    set: fn(&Target, &str, Option<&str>) -> Result<()>,
    get: fn(&Target, &str) -> Result<Option<String>>,
}

pub const ROWS: Api = Api {
    set: |to, key, value| {
        let write =
            value.map_or(json!({ "delete": key }), |new| json!({ "put": key, "value": new }));
        commit(to, TABLE, &json!({ "write": [write] }))
    },
    get: |from, key| Ok(rows(from, TABLE, key)?.first().map(|row| text(row, "value").into())),
};

pub const REDIS: Api = Api {
    set: |to, key, value| {
        let command = value.map_or(vec!["DEL", key], |new| vec!["SET", key, new]);
        Connection::default().call(to, &command).map(drop)
    },
    get: |from, key| match Connection::default().call(from, &["GET", key])? {
        Reply::Nil => Ok(None),
        Reply::Bulk(value) => Ok(Some(str::from_utf8(&value).unwrap().into())),
        other => panic!("wrong answer: {other:?}"),
    },
};

pub const CONSUL: Api = Api {
    set: |to, key, value| {
        let (method, body) = value.map_or(("DELETE", ""), |new| ("PUT", new));
        to.address.request(method, &format!("/v1/kv/{key}"), body).map(drop)
    },
    get: |from, key| from.address.request("GET", &format!("/v1/kv/{key}?raw&consistent"), ""),
};

pub const S3: Api = Api {
    set: |to, key, value| {
        let (method, body) = value.map_or(("DELETE", ""), |new| ("PUT", new));
        to.address.s3_request(method, &format!("/bucket/{key}"), body).map(drop)
    },
    get: |from, key| from.address.s3_request("GET", &format!("/bucket/{key}"), ""),
};

/// An acknowledged write counts as applied if its key has its value, or that of a write that may follow it.
pub struct Overwrites {
    api: Api,
    /// Without those that were deleted.
    acknowledged: BTreeSet<usize>,
}

impl Overwrites {
    pub fn boxed(api: Api) -> Box<dyn Workload> {
        Box::new(Overwrites { api, acknowledged: BTreeSet::new() })
    }

    /// The write whose value is in the key of this one.
    fn stored(&self, from: &Target, number: usize) -> Result<Option<usize>> {
        let value = (self.api.get)(from, &key(from, number))?;
        Ok(value.map(|value| from.number(&value).expect("only this client writes the key")))
    }
}

impl Workload for Overwrites {
    fn write(&mut self, to: &Target, number: usize) -> Result<()> {
        (self.api.set)(to, &key(to, number), Some(&to.value(number)))?;
        self.acknowledged.insert(number);
        Ok(())
    }

    fn read(&self, from: &Target, numbers: Range<usize>) -> Result<Vec<usize>> {
        let mut applied = Vec::new();
        for number in numbers.take(OVERWRITTEN_KEYS) {
            let Some(last) = self.stored(from, number)? else { continue };
            // A write without a reply may take effect after later ones.
            let end = if self.acknowledged.contains(&last) { last } else { usize::MAX };
            let replaced = self.acknowledged.range(..end);
            applied.extend(replaced.filter(|old| old.abs_diff(last) % OVERWRITTEN_KEYS == 0));
            applied.push(last);
        }
        Ok(applied)
    }

    fn delete(&mut self, from: &Target, numbers: Range<usize>) -> Result<()> {
        for number in numbers.clone().take(OVERWRITTEN_KEYS) {
            if self.stored(from, number)?.is_some_and(|last| last < numbers.end) {
                (self.api.set)(from, &key(from, number), None)?;
            }
        }
        self.acknowledged = self.acknowledged.split_off(&numbers.end);
        Ok(())
    }
}

fn key(target: &Target, number: usize) -> String {
    format!("{}-{:02}", target.name, number % OVERWRITTEN_KEYS)
}
