//! A key of any type as bytes, for a copy of it here or in another partition.

use bytes::Bytes;
use synod_base::{Wire, wire};

use super::{Db, Kind, Object};
use crate::fail::Result;

struct Contents {
    object: Object,
    string: Bytes,
    /// The keys and values of each.
    trees: Vec<Vec<(Bytes, Bytes)>>,
}

wire!(struct Contents { object, string, trees });

impl Db {
    /// Of a key that was found; `None` if that is more than about so many bytes.
    pub fn pack(&mut self, name: &Bytes, object: Object, most: usize) -> Result<Option<Bytes>> {
        let Some(mut room) = most.checked_sub(object.length as usize) else { return Ok(None) };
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

    /// The key becomes this, or goes. Nobody is told.
    pub fn unpack(&mut self, name: &Bytes, parcel: Option<Bytes>) -> Result<()> {
        let old = self.peek(name)?;
        let Some(parcel) = parcel else { return old.map_or(Ok(()), |old| self.remove(name, old)) };
        let Contents { object, string, trees } = Contents::from_bytes(parcel)?;
        let (new, told) =
            (Object { id: self.blank(object.kind).id, ..object }, self.published.len());
        self.replace_string(name, old, new, &string)?;
        self.published.truncate(told);
        for (tree, items) in [new.tree(), new.second_tree()].into_iter().zip(trees) {
            items.iter().try_for_each(|(key, value)| tree.insert_at(self, u64::MAX, key, value))?;
        }
        Ok(())
    }
}

/// With this, whatever could be packed for another partition is within the limits of a command there.
const ITEM_BYTES: usize = 32;
