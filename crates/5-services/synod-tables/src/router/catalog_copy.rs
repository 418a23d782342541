//! [`CatalogCopy`]: the decoded catalog, which all requests on a node share.
//!
//! Each use first reads the ledger's revision, and then applies the changes that the copy lacks. So it is as
//! consistent as that read, and costs as much as has changed. Only when the store no longer has those
//! changes is the whole catalog read again.

use std::collections::{BTreeMap, BTreeSet};

use futures_util::future::BoxFuture;
use synod_base::{NodeId, Revision, Wire};
use synod_client::{Consistency, Kv};
use synod_request::Header;
use synod_request::groups::{
    Call, CatalogChanges, CatalogWrite, DeletionMark, LEDGER_KEY, Outcome,
};
use synod_request::kv::{KeyRange, RangeRequest};
use tokio::sync::MutexGuard;

use super::Router;
use super::records::Records;
use crate::catalog::{CATALOG_PREFIX, Catalog, MAX_PARTITIONS};
use crate::deletion::MayPurge;
use crate::error::TableError;
use crate::index::record_name;
use crate::kinds::TableKinds;
use crate::placement::Load;
use crate::table::{Table, original_name};
use crate::team::owner_of_table;

/// All records, with what `select` would otherwise have to compute from all tables.
#[derive(Default)]
pub(super) struct CatalogCopy {
    pub records: Records,
    load: Load,
    /// By owner, without deleted tables.
    partitions: BTreeMap<String, usize>,
    /// The former and the current name of each deleted table.
    deleted: BTreeSet<(String, String)>,
}

impl Router {
    /// Waits for the copy to be current. Other requests wait until the result is dropped, so the caller must
    /// not keep it while it waits for another node or reads the catalog again.
    pub(super) fn catalog_copy(
        &self,
        consistency: Consistency,
    ) -> BoxFuture<'_, Result<MutexGuard<'_, CatalogCopy>, TableError>> {
        Box::pin(
            async move { self.catalog_copy_at(self.ledger_revision(consistency).await?.1).await },
        )
    }

    /// It is 0 if there is no ledger.
    pub(super) async fn ledger_revision(
        &self,
        consistency: Consistency,
    ) -> Result<(Header, Revision), TableError> {
        let range = KeyRange::one(LEDGER_KEY);
        let request = RangeRequest { range, keys_only: true, ..RangeRequest::default() };
        let found = self.kv.range(request, consistency).await;
        let (header, found) = found.map_err(|error| TableError::from(error).into_retryable())?;
        Ok((header, found.kvs.first().map_or(Revision(0), |ledger| ledger.mod_revision)))
    }

    /// The copy at this revision of the ledger or a later one. The node must have applied that revision.
    pub(super) async fn catalog_copy_at(
        &self,
        revision: Revision,
    ) -> Result<MutexGuard<'_, CatalogCopy>, TableError> {
        let mut copy = self.catalog.lock().await;
        if revision > Revision(0) && copy.records.ledger_revision >= revision {
            return Ok(copy);
        }
        match self.catalog_changes(copy.records.ledger_revision).await? {
            // An error leaves an empty copy, and not a partly changed one.
            Some(changes) => *copy = std::mem::take(&mut *copy).with_changes(changes)?,
            None => {
                let range = KeyRange::prefix(CATALOG_PREFIX);
                let all = RangeRequest { range, ..RangeRequest::default() };
                let found = self.kv.range(all, Consistency::Serializable).await;
                let stored = found.map_err(|error| TableError::from(error).into_retryable())?.1.kvs;
                let puts = stored.into_iter().map(|one| CatalogWrite {
                    key: one.key,
                    revision: one.mod_revision,
                    value: Some(one.value),
                });
                *copy = CatalogCopy::default().with_changes(puts.collect())?;
            }
        }
        Ok(copy)
    }

    /// The changes that this node has applied after a revision of the ledger, if it can still list them.
    pub(super) async fn catalog_changes(
        &self,
        since: Revision,
    ) -> Result<Option<CatalogChanges>, TableError> {
        match self.call(NodeId::NONE, Call::CatalogChanges(since)).await {
            Ok(Outcome::Answer(answer)) => {
                Wire::from_bytes(answer).or(Err(TableError::unexpected()))
            }
            Ok(_) => Err(TableError::unexpected()),
            Err(error) => Err(TableError::Unavailable(format!("cannot read the catalog: {error}"))),
        }
    }
}

impl CatalogCopy {
    fn with_changes(mut self, changes: CatalogChanges) -> Result<Self, TableError> {
        for CatalogWrite { key, revision, value } in changes {
            let text = String::from_utf8_lossy(&key);
            let Some(name) = text.strip_prefix(CATALOG_PREFIX) else { continue };
            self.count(name, -1);
            self.records.apply(&key, revision, value)?;
            self.count(name, 1);
        }
        self.records.spare_live_groups();
        Ok(self)
    }

    /// Adds the table of this name to the totals, or with -1 removes it.
    fn count(&mut self, name: &str, step: isize) {
        let Ok(table) = self.records.catalog.table(name) else { return };
        table.all_partitions().for_each(|partition| self.load.count(&partition.nodes, step));
        if table.is_deleted() {
            let names = (table.original_name().into(), name.into());
            if step > 0 {
                self.deleted.insert(names)
            } else {
                self.deleted.remove(&names)
            };
        } else if let Some(owner) = owner_of_table(name) {
            let added = step * table.all_partitions().count() as isize;
            match self.partitions.remove(owner).unwrap_or(0).saturating_add_signed(added) {
                0 => {}
                count => drop(self.partitions.insert(owner.into(), count)),
            }
        }
    }

    /// The current names of the deleted tables that had this name.
    pub fn deleted_names<'a>(&'a self, name: &'a str) -> impl Iterator<Item = &'a str> {
        let later = self.deleted.range((name.to_owned(), String::new())..);
        later.take_while(move |(former, _)| former == name).map(|(_, current)| current.as_str())
    }

    /// The records of these tables, of the holders of their former names, and of the deleted tables for which
    /// a new holder would matter.
    pub fn select(&self, names: &[&str]) -> Records {
        let all = &self.records;
        let is_affected = |name: &&str| {
            let is_new_reuse =
                |table: &Table| table.is_topic() && !all.reused.contains(&table.id());
            all.deletions.get(*name).is_some_and(|deletion| !deletion.is_marked)
                || all.catalog.table(name).is_ok_and(is_new_reuse)
        };
        let mut names = BTreeSet::from_iter(names.iter().copied());
        for former in BTreeSet::from_iter(names.iter().map(|name| original_name(name))) {
            names.extend(self.deleted_names(former).filter(is_affected).chain([former]));
        }
        let tables = names.iter().filter_map(|name| all.catalog.table(name).ok());
        let (tables, mut others) = (Vec::from_iter(tables.cloned()), self.load.clone());
        tables.iter().flat_map(Table::all_partitions).for_each(|one| others.count(&one.nodes, -1));
        let owners = BTreeSet::from_iter(names.iter().filter_map(|name| owner_of_table(name)));
        let mut other_partitions = self.counted_partitions(&owners);
        for table in tables.iter().filter(|table| all.is_counted(table)) {
            if let Some(count) =
                owner_of_table(&table.name).and_then(|team| other_partitions.get_mut(team))
            {
                *count = count.saturating_sub(table.all_partitions().count());
            }
        }
        let ids = Vec::from_iter(tables.iter().map(record_name));
        Records {
            ledger_revision: all.ledger_revision,
            catalog: Catalog { tables, ledger: all.catalog.ledger.clone() },
            kinds: TableKinds(entries(&all.kinds.0, &names)),
            assignments: entries(&all.assignments, &names),
            protocols: all.protocols.clone(),
            configs: entries(&all.configs, &names),
            quotas: entries(&all.quotas, &names),
            feeds: all.feeds.clone(),
            indexes: entries(&all.indexes, &ids.iter().map(String::as_str).collect()),
            teams: entries(&all.teams, &owners),
            deletions: entries(&all.deletions, &names),
            reused: all.reused.clone(),
            replaced: all.replaced.clone(),
            others,
            other_partitions,
        }
    }

    /// The partitions that count towards the limits of these owners.
    fn counted_partitions(&self, owners: &BTreeSet<&str>) -> BTreeMap<String, usize> {
        let (all, mut counts) = (&self.records, entries(&self.partitions, owners));
        if all.replaced.is_empty() || owners.is_empty() {
            return counts;
        }
        for (_, name) in &self.deleted {
            if let Some(owner) = owner_of_table(name).filter(|owner| owners.contains(owner))
                && let Ok(table) = all.catalog.table(name)
                && all.is_counted(table)
            {
                *counts.entry(owner.into()).or_default() += table.all_partitions().count();
            }
        }
        counts
    }

    /// See [`Records::over_limits`].
    pub fn over_limits(&self, added: usize, may_purge: MayPurge<'_>) -> Vec<DeletionMark> {
        let fits = self.load.partitions + added <= MAX_PARTITIONS;
        if fits { Vec::new() } else { self.records.over_limits(added, may_purge) }
    }
}

impl std::fmt::Debug for CatalogCopy {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        write!(f, "the catalog at revision {}", self.records.ledger_revision)
    }
}

fn entries<T: Clone>(all: &BTreeMap<String, T>, names: &BTreeSet<&str>) -> BTreeMap<String, T> {
    names.iter().filter_map(|name| Some((name.to_string(), all.get(*name)?.clone()))).collect()
}

#[cfg(test)]
mod tests;
