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
