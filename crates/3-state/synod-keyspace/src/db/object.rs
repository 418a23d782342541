//! What a key is, apart from its contents: the first bytes of its cell.

use synod_base::wire;

use crate::patch::{put_number, take_number};
use crate::tree::Tree;

/// Redis's types.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) enum Kind {
    String = 0,
    List = 1,
    Set = 2,
    SortedSet = 3,
    Hash = 4,
    Stream = 5,
}

wire!(enum Kind { 0 => String, 1 => List, 2 => Set, 3 => SortedSet, 4 => Hash, 5 => Stream });

impl Kind {
    const ALL: [Kind; 6] =
        [Kind::String, Kind::List, Kind::Set, Kind::SortedSet, Kind::Hash, Kind::Stream];

    pub fn name(self) -> &'static str {
        ["string", "list", "set", "zset", "hash", "stream"][self as usize]
    }
}

#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub(crate) struct Object {
    pub kind: Kind,
    /// Higher than that of all that were made before it in this partition: its fencing token.
    pub id: u64,
    /// The last millisecond in which it is there.
    pub expires_at: Option<u64>,
    /// Of a hash: no field expires earlier.
    pub fields_expire_at: Option<u64>,
    /// Of a string: the highest token that `SET … FENCE` has brought.
    pub fence: u64,
    /// Of a string.
    pub length: u64,
}

wire!(struct Object { kind, id, expires_at, fields_expire_at, fence, length });

impl Object {
    /// The elements of a collection, one item each.
    pub fn tree(&self) -> Tree {
        Tree(self.id)
    }

    /// Whatever else its type needs. Both are copied, moved and deleted with the key.
    pub fn second_tree(&self) -> Tree {
        Tree(self.id + 1)
    }

    /// When the sweep is to look at it.
    pub(super) fn deadline(&self) -> Option<u64> {
        self.expires_at.into_iter().chain(self.fields_expire_at).min()
    }

    pub(super) fn write(&self, out: &mut Vec<u8>) {
        out.push(self.kind as u8);
        let [key, fields] = [self.expires_at, self.fields_expire_at].map(|at| at.unwrap_or(0));
        for number in [self.id, key, fields, self.fence, self.length] {
            put_number(out, number);
        }
    }

    /// With what follows it.
    pub(super) fn read(mut cell: &[u8]) -> Option<(Object, &[u8])> {
        let kind = *Kind::ALL.get(usize::from(*cell.split_off_first()?))?;
        let mut next = || take_number(&mut cell);
        let (id, times, fence, length) = (next()?, [next()?, next()?], next()?, next()?);
        let [expires_at, fields_expire_at] = times.map(|at| Some(at).filter(|at| *at > 0));
        Some((Object { kind, id, expires_at, fields_expire_at, fence, length }, cell))
    }
}
