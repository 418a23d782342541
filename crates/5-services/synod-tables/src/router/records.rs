//! The catalog in the key-value store: one key per table, the ledger, the tables' kinds and protocols, and
//! the topics' configs. Every change compares and writes the ledger, which serializes the changes.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{ConsensusProtocol, GroupId, NodeId, Revision, Wire};
use synod_client::{Consistency, Kv};
use synod_request::groups::{Call, CallError, HostReport, LEDGER_KEY, Outcome, PartitionKind};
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
use crate::kinds::TableKinds;
use crate::overview::Overview;
use crate::table::{Settings, Table, UNKNOWN_KIND, released_kind};

/// All records of the catalog at one revision.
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
    /// By the current name of a table that is deleted, or is being undeleted.
    pub deletions: BTreeMap<String, Deletion>,
    /// The IDs of the deleted topics whose name another topic has had since.
    pub reused: BTreeSet<GroupId>,
    /// The IDs of the deleted tables that `--replace` has promised to keep.
    pub replaced: BTreeSet<GroupId>,
}

impl Records {
    /// Takes the keys under the catalog's prefix, in order.
    pub fn decode(stored: Vec<KeyValue>) -> Result<Self, TableError> {
        let mut all = Records::default();
        for record in stored {
            let key = String::from_utf8_lossy(&record.key);
            if key == LEDGER_KEY {
                (all.ledger_revision, all.catalog.ledger) = (record.mod_revision, decode(&record)?);
            } else if key == PROTOCOLS_KEY {
                all.protocols = decode(&record)?;
            } else if key == REUSED_KEY {
                all.reused = decode(&record)?;
            } else if key == REPLACED_KEY {
                all.replaced = decode(&record)?;
            } else if let Some(name) = key.strip_prefix(ASSIGNMENT_PREFIX) {
                all.assignments.insert(name.into(), decode(&record)?);
            } else if let Some(name) = key.strip_prefix(KIND_PREFIX) {
                all.kinds.0.insert(name.into(), decode(&record)?);
            } else if let Some(name) = key.strip_prefix(CONFIG_PREFIX) {
                all.configs.insert(name.into(), decode(&record)?);
            } else if let Some(name) = key.strip_prefix(QUOTA_PREFIX) {
                all.quotas.insert(name.into(), decode(&record)?);
            } else if let Some(name) = key.strip_prefix(FEED_PREFIX) {
                all.feeds.insert(name.into(), decode(&record)?);
            } else if let Some(name) = key.strip_prefix(DELETION_PREFIX) {
                all.deletions.insert(name.into(), decode(&record)?);
            } else {
                // A stray key is an error for whoever asks for that table, not for all others.
                all.catalog.tables.extend(decode_table(&record));
            }
        }
        if !all.catalog.ledger.retired.is_empty() {
            // Never retire a live group, even if the ledger was edited by hand.
            let live = BTreeSet::from_iter(all.catalog.claims().iter().map(|claim| claim.group));
            all.catalog.ledger.retired.retain(|group| !live.contains(group));
        }
        Ok(all)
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
        self.catalog.create(name, settings, members)?;
        let table = self.catalog.table(name)?;
        self.kinds.0.insert(name.into(), (table.partitions[0].group, kind));
        self.protocols.set(table, protocol);
        Ok(table.clone())
    }

    /// Also removes from `new` the records of the tables that are gone.
    fn change_to(&self, new: &mut Records) -> Change {
        new.reused = new.find_reused(self);
        new.replaced = new.find_replaced();
        let Records {
            catalog,
            kinds,
            protocols,
            configs,
            quotas,
            assignments,
            deletions,
            feeds,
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
            }
            deletions.remove(&gone.name);
            quotas.remove(&gone.name);
            configs.remove(&gone.name);
            kinds.0.remove(&gone.name);
            assignments.remove(&gone.name);
        }
        change = write_difference(change, ASSIGNMENT_PREFIX, &self.assignments, assignments);
        change = write_difference(change, KIND_PREFIX, &self.kinds.0, &kinds.0);
        change = write_difference(change, CONFIG_PREFIX, &self.configs, configs);
        change = write_difference(change, QUOTA_PREFIX, &self.quotas, quotas);
        change = write_difference(change, FEED_PREFIX, &self.feeds, feeds);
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
            self.cache().tables.remove(name);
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
        record.as_ref().map_or_else(|| Ok(TableProtocols::default()), decode)
    }

    /// Brings the copy of a table up to date.
    pub(super) async fn refresh(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let (revision, table) = self.read_table(name).await?;
        Ok(self.cache_table(name, revision, table))
    }

    /// Returns the cached copy, which may be ahead of the catalog (`follow_handover`).
    pub(super) fn cache_table(&self, name: &str, revision: Revision, table: Table) -> Arc<Table> {
        let fresh = (revision, Arc::new(table));
        let mut cache = self.cache();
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

    pub(super) async fn read_catalog(&self) -> Result<Records, TableError> {
        self.read_records(Consistency::Linearizable).await
    }

    pub(super) async fn read_records(
        &self,
        consistency: Consistency,
    ) -> Result<Records, TableError> {
        let all =
            RangeRequest { range: KeyRange::prefix(CATALOG_PREFIX), ..RangeRequest::default() };
        let found = self.kv.range(all, consistency).await;
        Records::decode(found.map_err(|error| TableError::from(error).into_retryable())?.1.kvs)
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
        self.edit_known_records(&mut None, work).await
    }

    /// The first attempt uses `known`. That saves a linearizable read, which under load waits for the
    /// followers' syncs. They must be recent enough to justify an error, or a result without a change.
    pub(super) async fn edit_records_from<T>(
        &self,
        mut known: Option<Records>,
        work: impl Fn(&mut Records, &[Member]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        self.edit_known_records(&mut known, work).await
    }

    /// Like `edit_records_from`, but leaves the new records in `known`, or `None` after an error. A further
    /// edit may start from them if this one has changed at most [`TABLES_PER_EDIT`] tables.
    pub(super) async fn edit_known_records<T>(
        &self,
        known: &mut Option<Records>,
        work: impl Fn(&mut Records, &[Member]) -> Result<T, TableError>,
    ) -> Result<T, TableError> {
        for _ in 0..MAX_TRIES {
            let old = match known.take() {
                Some(known) => known,
                None => self.read_catalog().await?,
            };
            let mut new = old.clone();
            let result = work(&mut new, &self.roster().await?.members)?;
            new.check_removals(&old)?;
            // A full disk takes catalog updates, but no new partitions.
            if new.catalog.tables.len() > old.catalog.tables.len() && self.is_disk_full().await {
                return Err(TableError::NoRoom);
            }
            if new != old {
                let (header, stored) = self.kv.txn(old.change_to(&mut new).into_txn()).await?;
                if !stored.succeeded {
                    continue;
                }
                new.ledger_revision = header.revision;
            }
            *known = Some(new);
            return Ok(result);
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
        let surveys = self.surveys(members).await;
        let why = "this node is out of disk space or overloaded; ask another node";
        if surveys.is_empty() { Err(TableError::Unavailable(why.into())) } else { Ok(surveys) }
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

fn decode_table(record: &KeyValue) -> Result<Table, TableError> {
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

/// Exists only while a table uses another protocol than Raft.
const PROTOCOLS_KEY: &str = "synod/tables/.consensus";

/// Exists only while a deleted topic's name has been reused. Older versions skip it.
const REUSED_KEY: &str = "synod/tables/.reused";

/// Exists only while a replaced table is kept. Older versions skip it.
pub(crate) const REPLACED_KEY: &str = "synod/tables/.replaced";

/// Followed by the name of a topic's table. Older versions skip these keys.
const ASSIGNMENT_PREFIX: &str = "synod/tables/.assignment/";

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
