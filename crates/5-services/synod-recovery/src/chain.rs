//! [`Chain`]: a cluster's record of the chain that it is writing. It changes only at rare events, so that an
//! idle cluster has nothing to store.

use bytes::Bytes;
use synod_base::{Revision, Wire, wire};
use synod_client::Kv;
use synod_request::kv::Change;

use crate::error::ShipError;
use crate::listing::TimeRange;
use crate::names::{BaseName, ChainId};

/// The key of the record. Without it, the cluster starts a new chain.
pub const CHAIN_KEY: &str = "synod/backup/chain";

/// What the shipper and the node that takes a base tell each other and their successors.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Chain {
    pub id: ChainId,
    pub key_id: String,
    /// The current writer, and those that may have written the last file. A file of any other comes from a
    /// copy of this cluster, or from a future that a rollback of its disks has undone.
    pub writers: Vec<u32>,
    /// The newest.
    pub base: Option<BaseName>,
    /// The size of that base with its backup.
    pub base_bytes: u64,
    /// The release that has taken it. Another one might replay the same entries differently.
    pub base_release: String,
    /// The log since that base is larger than the base.
    pub is_outgrown: bool,
    /// The revision of the first base. A cut before it cannot be restored.
    pub first_revision: Option<u64>,
    /// For the console: the last ranges that can be restored, and the start of the current one.
    pub closed_ranges: Vec<TimeRange>,
    pub open_since_ms: Option<u64>,
}

wire!(struct Chain {
    id, key_id, writers, base, base_bytes, base_release, is_outgrown, first_revision, closed_ranges,
    open_since_ms
});

impl Chain {
    /// Reads the record, with the revision of its key. A restored cluster has none yet.
    pub async fn load(kv: &impl Kv) -> Result<(Option<Chain>, Revision), ShipError> {
        let (header, record) = kv.get(CHAIN_KEY.to_owned()).await?;
        let chain = record.as_ref().and_then(|record| Chain::decode(&record.value));
        let revision = record.map_or(Revision(0), |record| record.mod_revision);
        Ok((chain.filter(|chain| chain.id.cluster == header.cluster.0), revision))
    }

    /// `None` for a value that something else has written.
    #[must_use]
    pub fn decode(value: &Bytes) -> Option<Chain> {
        Chain::from_bytes(value.slice_ref(value.strip_prefix(&[FORMAT])?)).ok()
    }

    /// Writes the record, unless its key has changed since `revision`. Returns whether it did.
    pub(crate) async fn save(&self, kv: &impl Kv, revision: Revision) -> Result<bool, ShipError> {
        let value = [&[FORMAT][..], &self.to_bytes()].concat();
        let change = Change::new().if_unchanged(CHAIN_KEY, revision).put(CHAIN_KEY, value);
        Ok(kv.txn(change.into_txn()).await?.1.succeeded)
    }

    /// Changes the record of the chain with this ID. It writes nothing if `change` changes nothing.
    pub async fn update(
        kv: &impl Kv,
        id: ChainId,
        change: impl Fn(&mut Chain),
    ) -> Result<Chain, ShipError> {
        loop {
            let (old, revision) = Chain::load(kv).await?;
            let old = old.filter(|chain| chain.id == id).ok_or(ShipError::ChainEnded)?;
            let mut new = old.clone();
            change(&mut new);
            if new == old || new.save(kv, revision).await? {
                return Ok(new);
            }
        }
    }

    /// Whether a base must be taken now.
    #[must_use]
    pub fn needs_base(&self) -> bool {
        self.base.is_none() || self.is_outgrown || self.base_release != RELEASE
    }

    /// Ends the current range at this moment.
    pub(crate) fn close_range(&mut self, last_ms: u64) {
        if let Some(first_ms) = self.open_since_ms.take() {
            self.closed_ranges.push(TimeRange { first_ms, last_ms: last_ms.max(first_ms) });
            self.closed_ranges.drain(..self.closed_ranges.len().saturating_sub(MAX_RANGES));
        }
    }

    /// Retention has deleted everything before this moment.
    pub fn forget_before(&mut self, first_ms: u64) {
        self.closed_ranges.retain(|range| range.last_ms >= first_ms);
        let starts = self.closed_ranges.iter_mut().map(|range| &mut range.first_ms);
        starts.chain(&mut self.open_since_ms).for_each(|start| *start = first_ms.max(*start));
    }
}

pub(crate) const RELEASE: &str = env!("CARGO_PKG_VERSION");
const FORMAT: u8 = 1;
const MAX_RANGES: usize = 32;
