//! Topics in the catalog, and calls to their partitions. Names here are those of the topics' tables.

use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use synod_base::{ClusterId, ConsensusProtocol, GroupId, LogIndex, NodeId, Revision, Wire};
use synod_client::Consistency;
use synod_request::Member;
use synod_request::groups::{
    Call, CallError, CatalogChanges, LeaderCall, Outcome, PartitionKind, VoterProgress,
};
use tokio::time::{Instant, sleep};

use super::records::{ASSIGNMENT_PREFIX, CONFIG_PREFIX, Records, SURVEY_TIMEOUT, TABLES_PER_EDIT};
use super::{Router, StoredConfigs};
use crate::assignment::TopicLayout;
use crate::catalog::{CATALOG_PREFIX, Catalog};
use crate::error::TableError;
use crate::overview::Overview;
use crate::table::{Scheme, Settings, Table, released_kind};

/// The configs that are set on a topic. The broker interprets them.
pub type TopicConfig = BTreeMap<String, String>;

/// The tables that belong to topics.
#[derive(Debug)]
pub struct TopicCatalog {
    pub cluster: ClusterId,
    /// Of the catalog's last change.
    pub revision: Revision,
    pub tables: Vec<(Table, TopicConfig)>,
}

/// What a reader of the topics needs to bring its copy up to date.
#[derive(Debug)]
#[non_exhaustive]
pub struct TopicChanges {
    /// The names of the tables that may have changed or are gone. `None` stands for all, and for `configs`.
    pub names: Option<BTreeSet<String>>,
    /// It has only the tables with those names.
    pub catalog: TopicCatalog,
    /// Those that belong to no table.
    pub configs: StoredConfigs,
    pub layout: TopicLayout,
}

/// A topic to create, the coordinator, or a table of files.
#[derive(Clone, Debug)]
pub struct NewTopic {
    pub table: String,
    pub partitions: u32,
    pub replicas: u32,
    pub config: TopicConfig,
}

impl Records {
    pub(super) fn create_topic(
        &mut self,
        new: &NewTopic,
        kind: PartitionKind,
        protocol: ConsensusProtocol,
        members: &[Member],
    ) -> Result<Table, TableError> {
        let settings = Settings { replicas: new.replicas, ..Scheme::Modulo(new.partitions).into() };
        let table = self.create(&new.table, kind, settings, protocol, members)?;
        if !new.config.is_empty() {
            self.configs.insert(new.table.clone(), new.config.clone());
        }
        Ok(table)
    }
}

#[doc(hidden)]
impl Router {
    /// Reads the catalog, linearizably. `None` if it still has the revision `known`.
    pub async fn read_topics(
        &self,
        known: Option<Revision>,
    ) -> Result<Option<TopicCatalog>, TableError> {
        Ok(self.read_topics_and_configs(known).await?.map(|(catalog, ..)| catalog))
    }

    /// As `read_topics`, with the configs that belong to no table, and the layout.
    pub async fn read_topics_and_configs(
        &self,
        known: Option<Revision>,
    ) -> Result<Option<(TopicCatalog, StoredConfigs, TopicLayout)>, TableError> {
        let all = self.read_topics_after(known, None).await?;
        Ok(all.map(|all| (all.catalog, all.configs, all.layout)))
    }

    /// As `read_topics_and_configs`, but it leaves out what has not changed since `known`, if it can.
    pub async fn read_topic_changes(
        &self,
        known: Option<Revision>,
    ) -> Result<Option<TopicChanges>, TableError> {
        self.read_topics_after(known, known).await
    }

    /// The result has all topics unless there is a revision `since`.
    async fn read_topics_after(
        &self,
        known: Option<Revision>,
        since: Option<Revision>,
    ) -> Result<Option<TopicChanges>, TableError> {
        let (header, revision) = self.ledger_revision(Consistency::Linearizable).await?;
        if known == Some(revision) {
            return Ok(None);
        }
        let copy = self.catalog_copy_at(revision).await?;
        // The copy stays as it is meanwhile, so these include all changes that it has.
        let names = match since {
            Some(since) => self.catalog_changes(since).await?.as_ref().and_then(changed_tables),
            None => None,
        };
        let Records { ledger_revision, catalog, configs, .. } = &copy.records;
        let tables = match &names {
            Some(names) => Vec::from_iter(names.iter().filter_map(|name| catalog.table(name).ok())),
            None => Vec::from_iter(&catalog.tables),
        };
        let tables = tables
            .into_iter()
            .filter(|table| table.belongs_to_topics())
            .map(|table| (table.clone(), configs.get(&table.name).cloned().unwrap_or_default()));
        let (cluster, tables) = (header.cluster, tables.collect());
        let unowned = configs.range(String::from(".")..String::from("/"));
        Ok(Some(TopicChanges {
            names,
            catalog: TopicCatalog { cluster, revision: *ledger_revision, tables },
            configs: unowned.map(|(name, config)| (name.clone(), config.clone())).collect(),
            layout: TopicLayout::new(&copy.records),
        }))
    }

    /// Whether any node has partitions. It does not access the store.
    pub async fn has_partitions(&self) -> bool {
        match self.kv.node().summary() {
            Some(summary) => summary.has_groups,
            None => self.roster().await.is_ok_and(|view| view.has_groups),
        }
    }

    /// It does not access the store.
    pub async fn member_count(&self) -> usize {
        match self.kv.node().summary() {
            Some(summary) => summary.member_count,
            None => self.roster().await.map_or(0, |view| view.members.len()),
        }
    }

    /// The revision of this node's copy of the catalog. It involves no other node.
    pub async fn local_catalog_revision(&self) -> Option<Revision> {
        Some(self.ledger_revision(Consistency::Serializable).await.ok()?.1)
    }

    /// The groups that a node believes it leads, ascending.
    pub async fn groups_led_by(&self, node: NodeId) -> Vec<GroupId> {
        let Ok(Outcome::HostReport(host)) = self.call(node, Call::HostReport).await else {
            return Vec::new();
        };
        host.replicas.iter().filter(|one| one.leads).map(|one| one.group).collect()
    }

    /// The members and their replicas, without the catalog. It needs no leader.
    pub async fn survey_members(&self) -> Result<Overview, TableError> {
        let view = self.roster().await?;
        let surveys =
            if view.has_groups { self.survey_cluster(&view.members).await? } else { Vec::new() };
        Ok(Overview { members: view.members, surveys, ..Overview::default() })
    }

    /// Returns a result for each, normally when their partitions serve.
    pub async fn create_topics(&self, topics: &[NewTopic]) -> Vec<Result<(), TableError>> {
        let with_kind = |new: &NewTopic| (released_kind(&new.table, Scheme::Hash(1)), new.clone());
        self.create_internal(&Vec::from_iter(topics.iter().map(with_kind))).await
    }

    /// As `create_topics`, for the tables of any service, which states their kinds.
    pub async fn create_internal(
        &self,
        topics: &[(PartitionKind, NewTopic)],
    ) -> Vec<Result<(), TableError>> {
        let mut results = Vec::new();
        for some in topics.chunks(TABLES_PER_EDIT) {
            let created = self.create_in_one_edit(some).await;
            results.extend(created.unwrap_or_else(|error| vec![Err(error); some.len()]));
        }
        results
    }

    async fn create_in_one_edit(
        &self,
        topics: &[(PartitionKind, NewTopic)],
    ) -> Result<Vec<Result<(), TableError>>, TableError> {
        let view = self.roster().await?;
        let (is_first, count) = {
            let catalog = &self.catalog_copy(Consistency::Linearizable).await?.records.catalog;
            let missing = topics.iter().filter(|(_, new)| catalog.table(&new.table).is_err());
            // Any user may create topics and queues, so those do not take the place of others here.
            let is_shared = |kind| ![PartitionKind::TOPIC, PartitionKind::TASKS].contains(&kind);
            let shared = missing.filter(|(kind, _)| is_shared(*kind));
            let count = shared.map(|(_, new)| new.partitions as usize).sum();
            (!catalog.tables.iter().any(Table::is_internal), count)
        };
        if is_first {
            self.meet_hosts(&view.members).await;
        }
        self.make_room(count, &|_| true).await?;
        let names = Vec::from_iter(topics.iter().map(|(_, new)| new.table.as_str()));
        let edited = self.edit_known_tables(&names, |records, members| {
            let create = |&(kind, ref new): &(PartitionKind, NewTopic)| {
                Ok((records.create_topic(new, kind, view.protocol, members)?, kind))
            };
            Ok(Vec::from_iter(topics.iter().map(create)))
        });
        let results = edited.await?;
        let tables = Vec::from_iter(results.iter().flatten());
        let starts = Vec::from_iter(
            tables.iter().map(|(t, kind)| self.start_partitions(t, *kind, view.protocol)),
        );
        // If this fails, the reconciler completes it.
        if try_join_all(starts).await.is_ok() {
            drop(
                self.update_catalog(&names, |all| {
                    tables.iter().for_each(|(t, _)| all.mark_bootstrapped(t))
                })
                .await,
            );
        }
        Ok(results.into_iter().map(|result| result.map(drop)).collect())
    }

    /// Before the first table, hosts have not heard of each other. Waits for those that are up.
    pub(super) async fn meet_hosts(&self, members: &[Member]) {
        let deadline = Instant::now() + SURVEY_TIMEOUT;
        let meet = |node| async move {
            while self.call(node, Call::Protocols).await == Err(CallError::Unreachable)
                && Instant::now() < deadline
            {
                sleep(Duration::from_millis(50)).await;
            }
        };
        let started = members.iter().filter(|member| !member.name.is_empty());
        join_all(Vec::from_iter(started.map(|member| meet(member.id)))).await;
    }

    /// Raises the number of partitions to `count`.
    pub async fn grow_topic(&self, table: &str, count: usize) -> Result<(), TableError> {
        let grow = |Records { catalog, others, .. }: &mut Records, members: &[Member]| {
            catalog.grow(table, count, members, others)
        };
        self.edit_tables(&[table], grow).await?;
        // If this fails, the reconciler completes it.
        drop(self.finish(table).await);
        Ok(())
    }

    /// Deletes the topic whose first partition is `first`.
    pub async fn remove_topic(&self, table: &str, first: GroupId) -> Result<(), TableError> {
        self.remove_topics(&[(table, first)]).await.remove(0)
    }

    /// As `remove_topic`, with a result for each. They share the updates of the catalog.
    pub async fn remove_topics(&self, topics: &[(&str, GroupId)]) -> Vec<Result<(), TableError>> {
        let mut results = Vec::new();
        for some in topics.chunks(TOPICS_PER_DELETION) {
            let is_same = |catalog: &Catalog, index: usize| {
                let (table, first) = some[index];
                match catalog.table(table)?.id() == first {
                    true => Ok(()),
                    false => Err(TableError::NoSuchTable(table.into())),
                }
            };
            let names = Vec::from_iter(some.iter().map(|(table, _)| *table));
            results.extend(self.delete(&names, Instant::now(), &is_same).await);
        }
        results
    }

    /// Replaces a topic's config atomically with what `change` makes of it.
    pub async fn configure_topic<E>(
        &self,
        table: &str,
        change: impl Fn(TopicConfig) -> Result<TopicConfig, E>,
    ) -> Result<Result<(), E>, TableError> {
        let names = [table];
        let edited = self.edit_tables(&names, |Records { catalog, configs, .. }, _| {
            catalog.table(table)?;
            let new = change(configs.get(table).cloned().unwrap_or_default());
            Ok(new.map(|new| drop(configs.insert(table.into(), new))))
        });
        edited.await
    }

    /// Finds the partition's leader and calls it. Only a read is resent after an unknown outcome.
    pub async fn call_partition(
        &self,
        table: &str,
        group: GroupId,
        call: LeaderCall,
    ) -> Result<Bytes, TableError> {
        self.call_partition_with(table, group, call, false).await
    }

    /// Like `call_partition`. With `may_combine`, a write with a small result may share its call.
    pub(super) async fn call_partition_with(
        &self,
        table: &str,
        group: GroupId,
        call: LeaderCall,
        may_combine: bool,
    ) -> Result<Bytes, TableError> {
        let at_most_once = !matches!(call, LeaderCall::Read(_));
        let context = super::RetryContext { may_combine, ..self.retry_context(table) };
        match Box::pin(context.call_leader(group, call, at_most_once)).await? {
            Some(Outcome::Answer(answer)) => Ok(answer),
            Some(_) => Err(TableError::unexpected()),
            None => Err(TableError::NoSuchTable(table.into())),
        }
    }

    /// How far a group's replicas have come: see [`LeaderCall::Progress`]. It never retries.
    pub async fn replica_progress(
        &self,
        leader: NodeId,
        group: GroupId,
    ) -> Result<(LogIndex, Vec<VoterProgress>), CallError> {
        match self.call(leader, Call::Leader { group, call: LeaderCall::Progress }).await? {
            Outcome::Answer(answer) => Wire::from_bytes(answer).or(Err(CallError::Unknown)),
            _ => Err(CallError::Unknown),
        }
    }

    /// Queues a command for one node before it returns, so commands keep their order. It never retries.
    pub fn begin_write(
        &self,
        node: NodeId,
        group: GroupId,
        command: Bytes,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let reply = self.send_write(node, group, command);
        async move {
            match reply.await? {
                Outcome::Answer(answer) => Ok(answer),
                _ => Err(CallError::Unknown),
            }
        }
    }
}

/// The tables whose records were changed. `None` if a config has changed that belongs to no table.
fn changed_tables(changes: &CatalogChanges) -> Option<BTreeSet<String>> {
    let mut names = BTreeSet::new();
    for write in changes {
        let key = String::from_utf8_lossy(&write.key);
        if key.strip_prefix(CONFIG_PREFIX).is_some_and(|name| name.starts_with('.')) {
            return None;
        }
        let prefixes = [CONFIG_PREFIX, ASSIGNMENT_PREFIX, CATALOG_PREFIX];
        names.extend(prefixes.iter().find_map(|prefix| key.strip_prefix(prefix)).map(String::from));
    }
    Some(names)
}

/// They share the time limit for marking their partitions.
const TOPICS_PER_DELETION: usize = 128;
