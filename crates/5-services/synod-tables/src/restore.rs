//! The catalog of a cluster that is restored from a backup: the same tables and groups on other members.

use std::collections::BTreeMap;

use bytes::Bytes;
use synod_base::Wire;
use synod_request::Member;
use synod_request::groups::LEDGER_KEY;
use synod_request::key_feed::KeyCursor;
use synod_request::kv::KeyValue;
use synod_request::rows::{Command, Span};

use crate::catalog::{CATALOG_PREFIX, Catalog};
use crate::consensus::TableProtocols;
use crate::deletion::DELETION_PREFIX;
use crate::error::TableError;
use crate::feed::FEED_PREFIX;
use crate::index::INDEX_PREFIX;
use crate::placement::place;
use crate::router::records::{CONFIG_PREFIX, KIND_PREFIX, Records, encode, encode_table, key_of};
use crate::router::{StoredConfigs, TopicConfig};
use crate::table::{DELETED_PREFIX, Scheme, TRANSACTIONS_TABLE, Table, is_internal};

/// It depends only on the old catalog and the new members, so every member computes the same.
#[derive(Debug)]
pub struct RestoredCatalog {
    pub catalog: Catalog,
    pub protocols: TableProtocols,
}

impl RestoredCatalog {
    /// Places all partitions on these members. Zones and weights stay with the names of the nodes.
    #[must_use]
    pub fn new(mut catalog: Catalog, protocols: TableProtocols, members: &[Member]) -> Self {
        catalog.tables.retain(|table| !table.is_deleted());
        let ledger = &mut catalog.ledger;
        (ledger.retired, ledger.removed) = Default::default();
        ledger.sites.iter_mut().for_each(|site| site.drained = None);
        if catalog.hosts(members).is_empty() {
            catalog.ledger.sites.clear();
        }
        catalog.unassign(&|_, _| true);
        let hosts = catalog.hosts(members);
        let mut claims = catalog.claims_on(&hosts);
        claims.iter_mut().for_each(|claim| claim.nodes.clear());
        place(&hosts, &mut claims);
        let placed: BTreeMap<_, _> = claims.into_iter().map(|c| (c.group, c.nodes)).collect();
        for Table { partitions, handover, .. } in &mut catalog.tables {
            let taker = handover.as_mut().map(|handover| &mut handover.taker);
            for partition in partitions.iter_mut().chain(taker) {
                partition.nodes = placed.get(&partition.group).cloned().unwrap_or_default();
            }
        }
        RestoredCatalog { catalog, protocols }
    }

    /// For a snapshot, which has the catalog's keys but no partitions. A split or merge is abandoned.
    pub fn without_data(records: Vec<KeyValue>, members: &[Member]) -> Result<Self, TableError> {
        let Records { mut catalog, protocols, .. } = Records::decode(records)?;
        catalog.tables.iter_mut().for_each(|table| table.handover = None);
        Ok(RestoredCatalog::new(catalog, protocols, members))
    }

    /// The keys and values that replace those of the old catalog.
    #[must_use]
    pub fn records(&self) -> Vec<(String, Bytes)> {
        let Catalog { tables, ledger } = &self.catalog;
        let tables = tables.iter().map(|table| (key_of(&table.name), encode_table(table)));
        let ledger = (*ledger != Default::default()).then(|| (LEDGER_KEY.into(), encode(ledger)));
        tables.chain(ledger).collect()
    }

    /// The prefixes of the keys that describe deleted tables. A backup lacks their data, so they must go.
    #[must_use]
    pub fn deleted_prefixes() -> [String; 3] {
        [CATALOG_PREFIX, KIND_PREFIX, DELETION_PREFIX].map(|own| format!("{own}{DELETED_PREFIX}"))
    }

    /// The topics in a catalog's keys, with their configs.
    pub fn topics(records: Vec<KeyValue>) -> Result<Vec<(Table, TopicConfig)>, TableError> {
        let Records { catalog, mut configs, .. } = Records::decode(records)?;
        let topics = catalog.tables.into_iter().filter(|table| table.topic_name().is_some());
        let with_config = |table: Table| {
            let config = configs.remove(&table.name).unwrap_or_default();
            (table, config)
        };
        Ok(topics.map(with_config).collect())
    }

    /// All configs in a catalog's keys.
    pub fn configs(records: Vec<KeyValue>) -> Result<StoredConfigs, TableError> {
        Ok(Records::decode(records)?.configs)
    }

    /// The key and value that give a topic this config.
    #[must_use]
    pub fn config_record(topic: &Table, config: &TopicConfig) -> (String, Bytes) {
        (format!("{CONFIG_PREFIX}{}", topic.name), encode(config))
    }

    /// The keys and values that make all feeds and indexes scan again, if tables and topics are empty or
    /// incomplete.
    pub fn restarted_feeds(
        records: Vec<KeyValue>,
        is_empty: bool,
    ) -> Result<Vec<(String, Bytes)>, TableError> {
        let mut changed = Vec::new();
        let Records { feeds, indexes, .. } = Records::decode(records)?;
        for (id, mut record) in indexes {
            record.restart();
            changed.push((format!("{INDEX_PREFIX}{id}"), encode(&record)));
        }
        for (name, mut feed) in feeds {
            feed.restart_scan();
            feed.may_differ = !is_empty;
            changed.push((format!("{FEED_PREFIX}{name}"), encode(&feed)));
            if is_empty && feed.table().is_none() {
                changed.push((KeyCursor::key(feed.id), KeyCursor::default().to_bytes()));
            }
        }
        Ok(changed)
    }

    /// The command with which an empty partition takes the place of the one with this index.
    #[must_use]
    pub fn first_command(table: &Table, index: usize) -> Bytes {
        let has_span =
            table.name == TRANSACTIONS_TABLE || matches!(table.settings.scheme, Scheme::Slots(_));
        if is_internal(table.original_name()) && !has_span {
            return Bytes::from_static(NOOP_COMMAND);
        }
        let span = match table.settings.scheme {
            Scheme::Range(_) => table.span(index),
            Scheme::Hash(_) | Scheme::Modulo(_) | Scheme::Slots(_) => Span::default(),
        };
        Command::Own(span).to_bytes()
    }
}

/// Of all partitions of topics and files.
const NOOP_COMMAND: &[u8] = &[0];
