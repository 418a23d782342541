//! What earlier queries with the same shape, and the transactions that they began, have needed.
//!
//! It chooses how much a query prepares for. A wrong guess costs a repetition, never a wrong result.

use std::collections::BTreeMap;
use std::sync::Arc;
use std::sync::atomic::Ordering::Relaxed;
use std::sync::atomic::{AtomicBool, AtomicU32, AtomicU64};

use synod_base::lock;
use synod_sql::{ShardId, Statement};
use tokio::time::Instant;

use super::early_view::LastSample;
use super::program_reads::KnownReads;
use crate::Router;

#[derive(Default)]
pub(crate) struct Histories {
    by_shape: BTreeMap<u64, Arc<History>>,
    /// When a spare of each shard last timed out.
    pub(super) timed_out_at: BTreeMap<ShardId, Instant>,
    pub(super) program_reads: KnownReads,
    pub(super) last_sample: LastSample,
}

#[derive(Default)]
pub(super) struct History {
    /// Of those in which it was the first plain read.
    transaction_count: AtomicU64,
    /// The bits of the tables of those that have read several shards.
    pub tables_across_shards: AtomicU64,
    /// A commit has overlapped it, so this many further merges open their views first.
    pub merges_with_views: AtomicU32,
    /// Its last merge in a `READ COMMITTED` transaction outlasted a short window.
    pub is_slow: AtomicBool,
}

/// Whether a transaction will read a second shard.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Forecast {
    Likely,
    /// No earlier transaction tells.
    Unknown,
    Possible,
    /// Its views are checked only when it does.
    Unlikely,
    /// It opens one view, so that such transactions do not load the other shards.
    No,
}

impl Router {
    pub(super) fn history(&self, statement: &Statement) -> Arc<History> {
        let mut all = lock(&self.histories);
        if all.by_shape.len() >= MAX_SHAPES {
            all.by_shape.clear();
        }
        all.by_shape.entry(statement.shape()).or_default().clone()
    }
}

impl History {
    /// Counts a transaction, which keeps this reference until it ends.
    pub fn forecast(self: &Arc<Self>) -> Forecast {
        let is_concurrent = Arc::strong_count(self) > 2;
        match self.transaction_count.fetch_add(1, Relaxed) {
            _ if self.tables_across_shards.load(Relaxed) != 0 => Forecast::Likely,
            0 => Forecast::Unknown,
            COUNT_FOR_ONE_VIEW.. if is_concurrent => Forecast::No,
            COUNT_FOR_NO_CHECK.. => Forecast::Unlikely,
            _ => Forecast::Possible,
        }
    }
}

const MAX_SHAPES: usize = 20_000;
const COUNT_FOR_NO_CHECK: u64 = 100;
const COUNT_FOR_ONE_VIEW: u64 = 1_000;
