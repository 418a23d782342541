//! Parses KV operations. A PUT or DELETE is a transaction with one operation.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::Deserialize;
use serde::de::IgnoredAny;
use synod_request::auth::{Access, Permission};

use super::{KvScope, MAX_VALUE_BYTES};
use crate::consul::query::ensure_default_tenancy;
use crate::consul::{ApiError, Query, decode};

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
struct TxnOperation {
    kv: Option<KvOperation>,
    // Unsupported; parsed only to be rejected.
    node: Option<IgnoredAny>,
    service: Option<IgnoredAny>,
    check: Option<IgnoredAny>,
}

#[derive(Default, Deserialize)]
#[serde(default)]
struct KvOperation {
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
    /// Parses a PUT request.
    pub fn put(key: Bytes, query: &Query, value: Bytes) -> Result<Operation, ApiError> {
        let verbs = [("cas", Verb::Cas), ("acquire", Verb::Lock), ("release", Verb::Unlock)];
        Operation::of(chosen(query, &verbs)?.unwrap_or(Verb::Set), key, query, value)
    }

    /// Parses a DELETE request.
    pub fn delete(key: Bytes, query: &Query) -> Result<Operation, ApiError> {
        let verbs = [("cas", Verb::DeleteCas), ("recurse", Verb::DeleteTree)];
        Operation::of(chosen(query, &verbs)?.unwrap_or(Verb::Delete), key, query, Bytes::new())
    }

    /// Parses the body of a `txn` request.
    pub fn list(body: &[u8]) -> Result<Vec<Operation>, ApiError> {
        let steps: Vec<TxnOperation> = decode(body)?;
        if steps.len() > MAX_OPERATIONS {
            let counts = format!("({} > {MAX_OPERATIONS})", steps.len());
            let reason = format!("Transaction contains too many operations {counts}");
            return Err(ApiError::new(413, reason));
        }
        if steps.iter().any(|step| step.node.or(step.service).or(step.check).is_some()) {
            return Err(ApiError::unsupported("transaction operations other than KV"));
        }
        let operation = |kv: KvOperation| {
            ensure_default_tenancy(&[&kv.namespace, &kv.partition])?;
            let KvOperation { verb, key, value, flags, index, session, .. } = kv;
            let verb = verb.ok_or_else(|| ApiError::bad_request("Missing Verb"))?;
            let value =
                STANDARD.decode(value).map_err(|_| ApiError::bad_request("Value is not base64"))?;
            let (key, value) = (key.into(), value.into());
            Operation { verb, key, value, flags, index, session }.checked()
        };
        steps.into_iter().filter_map(|step| step.kv).map(operation).collect()
    }

    /// The permission that the client needs.
    #[must_use]
    pub fn permission(&self) -> Permission {
        let access = match self.verb {
            Verb::Set | Verb::Delete | Verb::DeleteTree => Access::Write,
            Verb::Cas | Verb::Lock | Verb::Unlock | Verb::DeleteCas => Access::ReadWrite,
            _ => Access::Read,
        };
        let scope = if self.is_tree_operation() { KvScope::Prefix } else { KvScope::Key };
        Permission { access, range: scope(self.key.clone()).keys() }
    }

    fn is_tree_operation(&self) -> bool {
        matches!(self.verb, Verb::GetTree | Verb::DeleteTree)
    }

    fn of(verb: Verb, key: Bytes, query: &Query, value: Bytes) -> Result<Operation, ApiError> {
        let flags = query.number("flags")?.unwrap_or_default();
        let index = query.number("cas")?.unwrap_or_default();
        let session = query.get("acquire").unwrap_or(query.text("release")).to_owned();
        Operation { verb, key, value, flags, index, session }.checked()
    }

    fn checked(self) -> Result<Operation, ApiError> {
        if self.key.is_empty() && !self.is_tree_operation() {
            return Err(ApiError::bad_request("Missing key name"));
        }
        if self.key.len() > MAX_KEY_BYTES {
            return Err(ApiError::new(413, format!("Key exceeds {MAX_KEY_BYTES} byte limit")));
        }
        if self.value.len() > MAX_VALUE_BYTES {
            // Terraform and OpenTofu look for the words "too large", and then split their state.
            let (key, bytes) = (String::from_utf8_lossy(&self.key), self.value.len());
            let sizes = format!("({bytes} > {MAX_VALUE_BYTES} bytes)");
            return Err(ApiError::new(413, format!("Value for key {key:?} is too large {sizes}")));
        }
        Ok(self)
    }
}

fn chosen(query: &Query, verbs: &[(&str, Verb)]) -> Result<Option<Verb>, ApiError> {
    let mut named = verbs.iter().filter(|(name, _)| query.has(name));
    match (named.next(), named.next()) {
        (Some(a), Some(b)) => {
            Err(ApiError::bad_request(format!("Conflicting flags: {}, {}", a.0, b.0)))
        }
        (one, _) => Ok(one.map(|(_, verb)| *verb)),
    }
}

const MAX_OPERATIONS: usize = 128;
const MAX_KEY_BYTES: usize = 8 * 1024;
