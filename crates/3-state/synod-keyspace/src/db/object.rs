//! The metadata of a key, stored at the start of its cell.

use synod_base::wire;

use crate::kind::Kind;
use crate::patch::{put_varint, take_varint};
use crate::tree::Tree;

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Object {
    pub kind: Kind,
    /// Increases with each object created in this partition, and serves as its fencing token.
    pub id: u64,
    /// The last Unix millisecond in which the key exists.
    pub expires_at: Option<u64>,
    /// Of a hash: no field expires earlier.
    pub fields_expire_at: Option<u64>,
    /// Of a string: the highest token that `SET … FENCE` has brought.
    pub fence: u64,
    /// The length of a string in bytes.
    pub length: u64,
}

wire!(struct Object { kind, id, expires_at, fields_expire_at, fence, length });

impl Object {
    /// The elements of a collection, one item each.
    pub fn tree(&self) -> Tree {
        Tree(self.id)
    }

    /// The auxiliary index of the type. Both trees are copied, moved and deleted with the key.
    pub fn second_tree(&self) -> Tree {
        Tree(self.id + 1)
    }

    /// The earliest expiry of the key or its fields.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.expires_at.into_iter().chain(self.fields_expire_at).min()
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.kind as u8);
        let [key, fields] = [self.expires_at, self.fields_expire_at].map(|at| at.unwrap_or(0));
        for number in [self.id, key, fields, self.fence, self.length] {
            put_varint(out, number);
        }
    }

    /// Also returns the rest of the cell.
    pub(super) fn read(mut cell: &[u8]) -> Option<(Object, &[u8])> {
        let kind = *Kind::ALL.get(usize::from(*cell.split_off_first()?))?;
        let mut next = || take_varint(&mut cell);
        let (id, times, fence, length) = (next()?, [next()?, next()?], next()?, next()?);
        let [expires_at, fields_expire_at] = times.map(|at| Some(at).filter(|at| *at > 0));
        Some((Object { kind, id, expires_at, fields_expire_at, fence, length }, cell))
    }
}
