//! Gives a row a new shard key: it is deleted, and inserted on the shard of that key.
//!
//! Foreign keys must see an update. So the deletion runs without them, and the router applies their `ON
//! UPDATE`. If it changes its shard, the rows that follow it move along.

use std::hash::{BuildHasher, BuildHasherDefault, DefaultHasher};
use std::slice;

use synod_mysql_wire::{Format, SqlError};
use synod_sql::{ForeignKey, Origin, ReferenceAction, RowTable, Sql, Table, quote_name};

use super::change::needs_primary_key;
use super::steps::{ROW_IS_REFERENCED, Steps, Values};
use crate::unique::shared_lock;

impl Steps<'_, '_> {
    /// `clauses` select the row. The caller restores the session's settings.
    pub async fn relocate(
        &mut self,
        table: &RowTable,
        clauses: &[u8],
        old: &[Sql],
        new: &Values,
    ) -> Result<(), SqlError> {
        self.begin_relocation(table)?;
        let is_checked = self.session.checks_foreign_keys();
        let keys = Vec::from_iter(self.catalog.references(&table.name).filter(|_| is_checked));
        let mut cascades = Vec::new();
        let is_changed =
            |names: &[String]| table.named(names).iter().any(|at| old[*at] != new[*at]);
        for key in keys.iter().filter(|key| is_changed(&key.parent_columns)) {
            cascades.extend(self.update_of_children(table, key, old, new).await?);
        }
        let in_utc = self.in_utc(table, clauses, old, new).await?;
        let settings = self.session.accept_stored_values();
        let accepting = self.session.settings.clone();
        if !keys.is_empty() {
            self.session.set_variable("foreign_key_checks", "0");
        }
        if self.execute(&[b"DELETE FROM ", &table.reference, clauses]).await?.ok.affected_rows != 1
        {
            return Err(needs_primary_key(table));
        }
        let old_shard = self.session.writes.last_shard.take();
        self.session.settings = accepting;
        if in_utc.is_some() {
            self.session.set_variable("time_zone", "'+00:00'");
        }
        self.execute(&[
            b"INSERT",
            &table.insertion(slice::from_ref(in_utc.as_ref().unwrap_or(new))),
        ])
        .await?;
        let has_moved = old_shard.is_none() || old_shard != self.session.writes.last_shard;
        for (follower, parent) in self.catalog.followers(&table.name).filter(|_| has_moved) {
            // Even a key that has changed may still be equal in its collation.
            for at in table.named(slice::from_ref(&parent.column)) {
                self.move_followers(follower, vec![new[at].clone()]).await?;
            }
        }
        self.session.settings = settings;
        for sql in cascades {
            self.route(&[&sql], Origin::Client, Format::Text).await?;
        }
        Ok(())
    }

    fn begin_relocation(&mut self, table: &RowTable) -> Result<(), SqlError> {
        if self.catalog.triggers(&table.name).next().is_some() {
            return Err(SqlError::refused(format_args!(
                "`{}` has triggers, which would see a new shard key as a deletion and an insertion; send \
                 these two statements instead",
                table.name
            )));
        }
        self.session.writes.relocated.insert(table.name.clone());
        Ok(())
    }

    /// Deletes and inserts the rows that follow the parents with these keys, and then their own followers.
    async fn move_followers(&mut self, name: &str, keys: Vec<Sql>) -> Result<(), SqlError> {
        let (catalog, mode) = (self.catalog, self.session.settings.mode);
        let Table { distribution, schema: Some(schema), .. } = catalog.tables[name].clone() else {
            return Ok(());
        };
        let table = RowTable {
            name: name.into(),
            reference: mode.quote_name(name),
            distribution,
            schema,
            mode,
        };
        let key = table.names(table.shard_key().as_slice());
        let rows =
            [b" FROM ", &*table.reference, b" WHERE ", &key, b" IN (", &keys.join(&b','), b")"]
                .concat();
        self.session.set_variable("foreign_key_checks", "0");
        self.session.set_variable("time_zone", "'+00:00'");
        let all = table.selected(&table.columns(|_| true));
        let mut selected = self.select(&[b"SELECT ", &all, &rows, b" FOR UPDATE"]).await?;
        let (in_snapshot, mut current) =
            (Box::pin(self.checksum_in_snapshot(&[b"SELECT ", &all, &rows])).await?, 0);
        if selected.row_count > 0 {
            self.begin_relocation(&table)?;
            self.execute(&[b"DELETE", &rows]).await?;
        }
        while let Some(batch) = self.next_batch(&mut selected)? {
            current = add_to_checksum(current, &batch);
            self.execute(&[b"INSERT", &table.insertion(&batch)]).await?;
            for (follower, parent) in catalog.followers(name) {
                for at in table.named(slice::from_ref(&parent.column)) {
                    let keys = Vec::from_iter(batch.iter().map(|row| row[at].clone()));
                    Box::pin(self.move_followers(follower, keys)).await?;
                }
            }
        }
        if in_snapshot.is_some_and(|checksum| checksum != current)
            && let Some(moves) = self.session.moved_followers()
        {
            moves.record_outdated(name);
        }
        Ok(())
    }

    /// The checksum of a plain read's rows. `None` unless the transaction has a snapshot of all shards.
    async fn checksum_in_snapshot(&mut self, query: &[&[u8]]) -> Result<Option<u64>, SqlError> {
        // The client never sees these rows, so the check for moved followers must not fail the read.
        let open = self.session.shards.transaction.as_mut();
        let Some(moves) = open.and_then(|open| open.views.moves.take()) else { return Ok(None) };
        let result = self.select(query).await;
        if let Some(open) = &mut self.session.shards.transaction {
            open.views.moves = Some(moves);
        }
        let (mut selected, mut checksum) = (result?, 0);
        while let Some(batch) = self.next_batch(&mut selected)? {
            checksum = add_to_checksum(checksum, &batch);
        }
        Ok(Some(checksum))
    }

    /// The statement that does what the key demands. `None` if the row has no children.
    async fn update_of_children(
        &mut self,
        table: &RowTable,
        key: &ForeignKey,
        old: &[Sql],
        new: &[Sql],
    ) -> Result<Option<Sql>, SqlError> {
        let pairs = |row: &[Sql]| {
            let columns = key.columns.iter().zip(table.named(&key.parent_columns));
            Vec::from_iter(
                columns
                    .map(|(name, at)| [&*table.mode.quote_name(name), b" = ", &row[at]].concat()),
            )
        };
        let (child, condition) =
            (table.mode.quote_name(&key.child), pairs(old).join(&b" AND "[..]));
        // `LOCK TABLES` has only a read lock on a child that cannot change.
        let lock = match key.on_update {
            ReferenceAction::Restrict => shared_lock(self.catalog),
            _ => " FOR UPDATE",
        };
        let query =
            [b"SELECT 1 FROM ", &child[..], b" WHERE ", &condition, b" LIMIT 1", lock.as_bytes()];
        if self.select_row(&query).await?.is_none() {
            return Ok(None);
        }
        // InnoDB does not cascade an update within one table.
        let mut list = match key.on_update {
            ReferenceAction::Cascade if key.child != key.parent => pairs(new),
            ReferenceAction::SetNull if key.child != key.parent => {
                pairs(&vec![b"NULL".to_vec(); new.len()])
            }
            _ => {
                let message = format!(
                    "Cannot delete or update a parent row: a foreign key constraint fails ({}.{}, CONSTRAINT {})",
                    quote_name(self.catalog.database()),
                    quote_name(&key.child),
                    quote_name(&key.name)
                );
                return Err(SqlError { code: ROW_IS_REFERENCED, state: *b"23000", message });
            }
        };
        // A cascade leaves the times of the last change as they are.
        let schema = self.catalog.tables.get(&key.child).and_then(|child| child.schema.as_ref());
        let times = schema
            .into_iter()
            .flat_map(|schema| &schema.columns)
            .filter(|it| it.extra.contains("on update"));
        list.extend(times.map(|column| vec![table.mode.quote_name(&column.name); 2].join(&b'=')));
        Ok(Some(
            [b"UPDATE ", &child[..], b" SET ", &list.join(&b','), b" WHERE ", &condition].concat(),
        ))
    }

    /// The new row with its `TIMESTAMP` values in UTC, if it has any. A local time is ambiguous when clocks
    /// go back.
    async fn in_utc(
        &mut self,
        table: &RowTable,
        clauses: &[u8],
        old: &[Sql],
        new: &Values,
    ) -> Result<Option<Values>, SqlError> {
        let mut columns = table.columns(|column| column.data_type == "timestamp");
        columns.retain(|at| new[*at].starts_with(b"TIMESTAMP"));
        if columns.is_empty() {
            return Ok(None);
        }
        let converted = |at: &usize| {
            let value = if old[*at] == new[*at] { table.names(&[*at]) } else { new[*at].clone() };
            [b"TIMESTAMP'1970-01-01 00:00:00' + INTERVAL UNIX_TIMESTAMP(", &*value, b") SECOND"]
                .concat()
        };
        let list = Vec::from_iter(columns.iter().map(converted)).join(&b',');
        let times = self
            .select_row(&[b"SELECT ", &list, b" FROM ", &table.reference, clauses, b" FOR UPDATE"])
            .await?;
        let mut row = new.clone();
        for (at, time) in columns.into_iter().zip(times.ok_or_else(|| needs_primary_key(table))?) {
            row[at] = time;
        }
        Ok(Some(row))
    }
}

/// The result does not depend on the order of the rows.
fn add_to_checksum(checksum: u64, rows: &[Values]) -> u64 {
    let hasher = BuildHasherDefault::<DefaultHasher>::new();
    rows.iter().map(|row| hasher.hash_one(row)).fold(checksum, u64::wrapping_add)
}
