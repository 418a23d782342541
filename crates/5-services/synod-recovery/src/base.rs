//! The steps that make an ordinary backup a base of the cluster's chain.
//!
//! A backup lacks deleted tables, and has the key-value store only in etcd's format. A base file adds both.
//! The states need not be from one moment, because a replay brings each to the same cut.

use synod_base::{LogIndex, Revision};
use synod_client::{ClientError, Kv};
use synod_node::meta::Applied;
use synod_request::logs::PartitionPosition;
use synod_request::{Request, Response};
use synod_storage::engine::{EngineError, EngineRead};
use synod_tables::{Capture, Router, TableError};

use crate::chain::{CHAIN_KEY, Chain, RELEASE};
use crate::error::ShipError;
use crate::files::{BaseHeader, LogStore};
use crate::names::{BaseName, ChainId};

/// A base whose backup may now be taken.
#[derive(Clone, Copy, Debug)]
pub struct PendingBase {
    chain: ChainId,
    first_sequence: u64,
}

/// What goes into a base file.
pub struct CapturedBase {
    pub name: BaseName,
    pub header: BaseHeader,
    /// The views of the partitions that the backup lacks. The caller releases them.
    pub rest: Capture,
    /// The view of the key-value store.
    pub store: StoreView,
}

type StoreView = Result<Box<dyn EngineRead + Send>, EngineError>;

impl PendingBase {
    /// Call it before the backup is captured.
    pub async fn begin(chain: &Chain, store: &impl LogStore) -> Result<Self, ShipError> {
        let known = chain.base.as_ref().map_or(0, |base| base.first_sequence);
        let last =
            store.list(chain.id.prefix(known)).await?.last_of(chain.id).ok_or_else(|| {
                let why = "the log files of the other nodes are not there; all nodes must share it";
                ShipError::Location(why.into())
            })?;
        // The last file may be that of an old shipper, whose successor has yet to use its number.
        Ok(PendingBase { chain: chain.id, first_sequence: last.sequence })
    }

    /// Call it once the backup is stored. `backup` is its name without the suffix, and its partitions.
    pub async fn capture(
        self,
        router: &Router,
        kv: &impl Kv,
        (backup, partitions): (String, &Capture),
        owns_backup: bool,
        view_store: impl Fn(Revision) -> StoreView,
    ) -> Result<CapturedBase, ShipError> {
        let needed = committed_index(router).await?;
        let first_id = partitions.id.rotate_left(8) ^ u64::from(u32::MAX);
        let (rest, store) = router.capture_rest(first_id, partitions, view_store).await?;
        // A node whose engine is full applies entries only in memory.
        let is_current = |view: &dyn EngineRead| {
            Applied::load(view).is_ok_and(|applied| applied.position.index >= needed)
        };
        let is_behind = store.as_ref().is_ok_and(|view| !is_current(&**view));
        if is_behind {
            router.release(&rest).await;
            let why = "this node has not written the last changes of keys; its disk may be full";
            return Err(TableError::Unavailable(why.into()).into());
        }
        let position = |(group, kind)| {
            let captured = partitions.partition(group).or(rest.partition(group))?;
            Some(PartitionPosition { group, kind, position: captured.position })
        };
        let groups = router.catalog_groups().await?.groups;
        let header = BaseHeader { partitions: groups.into_iter().filter_map(position).collect() };
        let name = BaseName {
            chain: self.chain,
            first_sequence: self.first_sequence,
            revision: kv.get(CHAIN_KEY.to_owned()).await?.0.revision.0.unsigned_abs() + 1,
            time_ms: router.clock().wait().await?.as_millis() as u64,
            owns_backup,
            backup,
        };
        Ok(CapturedBase { name, header, rest, store })
    }

    /// Call it once the base file is stored. Its write also gives the next cut the base's revision.
    pub async fn record(kv: &impl Kv, name: &BaseName, size_bytes: u64) -> Result<(), ShipError> {
        let recorded = Chain::update(kv, name.chain, |chain| {
            (chain.base, chain.base_bytes) = (Some(name.clone()), size_bytes);
            (chain.base_release, chain.is_outgrown) = (RELEASE.into(), false);
            chain.first_revision.get_or_insert(name.revision);
        });
        recorded.await.map(drop)
    }
}

/// An index of the coordination group that covers all entries that were committed before the call.
async fn committed_index(router: &Router) -> Result<LogIndex, ShipError> {
    router.store().get(CHAIN_KEY.to_owned()).await?;
    match router.store().node().request(Request::Status).await.map_err(ClientError::from)? {
        (_, Response::Status(status)) => Ok(status.applied_index),
        _ => Err(TableError::Unavailable("this node does not report its status".into()).into()),
    }
}
