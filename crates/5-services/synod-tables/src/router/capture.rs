//! Captures all partitions at one moment for a backup, and reads the views that their nodes keep.
//!
//! Each leader pauses and takes a view. When all have, the caller takes a view of the key-value store. Then
//! each leader confirms that its log has not grown. So all views show the moment of that one, as a power
//! failure of all nodes would. Transactions, splits and merges recover from that by design.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use synod_base::{GroupId, LogStart, NodeId, Revision, wire};
use synod_client::Kv;
use synod_request::groups::{
    BackupCall, Call, CallError, LEDGER_KEY, LeaderCall, Outcome, PartitionKind,
};
use synod_request::kv::KeyValue;
use tokio::time::{Instant, sleep};

use super::Router;
use super::records::Records;
use crate::catalog::Catalog;
use crate::consensus::TableProtocols;
use crate::error::TableError;
use crate::overview::Overview;

/// The catalog without its deleted tables, and the views of its partitions.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Capture {
    /// Identifies the views on the nodes.
    pub id: u64,
    pub catalog: Catalog,
    pub protocols: TableProtocols,
    /// All partitions of the catalog, unless some were unavailable or only one node was captured.
    pub partitions: Vec<CapturedPartition>,
}

/// The partitions that the catalog lists.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct CatalogGroups {
    /// Every change of the catalog raises it.
    pub ledger_revision: Revision,
    /// A group up to this one that is not listed is gone for good.
    pub highest: GroupId,
    /// No table is being created or extended.
    pub are_founded: bool,
    pub groups: BTreeMap<GroupId, PartitionKind>,
}

/// The view of one replica.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct CapturedPartition {
    pub group: GroupId,
    pub node: NodeId,
    /// The last log entry in it.
    pub position: LogStart,
    /// The approximate size of its data, unless it [is damaged](Self::is_damaged).
    pub bytes: u64,
}

/// A part of a partition's state. The rows of a table can be interpreted only with the metadata of all its
/// partitions, so a backup has that first.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub enum Section {
    Metadata,
    Data,
}

/// Which partitions a capture needs.
#[derive(Clone, Copy, PartialEq, Eq)]
enum Wanted<'a> {
    All,
    Table(&'a str),
    Available,
    /// Those that this capture lacks, also of deleted tables.
    Rest(&'a Capture),
}

impl Capture {
    /// A capture without views yet. `records` are the catalog's keys, in order.
    pub fn of_catalog(id: u64, records: Vec<KeyValue>) -> Result<Self, TableError> {
        Capture::of_kinds(id, records, |_| true)
    }

    /// Like [`Self::of_catalog`], with only the tables of some kinds.
    pub fn of_kinds(
        id: u64,
        records: Vec<KeyValue>,
        is_wanted: impl Fn(PartitionKind) -> bool,
    ) -> Result<Self, TableError> {
        let Records { mut catalog, protocols, kinds, .. } = Records::decode(records)?;
        catalog.tables.retain(|table| !table.is_deleted() && is_wanted(kinds.of(table)));
        Ok(Capture { id, catalog, protocols, partitions: Vec::new() })
    }

    /// The view of this group, if there is one.
    #[must_use]
    pub fn partition(&self, group: GroupId) -> Option<&CapturedPartition> {
        let found = self.partitions.binary_search_by_key(&group, |partition| partition.group);
        found.ok().map(|index| &self.partitions[index])
    }

    /// The nodes that keep a view.
    #[must_use]
    pub fn nodes(&self) -> BTreeSet<NodeId> {
        self.partitions.iter().map(|partition| partition.node).collect()
    }
}

impl CapturedPartition {
    /// The value of `bytes` for a view that has only the readable parts of some segment files.
    pub const DAMAGED: u64 = u64::MAX;

    /// Whether it lacks parts of its segment files. It is then restored as a quarantined replica.
    #[must_use]
    pub fn is_damaged(&self) -> bool {
        self.bytes == Self::DAMAGED
    }
}

impl Section {
    /// The first key of this section.
    #[must_use]
    pub fn start(self) -> Bytes {
        match self {
            Section::Metadata => Bytes::new(),
            Section::Data => Bytes::from_static(DATA_SPACE),
        }
    }

    /// The first key after this section, unless it is the last.
    #[must_use]
    pub fn end(self) -> Option<Bytes> {
        (self == Section::Metadata).then(|| Section::Data.start())
    }
}

#[doc(hidden)]
impl Router {
    /// Captures all partitions at the moment at which it calls `view_store`. This node's key-value store is
    /// up to date then. `first_id` must be random.
    pub async fn capture<V>(
        &self,
        first_id: u64,
        view_store: impl Fn(Revision) -> V,
    ) -> Result<(Capture, V), TableError> {
        self.capture_only(Wanted::All, first_id, view_store).await
    }

    /// Like [`Router::capture`], but after a few seconds it leaves out the partitions that cannot serve, and
    /// accepts damaged ones.
    pub async fn capture_available<V>(
        &self,
        first_id: u64,
        view_store: impl Fn(Revision) -> V,
    ) -> Result<(Capture, V), TableError> {
        self.capture_only(Wanted::Available, first_id, view_store).await
    }

    /// Captures the partitions of one table at one moment. There are none if it does not exist.
    pub async fn capture_table(&self, first_id: u64, name: &str) -> Result<Capture, TableError> {
        Ok(self.capture_only(Wanted::Table(name), first_id, |_| ()).await?.0)
    }

    /// Like [`Router::capture`], for the partitions that an earlier capture lacks. That includes those of
    /// deleted tables.
    pub async fn capture_rest<V>(
        &self,
        first_id: u64,
        earlier: &Capture,
        view_store: impl Fn(Revision) -> V,
    ) -> Result<(Capture, V), TableError> {
        self.capture_only(Wanted::Rest(earlier), first_id, view_store).await
    }

    /// The groups of all tables, also of the deleted ones.
    pub async fn catalog_groups(&self) -> Result<CatalogGroups, TableError> {
        let Records { ledger_revision, catalog, kinds, .. } = self.read_catalog().await?;
        let (highest, mut groups) = (GroupId(catalog.ledger.last_number), BTreeMap::new());
        for table in &catalog.tables {
            groups.extend(table.all_partitions().map(|one| (one.group, kinds.of(table))));
        }
        let are_founded = catalog.tables.iter().all(|table| table.is_founded);
        Ok(CatalogGroups { ledger_revision, highest, are_founded, groups })
    }

    /// The members, as far as this node knows.
    pub async fn member_ids(&self) -> Result<Vec<NodeId>, TableError> {
        Ok(self.roster().await?.members.iter().map(|member| member.id).collect())
    }

    async fn capture_only<V>(
        &self,
        wanted: Wanted<'_>,
        first_id: u64,
        view_store: impl Fn(Revision) -> V,
    ) -> Result<(Capture, V), TableError> {
        let (started_at, mut id) = (Instant::now(), first_id);
        loop {
            id = id.wrapping_add(1);
            let is_early = wanted == Wanted::Available && started_at.elapsed() < PARTIAL_AFTER;
            let wanted = if is_early { Wanted::All } else { wanted };
            match self
                .try_capture(wanted, id, &view_store)
                .await
                .map_err(TableError::into_retryable)
            {
                Err(TableError::Unavailable(_))
                    if is_early || started_at.elapsed() < CAPTURE_TIMEOUT => {}
                result => return result,
            }
            // Clients get more time than the attempts, and two backups drift apart.
            let jitter = Duration::from_millis(id.wrapping_mul(0x9e37_79b9) % 100);
            sleep(started_at.elapsed() / 2 + jitter).await;
        }
    }

    async fn try_capture<V>(
        &self,
        wanted: Wanted<'_>,
        id: u64,
        view_store: &impl Fn(Revision) -> V,
    ) -> Result<(Capture, V), TableError> {
        let (overview, _) = self.collect_overview().await?;
        let Records { ledger_revision, mut catalog, protocols, .. } = self.read_catalog().await?;
        let is_lacking =
            |group| !matches!(wanted, Wanted::Rest(earlier) if earlier.partition(group).is_some());
        catalog.tables.retain(|table| match wanted {
            Wanted::All | Wanted::Available => !table.is_deleted(),
            Wanted::Table(name) => !table.is_deleted() && table.name == name,
            Wanted::Rest(_) => table.all_partitions().any(|one| is_lacking(one.group)),
        });
        let may_be_partial = wanted == Wanted::Available;
        let mut partitions = leaders(&catalog, &overview, may_be_partial)?;
        partitions.retain(|partition| is_lacking(partition.group));
        let mut capture = Capture { id, catalog, protocols, partitions };
        let paused = async {
            let pause = |one| self.pause(id, one, may_be_partial);
            let pauses: Vec<_> = capture.partitions.iter_mut().map(pause).collect();
            try_join_all(pauses).await?;
            let view = view_store(self.kv.get(LEDGER_KEY).await?.0.revision);
            let confirms: Vec<_> = capture.partitions.iter().map(|p| self.confirm(id, p)).collect();
            try_join_all(confirms).await?;
            let ledger = self.kv.get(LEDGER_KEY).await?.1;
            match ledger.map_or(Revision(0), |ledger| ledger.mod_revision) == ledger_revision {
                true => Ok(view),
                false => Err(TableError::Unavailable("the tables kept changing".into())),
            }
        };
        match paused.await {
            Ok(view) => Ok((capture, view)),
            Err(error) => {
                self.release(&capture).await;
                Err(error)
            }
        }
    }

    pub(super) async fn pause(
        &self,
        id: u64,
        partition: &mut CapturedPartition,
        may_be_partial: bool,
    ) -> Result<(), TableError> {
        let CapturedPartition { group, node, .. } = *partition;
        match self.call(node, Call::Leader { group, call: LeaderCall::Pause(id) }).await {
            Ok(Outcome::Captured(position)) => partition.position = position,
            Ok(Outcome::CapturedDamaged(position)) if may_be_partial => {
                (partition.position, partition.bytes) = (position, CapturedPartition::DAMAGED);
            }
            other => return Err(failure(group, other)),
        }
        Ok(())
    }

    pub(super) async fn confirm(
        &self,
        backup: u64,
        partition: &CapturedPartition,
    ) -> Result<(), TableError> {
        let CapturedPartition { group, node, position, .. } = *partition;
        let call = LeaderCall::Confirm { backup, position };
        match self.call(node, Call::Leader { group, call }).await {
            Ok(Outcome::Done) => Ok(()),
            other => Err(failure(group, other)),
        }
    }

    /// Captures the replicas on `node` as they are, which needs no leader. They may lag by different amounts.
    /// `records` are the catalog's keys on that node, in order.
    pub async fn capture_node(
        &self,
        id: u64,
        node: NodeId,
        records: Vec<KeyValue>,
    ) -> Result<Capture, TableError> {
        let Capture { catalog, protocols, mut partitions, .. } = Capture::of_catalog(id, records)?;
        // Without tables, a call would start traffic that the first release does not understand.
        let surveys = match catalog.tables.is_empty() {
            true => Vec::new(),
            false => match self.call(node, Call::HostReport).await {
                Ok(Outcome::HostReport(report)) => vec![(node, report)],
                _ => return Err(TableError::Unavailable("this node does not respond".into())),
            },
        };
        let listed = BTreeSet::from_iter(catalog.claims().into_iter().map(|claim| claim.group));
        let overview = Overview { surveys, ..Overview::default() };
        for (group, status) in overview.group_statuses() {
            if listed.contains(&group) {
                let call = Call::Backup { backup: id, call: BackupCall::Capture(group) };
                let (position, bytes) = match self.call(node, call).await {
                    Ok(Outcome::Captured(position)) => (position, status.summary().bytes),
                    Ok(Outcome::CapturedDamaged(position)) => {
                        (position, CapturedPartition::DAMAGED)
                    }
                    Err(CallError::NoReplica | CallError::UnreadableFile) => continue,
                    other => return Err(failure(group, other)),
                };
                partitions.push(CapturedPartition { group, node, position, bytes });
            }
        }
        Ok(Capture { id, catalog, protocols, partitions })
    }

    /// Reads the keys of a section from `from` on. Returns them as in `StateChunk`, and where to continue.
    pub async fn read_captured(
        &self,
        backup: u64,
        partition: &CapturedPartition,
        section: Section,
        from: Bytes,
    ) -> Result<(Bytes, Option<Bytes>), TableError> {
        let call = BackupCall::Read { group: partition.group, from, to: section.end() };
        match self.ask_view(backup, partition, call).await? {
            Outcome::StateChunk(chunk) => Ok((chunk.pairs, chunk.next)),
            _ => Err(TableError::unexpected()),
        }
    }

    /// Answers a request of the partition's kind from its view.
    pub async fn export_captured(
        &self,
        backup: u64,
        partition: &CapturedPartition,
        request: Bytes,
    ) -> Result<Bytes, TableError> {
        let call = BackupCall::Export { group: partition.group, request };
        match self.ask_view(backup, partition, call).await? {
            Outcome::Answer(answer) => Ok(answer),
            _ => Err(TableError::unexpected()),
        }
    }

    /// The next bytes of a segment file, unverified. None follow its end.
    pub async fn read_captured_file(
        &self,
        backup: u64,
        partition: &CapturedPartition,
        number: u64,
        position: u64,
    ) -> Result<Bytes, TableError> {
        let call = BackupCall::ReadFile { group: partition.group, number, position };
        let first = self.call(partition.node, Call::Backup { backup, call: call.clone() }).await;
        let outcome = match first {
            Ok(outcome) => outcome,
            // The caller then reads the whole file, which every version serves and verifies.
            Err(CallError::OutdatedNode(_) | CallError::UnreadableFile) => return Ok(Bytes::new()),
            Err(_) => self.ask_view(backup, partition, call).await?,
        };
        match outcome {
            Outcome::Answer(bytes) => Ok(bytes),
            _ => Err(TableError::unexpected()),
        }
    }

    async fn ask_view(
        &self,
        backup: u64,
        &CapturedPartition { group, node, .. }: &CapturedPartition,
        call: BackupCall,
    ) -> Result<Outcome, TableError> {
        let (call, started_at) = (Call::Backup { backup, call }, Instant::now());
        loop {
            match self.call(node, call.clone()).await {
                Ok(outcome) => return Ok(outcome),
                Err(CallError::NoReplica) => {
                    return Err(TableError::Unavailable(format!(
                        "node {node} restarted during the backup, or the backup stalled"
                    )));
                }
                Err(error)
                    if error != CallError::UnreadableFile
                        && started_at.elapsed() < READ_TIMEOUT =>
                {
                    sleep(READ_BACKOFF).await
                }
                other => return Err(failure(group, other)),
            }
        }
    }

    /// Keeps the views for another minute.
    pub async fn renew(&self, capture: &Capture) {
        self.broadcast(capture, BackupCall::Renew).await;
    }

    /// Drops the views. A node that misses this drops them when they expire.
    pub async fn release(&self, capture: &Capture) {
        self.broadcast(capture, BackupCall::Release).await;
    }

    async fn broadcast(&self, capture: &Capture, call: BackupCall) {
        let call = Call::Backup { backup: capture.id, call };
        let calls = capture.nodes().into_iter().map(|node| self.call(node, call.clone()));
        join_all(Vec::from_iter(calls)).await;
    }
}

/// The leaders of all partitions, sorted by group. Unless the capture may be partial, nothing is paused
/// until each has an intact one.
pub(super) fn leaders(
    catalog: &Catalog,
    overview: &Overview,
    may_be_partial: bool,
) -> Result<Vec<CapturedPartition>, TableError> {
    let (statuses, mut leaders) = (overview.group_statuses(), Vec::new());
    for table in &catalog.tables {
        for (index, partition) in table.all_partitions().enumerate() {
            let group = partition.group;
            let has_started = table.is_founded || (may_be_partial && index < table.started_count());
            let led = statuses.get(&group).filter(|one| has_started && overview.can_serve(one));
            if led.is_none() && may_be_partial {
                continue;
            }
            let status = led.ok_or_else(|| {
                let name = &table.name;
                TableError::Unavailable(format!("partition {index} of table {name} has no leader"))
            })?;
            if !status.report.remembers && !may_be_partial {
                let why =
                    format!("partition {index} of table {} is quarantined or moving", table.name);
                return Err(TableError::Unavailable(why));
            }
            let (node, position, bytes) =
                (status.node, status.report.applied, status.summary().bytes);
            leaders.push(CapturedPartition { group, node, position, bytes });
        }
    }
    synod_base::sort::by_key(&mut leaders, |leader| leader.group);
    Ok(leaders)
}

fn failure(group: GroupId, result: Result<Outcome, CallError>) -> TableError {
    match result {
        Err(error @ CallError::OutdatedNode(_)) => TableError::Invalid(error.to_string()),
        Ok(Outcome::CapturedDamaged(_)) => failure(group, Err(CallError::UnreadableFile)),
        Err(error) => TableError::Unavailable(format!("group {group}: {error}")),
        Ok(_) => TableError::Unavailable(format!("group {group} changed while it was paused")),
    }
}

/// The number of `Space::Data`, the last space of a partition.
const DATA_SPACE: &[u8] = &[6];

/// No attempt starts later. It covers several elections.
const CAPTURE_TIMEOUT: Duration = Duration::from_secs(15);
/// Long enough for an election, or for a quarantined leader to hand over.
const PARTIAL_AFTER: Duration = Duration::from_secs(6);
const READ_TIMEOUT: Duration = Duration::from_secs(5);
const READ_BACKOFF: Duration = Duration::from_millis(100);

wire!(struct Capture { id, catalog, protocols, partitions });
wire!(struct CapturedPartition { group, node, position, bytes });
