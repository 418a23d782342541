//! The catalog in the key-value store: one key per table, the ledger, the tables' kinds and protocols, and
//! the topics' configs. Every change compares and writes the ledger, which serializes the changes. They are
//! read through the node's copy (`catalog_copy.rs`).

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{ConsensusProtocol, GroupId, NodeId, Revision, Wire};
use synod_client::{Consistency, Kv};
use synod_request::groups::{
    Call, CallError, HostReport, LEDGER_KEY, Outcome, PROTOCOLS_KEY, PartitionKind, REPLACED_KEY,
    REUSED_KEY,
};
use synod_request::kv::{Change, KeyRange, KeyValue, RangeRequest, TxnOp, TxnOpResult, TxnRequest};
use synod_request::{Member, Request, Response};
use tokio::time::timeout;

use super::{Router, TopicConfig};
use crate::assignment::ManualAssignments;
use crate::catalog::{CATALOG_PREFIX, Catalog, MAX_PARTITIONS, check_table_name};
use crate::consensus::TableProtocols;
use crate::deletion::{DELETION_PREFIX, Deletion};
use crate::error::{TableError, ensure};
use crate::feed::{FEED_PREFIX, Feed};
use crate::index::{INDEX_PREFIX, TableIndexes, record_name};
use crate::kinds::TableKinds;
use crate::overview::Overview;
use crate::placement::Load;
use crate::table::{Settings, Table, UNKNOWN_KIND, released_kind};
use crate::team::{TEAM_PREFIX, Team};

/// The records of the catalog at one revision: all of them, or those of some tables.
#[derive(Clone, PartialEq, Default)]
pub(crate) struct Records {
    pub ledger_revision: Revision,
    pub catalog: Catalog,
    pub kinds: TableKinds,
    /// By table name.
    pub assignments: BTreeMap<String, ManualAssignments>,
    pub protocols: TableProtocols,
    /// By table name, for the topics that have any. The broker's other records start with a dot.
    pub configs: BTreeMap<String, TopicConfig>,
    /// In bytes, by the catalog name of a `QuotaTarget`.
    pub quotas: BTreeMap<String, u64>,
    pub feeds: BTreeMap<String, Feed>,
    /// By the table's ID, for the tables that have had any.
    pub indexes: BTreeMap<String, TableIndexes>,
    pub teams: BTreeMap<String, Team>,
    /// By the current name of a table that is deleted, or is being undeleted.
    pub deletions: BTreeMap<String, Deletion>,
    /// The IDs of the deleted topics whose name another topic has had since.
    pub reused: BTreeSet<GroupId>,
    /// The IDs of the deleted tables that `--replace` has promised to keep.
    pub replaced: BTreeSet<GroupId>,
    /// The tables that are left out.
    pub others: Load,
    /// Their partitions by owner, for the owners of the tables that are not left out.
    pub other_partitions: BTreeMap<String, usize>,
}

/// The records that an edit reads and may change.
#[derive(Clone, Copy)]
pub(crate) enum Scope<'a> {
    All,
    /// The tables that have these names or may get them, and what belongs to no table except configs.
    Tables(&'a [&'a str]),
}

impl Records {
    /// Takes the keys under the catalog's prefix, in order.
    pub fn decode(stored: Vec<KeyValue>) -> Result<Self, TableError> {
        let mut all = Records::default();
        for KeyValue { key, mod_revision, value, .. } in stored {
            all.apply(&key, mod_revision, Some(value))?;
        }
        all.spare_live_groups();
        Ok(all)
    }

    /// Takes a write to a key of the catalog, or without a value its deletion.
    pub fn apply(
        &mut self,
        key: &Bytes,
        revision: Revision,
        value: Option<Bytes>,
    ) -> Result<(), TableError> {
        let record = value.map(|value| KeyValue { key: key.clone(), value, ..KeyValue::default() });
        let (key, record) = (String::from_utf8_lossy(key), record.as_ref());
        if key == LEDGER_KEY {
            (self.ledger_revision, self.catalog.ledger) = (revision, decode_or_default(record)?);
        } else if key == PROTOCOLS_KEY {
            self.protocols = decode_or_default(record)?;
        } else if key == REUSED_KEY {
            self.reused = decode_or_default(record)?;
        } else if key == REPLACED_KEY {
            self.replaced = decode_or_default(record)?;
        } else if let Some(name) = key.strip_prefix(ASSIGNMENT_PREFIX) {
            set_entry(&mut self.assignments, name, record)?;
        } else if let Some(name) = key.strip_prefix(KIND_PREFIX) {
            set_entry(&mut self.kinds.0, name, record)?;
        } else if let Some(name) = key.strip_prefix(CONFIG_PREFIX) {
            set_entry(&mut self.configs, name, record)?;
        } else if let Some(name) = key.strip_prefix(QUOTA_PREFIX) {
            set_entry(&mut self.quotas, name, record)?;
        } else if let Some(name) = key.strip_prefix(FEED_PREFIX) {
            set_entry(&mut self.feeds, name, record)?;
        } else if let Some(id) = key.strip_prefix(INDEX_PREFIX) {
            set_entry(&mut self.indexes, id, record)?;
        } else if let Some(name) = key.strip_prefix(TEAM_PREFIX) {
            set_entry(&mut self.teams, name, record)?;
        } else if let Some(name) = key.strip_prefix(DELETION_PREFIX) {
            set_entry(&mut self.deletions, name, record)?;
        } else if let Some(name) = key.strip_prefix(CATALOG_PREFIX) {
            let tables = &mut self.catalog.tables;
            let start = tables.partition_point(|table| table.name.as_str() < name);
            let end = start + usize::from(tables.get(start).is_some_and(|old| old.name == name));
            // A stray key is an error for whoever asks for that table, not for all others.
            tables.splice(start..end, record.and_then(|record| decode_table(record).ok()));
        }
        Ok(())
    }

    /// Never retires a live group, even if the ledger was edited by hand.
    pub fn spare_live_groups(&mut self) {
        let Catalog { tables, ledger } = &mut self.catalog;
        if !ledger.retired.is_empty() {
            let retired = BTreeSet::from_iter(&ledger.retired);
            let groups = tables.iter().flat_map(Table::all_partitions).map(|one| one.group);
            let live = BTreeSet::from_iter(groups.filter(|group| retired.contains(group)));
            ledger.retired.retain(|group| !live.contains(group));
        }
    }

    /// Adds a table. Its kind must be the one that released nodes infer, if any.
    pub fn create(
        &mut self,
        name: &str,
        kind: PartitionKind,
        settings: Settings,
        protocol: ConsensusProtocol,
        members: &[Member],
    ) -> Result<Table, TableError> {
        let released = released_kind(name, settings.scheme);
        let is_valid = kind != UNKNOWN_KIND && [kind, UNKNOWN_KIND].contains(&released);
        ensure(is_valid, || format!("a table of kind {} cannot be named {name}", kind.0))?;
        self.check_name_released(name)?;
        self.catalog.create_beside(name, settings, members, &self.others)?;
        let table = self.catalog.table(name)?;
        self.kinds.0.insert(name.into(), (table.partitions[0].group, kind));
        self.protocols.set(table, protocol);
        Ok(table.clone())
    }

    /// Also removes from `new` the records of the tables that are gone.
    pub(super) fn change_to(&self, new: &mut Records) -> Change {
        new.reused = new.find_reused(self);
        new.replaced = new.find_replaced(self);
        let Records {
            catalog,
            kinds,
            protocols,
            configs,
            quotas,
            assignments,
            deletions,
            feeds,
            indexes,
            teams,
            reused,
            replaced,
            ..
        } = new;
        let mut change = Change::new().if_unchanged(LEDGER_KEY, self.ledger_revision);
        change = change.put(LEDGER_KEY, encode(&catalog.ledger));
        for gone in self.catalog.tables.iter().filter(|old| catalog.table(&old.name).is_err()) {
            change = change.delete(key_of(&gone.name));
            // It may only have been renamed.
            if catalog.tables.iter().all(|table| table.id() != gone.id()) {
                protocols.set(gone, ConsensusProtocol::Raft);
                indexes.remove(&record_name(gone));
            }
            deletions.remove(&gone.name);
            configs.remove(&gone.name);
            kinds.0.remove(&gone.name);
            assignments.remove(&gone.name);
        }
        change = write_difference(change, ASSIGNMENT_PREFIX, &self.assignments, assignments);
        change = write_difference(change, KIND_PREFIX, &self.kinds.0, &kinds.0);
        change = write_difference(change, CONFIG_PREFIX, &self.configs, configs);
        change = write_difference(change, QUOTA_PREFIX, &self.quotas, quotas);
        change = write_difference(change, FEED_PREFIX, &self.feeds, feeds);
        change = write_difference(change, INDEX_PREFIX, &self.indexes, indexes);
        change = write_difference(change, TEAM_PREFIX, &self.teams, teams);
        change = write_difference(change, DELETION_PREFIX, &self.deletions, deletions);
        change = self.change_cursors(&Vec::from_iter(feeds.values()), change);
        if *protocols != self.protocols {
            change = match protocols.is_empty() {
                true => change.delete(PROTOCOLS_KEY),
                false => change.put(PROTOCOLS_KEY, encode(&*protocols)),
            };
        }
        let sets = [(REUSED_KEY, &self.reused, reused), (REPLACED_KEY, &self.replaced, replaced)];
        for (key, _, ids) in sets.into_iter().filter(|(_, old, ids)| **old != **ids) {
            change =
                if ids.is_empty() { change.delete(key) } else { change.put(key, encode(&*ids)) };
        }
        let changed = catalog.tables.iter().filter(|new| self.catalog.table(&new.name) != Ok(new));
        for table in changed.take(TABLES_PER_EDIT) {
            change = change.put(key_of(&table.name), encode_table(table));
        }
        change
    }
}

fn decode_or_default<T: Wire + Default>(record: Option<&KeyValue>) -> Result<T, TableError> {
    record.map_or_else(|| Ok(T::default()), decode)
}

fn set_entry<T: Wire>(
    map: &mut BTreeMap<String, T>,
    name: &str,
    record: Option<&KeyValue>,
) -> Result<(), TableError> {
    match record {
        Some(record) => map.insert(name.into(), decode(record)?),
        None => map.remove(name),
    };
    Ok(())
}

fn write_difference<T: Wire + PartialEq>(
    change: Change,
    prefix: &str,
    old: &BTreeMap<String, T>,
    new: &BTreeMap<String, T>,
) -> Change {
    let gone = old.keys().filter(|name| !new.contains_key(*name));
    let change = gone.fold(change, |change, name| change.delete(format!("{prefix}{name}")));
    let changed = new.iter().filter(|(name, value)| old.get(*name) != Some(*value));
    changed.fold(change, |all, (name, value)| all.put(format!("{prefix}{name}"), encode(value)))
}

#[doc(hidden)]
impl Router {
    /// The table as it is now, with the revision of its record.
    pub(super) async fn read_table(&self, name: &str) -> Result<(Revision, Table), TableError> {
        check_table_name(name)?;
        let found =
            self.kv.get(key_of(name)).await.map_err(|e| TableError::from(e).into_retryable())?;
        let Some(record) = found.1 else {
            self.cache_mut().tables.remove(name);
            return Err(TableError::NoSuchTable(name.into()));
        };
        Ok((record.mod_revision, decode_table(&record)?))
    }

    /// A table, its kind and its desired protocol, at one revision.
    pub(super) async fn read_definition(
        &self,
        name: &str,
    ) -> Result<(Table, PartitionKind, ConsensusProtocol), TableError> {
        check_table_name(name)?;
        let read = |key: String| {
            TxnOp::Range(RangeRequest { range: KeyRange::one(key), ..RangeRequest::default() })
        };
        let success = vec![
            read(key_of(name)),
            read(format!("{KIND_PREFIX}{name}")),
            read(PROTOCOLS_KEY.into()),
        ];
        let found = self.kv.txn(TxnRequest { success, ..TxnRequest::default() }).await;
        let responses = found.map_err(|e| TableError::from(e).into_retryable())?.1.responses;
        let stored = responses.into_iter().flat_map(|response| match response {
            TxnOpResult::Range(found) => found.kvs,
            _ => Vec::new(),
        });
        let stored = Vec::from_iter(stored);
        // Otherwise an unreadable record would look like a missing table.
        stored.iter().find(|record| record.key == key_of(name)).map(decode_table).transpose()?;
        let Records { catalog, kinds, protocols, .. } = Records::decode(stored)?;
        let table = catalog.table(name)?;
        Ok((table.clone(), kinds.of(table), protocols.of(table)))
    }

    /// The desired consensus protocols of all tables.
    pub async fn table_protocols(&self) -> Result<TableProtocols, TableError> {
        let found = self.kv.get(PROTOCOLS_KEY).await;
        let record = found.map_err(|e| TableError::from(e).into_retryable())?.1;
        decode_or_default(record.as_ref())
    }

    /// Brings the copy of a table up to date.
    pub(super) async fn refresh(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let (revision, table) = self.read_table(name).await?;
        Ok(self.cache_table(name, revision, table))
    }

    /// Returns the cached copy, which may be ahead of the catalog (`follow_handover`).
    pub(super) fn cache_table(&self, name: &str, revision: Revision, table: Table) -> Arc<Table> {
        let fresh = (revision, Arc::new(table));
        let mut cache = self.cache_mut();
        if cache.tables.len() + cache.leaders.len() > 3 * MAX_PARTITIONS {
            // Most entries belong to removed tables.
            *cache = super::RouteCache::default();
        }
        let copy = cache.tables.entry(name.into()).or_insert(fresh.clone());
        if copy.0 < revision {
            *copy = fresh;
        }
        copy.1.clone()
    }

    /// Copies all records, linearizably. A request that concerns few tables uses `read_tables`.
    pub(super) async fn read_catalog(&self) -> Result<Records, TableError> {
        self.read_records(Scope::All, Consistency::Linearizable).await
    }

    /// The records of [`Scope::Tables`], read linearizably.
    pub(super) async fn read_tables(&self, names: &[&str]) -> Result<Records, TableError> {
        self.read_records(Scope::Tables(names), Consistency::Linearizable).await
    }

    /// The same for the tables that have these groups.
    pub(super) async fn read_tables_of(&self, groups: &[GroupId]) -> Result<Records, TableError> {
        let copy = self.catalog_copy(Consistency::Linearizable).await?;
        let tables = copy.records.catalog.tables.iter();
        let found =
            tables.filter(|table| table.all_partitions().any(|one| groups.contains(&one.group)));
        Ok(copy.select(&Vec::from_iter(found.map(|table| table.name.as_str()))))
    }

    pub(super) async fn read_records(
        &self,
        scope: Scope<'_>,
        consistency: Consistency,
    ) -> Result<Records, TableError> {
        let copy = self.catalog_copy(consistency).await?;
        Ok(match scope {
            Scope::All => copy.records.clone(),
            Scope::Tables(names) => copy.select(names),
        })
    }

    /// Updates the catalog and returns the result. Only rebalancing can change more tables than fit in one
    /// transaction; the remaining ones are then not written.
    pub(crate) async fn edit(
        &self,
        work: impl Fn(&mut Catalog, &[Member]) -> Result<(), TableError>,
    ) -> Result<Catalog, TableError> {
        let edited = self.edit_records(|new, members| {
            work(&mut new.catalog, members).map(|()| new.catalog.clone())
        });
        edited.await
    }

    /// Like `edit`, for all records. Returns the result of the attempt that took effect.
    pub(super) async fn edit_records<T>(
        &self,
        work: impl Fn(&mut Records, &[Member]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        self.edit_scope(Scope::All, Consistency::Linearizable, work).await
    }

    /// Like `edit_records`, for the records of [`Scope::Tables`].
    pub(super) async fn edit_tables<T>(
        &self,
        names: &[&str],
        work: impl Fn(&mut Records, &[Member]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        self.edit_scope(Scope::Tables(names), Consistency::Linearizable, work).await
    }

    /// Like `edit_tables`, after the caller has read or changed the catalog. The first attempt saves a
    /// linearizable read, which under load waits for the followers' syncs.
    pub(super) async fn edit_known_tables<T>(
        &self,
        names: &[&str],
        work: impl Fn(&mut Records, &[Member]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        self.edit_scope(Scope::Tables(names), Consistency::Serializable, work).await
    }

    /// The first read has this consistency. It must justify an error, or a result without a change.
    pub(super) async fn edit_scope<T>(
        &self,
        scope: Scope<'_>,
        mut consistency: Consistency,
        work: impl Fn(&mut Records, &[Member]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        for _ in 0..MAX_TRIES {
            let old = self.read_records(scope, consistency).await?;
            consistency = Consistency::Linearizable;
            let mut new = old.clone();
            let result = work(&mut new, &self.roster().await?.members)?;
            new.check_removals(&old)?;
            new.check_teams(&old)?;
            // A full disk takes catalog updates, but no new partitions.
            if new.catalog.tables.len() > old.catalog.tables.len() && self.is_disk_full().await {
                return Err(TableError::NoRoom);
            }
            if new == old || self.kv.txn(old.change_to(&mut new).into_txn()).await?.1.succeeded {
                return Ok(result);
            }
        }
        Err(TableError::Unavailable("too many concurrent updates to the table catalog".into()))
    }

    async fn is_disk_full(&self) -> bool {
        let status = self.kv.node().begin(Request::Status).await;
        matches!(status, Ok((_, Response::Status(status))) if status.disk_full)
    }

    pub(crate) async fn collect_overview(&self) -> Result<(Overview, TableProtocols), TableError> {
        let Records { catalog, protocols, .. } = self.read_catalog().await?;
        let roster = self.roster().await?;
        let surveys = match roster.has_groups || !catalog.tables.is_empty() {
            true => self.survey_cluster(&roster.members).await?,
            false => Vec::new(),
        };
        Ok((Overview { catalog, members: roster.members, surveys }, protocols))
    }

    /// Fails if not even this node responds, because the result would say that all members are down.
    pub(super) async fn survey_cluster(
        &self,
        members: &[Member],
    ) -> Result<Vec<(NodeId, HostReport)>, TableError> {
        require_own_report(self.surveys(members).await)
    }

    pub(super) async fn surveys(&self, members: &[Member]) -> Vec<(NodeId, HostReport)> {
        let survey = |node| async move {
            let asked = timeout(SURVEY_TIMEOUT, self.call(node, Call::HostReport)).await;
            match asked.unwrap_or(Err(CallError::Unknown)) {
                Ok(Outcome::HostReport(survey)) => Some((node, survey)),
                _ => None,
            }
        };
        let asked: Vec<_> = members.iter().map(|member| survey(member.id)).collect();
        join_all(asked).await.into_iter().flatten().collect()
    }
}

pub(super) fn require_own_report<T>(surveys: Vec<T>) -> Result<Vec<T>, TableError> {
    let why = "this node is out of disk space or overloaded; ask another node";
    if surveys.is_empty() { Err(TableError::Unavailable(why.into())) } else { Ok(surveys) }
}

pub(crate) fn key_of(name: &str) -> String {
    format!("{CATALOG_PREFIX}{name}")
}

pub(crate) fn encode(record: &impl Wire) -> Bytes {
    [&[FORMAT][..], &record.to_bytes()].concat().into()
}

pub(crate) fn encode_table(table: &Table) -> Bytes {
    let format = match table.is_internal() {
        true if table.is_deleted() => DELETED_FORMAT,
        true => TOPIC_FORMAT,
        false => FORMAT,
    };
    [&[format][..], &table.to_bytes()].concat().into()
}

fn decode<T: Wire>(record: &KeyValue) -> Result<T, TableError> {
    let body = matches!(record.value[..], [FORMAT | TOPIC_FORMAT | DELETED_FORMAT, ..])
        .then(|| record.value.slice(1..));
    body.and_then(|body| T::from_bytes(body).ok()).ok_or_else(|| unreadable_record(record))
}

pub(super) fn decode_table(record: &KeyValue) -> Result<Table, TableError> {
    let table: Table = decode(record)?;
    let is_whole = table.partitions.first().is_some_and(|first| first.from.stored().is_empty())
        && table.settings.replicas > 0
        && record.key == key_of(&table.name);
    if is_whole { Ok(table) } else { Err(unreadable_record(record)) }
}

fn unreadable_record(record: &KeyValue) -> TableError {
    let key = String::from_utf8_lossy(&record.key);
    TableError::Invalid(format!("key {key:?} does not contain a record that this version can read"))
}

/// Followed by the name of a topic's table. Older versions skip these keys.
pub(super) const ASSIGNMENT_PREFIX: &str = "synod/tables/.assignment/";

/// Followed by the name of a table. Older versions skip these keys.
pub(crate) const KIND_PREFIX: &str = synod_request::groups::KIND_PREFIX;

/// Followed by the name of a topic's table.
pub(crate) const CONFIG_PREFIX: &str = "synod/tables/.config/";

/// Followed by the catalog name of a `QuotaTarget`. Older versions skip these keys.
pub(super) const QUOTA_PREFIX: &str = "synod/tables/.quota/";

/// The first byte of a record.
const FORMAT: u8 = 1;
/// That of a table which belongs to topics. Released versions skip it, instead of taking it for rows.
const TOPIC_FORMAT: u8 = 2;
/// That of a deleted table. Backups have its record without its data, so older releases must skip it.
const DELETED_FORMAT: u8 = 3;

const MAX_TRIES: u32 = 50;
pub(super) const TABLES_PER_EDIT: usize = 32;
pub(crate) const SURVEY_TIMEOUT: Duration = Duration::from_secs(2);

#[cfg(test)]
mod tests {
    use super::*;

    const NEW_KIND: PartitionKind = PartitionKind(7);

    #[derive(Default)]
    struct Store(BTreeMap<Bytes, Bytes>);

    impl Store {
        fn read(&self) -> Records {
            let record = |(key, value)| KeyValue { key, value, ..KeyValue::default() };
            Records::decode(self.0.clone().into_iter().map(record).collect()).unwrap()
        }

        fn edit(&mut self, work: impl FnOnce(&mut Records)) {
            let mut new = self.read();
            work(&mut new);
            for op in self.read().change_to(&mut new).into_txn().success {
                match op {
                    TxnOp::Put(put) => self.0.insert(put.key, put.value),
                    TxnOp::DeleteRange(delete) => self.0.remove(&delete.range.key),
                    other => panic!("{other:?}"),
                };
            }
        }

        fn kind_of(&self, name: &str) -> PartitionKind {
            let records = self.read();
            records.kinds.of(records.catalog.table(name).unwrap())
        }
    }

    fn members() -> [Member; 1] {
        [Member { id: NodeId(1), name: "n1".into(), ..Member::default() }]
    }

    fn create(records: &mut Records, name: &str, kind: PartitionKind) -> bool {
        records.create(name, kind, Settings::default(), ConsensusProtocol::Raft, &members()).is_ok()
    }

    #[test]
    fn a_kind_that_no_name_implies_is_stored_and_removed_with_its_table() {
        let mut store = Store::default();
        store.edit(|records| assert!(create(records, "vectors:a", NEW_KIND)));
        store.edit(|records| records.catalog.set_replicas("vectors:a", 1, &members()).unwrap());
        assert_eq!(store.kind_of("vectors:a"), NEW_KIND);
        store.edit(|records| records.catalog.remove("vectors:a").unwrap());
        assert_eq!(Vec::from_iter(store.0.into_keys()), [LEDGER_KEY]);
    }

    #[test]
    fn the_records_after_a_change_equal_the_stored_ones() {
        let mut store = Store::default();
        store.edit(|records| {
            for name in ["kept", "removed"] {
                assert!(create(records, name, PartitionKind::ROWS));
                records.quotas.insert(name.into(), 1);
            }
        });
        let delete = |records: &mut Records| {
            records.delete("kept", 1).unwrap();
            records.catalog.remove("removed").unwrap();
        };
        let mut new = store.read();
        delete(&mut new);
        drop(store.read().change_to(&mut new));
        store.edit(delete);
        assert!(new == store.read());
    }

    #[test]
    fn released_names_have_their_kinds_without_a_record_and_can_get_no_other() {
        let mut store = Store::default();
        for (name, kind) in [
            ("t", 1),
            ("topic:t", 3),
            ("topics:coordinator", 4),
            ("files:index", 5),
            ("files:chunks", 6),
        ] {
            assert!(!create(&mut store.read(), name, NEW_KIND), "{name}");
            store.edit(|old| old.catalog.create(name, Settings::default(), &members()).unwrap());
            assert_eq!(store.kind_of(name), PartitionKind(kind));
        }
    }

    #[test]
    fn the_kind_of_a_table_that_a_released_node_has_replaced_does_not_count() {
        let mut store = Store::default();
        store.edit(|records| assert!(create(records, "redis", PartitionKind::ROWS)));
        store.0.remove(key_of("redis").as_bytes());
        let slots = crate::Scheme::Slots(1).into();
        store.edit(|old| old.catalog.create("redis", slots, &members()).unwrap());
        assert_eq!(store.read().kinds.0["redis"].1, PartitionKind::ROWS);
        assert_eq!(store.kind_of("redis"), PartitionKind::REDIS);
    }
}
