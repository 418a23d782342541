//! Keeps the reads of a copied table repeatable in the per-shard mode, where each copy has its own view.
//!
//! Every change of a copied table is a commit across shards. So two views agree on the table unless such a
//! commit was decided after the transaction's first read, or had yet to finish on one of their shards.

use std::collections::{BTreeMap, BTreeSet};

use synod_mysql_wire::SqlError;
use synod_sql::{Catalog, Changes, Kind, ShardId, SnapshotMode, Statement};
use synod_sql_store::Mark;

use crate::session::Session;
use crate::snapshot::{Branches, OPEN_VIEW, REPEATABLE_READ};
use crate::transaction::rolled_back;

pub(super) struct Copies {
    /// From before the first view.
    mark: Mark,
    /// The copied tables that each shard has served. No set is empty.
    pub read_tables: BTreeMap<ShardId, u64>,
    /// Their views agree on all tables but the `changed` ones.
    compared: BTreeSet<ShardId>,
    changed: u64,
}

impl Session<'_> {
    /// False for most writes that need no [`Self::watch_trigger_reads`]. The write's shards are acquired.
    pub fn may_read_copies_in_trigger(&self, statement: &Statement, catalog: &Catalog) -> bool {
        let Some(open) = &self.shards.transaction else { return false };
        open.snapshot_mode == SnapshotMode::PerShard
            && !open.views.is_snapshot
            && self.may_run_stored_program
            && *statement.kind() == Kind::Write
            && !statement.session_use().is_program
            && !self.shards.has_table_locks
            && !self.shards.defers_start
            && self.shards.holds(ShardId::PRIMARY)
            && self.isolation() == Some(REPEATABLE_READ)
            && statement.names_program(catalog)
            && statement.copied_bits(catalog) != 0
    }

    /// Makes a write count as a plain read of the primary shard if its programs, which run there, have one.
    pub async fn watch_trigger_reads(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
    ) -> Result<(), SqlError> {
        if self.router.program_reads(statement, catalog).await?.opens_view {
            self.defer_views(catalog, ShardId::PRIMARY).await?;
        }
        Ok(())
    }

    /// Precedes a statement that may open the views of these acquired shards.
    pub(super) async fn watch_copies(
        &mut self,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<(), SqlError> {
        let views = &self.shards.begin().views;
        if shards.iter().all(|shard| views.read_shards.contains(shard)) {
            return Ok(());
        }
        let copied = catalog.copied_bits();
        let mark = match &views.copies {
            Some(copies) => copies.mark.clone(),
            None if copied == 0 => return Ok(()),
            None => self.router.cluster.store.mark().await?,
        };
        let mut unfinished = Changes::NONE;
        if mark.recent.intersects(Changes::writes(copied)) {
            let mut branches = Branches { connections: &mut self.shards, shards: &[] };
            unfinished = mark.wait_for_unfinished(&mut branches, Changes::NONE).await?;
        }
        let copies = self.shards.begin().views.copies.get_or_insert_with(|| {
            let (read_tables, compared) = Default::default();
            Box::new(Copies { mark, read_tables, compared, changed: 0 })
        });
        copies.changed |= unfinished.written;
        Ok(())
    }

    /// Records a plain read of these shards. Fails if another shard may have shown its copies differently.
    pub(super) async fn check_copies(
        &mut self,
        statement: &Statement,
        catalog: &Catalog,
        shards: &[ShardId],
    ) -> Result<(), SqlError> {
        let tables = statement.copied_bits(catalog);
        let Some(copies) = self.shards.begin().views.copies.as_mut().filter(|_| tables != 0) else {
            return Ok(());
        };
        for shard in shards {
            *copies.read_tables.entry(*shard).or_default() |= tables;
        }
        let (mut serving, mut seen, mut shared) = (BTreeSet::new(), 0, 0);
        for (shard, read) in copies.read_tables.iter().filter(|(_, read)| *read & tables != 0) {
            serving.insert(*shard);
            shared |= seen & read & tables;
            seen |= read;
        }
        let (mark, mut changed) = (copies.mark.clone(), copies.changed);
        if shared != 0 && !serving.is_subset(&copies.compared) {
            // The store's answer covers only the views that are open by then. A program may have opened none.
            for shard in &serving {
                self.shards.join(*shard).await?;
            }
            self.shards.execute_on(|held| serving.contains(&held.shard), OPEN_VIEW).await?;
            changed |= self.router.changes_after(&mark).await?.written;
            if let Some(copies) = &mut self.shards.begin().views.copies {
                copies.changed = changed;
                copies.compared.append(&mut serving);
            }
        }
        match changed & shared {
            0 => Ok(()),
            _ => Err(rolled_back(
                "a copied table may have changed between the transaction's snapshots of two shards",
            )),
        }
    }
}
