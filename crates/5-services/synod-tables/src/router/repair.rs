//! Finds the quarantined replicas, and repairs a damaged segment file from the copies on all nodes.
//!
//! The source is verified against the damaged replica's own checksum before a byte is written. Then only the
//! chunks that differ are copied. Nothing is deleted, so replicas with different damage repair each other.

use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{GroupId, NodeId, Wire, wire};
use synod_request::groups::{Call, CallError, CallResult, Outcome};
use synod_request::repair::{
    FilePrefix, Quarantine, REPAIR_CHUNK_BYTES, RepairCall, SalvageCursor, SalvageStep,
};
use tokio::time::{sleep, timeout};

use super::Router;
use super::records::SURVEY_TIMEOUT;
use crate::error::TableError;
use crate::overview::Overview;
use crate::reassembly::{MAX_COPIES, Reassembly, borders_of_parts};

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

/// Where to read a file, and the checksum at each border between its chunks.
pub(crate) struct Source {
    /// One with an intact copy, or several whose copies can be reassembled.
    nodes: Vec<NodeId>,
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

    /// `None` only if all these nodes have responded, and their copies do not yield the file.
    pub(crate) async fn find_source(
        &self,
        nodes: &[NodeId],
        group: GroupId,
        (file, whole): (u64, FilePrefix),
    ) -> Result<Option<Source>, CallError> {
        let (mut failure, mut holders) = (None, Vec::new());
        for &node in nodes {
            match self.checksums(node, group, file, (FilePrefix::default(), whole)).await {
                Ok(borders) if borders.last() == Some(&whole) => {
                    return Ok(Some(Source { nodes: vec![node], borders }));
                }
                Ok(_) => holders.push(node),
                Err(CallError::NoReplica) => {}
                Err(error) => failure = Some(error),
            }
        }
        holders.truncate(MAX_COPIES);
        if holders.len() > 1
            && let Some(borders) = self.reassemble(&holders, group, (file, whole)).await?
        {
            return Ok(Some(Source { nodes: holders, borders }));
        }
        failure.map_or(Ok(None), Err)
    }

    /// Returns the borders of the intact file. Each part that has its own checksum is recovered separately.
    async fn reassemble(
        &self,
        nodes: &[NodeId],
        group: GroupId,
        (file, whole): (u64, FilePrefix),
    ) -> Result<Option<Vec<FilePrefix>>, CallError> {
        let mut parts = Vec::new();
        for &node in nodes {
            let call = RepairCall::Salvage(SalvageCursor { file, ..SalvageCursor::default() });
            match self.ask_replica::<Option<SalvageStep>>(node, group, call).await {
                // A replica that lags lists fewer parts.
                Ok(Some(step)) if step.parts.len() > parts.len() => parts = step.parts,
                Ok(_) | Err(CallError::NoReplica) => {}
                Err(error) => return Err(error),
            }
        }
        let mut borders = vec![FilePrefix::default()];
        for pair in borders_of_parts(&parts, whole).windows(2) {
            let part = self.reassemble_part(nodes, group, file, (pair[0], pair[1])).await?;
            let Some(part) = part else { return Ok(None) };
            borders.extend(&part[1..]);
        }
        Ok(Some(borders))
    }

    /// Takes an intact copy if there is one. Otherwise it transfers the chunks that differ.
    async fn reassemble_part(
        &self,
        nodes: &[NodeId],
        group: GroupId,
        file: u64,
        (from, to): (FilePrefix, FilePrefix),
    ) -> Result<Option<Vec<FilePrefix>>, CallError> {
        for &node in nodes {
            let borders = self.checksums(node, group, file, (from, to)).await?;
            if borders.last() == Some(&to) {
                return Ok(Some(borders));
            }
        }
        let mut search = Reassembly::new(from);
        for position in (from.0..to.0).step_by(REPAIR_CHUNK_BYTES as usize) {
            let length = (to.0 - position).min(REPAIR_CHUNK_BYTES.into()) as u32;
            let mut checksums = Vec::new();
            for &node in nodes {
                let call = RepairCall::Checksum { file, from: (position, 0), length };
                match self.ask_replica::<FilePrefix>(node, group, call).await {
                    Err(CallError::UnreadableFile) => {}
                    end => checksums.push(end?.1),
                }
            }
            checksums.dedup();
            match checksums[..] {
                [] => return Ok(None),
                [checksum] => search.add_equal(length, checksum),
                _ => search.add_different(
                    &self.read_copies(nodes, group, file, (position, length)).await?,
                ),
            }
        }
        Ok(search.borders(to))
    }

    /// An unreadable copy of the chunk counts as zeros.
    async fn read_copies(
        &self,
        nodes: &[NodeId],
        group: GroupId,
        file: u64,
        (position, length): (u64, u32),
    ) -> Result<Vec<Bytes>, CallError> {
        let mut copies = Vec::new();
        for &node in nodes {
            let call = RepairCall::Read { file, position, length };
            copies.push(match self.ask_replica::<Bytes>(node, group, call).await {
                Ok(bytes) if bytes.len() == length as usize => bytes,
                Ok(_) | Err(CallError::UnreadableFile) => vec![0; length as usize].into(),
                Err(error) => return Err(error),
            });
        }
        Ok(copies)
    }

    /// The borders of one copy between two positions, up to its first unreadable chunk.
    pub(super) async fn checksums(
        &self,
        node: NodeId,
        group: GroupId,
        file: u64,
        (mut from, to): (FilePrefix, FilePrefix),
    ) -> Result<Vec<FilePrefix>, CallError> {
        let mut borders = vec![from];
        while from.0 < to.0 {
            let length = (to.0 - from.0).min(REPAIR_CHUNK_BYTES.into()) as u32;
            match self.ask_replica(node, group, RepairCall::Checksum { file, from, length }).await {
                Err(CallError::UnreadableFile) => break,
                next => from = next?,
            }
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
                let chunk = (from.0, (to.0 - from.0) as u32);
                let copies = self.read_copies(&source.nodes, group, file, chunk).await?;
                let Some(bytes) = Reassembly::chunk(&copies, from, to) else { return Ok(false) };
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
