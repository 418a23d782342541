//! Finds the quarantined replicas, and repairs a damaged segment file from any node that has it intact.
//!
//! The source is verified against the damaged replica's own checksum before a byte is written. Then only the
//! chunks that differ are copied. Nothing is deleted, so replicas with different damage repair each other.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{GroupId, NodeId, Wire, wire};
use synod_request::groups::{Call, CallError, CallResult, Outcome};
use synod_request::repair::{FilePrefix, Quarantine, REPAIR_CHUNK_BYTES, RepairCall};
use tokio::time::{sleep, timeout};

use super::Router;
use super::records::SURVEY_TIMEOUT;
use crate::error::TableError;
use crate::overview::Overview;

/// A replica with missing or corrupt data.
#[derive(Clone, PartialEq, Eq, Debug)]
#[non_exhaustive]
pub struct QuarantinedReplica {
    pub table: String,
    /// The index in [`Table::all_partitions`](crate::Table::all_partitions).
    pub partition: u32,
    /// The name of its node.
    pub member: String,
    pub reason: String,
}

wire!(struct QuarantinedReplica { table, partition, member, reason });

/// A node with an intact copy of a file, and the checksum at each border between its chunks.
pub(crate) struct Source {
    node: NodeId,
    borders: Vec<FilePrefix>,
}

#[doc(hidden)]
impl Router {
    /// The groups of a node's quarantined replicas, each with the reason. `None` if it does not respond.
    pub async fn quarantined_on(&self, node: NodeId) -> Option<Vec<(GroupId, String)>> {
        let all = self.quarantines_on(node).await?;
        Some(all.into_iter().map(|one| (one.group, one.reason)).collect())
    }

    pub(super) async fn quarantines_on(&self, node: NodeId) -> Option<Vec<Quarantine>> {
        decode(timeout(SURVEY_TIMEOUT, self.call(node, Call::Quarantines)).await.ok()?).ok()
    }

    /// Asks the nodes that responded to the overview.
    pub(crate) async fn quarantines(&self, overview: &Overview) -> Vec<(NodeId, Quarantine)> {
        let nodes = overview.responding();
        let calls = Vec::from_iter(nodes.iter().map(|node| self.quarantines_on(*node)));
        let responses = join_all(calls).await;
        let by_node = nodes.into_iter().zip(responses);
        by_node
            .flat_map(|(node, all)| all.into_iter().flatten().map(move |one| (node, one)))
            .collect()
    }

    pub(super) async fn list_quarantined(&self) -> Result<Vec<QuarantinedReplica>, TableError> {
        let overview = self.collect_overview().await?.0;
        let all = self.quarantines(&overview).await;
        let describe = |(node, Quarantine { group, reason, .. })| {
            let (table, partition) = overview.catalog.tables.iter().find_map(|table| {
                let index = table.all_partitions().position(|own| own.group == group)?;
                Some((table.name.clone(), index as u32))
            })?;
            Some(QuarantinedReplica { table, partition, member: overview.name(node), reason })
        };
        Ok(all.into_iter().filter_map(describe).collect())
    }

    /// `None` only if every one of these nodes has shown that it has no intact copy.
    pub(crate) async fn find_source(
        &self,
        nodes: &[NodeId],
        group: GroupId,
        (file, whole): (u64, FilePrefix),
    ) -> Result<Option<Source>, CallError> {
        let mut result = Ok(None);
        for &node in nodes {
            match self.checksums(node, group, file, whole.0).await {
                Ok(borders) if borders.last() == Some(&whole) => {
                    return Ok(Some(Source { node, borders }));
                }
                Ok(_) | Err(CallError::NoReplica | CallError::UnreadableFile) => {}
                Err(error) => result = Err(error),
            }
        }
        result
    }

    async fn checksums(
        &self,
        node: NodeId,
        group: GroupId,
        file: u64,
        size_bytes: u64,
    ) -> Result<Vec<FilePrefix>, CallError> {
        let mut from = FilePrefix::default();
        let mut borders = vec![from];
        while from.0 < size_bytes {
            let length = (size_bytes - from.0).min(REPAIR_CHUNK_BYTES.into()) as u32;
            from =
                self.ask_replica(node, group, RepairCall::Checksum { file, from, length }).await?;
            borders.push(from);
        }
        Ok(borders)
    }

    /// Returns whether all chunks of the target's file now match. `RepairCall::Finish` must follow.
    pub(crate) async fn patch_file(
        &self,
        target: NodeId,
        group: GroupId,
        file: u64,
        source: &Source,
    ) -> Result<bool, CallError> {
        for pair in source.borders.windows(2) {
            let (from, to) = (pair[0], pair[1]);
            let patch = |bytes| {
                self.ask_replica::<bool>(target, group, RepairCall::Patch { file, from, to, bytes })
            };
            if !patch(Bytes::new()).await? {
                let read =
                    RepairCall::Read { file, position: from.0, length: (to.0 - from.0) as u32 };
                let bytes: Bytes = self.ask_replica(source.node, group, read).await?;
                if !patch(bytes).await? {
                    return Ok(false);
                }
            }
        }
        Ok(true)
    }

    /// Repeats a call while it is in progress, for a limited time.
    pub(crate) async fn complete_on_replica(
        &self,
        node: NodeId,
        group: GroupId,
        call: RepairCall,
    ) -> Result<(), CallError> {
        for _ in 0..MAX_POLLS {
            if self.call(node, Call::Repair { group, call: call.clone() }).await? == Outcome::Done {
                return Ok(());
            }
            sleep(POLL_INTERVAL).await;
        }
        Err(CallError::Overloaded)
    }

    pub(super) async fn ask_replica<T: Wire>(
        &self,
        node: NodeId,
        group: GroupId,
        call: RepairCall,
    ) -> Result<T, CallError> {
        decode(self.call(node, Call::Repair { group, call }).await)
    }
}

fn decode<T: Wire>(result: CallResult) -> Result<T, CallError> {
    match result? {
        Outcome::Answer(bytes) => T::from_bytes(bytes).or(Err(CallError::Malformed)),
        _ => Err(CallError::Malformed),
    }
}

const POLL_INTERVAL: Duration = Duration::from_millis(20);
const MAX_POLLS: u32 = 3000;
