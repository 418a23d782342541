//! The catalog as keys of coordination: one for each table, and the ledger. Every change writes the ledger
//! and is guarded by it, so changes follow each other.

use std::collections::BTreeSet;
use std::sync::Arc;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use synod_base::{NodeId, Revision, Wire};
use synod_client::{Consistency, Kv};
use synod_request::Member;
use synod_request::groups::{Call, CallError, LEDGER_KEY, Outcome, Survey};
use synod_request::kv::{Change, KeyRange, KeyValue, RangeRequest};
use tokio::time::timeout;

use super::Router;
use crate::catalog::{CATALOG_PREFIX, Catalog, MAX_PARTITIONS, check_name};
use crate::error::TableError;
use crate::overview::Overview;
use crate::table::Table;

impl Router {
    /// The table as it is now, with the revision of its record.
    pub(super) async fn read_table(&self, name: &str) -> Result<(Revision, Table), TableError> {
        check_name("table", name)?;
        let found = self.kv.get(key_of(name)).await.map_err(|e| TableError::from(e).harmless())?;
        let Some(record) = found.1 else {
            self.known().tables.remove(name);
            return Err(TableError::NoSuchTable(name.into()));
        };
        Ok((record.mod_revision, decode_table(&record)?))
    }

    /// Brings the copy of a table up to date.
    pub(super) async fn refresh(&self, name: &str) -> Result<Arc<Table>, TableError> {
        let (revision, table) = self.read_table(name).await?;
        let fresh = (revision, Arc::new(table));
        let mut known = self.known();
        if known.tables.len() + known.leaders.len() > 3 * MAX_PARTITIONS {
            // Much of it is of tables that are gone.
            *known = super::Known::default();
        }
        let copy = known.tables.entry(name.into()).or_insert(fresh.clone());
        if copy.0 < revision {
            *copy = fresh;
        }
        Ok(copy.1.clone())
    }

    pub(super) async fn read_catalog(&self) -> Result<(Revision, Catalog), TableError> {
        let all =
            RangeRequest { range: KeyRange::prefix(CATALOG_PREFIX), ..RangeRequest::default() };
        let found = self.kv.range(all, Consistency::Linearizable).await;
        let (mut revision, mut catalog) = (Revision(0), Catalog::default());
        for record in found.map_err(|error| TableError::from(error).harmless())?.1.kvs {
            if record.key == LEDGER_KEY {
                (revision, catalog.ledger) = (record.mod_revision, decode(&record)?);
            } else {
                // A stray key is an error for whoever asks for that table, not for all others.
                catalog.tables.extend(decode_table(&record));
            }
        }
        if !catalog.ledger.retired.is_empty() {
            // Whatever was done to the ledger, no table loses a group by it.
            let live = BTreeSet::from_iter(catalog.claims().into_iter().map(|claim| claim.group));
            catalog.ledger.retired.retain(|group| !live.contains(group));
        }
        Ok((revision, catalog))
    }

    /// Changes the catalog, and gives it as it is then. Where that changes more tables than one transaction
    /// takes, which only rebalancing does, the others stay as they were.
    pub(crate) async fn edit(
        &self,
        work: impl Fn(&mut Catalog, &[Member]) -> Result<(), TableError>,
    ) -> Result<Catalog, TableError> {
        for _ in 0..MAX_TRIES {
            let (revision, old) = self.read_catalog().await?;
            let mut new = old.clone();
            work(&mut new, &self.roster().await?.members)?;
            if new == old {
                return Ok(new);
            }
            let mut change = Change::new().if_unchanged(LEDGER_KEY, revision);
            change = change.put(LEDGER_KEY, encode(&new.ledger));
            for gone in old.tables.iter().filter(|table| new.table(&table.name).is_err()) {
                change = change.delete(key_of(&gone.name));
            }
            let changed = new.tables.iter().filter(|table| old.table(&table.name) != Ok(table));
            for table in changed.take(TABLES_PER_EDIT) {
                change = change.put(key_of(&table.name), encode(table));
            }
            if self.kv.txn(change.into_txn()).await?.1.succeeded {
                return Ok(new);
            }
        }
        Err(TableError::Unavailable("too many concurrent updates to the table catalog".into()))
    }

    pub(crate) async fn look(&self) -> Result<Overview, TableError> {
        let (_, catalog) = self.read_catalog().await?;
        let roster = self.roster().await?;
        let surveys = match roster.has_groups || !catalog.tables.is_empty() {
            true => self.surveys(&roster.members).await,
            false => Vec::new(),
        };
        Ok(Overview { catalog, members: roster.members, surveys })
    }

    pub(super) async fn surveys(&self, members: &[Member]) -> Vec<(NodeId, Survey)> {
        let survey = |node| async move {
            let asked = timeout(SURVEY_PATIENCE, self.call(node, Call::Survey)).await;
            match asked.unwrap_or(Err(CallError::Unknown)) {
                Ok(Outcome::Survey(survey)) => Some((node, survey)),
                _ => None,
            }
        };
        let asked: Vec<_> = members.iter().map(|member| survey(member.id)).collect();
        join_all(asked).await.into_iter().flatten().collect()
    }
}

fn key_of(name: &str) -> String {
    format!("{CATALOG_PREFIX}{name}")
}

fn encode(record: &impl Wire) -> Bytes {
    [&[FORMAT][..], &record.to_bytes()].concat().into()
}

fn decode<T: Wire>(record: &KeyValue) -> Result<T, TableError> {
    let body = (record.value.first() == Some(&FORMAT)).then(|| record.value.slice(1..));
    body.and_then(|body| T::from_bytes(body).ok()).ok_or_else(|| foreign(record))
}

fn decode_table(record: &KeyValue) -> Result<Table, TableError> {
    let table: Table = decode(record)?;
    let is_whole = table.partitions.first().is_some_and(|first| first.from.stored().is_empty())
        && table.settings.replicas > 0
        && record.key == key_of(&table.name);
    if is_whole { Ok(table) } else { Err(foreign(record)) }
}

fn foreign(record: &KeyValue) -> TableError {
    let key = String::from_utf8_lossy(&record.key);
    TableError::Invalid(format!("key {key:?} does not contain a record that this version can read"))
}

/// The first byte of every record.
const FORMAT: u8 = 1;

const MAX_TRIES: u32 = 50;
const TABLES_PER_EDIT: usize = 32;
const SURVEY_PATIENCE: Duration = Duration::from_secs(2);
