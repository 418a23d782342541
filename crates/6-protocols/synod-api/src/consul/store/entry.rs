//! A key of Consul's KV: as it is stored, and as it is answered with.

use base64::Engine;
use base64::engine::general_purpose::STANDARD;
use bytes::Bytes;
use serde::ser::SerializeMap;
use serde::{Deserialize, Serialize, Serializer};
use synod_base::Revision;
use synod_request::kv::KeyValue;

use crate::consul::{Failure, Query, Reply};

#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub(super) struct Entry {
    pub key: Bytes,
    pub value: Bytes,
    pub flags: u64,
    pub hold: Hold,
    pub created: Revision,
    pub modified: Revision,
}

/// How often a key was locked, and by whom it is.
#[derive(Clone, PartialEq, Eq, Debug, Default, Serialize, Deserialize)]
pub(super) struct Hold {
    pub index: u64,
    /// Empty while it is free.
    pub session: String,
}

impl Entry {
    /// Without its hold, which has a key of its own.
    pub(super) fn read(key: Bytes, stored: &KeyValue) -> Entry {
        let marked = stored.value.strip_prefix(MARK).and_then(<[u8]>::split_first_chunk);
        let (flags, value) = marked.unwrap_or((&[0; 8], &stored.value));
        Entry {
            key,
            // A slice would keep the whole batch that it came in.
            value: Bytes::copy_from_slice(value),
            flags: u64::from_be_bytes(*flags),
            hold: Hold::default(),
            created: stored.create_revision,
            modified: stored.mod_revision,
        }
    }

    /// Without flags it is the value itself, which etcd's clients can read and write.
    pub(super) fn stored(&self) -> Bytes {
        match self.flags == 0 && !self.value.starts_with(MARK) {
            true => self.value.clone(),
            false => [MARK, &self.flags.to_be_bytes(), &self.value].concat().into(),
        }
    }

    pub(super) fn without_value(self) -> Entry {
        Entry { value: Bytes::new(), ..self }
    }

    /// About what it takes in an answer.
    pub(super) fn bytes(&self) -> usize {
        self.key.len() + self.value.len() + 128
    }
}

impl Hold {
    pub(super) fn stored(&self) -> Bytes {
        Reply::json(self).body
    }
}

impl Serialize for Entry {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut map = serializer.serialize_map(None)?;
        map.serialize_entry("LockIndex", &self.hold.index)?;
        map.serialize_entry("Key", &String::from_utf8_lossy(&self.key))?;
        map.serialize_entry("Flags", &self.flags)?;
        map.serialize_entry("Value", &self.value.first().map(|_| STANDARD.encode(&self.value)))?;
        if !self.hold.session.is_empty() {
            map.serialize_entry("Session", &self.hold.session)?;
        }
        map.serialize_entry("CreateIndex", &self.created.0)?;
        map.serialize_entry("ModifyIndex", &self.modified.0)?;
        map.end()
    }
}

/// Entries for one answer.
#[derive(Debug, Default)]
pub struct Found {
    pub(super) entries: Vec<Entry>,
    bytes: usize,
}

impl Found {
    pub(super) fn push(&mut self, entry: Entry) -> Result<(), Failure> {
        self.bytes += entry.bytes();
        if self.bytes > MOST_ANSWER_BYTES {
            let reason = "Response would exceed the limit of 64 MiB; use a longer prefix";
            return Err(Failure::new(413, reason));
        }
        self.entries.push(entry);
        Ok(())
    }

    /// About how large the answer is.
    #[must_use]
    pub fn bytes(&self) -> usize {
        self.bytes
    }

    /// The answer to a GET of this key or prefix.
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

/// No text begins so.
const MARK: &[u8] = b"\xff\x00flags\x01";
const MOST_ANSWER_BYTES: usize = 64 << 20;
