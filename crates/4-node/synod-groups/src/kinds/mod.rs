//! The kinds of partition that a node hosts.

mod coordinator;
mod file_chunks;
mod file_index;
pub(crate) mod inference;
mod redis;
mod rows;
mod tasks;
mod topic;

use synod_request::groups::PartitionKind;

use crate::partition::Kind;

/// Every kind of partition.
pub const KINDS: &[Kind] = &[
    rows::KIND,
    redis::KIND,
    topic::KIND,
    coordinator::KIND,
    file_index::KIND,
    file_chunks::KIND,
    tasks::KIND,
];

pub(crate) fn find(kinds: &[Kind], id: PartitionKind) -> Option<Kind> {
    kinds.iter().find(|kind| kind.id == id).copied()
}

/// The part of a stored value in which all replicas of this kind agree.
#[must_use]
pub fn replicated_part(kind: PartitionKind, value: &[u8]) -> &[u8] {
    find(KINDS, kind).map_or(value, |kind| (kind.replicated_part)(value))
}
