//! [`Kind`]: the Redis type of a key.

use synod_base::wire;

/// The discriminants are stored on disk.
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
    pub const ALL: [Kind; 6] =
        [Kind::String, Kind::List, Kind::Set, Kind::SortedSet, Kind::Hash, Kind::Stream];

    pub fn name(self) -> &'static str {
        ["string", "list", "set", "zset", "hash", "stream"][self as usize]
    }
}
