//! The trees that every partition has, at fixed page numbers.

use crate::tree::Tree;

/// Data that awaits deletion.
pub(crate) const GARBAGE: Tree = Tree(1);

/// Script sources by SHA-1.
pub(crate) const SCRIPTS: Tree = Tree(2);

/// Function libraries by name.
pub(crate) const LIBRARIES: Tree = Tree(3);

/// Keys that other partitions have borrowed.
pub(crate) const LOANS: Tree = Tree(4);

/// Commands over several partitions whose home this is.
pub(crate) const TXN_RECORDS: Tree = Tree(5);

/// Publications that a node may have yet to fetch, by their numbers.
pub(crate) const PUBLICATIONS: Tree = Tree(6);

/// The elements of merging keys, by the number of their last change.
pub(crate) const CHANGES: Tree = Tree(7);

/// The numbers in `CHANGES` whose elements have tombstones.
pub(crate) const TOMBSTONES: Tree = Tree(8);

/// Merging keys that have expired and are not yet deleted.
pub(crate) const HIDDEN_KEYS: Tree = Tree(9);

/// The links to other sites.
pub(crate) const LINKS: Tree = Tree(10);

/// The version vector of the other sites.
pub(crate) const WRITERS: Tree = Tree(11);

/// The last change number of each earlier leader.
pub(crate) const EPOCHS: Tree = Tree(12);

/// The `CONFIG` settings that are not in the header, by name.
pub(crate) const SETTINGS: Tree = Tree(13);
/// The queue of the scripts that may be evicted: each by its position, and its position by SHA-1.
pub(crate) const EVAL_SCRIPTS: Tree = Tree(14);

/// The positions in the servers that this partition follows, by name.
pub(crate) const POSITIONS: Tree = Tree(15);
