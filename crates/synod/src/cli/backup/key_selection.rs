//! [`KeySelection`]: which keys of a backup are restored, and under which names.

use bytes::Bytes;
use synod_rdb::Record;
use synod_server::{ExtractError, ExtractedKey, ExtractedKeys};

use crate::cli::import::{Reason, shown};

pub struct KeySelection<'a> {
    pub prefix: &'a [u8],
    /// Takes the place of `prefix` in each name.
    pub new_prefix: &'a [u8],
    /// Of Redis. Empty for all.
    pub databases: &'a [u64],
    /// The Redis database that gets the keys. `None` keeps theirs.
    pub new_database: Option<u64>,
}

/// The name that a key gets in the key-value store, or why it is left out.
pub type NewName = Result<Bytes, Reason>;

impl KeySelection<'_> {
    /// The record with its new name, if it belongs to a selected key.
    pub fn redis_record(&self, mut record: Record) -> Option<Record> {
        let key = match &mut record {
            Record::Piece(piece) => &mut piece.key,
            Record::Unsupported(key, _) | Record::Invalid(key, _) => key,
            Record::ImportingSlots(_) | Record::Library(_) | Record::Aux(..) => return None,
        };
        let has_database = self.databases.is_empty() || self.databases.contains(&key.database);
        if !has_database || !key.name.starts_with(self.prefix) {
            return None;
        }
        key.name = self.new_name(&key.name);
        key.database = self.new_database.unwrap_or(key.database);
        Some(record)
    }

    /// The new name of a key under the prefix, or why it is left out.
    pub fn etcd_name(&self, key: &ExtractedKey) -> NewName {
        let name = self.new_name(&key.name);
        if is_reserved(&key.name) || is_reserved(&name) {
            Err(Reason::Reserved)
        } else if key.has_lease {
            // Even if the lease still exists: the key may be a lock that its owner has released since.
            Err(Reason::Leased)
        } else {
            Ok(name)
        }
    }

    /// Takes one of `all` keys under [`CONSUL_PREFIX`]. Returns `None` unless it is a selected value.
    pub fn consul_name(
        &self,
        all: &ExtractedKeys,
        key: &ExtractedKey,
    ) -> Result<Option<NewName>, ExtractError> {
        let name = key.name.strip_prefix(CONSUL_VALUES);
        let Some(name) = name.filter(|name| name.starts_with(self.prefix)) else { return Ok(None) };
        let lock = all.get(&[CONSUL_LOCKS, name].concat())?;
        let lock = lock.and_then(|json| serde_json::from_slice::<serde_json::Value>(&json).ok());
        Ok(Some(if key.has_lease {
            Err(Reason::Leased)
        } else if lock.is_some_and(|lock| lock["session"] != "") {
            // Its value would name a holder that no longer has the lock.
            Err(Reason::Locked)
        } else {
            Ok([CONSUL_VALUES, &self.new_name(name)].concat().into())
        }))
    }

    /// Whether it could read or write only Synod's own keys in the key-value store.
    pub fn is_reserved(&self) -> bool {
        is_reserved(self.prefix) || is_reserved(self.new_prefix)
    }

    /// For example, "keys with the prefix a: in database 3".
    pub fn describe(&self) -> String {
        let mut text = String::from("keys");
        if !self.prefix.is_empty() {
            text += &format!(" with the prefix {}", shown(self.prefix));
        }
        if !self.databases.is_empty() {
            let numbers = Vec::from_iter(self.databases.iter().map(ToString::to_string));
            text += &format!(" in database {}", numbers.join(" or "));
        }
        text
    }

    fn new_name(&self, name: &[u8]) -> Bytes {
        [self.new_prefix, &name[self.prefix.len()..]].concat().into()
    }
}

fn is_reserved(name: &[u8]) -> bool {
    name.starts_with(b"synod/")
}

/// `synod-api/src/consul/store/keys.rs` describes these keys.
pub const CONSUL_PREFIX: &[u8] = b"synod/consul/";
const CONSUL_VALUES: &[u8] = b"synod/consul/kv/";
const CONSUL_LOCKS: &[u8] = b"synod/consul/locks/";
