//! Publishes the drafts of restored tables and topics (`../draft.rs`), and removes the abandoned ones.

use std::collections::BTreeSet;

use synod_base::{FormatVersion, GroupId};
use synod_client::Kv;
use synod_request::groups::DeletionMark;

use super::Router;
use super::feeds::check_unused;
use super::records::Records;
use crate::ask::Reply;
use crate::catalog::{Catalog, check_name};
use crate::draft::{DraftCall, parse_draft_name};
use crate::error::{TableError, ensure};
use crate::table::{TOPIC_PREFIX, Table};

type Result<T> = std::result::Result<T, TableError>;

impl Router {
    pub(super) async fn call_draft(&self, draft: &str, call: DraftCall) -> Result<Reply> {
        self.require_drafts().await?;
        let no_draft = || TableError::Invalid(format!("{draft:?} is not the name of a draft"));
        let (name, _) = parse_draft_name(draft).ok_or_else(no_draft)?;
        if !name.starts_with(TOPIC_PREFIX) {
            check_name("table", name)?;
        }
        match call {
            DraftCall::Check { replace } => {
                self.check_publication(&self.read_tables(&[name]).await?, name, replace).await?
            }
            DraftCall::Describe => return Ok(Reply::Table(self.read_table(draft).await?.1)),
            DraftCall::Publish { id, replace } => self.publish(draft, name, id, replace).await?,
        }
        Ok(Reply::Done)
    }

    pub(super) async fn require_drafts(&self) -> Result<()> {
        self.require_format(FormatVersion::V6, "drafts of tables and topics").await
    }

    async fn check_publication(&self, known: &Records, name: &str, replace: bool) -> Result<()> {
        if let Ok(current) = known.catalog.table(name) {
            if !replace {
                return Err(TableError::Exists(name.into()));
            }
            check_unused(known.feeds.values(), name)?;
            ensure(!self.keep_deleted.is_zero(), || {
                format!(
                    "--keep-deleted is 0, so the current {name} would be lost; delete it yourself"
                )
            })?;
            self.check_replaceable(current).await?;
        }
        known.check_name_released(name)?;
        known.catalog.check_not_removed(name)?;
        self.check_no_topic_clients(name).await
    }

    async fn publish(&self, draft: &str, name: &str, id: GroupId, replace: bool) -> Result<()> {
        let known = self.read_tables(&[name]).await?;
        if known.catalog.table(name).is_ok_and(|table| table.id() == id) {
            return self.start_serving(name, None, "restored").await;
        }
        // Two tables must never serve under one name, so the draft stops until the replaced one has.
        let stopped = self.stop_draft(draft, id).await.map_err(TableError::into_retryable)?;
        self.check_publication(&known, name, replace).await?;
        let current = known.catalog.table(name).ok().map(Table::id);
        let check = |records: &Records| {
            let holder = records.catalog.table(name).ok().map(Table::id);
            let groups = groups_of(draft_with_id(&records.catalog, draft, id)?);
            match holder == current && groups.is_subset(&stopped) {
                true => Ok(()),
                false => Err(TableError::Unavailable(format!("{name} has changed meanwhile"))),
            }
        };
        let publish = |records: &mut Records, ()| records.publish(draft);
        let replaced = self.transfer_name(name, draft, current.is_some(), check, publish).await?;
        self.start_serving(name, replaced, "restored").await
    }

    /// Makes the partitions of a draft refuse requests, and returns them.
    async fn stop_draft(&self, draft: &str, id: GroupId) -> Result<BTreeSet<GroupId>> {
        let names = [draft];
        let numbered = self.edit_tables(&names, |Records { catalog, .. }, _| {
            let groups = groups_of(draft_with_id(catalog, draft, id)?);
            Ok((groups, DeletionMark { number: catalog.next_number(), is_deleted: true }))
        });
        let (groups, mark) = numbered.await?;
        let writes = Vec::from_iter(groups.iter().map(|group| (draft, *group, mark)));
        self.write_marks(&writes).await.map(|()| groups)
    }

    /// Removes those drafts in this catalog whose leases have ended.
    pub(crate) async fn remove_abandoned_drafts(&self, known: &Catalog) -> Result<()> {
        for Table { name, .. } in &known.tables {
            let Some((_, lease)) = parse_draft_name(name) else { continue };
            if self.kv.lease_time_to_live(lease, false).await?.1.remaining_seconds < 0 {
                let removed = self.edit(|catalog, _| match catalog.table(name) {
                    Ok(_) => catalog.remove(name),
                    // It has been published.
                    Err(_) => Ok(()),
                });
                removed.await?;
            }
        }
        Ok(())
    }
}

fn draft_with_id<'a>(catalog: &'a Catalog, draft: &str, id: GroupId) -> Result<&'a Table> {
    let found = catalog.table(draft).ok().filter(|table| table.id() == id);
    found.ok_or_else(|| TableError::NoSuchTable(draft.into()))
}

fn groups_of(table: &Table) -> BTreeSet<GroupId> {
    table.all_partitions().map(|partition| partition.group).collect()
}
