//! Serializes a key of any type, to copy it within or between partitions.

use bytes::Bytes;
use synod_base::{Wire, wire};

use super::{Db, Object};
use crate::error::Result;
use crate::kind::Kind;

struct Contents {
    object: Object,
    string: Bytes,
    /// The items of each tree.
    trees: Vec<Vec<(Bytes, Bytes)>>,
}

wire!(struct Contents { object, string, trees });

impl Db {
    /// Serializes an existing key. `None` if it exceeds about `max_bytes`.
    pub fn pack(
        &mut self,
        name: &Bytes,
        object: Object,
        max_bytes: usize,
    ) -> Result<Option<Bytes>> {
        let Some(mut room) = max_bytes.checked_sub(object.length as usize) else { return Ok(None) };
        let string = self.read_string(name, object, 0..object.length)?.into();
        let mut trees = Vec::new();
        if object.kind != Kind::String {
            for tree in [object.tree(), object.second_tree()] {
                let (mut walk, mut items) = (tree.walk(0..u64::MAX, false), Vec::new());
                while let Some(item) = walk.next(self)? {
                    let bytes = ITEM_BYTES + item.key.len() + item.value.len();
                    let Some(left) = room.checked_sub(bytes) else { return Ok(None) };
                    room = left;
                    items.push((item.key, item.value));
                }
                trees.push(items);
            }
        }
        Ok(Some(Contents { object: Object { id: 0, ..object }, string, trees }.to_bytes()))
    }

    /// Replaces the key, or deletes it for `None`, without notifications.
    pub fn unpack(&mut self, name: &Bytes, dump: Option<Bytes>) -> Result<()> {
        let old = self.peek(name)?;
        let Some(dump) = dump else { return old.map_or(Ok(()), |old| self.remove(name, old)) };
        let Contents { object, string, trees } = Contents::from_bytes(dump)?;
        let (new, published_before) =
            (Object { id: self.new_object(object.kind).id, ..object }, self.published.len());
        self.replace_string(name, old, new, &string)?;
        self.published.truncate(published_before);
        for (tree, items) in [new.tree(), new.second_tree()].into_iter().zip(trees) {
            items.iter().try_for_each(|(key, value)| tree.insert_at(self, u64::MAX, key, value))?;
        }
        Ok(())
    }
}

/// The overhead per item. It ensures that unpacking stays within the limits of a command.
const ITEM_BYTES: usize = 32;
