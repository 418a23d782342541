//! Chooses the best of the survivors' replicas of each group, and writes a backup of them.
//!
//! Raft and Paxos both let the log with the highest last term, and then index, win an election. So among the
//! logs of a majority of the voters, that one has every acknowledged write.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Write;
use std::ops::ControlFlow;
use std::path::Path;
use std::sync::Arc;

use synod_archive::{Manifest, Record};
use synod_base::{GroupId, LogIndex, LogStart, NodeId, Term};
use synod_node::meta::Applied;
use synod_request::groups::{BackupCall, Call, CallError, CallResult, Outcome};
use synod_request::repair::RepairCall;
use synod_storage::engine::{Engine, EngineError, FjallEngine, FjallOptions};
use synod_tables::{Capture, CapturedPartition, RestoredCatalog, Section};

use super::RecoverError;
use super::losses::{Extent, Losses, PartitionLoss};
use crate::backup::archive_writer::ArchiveWriter;
use crate::backup::catalog::catalog_records;
use crate::backup::offline_node::OfflineNode;
use crate::data_folder::Identity;

/// The copy of a survivor, with all its logs applied.
pub(super) struct Source {
    offline: OfflineNode,
    engine: Arc<dyn Engine>,
    /// The position and the members of the coordination group.
    applied: Applied,
}

pub(super) struct Merge {
    /// The first has the best replica of the coordination group.
    sources: Vec<Source>,
    capture: Capture,
    pub losses: Losses,
}

/// One survivor's replica of a partition.
struct Replica {
    view: CapturedPartition,
    /// Otherwise it ends before the first entry that its log has lost.
    has_whole_log: bool,
}

impl Source {
    pub fn open(copy: &Path, identity: &Identity) -> Result<Self, RecoverError> {
        let engine = Arc::new(FjallEngine::open(&copy.join("engine"), FjallOptions::default())?);
        engine.verify(&mut |_| ControlFlow::Continue(()))?;
        let offline = OfflineNode::with_whole_log(copy, identity, engine.clone())?;
        // This marks the damaged segment files, of which the backup then gets what is readable.
        match offline.node.storage().files.verify(&mut |_| ControlFlow::Continue(())) {
            Ok(()) | Err(EngineError::Damaged(_)) => {}
            Err(error) => return Err(error.into()),
        }
        Ok(Source { offline, applied: Applied::load(&*engine).map_err(unreadable)?, engine })
    }

    fn node(&self) -> NodeId {
        self.offline.node.header().member
    }

    fn capture(&mut self, group: GroupId) -> Result<Option<Replica>, RecoverError> {
        let mut result = self.offline.call(BackupCall::Capture(group))?;
        let has_whole_log = result != Err(CallError::NoReplica);
        if !has_whole_log {
            result = self.offline.request(Call::Repair { group, call: RepairCall::CommitLog })?;
            if result.is_ok() {
                result = self.offline.call(BackupCall::Capture(group))?;
            }
        }
        let (position, bytes) = match result {
            Ok(Outcome::Captured(position)) => (position, 0),
            Ok(Outcome::CapturedDamaged(position)) => (position, CapturedPartition::DAMAGED),
            Err(CallError::NoReplica) => return Ok(None),
            other => return Err(unexpected(group, other)),
        };
        let view = CapturedPartition { group, node: self.node(), position, bytes };
        Ok(Some(Replica { view, has_whole_log }))
    }

    /// Returns the voters of each of its partitions.
    fn voters(&mut self) -> Result<Vec<(GroupId, Vec<NodeId>)>, RecoverError> {
        match self.offline.request(Call::HostReport)? {
            Ok(Outcome::HostReport(report)) => {
                Ok(report.replicas.into_iter().map(|one| (one.group, one.voters)).collect())
            }
            _ => Err(unreadable("it does not list its replicas")),
        }
    }

    fn copy_section(
        &mut self,
        group: GroupId,
        section: Section,
        writer: &mut ArchiveWriter<'_>,
    ) -> Result<(), RecoverError> {
        let mut next = Some(section.start());
        while let Some(from) = next {
            match self.offline.call(BackupCall::Read { group, from, to: section.end() })? {
                Ok(Outcome::StateChunk(chunk)) => {
                    writer.record(&Record::Partition { group, pairs: chunk.pairs })?;
                    next = chunk.next;
                }
                other => return Err(unexpected(group, other)),
            }
        }
        Ok(())
    }
}

impl Merge {
    pub fn new(mut sources: Vec<Source>) -> Result<Self, RecoverError> {
        sources.sort_by_key(|source| std::cmp::Reverse(rank(source.applied.position)));
        let records = catalog_records(&*sources[0].engine)?;
        let [prefix, ..] = RestoredCatalog::deleted_prefixes();
        let deleted = records.iter().filter_map(|record| {
            let id_and_name = str::from_utf8(&record.key).ok()?.strip_prefix(&prefix)?;
            Some(id_and_name.split_once(':')?.1.to_owned())
        });
        let deleted = deleted.collect();
        let mut capture = Capture::of_catalog(fastrand::u64(..), records).map_err(unreadable)?;

        let (mut replicas, mut voters) = (BTreeMap::<_, Vec<_>>::new(), BTreeMap::new());
        for source in &mut sources {
            for group in capture.catalog.claims().into_iter().map(|claim| claim.group) {
                replicas.entry(group).or_default().extend(source.capture(group)?);
            }
            let node = source.node();
            voters.extend(source.voters()?.into_iter().map(|(group, all)| ((group, node), all)));
        }
        capture.partitions = replicas.values().filter_map(|all| Some(best(all)?.view)).collect();

        let survivors = Vec::from_iter(sources.iter().map(Source::node));
        let Applied { membership, members, .. } = &sources[0].applied;
        let absent = |nodes: &[NodeId]| {
            let name = |node: &NodeId| match members.get(node) {
                Some(member) if !member.name.is_empty() => member.name.clone(),
                _ => node.to_string(),
            };
            let mut names =
                Vec::from_iter(nodes.iter().filter(|n| !survivors.contains(n)).map(name));
            names.sort();
            names
        };
        let mut partitions = Vec::new();
        for table in &capture.catalog.tables {
            for (index, partition) in table.all_partitions().enumerate() {
                let all = &replicas[&partition.group];
                let voters =
                    best(all).and_then(|one| voters.get(&(partition.group, one.view.node)));
                let voters = voters.unwrap_or(&partition.nodes);
                partitions.extend(extents(all, voters).into_iter().map(|extent| PartitionLoss {
                    table: table.name.clone(),
                    index,
                    extent,
                    members: absent(voters),
                }));
            }
        }
        let lacks_majority = [&membership.voters, &membership.voters_outgoing]
            .into_iter()
            .find(|voters| !voters.is_empty() && !is_majority(&survivors, voters));
        let key_value_store = lacks_majority.map(|voters| absent(voters));
        let catalog = capture.catalog.clone();
        let losses = Losses { catalog, key_value_store, partitions, deleted };
        Ok(Merge { sources, capture, losses })
    }

    pub fn write_backup(self, path: &Path) -> Result<(), RecoverError> {
        let Merge { mut sources, capture, .. } = self;
        let (node, engine) = (&sources[0].offline.node, &sources[0].engine);
        let manifest = Manifest {
            time_ms: synod_client::system_time_ms(),
            cluster: node.header().cluster.0,
            revision: node.header().revision.0.unsigned_abs(),
            is_stale: true,
            protocol: node.protocol(),
            expected_bytes: node.status().stored_bytes,
            capture,
        };
        let mut file = File::create(path)?;
        let mut sink = |bytes: bytes::Bytes| file.write_all(&bytes);
        let mut writer = ArchiveWriter::start(&manifest, &mut sink)?;
        writer.key_value_store(&*engine.snapshot()?).map_err(unreadable)?;
        for section in [Section::Metadata, Section::Data] {
            for partition in &manifest.capture.partitions {
                let source = sources.iter_mut().find(|source| source.node() == partition.node);
                source.expect("it has the view").copy_section(
                    partition.group,
                    section,
                    &mut writer,
                )?;
            }
        }
        Ok(writer.finish()?)
    }
}

fn best(replicas: &[Replica]) -> Option<&Replica> {
    let quality =
        |one: &&Replica| (!one.view.is_damaged(), rank(one.view.position), one.has_whole_log);
    replicas.iter().max_by_key(quality)
}

/// What the best of these replicas lacks, or may lack.
fn extents(replicas: &[Replica], voters: &[NodeId]) -> Vec<Extent> {
    let Some(best) = best(replicas) else { return vec![Extent::Everything] };
    let is_covered =
        |one: &&Replica| one.has_whole_log && rank(one.view.position) <= rank(best.view.position);
    let covered = Vec::from_iter(replicas.iter().filter(is_covered).map(|one| one.view.node));
    let damage = best.view.is_damaged().then_some(Extent::DamagedFiles);
    damage
        .into_iter()
        .chain((!is_majority(&covered, voters)).then_some(Extent::LastWrites))
        .collect()
}

fn is_majority(nodes: &[NodeId], voters: &[NodeId]) -> bool {
    2 * voters.iter().filter(|voter| nodes.contains(voter)).count() > voters.len()
}

fn rank(position: LogStart) -> (Term, LogIndex) {
    (position.term, position.index)
}

fn unreadable(error: impl ToString) -> RecoverError {
    RecoverError::Read(error.to_string())
}

fn unexpected(group: GroupId, result: CallResult) -> RecoverError {
    let why = result.err().map_or("unexpected response".into(), |error| error.to_string());
    RecoverError::Read(format!("group {group}: {why}"))
}

#[cfg(test)]
mod tests {
    use super::*;

    fn replica(node: u64, term: u64, index: u64) -> Replica {
        let position = LogStart { index: LogIndex(index), term: Term(term) };
        let view = CapturedPartition { group: GroupId(2), node: NodeId(node), position, bytes: 0 };
        Replica { view, has_whole_log: true }
    }

    fn damaged(mut replica: Replica) -> Replica {
        replica.view.bytes = CapturedPartition::DAMAGED;
        replica
    }

    /// The chosen node and the losses of a group with the voters 1, 2 and 3.
    fn choice(replicas: &[Replica]) -> (Option<u64>, Vec<Extent>) {
        (best(replicas).map(|one| one.view.node.0), extents(replicas, &[1, 2, 3].map(NodeId)))
    }

    #[test]
    fn a_later_term_beats_a_longer_log_and_a_majority_loses_nothing() {
        assert_eq!(choice(&[replica(1, 3, 10), replica(2, 2, 90)]), (Some(1), vec![]));
        assert_eq!(choice(&[replica(1, 3, 10), replica(2, 3, 11)]), (Some(2), vec![]));
        assert_eq!(choice(&[]), (None, vec![Extent::Everything]));
    }

    #[test]
    fn only_voters_whose_whole_log_is_covered_count_toward_the_majority() {
        let cut = Replica { has_whole_log: false, ..replica(2, 3, 10) };
        for second in [replica(4, 3, 9), cut, damaged(replica(2, 3, 11))] {
            assert_eq!(choice(&[replica(1, 3, 10), second]), (Some(1), vec![Extent::LastWrites]));
        }
        assert_eq!(choice(&[replica(1, 3, 10), damaged(replica(2, 3, 10))]), (Some(1), vec![]));
        let both = [replica(1, 3, 10), replica(2, 3, 9)].map(damaged);
        assert_eq!(choice(&both), (Some(1), vec![Extent::DamagedFiles]));
    }
}
