//! Log indexes, terms and revisions.

use crate::ids::identifier;

macro_rules! position {
    ($(#[$doc:meta])* $name:ident($inner:ty)) => {
        identifier!($(#[$doc])* $name($inner), "{}");

        impl $name {
            /// The position after this one.
            #[must_use]
            pub fn next(self) -> Self {
                $name(self.0 + 1)
            }
        }
    };
}

position!(
    /// A position in one group's replicated log (Raft paper, section 5.3). The first entry of a new
    /// group is not 1 but follows its initial snapshot.
    LogIndex(u64)
);

position!(
    /// An election term (Raft paper, section 5.1).
    Term(u64)
);

position!(
    /// A position in the key-value history: one per committed write transaction. An empty store is
    /// at 1; the first write makes 2. Signed because etcd's API says so.
    Revision(i64)
);
