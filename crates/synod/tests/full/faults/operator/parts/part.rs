//! [`Part`]: a kind of data that can be restored by itself, seen as keys with values.

use std::fs;
use std::path::Path;

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use synod_resp::Reply;
use synod_testkit::{redis, synod};
use tempfile::TempDir;

use crate::workloads::{Address, Failure, Result, connect_to_redis, eventually};

/// The value of everything in the backup.
pub const OLD: &str = "old";
/// The value of everything that the application writes.
pub const NEW: &str = "new";

#[derive(Clone, Copy, PartialEq, Debug)]
pub enum Part {
    Table,
    Topic,
    Directory,
    Redis,
    Etcd,
    Consul,
    Queue,
}

/// Keys and their values. A topic has them in its order, and a queue has a task for each.
pub type Items = Vec<(String, String)>;

pub fn key(number: usize) -> String {
    format!("k{number:06}")
}

impl Part {
    /// Enough for a restore to last many writes of the application.
    pub fn old_count(self) -> usize {
        match self {
            Part::Table | Part::Topic => 30_000,
            Part::Redis | Part::Etcd | Part::Consul => 1_280,
            Part::Directory | Part::Queue => 200,
        }
    }

    /// Whether it appears in one step, and a replaced one is kept.
    pub fn is_exchanged(self) -> bool {
        matches!(self, Part::Table | Part::Topic | Part::Directory)
    }

    /// The first word of its commands.
    pub fn noun(self) -> &'static str {
        if self == Part::Table { "tables" } else { "topics" }
    }

    /// The flags of `backups restore`.
    pub fn flags(self, at: &Address, source: &str, target: &str) -> String {
        let keys = format!("--prefix={source}/ --as={target}/");
        match self {
            Part::Table => format!("--table={source} --as={target}"),
            Part::Topic => format!("--topic={source} --as={target}"),
            Part::Directory => format!("--directory={source} --as={target}"),
            Part::Queue => format!("--queue={source} --as={target}"),
            Part::Etcd => format!("--etcd {keys}"),
            Part::Consul => format!("--consul {keys}"),
            Part::Redis => {
                let scheme = if at.login.is_some() { "rediss" } else { "redis" };
                format!("--redis={scheme}://127.0.0.1:{} {keys}", at.redis_port)
            }
        }
    }

    /// Only a table must be created before its first write.
    pub fn create(self, at: &Address, name: &str) -> Result<()> {
        if self == Part::Table && !self.exists(at, name)? {
            at.try_cli(&format!("tables create {name} --partitions 3"))?;
        }
        Ok(())
    }

    /// Writes the old values.
    pub fn fill(self, at: &Address, name: &str, folder: &Path) {
        eventually("the creation", || self.create(at, name));
        let (keys, input) = (Vec::from_iter((0..self.old_count()).map(key)), folder.join("input"));
        let feed = |command: &str, line: &dyn Fn(&String) -> String| {
            fs::write(&input, String::from_iter(keys.iter().map(|key| line(key) + "\n"))).unwrap();
            let mut command = synod(&at.arguments(command));
            let output = command.stdin(fs::File::open(&input).unwrap()).output().unwrap();
            assert!(output.status.success(), "{output:?}");
        };
        let pair = |key: &String| format!("{key}={OLD}");
        let base64 = |text: &str| BASE64_STANDARD.encode(text);
        match self {
            Part::Table => feed(&format!("tables import {name}"), &|key| {
                json!({ "key": key, "value": OLD }).to_string()
            }),
            Part::Topic => feed(&format!("topics produce {name}"), &pair),
            Part::Queue => feed(&format!("tasks submit {name} -"), &pair),
            Part::Directory => {
                fs::create_dir(&input).unwrap();
                keys.iter().for_each(|key| fs::write(input.join(key), OLD).unwrap());
                at.cli(&format!("files put {} {name}", input.display()));
            }
            Part::Redis => {
                let pairs = keys.iter().flat_map(|key| [format!("{name}/{key}"), OLD.into()]);
                let words = Vec::from_iter(["MSET".to_owned()].into_iter().chain(pairs));
                eventually("keys", || call_redis(at, &words));
            }
            Part::Etcd => keys.chunks(64).for_each(|some| {
                let put = |key| json!({ "key": base64(&format!("{name}/{key}")), "value": base64(OLD) });
                let puts = Vec::from_iter(some.iter().map(|key| json!({ "request_put": put(key) })));
                eventually("keys", || at.post("/v3/kv/txn", &json!({ "success": puts })));
            }),
            Part::Consul => keys.chunks(64).for_each(|some| {
                let set = |key| json!({ "Verb": "set", "Key": format!("{name}/{key}"), "Value": base64(OLD) });
                let sets = Value::from_iter(some.iter().map(|key| json!({ "KV": set(key) })));
                eventually("keys", || at.call("PUT", "/v1/txn", &sets.to_string()));
            }),
        }
    }

    /// Removes the old values for good.
    pub fn lose(self, at: &Address, name: &str) {
        let command = match self {
            Part::Table | Part::Topic => format!("{} delete {name} --purge", self.noun()),
            Part::Directory => format!("files rm -r {name}"),
            Part::Etcd => format!("del {name}/ --prefix"),
            Part::Consul => format!("del synod/consul/kv/{name}/ --prefix"),
            Part::Queue => format!("del synod/tasks/{name}/ --prefix"),
            Part::Redis => {
                let mut words = vec!["DEL".to_owned()];
                words.extend((0..self.old_count()).map(|number| format!("{name}/{}", key(number))));
                return drop(eventually("the deletion", || call_redis(at, &words)));
            }
        };
        at.cli(&command);
    }

    pub fn write(self, at: &Address, name: &str, key: &str) -> Result<()> {
        let command = match self {
            Part::Table => format!("tables put {name} {key} {NEW}"),
            Part::Topic => format!("topics produce {name} {key}={NEW}"),
            Part::Queue => format!("tasks submit {name} {key}={NEW}"),
            Part::Etcd => format!("put {name}/{key} {NEW}"),
            Part::Directory => {
                return at.call("PUT", &format!("files/{name}/{key}"), NEW).map(drop);
            }
            Part::Consul => return at.call("PUT", &format!("/v1/kv/{name}/{key}"), NEW).map(drop),
            Part::Redis => {
                return call_redis(at, &["SET", &format!("{name}/{key}"), NEW]).map(drop);
            }
        };
        at.try_cli(&command).map(drop)
    }

    /// The names that listings show. Only for the parts that are exchanged.
    pub fn names(self, at: &Address) -> Result<Vec<String>> {
        let (command, field) = match self {
            Part::Directory => ("files list / --json".into(), "path"),
            _ => (format!("{} list --json", self.noun()), "name"),
        };
        let all = at.try_objects(&command)?;
        Ok(all.iter().map(|one| text(&one[field]).trim_end_matches('/').into()).collect())
    }

    /// Keys and tasks can always be written and read.
    pub fn exists(self, at: &Address, name: &str) -> Result<bool> {
        Ok(!self.is_exchanged() || self.names(at)?.iter().any(|listed| listed == name))
    }

    pub fn read(self, at: &Address, name: &str) -> Result<Items> {
        if !self.exists(at, name)? {
            return Ok(Items::new());
        }
        let split = |pair: &str| pair.split_once('=').map(|(k, v)| (k.into(), v.into())).unwrap();
        let pairs = |command: String| -> Result<Items> {
            let last_name = |path: String| path.rsplit('/').next().unwrap().to_owned();
            let all = at.try_objects(&command)?;
            Ok(all.iter().map(|one| (last_name(text(&one["key"])), text(&one["value"]))).collect())
        };
        match self {
            Part::Table => pairs(format!("tables export {name}")),
            Part::Etcd => pairs(format!("get {name}/ --prefix --json")),
            Part::Consul => pairs(format!("get synod/consul/kv/{name}/ --prefix --json")),
            Part::Topic => {
                Ok(at.try_cli(&format!("topics consume {name}"))?.lines().map(split).collect())
            }
            Part::Queue => {
                let tasks = at.try_objects(&format!("tasks list {name} --limit 100000 --json"))?;
                let mut items =
                    Items::from_iter(tasks.iter().map(|one| split(&text(&one["payload"]))));
                items.sort_by_key(|(_, value)| value == NEW);
                Ok(items)
            }
            Part::Directory => {
                let local = TempDir::new().unwrap();
                at.try_cli(&format!("files get {name} {}", local.path().display()))?;
                let files =
                    fs::read_dir(local.path().join(name)).unwrap().map(|file| file.unwrap());
                let read = |file: fs::DirEntry| {
                    (
                        file.file_name().into_string().unwrap(),
                        fs::read_to_string(file.path()).unwrap(),
                    )
                };
                Ok(files.map(read).collect())
            }
            Part::Redis => {
                let keys = strings(call_redis(at, &["KEYS", &format!("{name}/*")])?);
                if keys.is_empty() {
                    return Ok(Items::new());
                }
                let values = strings(call_redis(at, &[&["MGET".to_owned()], &keys[..]].concat())?);
                Ok(keys.iter().map(|key| key[name.len() + 1..].to_owned()).zip(values).collect())
            }
        }
    }

    /// The IDs of the deleted tables or topics with this name, oldest deletion first.
    pub fn deleted(self, at: &Address, name: &str) -> Vec<u64> {
        let list = format!("{} list --deleted --json", self.noun());
        let all = eventually("the deleted ones", || at.try_objects(&list));
        all.iter()
            .filter(|one| one["name"] == name)
            .map(|one| one["id"].as_u64().unwrap())
            .collect()
    }

    /// The contents of all that have lost this name and are kept. Tables and topics are undeleted in turn.
    pub fn read_kept(self, at: &Address, name: &str) -> Vec<Items> {
        let read = |name: &str| eventually("a kept one", || self.read(at, name));
        if self == Part::Directory {
            let names = eventually("the directories", || self.names(at));
            let kept = names.iter().filter(|kept| kept.starts_with(&format!("{name}.replaced-")));
            return kept.map(|kept| read(kept)).collect();
        }
        let undelete_and_read = |id: u64| {
            let command = format!("{} undelete {name} --replace --id {id}", self.noun());
            eventually(&command, || match self.deleted(at, name).contains(&id) {
                true => at.try_cli(&command).map(drop),
                false => Ok(()),
            });
            read(name)
        };
        self.deleted(at, name).into_iter().map(undelete_and_read).collect()
    }
}

fn call_redis(at: &Address, words: &[impl AsRef<[u8]>]) -> Result<Reply> {
    match connect_to_redis(at)?.try_call(words).map_err(Failure::unknown)? {
        Reply::Error(why) => Err(Failure::unknown(why)),
        reply => Ok(reply),
    }
}

fn strings(reply: Reply) -> Vec<String> {
    let Reply::Array(all) = reply else { panic!("expected an array: {reply:?}") };
    all.iter().map(|one| redis::text(one).trim_matches('"').to_owned()).collect()
}

fn text(value: &Value) -> String {
    value.as_str().unwrap_or_else(|| panic!("expected a string: {value}")).to_owned()
}
