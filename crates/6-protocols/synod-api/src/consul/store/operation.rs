//! What can be done with a key. A PUT or a DELETE is a transaction of one operation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use synod_request::auth::{Access, Permission};

use super::{MOST_VALUE_BYTES, Subject};
use crate::consul::query::demand_default;
use crate::consul::{Failure, Query, decode};

/// One step of a transaction.
#[derive(Clone, Debug)]
pub struct Operation {
    pub(super) verb: Verb,
    pub(super) key: Bytes,
    pub(super) value: Bytes,
    pub(super) flags: u64,
    pub(super) index: u64,
    pub(super) session: String,
}

#[derive(Clone, Copy, PartialEq, Eq, Debug, Deserialize)]
#[serde(rename_all = "kebab-case")]
pub(super) enum Verb {
    Set,
    Cas,
    Lock,
    Unlock,
    Get,
    GetOrEmpty,
    GetTree,
    CheckIndex,
    CheckSession,
    CheckNotExists,
    Delete,
    DeleteCas,
    DeleteTree,
}

#[derive(Deserialize)]
struct Step {
    kv: Option<Written>,
    // These are read to be refused.
    node: Option<IgnoredAny>,
    service: Option<IgnoredAny>,
    check: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct Written {
    verb: Option<Verb>,
    key: String,
    value: String,
    flags: u64,
    index: u64,
    session: String,
    namespace: String,
    partition: String,
}

impl Operation {
    /// Of a PUT.
    pub fn put(key: Bytes, query: &Query, value: Bytes) -> Result<Operation, Failure> {
        let verbs = [("cas", Verb::Cas), ("acquire", Verb::Lock), ("release", Verb::Unlock)];
        Operation::of(chosen(query, &verbs)?.unwrap_or(Verb::Set), key, query, value)
    }

    /// Of a DELETE.
    pub fn delete(key: Bytes, query: &Query) -> Result<Operation, Failure> {
        let verbs = [("cas", Verb::DeleteCas), ("recurse", Verb::DeleteTree)];
        Operation::of(chosen(query, &verbs)?.unwrap_or(Verb::Delete), key, query, Bytes::new())
    }

    /// Of the body of a transaction.
    pub fn list(body: &[u8]) -> Result<Vec<Operation>, Failure> {
        let steps: Vec<Step> = decode(body)?;
        if steps.len() > MOST_OPERATIONS {
            let counts = format!("({} > {MOST_OPERATIONS})", steps.len());
            let reason = format!("Transaction contains too many operations {counts}");
            return Err(Failure::new(413, reason));
        }
        if steps.iter().any(|step| step.node.or(step.service).or(step.check).is_some()) {
            return Err(Failure::unsupported("transaction operations other than KV"));
        }
        let operation = |kv: Written| {
            demand_default(&[&kv.namespace, &kv.partition])?;
            let Written { verb, key, value, flags, index, session, .. } = kv;
            let verb = verb.ok_or_else(|| Failure::bad("Missing Verb"))?;
            let value = STANDARD.decode(value).map_err(|_| Failure::bad("Value is not base64"))?;
            let (key, value) = (key.into(), value.into());
            Operation { verb, key, value, flags, index, session }.checked()
        };
        steps.into_iter().filter_map(|step| step.kv).map(operation).collect()
    }

    /// What its sender must be allowed.
    #[must_use]
    pub fn needs(&self) -> Permission {
        let access = match self.verb {
            Verb::Set | Verb::Delete | Verb::DeleteTree => Access::Write,
            Verb::Cas | Verb::Lock | Verb::Unlock | Verb::DeleteCas => Access::ReadWrite,
            _ => Access::Read,
        };
        let subject = if self.is_of_tree() { Subject::Prefix } else { Subject::Key };
        Permission { access, range: subject(self.key.clone()).keys() }
    }

    fn is_of_tree(&self) -> bool {
        matches!(self.verb, Verb::GetTree | Verb::DeleteTree)
    }

    fn of(verb: Verb, key: Bytes, query: &Query, value: Bytes) -> Result<Operation, Failure> {
        let flags = query.number("flags")?.unwrap_or_default();
        let index = query.number("cas")?.unwrap_or_default();
        let session = query.get("acquire").unwrap_or(query.text("release")).to_owned();
        Operation { verb, key, value, flags, index, session }.checked()
    }

    fn checked(self) -> Result<Operation, Failure> {
        if self.key.is_empty() && !self.is_of_tree() {
            return Err(Failure::bad("Missing key name"));
        }
        if self.key.len() > MOST_KEY_BYTES {
            return Err(Failure::new(413, format!("Key exceeds {MOST_KEY_BYTES} byte limit")));
        }
        if self.value.len() > MOST_VALUE_BYTES {
            // Terraform and OpenTofu look for the words "too large", and then split their state.
            let (key, bytes) = (String::from_utf8_lossy(&self.key), self.value.len());
            let sizes = format!("({bytes} > {MOST_VALUE_BYTES} bytes)");
            return Err(Failure::new(413, format!("Value for key {key:?} is too large {sizes}")));
        }
        Ok(self)
    }
}

fn chosen(query: &Query, verbs: &[(&str, Verb)]) -> Result<Option<Verb>, Failure> {
    let mut named = verbs.iter().filter(|(name, _)| query.has(name));
    match (named.next(), named.next()) {
        (Some(a), Some(b)) => Err(Failure::bad(format!("Conflicting flags: {}, {}", a.0, b.0))),
        (one, _) => Ok(one.map(|(_, verb)| *verb)),
    }
}

const MOST_OPERATIONS: usize = 128;
const MOST_KEY_BYTES: usize = 8 * 1024;
