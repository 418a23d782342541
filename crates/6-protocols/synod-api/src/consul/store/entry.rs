//! An entry of Consul's KV: its stored form and its JSON form.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use synod_base::Revision;
use synod_request::kv::KeyValue;

use crate::consul::{ApiError, Query, Reply};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Entry {
    pub key: Bytes,
    pub value: Bytes,
    pub flags: u64,
    pub lock: LockState,
    pub created: Revision,
    pub modified: Revision,
}

/// How often a key has been locked, and the session that holds it.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct LockState {
    pub index: u64,
    /// Empty while it is free.
    pub session: String,
}

impl Entry {
    /// Decodes a stored value. The lock state is in a separate key.
    pub(super) fn read(key: Bytes, stored: &KeyValue) -> Entry {
        let marked = stored.value.strip_prefix(FLAGS_MAGIC).and_then(<[u8]>::split_first_chunk);
        let (flags, value) = marked.unwrap_or((&[0; 8], &stored.value));
        Entry {
            key,
            // Copied, because a slice would keep its whole batch in memory.
            value: Bytes::copy_from_slice(value),
            flags: u64::from_be_bytes(*flags),
            lock: LockState::default(),
            created: stored.create_revision,
            modified: stored.mod_revision,
        }
    }

    /// Without flags it is the value itself, which etcd's clients can read and write.
    pub(super) fn stored(&self) -> Bytes {
        match self.flags == 0 && !self.value.starts_with(FLAGS_MAGIC) {
            true => self.value.clone(),
            false => [FLAGS_MAGIC, &self.flags.to_be_bytes(), &self.value].concat().into(),
        }
    }

    pub(super) fn without_value(self) -> Entry {
        Entry { value: Bytes::new(), ..self }
    }

    /// The approximate size in a response.
    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.value.len() + 128
    }
}

impl LockState {
    pub(super) fn stored(&self) -> Bytes {
        Reply::json(self).body
    }
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("LockIndex", &self.lock.index)?;
        map.serialize_entry("Key", &String::from_utf8_lossy(&self.key))?;
        map.serialize_entry("Flags", &self.flags)?;
        map.serialize_entry("Value", &self.value.first().map(|_| STANDARD.encode(&self.value)))?;
        if !self.lock.session.is_empty() {
            map.serialize_entry("Session", &self.lock.session)?;
        }
        map.serialize_entry("CreateIndex", &self.created.0)?;
        map.serialize_entry("ModifyIndex", &self.modified.0)?;
        map.end()
    }
}

/// The entries of one response, limited in total size.
#[derive(Debug, Default)]
pub struct Entries {
    pub(super) entries: Vec<Entry>,
    bytes: usize,
}

impl Entries {
    pub(super) fn push(&mut self, entry: Entry) -> Result<(), ApiError> {
        self.bytes += entry.bytes();
        if self.bytes > MAX_RESPONSE_BYTES {
            let reason = "Response would exceed the limit of 64 MiB; use a longer prefix";
            return Err(ApiError::new(413, reason));
        }
        self.entries.push(entry);
        Ok(())
    }

    /// The approximate size of the response.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The response to a GET of this key or prefix.
    #[must_use]
    pub fn reply(&self, key: &[u8], query: &Query) -> Reply {
        match &self.entries[..] {
            // As in Consul, the root can be listed even if the store is empty.
            [] if !key.is_empty() || !query.has("keys") => Reply::text(404, ""),
            all if query.has("keys") => {
                let keys = all.iter().map(|entry| String::from_utf8_lossy(&entry.key));
                Reply::json(&keys.collect::<Vec<_>>())
            }
            [one] if query.has("raw") && !query.has("recurse") => {
                Reply::text(200, one.value.clone())
            }
            all => Reply::json(&all),
        }
    }
}

/// Invalid UTF-8, so no text value starts with it.
const FLAGS_MAGIC: &[u8] = b"\xff\x00flags\x01";
const MAX_RESPONSE_BYTES: usize = 64 << 20;
