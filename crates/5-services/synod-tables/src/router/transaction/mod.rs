//! Runs a [`Transaction`](crate::Transaction): `run.rs` checks and routes it, `messages.rs` checks its
//! records, `attempt.rs` commits it, and `resolution.rs` ends one that its router has left open.
//! `parts.rs` divides it among partitions, and `shared.rs` uses the table that all transactions share.
//! `queues.rs` has its parts in task queues.

mod attempt;
mod commits;
mod messages;
mod parts;
mod queues;
mod resolution;
mod run;
mod shared;

pub(super) use resolution::ClosedTable;

use std::collections::BTreeMap;
use std::ops::Range;
use std::sync::Mutex;

use synod_base::GroupId;

/// What the transactions of one router share.
#[derive(Debug, Default)]
pub(super) struct TransactionCache {
    /// The unused transaction numbers, by primary.
    numbers: Mutex<BTreeMap<GroupId, Range<u64>>>,
    commits: Mutex<commits::UnsentCommits>,
    ended: Mutex<commits::EndedCommits>,
    topics: messages::TopicCache,
    /// Held while the shared table is created.
    creating: tokio::sync::Mutex<()>,
}
