//! [`KeySelection`]: which keys of a backup are restored, and under which names.

use bytes::Bytes;
use synod_rdb::Record;
use synod_server::ExtractedKey;

use crate::cli::import::{Reason, shown};

pub struct KeySelection<'a> {
    pub prefix: &'a [u8],
    /// Takes the place of `prefix` in each name.
    pub new_prefix: &'a [u8],
    /// Of Redis. Empty for all.
    pub databases: &'a [u64],
}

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
        Some(record)
    }

    /// The new name of a key under the prefix, or why it is left out.
    pub fn etcd_name(&self, key: &ExtractedKey) -> Result<Bytes, Reason> {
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
