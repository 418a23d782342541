//! Topics in the catalog, and calls to their partitions. Names here are those of the topics' tables.

use std::collections::BTreeMap;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::{join_all, try_join_all};
use synod_base::{ClusterId, ConsensusProtocol, GroupId, LogIndex, NodeId, Revision, Wire};
use synod_client::{Consistency, Kv};
use synod_request::groups::{
    Call, CallError, LEDGER_KEY, LeaderCall, Outcome, PartitionKind, VoterProgress,
};
use synod_request::kv::{KeyRange, RangeRequest};
use synod_request::{Member, Request};
use tokio::time::{Instant, sleep};

use super::records::{Records, SURVEY_TIMEOUT, TABLES_PER_EDIT};
use super::retry::call_result;
use super::{Router, StoredConfigs};
use crate::assignment::TopicLayout;
use crate::catalog::Catalog;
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
        let (header, ledger) = self.kv.get(LEDGER_KEY).await?;
        if known == Some(ledger.map_or(Revision(0), |ledger| ledger.mod_revision)) {
            return Ok(None);
        }
        let records = self.read_catalog().await?;
        let layout = TopicLayout::new(&records);
        let Records { ledger_revision, catalog, mut configs, .. } = records;
        let tables = catalog.tables.into_iter().filter(Table::belongs_to_topics).map(|table| {
            let config = configs.remove(&table.name).unwrap_or_default();
            (table, config)
        });
        let (cluster, tables) = (header.cluster, tables.collect());
        Ok(Some((TopicCatalog { cluster, revision: ledger_revision, tables }, configs, layout)))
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
        let range = KeyRange::one(LEDGER_KEY);
        let request = RangeRequest { range, keys_only: true, ..RangeRequest::default() };
        let (_, found) = self.kv.range(request, Consistency::Serializable).await.ok()?;
        Some(found.kvs.first().map_or(Revision(0), |ledger| ledger.mod_revision))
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
        let known = self.read_catalog().await?;
        if !known.catalog.tables.iter().any(Table::is_internal) {
            self.meet_hosts(&view.members).await;
        }
        let missing = topics.iter().filter(|(_, new)| known.catalog.table(&new.table).is_err());
        let count = missing.map(|(_, new)| new.partitions as usize).sum();
        let known = self.make_room(known, count).await?;
        let edited = self.edit_records_from(Some(known), |records, members| {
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
                self.update_catalog(|all| {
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
        let known = self.read_catalog().await?;
        let added = count.saturating_sub(known.catalog.table(table)?.partitions.len());
        self.make_room(known, added).await?;
        self.edit(|catalog, members| catalog.grow(table, count, members)).await?;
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
        let edited = self.edit_records(|Records { catalog, configs, .. }, _| {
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
        let at_most_once = !matches!(call, LeaderCall::Read(_));
        match Box::pin(self.retry_context(table).call_leader(group, call, at_most_once)).await? {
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

    /// Sends a command to one node before it returns, so commands keep their order. It never retries.
    pub fn begin_write(
        &self,
        node: NodeId,
        group: GroupId,
        command: Bytes,
    ) -> impl Future<Output = Result<Bytes, CallError>> + use<> {
        let call = Call::Leader { group, call: LeaderCall::Write(command) };
        let reply = self.kv.node().begin(Request::Groups { node, call });
        async move {
            match call_result(reply.await)? {
                Outcome::Answer(answer) => Ok(answer),
                _ => Err(CallError::Unknown),
            }
        }
    }
}

/// They share the time limit for marking their partitions.
const TOPICS_PER_DELETION: usize = 128;
