//! Expiry of hash fields. The second tree of a hash orders its expiring fields by deadline.

use bytes::Bytes;

use super::Db;
use super::events::EventClass;
use super::object::Object;
use crate::error::Result;

impl Db {
    /// Deletes up to `max_count` expired fields.
    pub(super) fn expire_fields(
        &mut self,
        name: &Bytes,
        hash: Object,
        max_count: u64,
    ) -> Result<()> {
        let (deadlines, now, began) = (hash.second_tree(), self.now().to_be_bytes(), self.cost);
        for _ in 0..deadlines.rank(self, &now)?.min(max_count) {
            let Some(first) = deadlines.at(self, 0)? else { break };
            hash.tree().remove(self, &first.key[now.len()..])?;
            deadlines.remove_ranks(self, 0..1)?;
            self.counters.expired_fields += 1;
            // Large fields count for many.
            if ((self.cost - began) / FIELD_BYTES) as u64 > max_count {
                break;
            }
        }
        self.update_field_deadline(name, hash)?;
        self.signal_modified(name, EventClass::Hash, "hexpired");
        self.delete_if_empty(name, hash)
    }

    /// Stores the earliest field deadline in the key's metadata.
    pub fn update_field_deadline(&mut self, name: &Bytes, hash: Object) -> Result<()> {
        let first = hash.second_tree().at(self, 0)?;
        let at = first.and_then(|item| item.key.first_chunk().copied().map(u64::from_be_bytes));
        self.update_object(name, |object| object.fields_expire_at = at)
    }
}

const FIELD_BYTES: usize = 4096;
