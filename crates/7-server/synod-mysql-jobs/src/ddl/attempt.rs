//! Runs a schema change on one shard after another, and then stores the new schema.

use std::collections::BTreeMap;
use std::sync::Arc;

use synod_client::Consistency;
use synod_mysql_wire::{SqlError, code};
use synod_request::kv::{Change, TxnOp};
use synod_sql::{Catalog, ColumnSchema, Distribution, JobState, Safeguards, ShardId, Table};
use synod_sql_store::reset_ids_op;
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::{SchemaChange, direct, online, row_checks, trial};
use crate::definition::{Definition, read_schema};
use crate::error::{JobError, Result, is_disconnect, within};
use crate::job::Work;
use crate::jobs;
use crate::limits::{ROUTER_TIMEOUT, URGENT_STEP_TIMEOUT};
use crate::link::{Area, Link, Links, Role};
use crate::programs::check_ddl;
use crate::reshard::{enter, release};
use crate::runner::Runner;

/// Continues from the stored progress until the job has ended.
pub async fn attempt(runner: &mut Runner, change: SchemaChange) -> Result<()> {
    let mut attempt =
        Attempt { runner, change, links: Links::default(), clients: Links::default() };
    if let Some(ending) = attempt.runner.job.cancelled {
        return attempt.stop(ending).await;
    }
    if attempt.change.shards.is_empty() {
        // Nothing has changed yet, so the client is better served by an error than by a wait.
        attempt.check().await.map_err(|error| match error {
            JobError::Temporary(error) if error.code == code::LOCK_WAIT_TIMEOUT => error.into(),
            error => JobError::Permanent(error.into()),
        })?;
        let client = attempt.clients.get(ShardId::PRIMARY);
        let plan = online::plan(attempt.runner, &attempt.change, &mut attempt.links, client);
        if let Some(record) = Box::pin(plan).await? {
            drop((attempt.links, attempt.clients));
            attempt.runner.job.tables = record.tables();
            attempt.runner.job.work = Work::Reshard(record.clone());
            attempt.runner.save_extended().await?;
            return Box::pin(crate::reshard::attempt(attempt.runner, record)).await;
        }
        attempt.begin().await?;
    }
    if !attempt.change.safeguards.checks.is_empty() {
        attempt.check_rows().await.map_err(|error| JobError::Permanent(error.into()))?;
    }
    while let Some(index) = attempt.change.next() {
        attempt.apply(index).await?;
        attempt.staged().save().await?;
        attempt.links.remember_commits().await?;
        attempt.clients.remember_commits().await?;
    }
    attempt.publish().await
}

struct Attempt<'a> {
    runner: &'a mut Runner,
    change: SchemaChange,
    links: Links,
    /// With the client's variables.
    clients: Links,
}

impl Attempt<'_> {
    async fn check(&mut self) -> Result<()> {
        let catalog = self.runner.catalog();
        let has_moved = |name: &String| {
            catalog.tables.get(name).is_some_and(|table| table.moved_at > self.change.planned_at)
        };
        if self.runner.job.tables.iter().any(has_moved) {
            return Err(SqlError::refused("the table has just been resharded; try again").into());
        }
        if self.change.is_swap() {
            return Err(SqlError::refused("swap distributed tables in two statements").into());
        }
        let mut fingerprints = Vec::new();
        for shard in self.change.shard_ids() {
            fingerprints.push(self.fingerprint(shard).await?);
        }
        let mut earlier = Vec::new();
        for job in jobs::read_all(&self.runner.cluster, Consistency::Linearizable).await? {
            if let Work::Ddl(other) = job.work
                && other.statement_hash == self.change.statement_hash
                && other.is_partial()
            {
                // The remaining copies must get the same time as the others.
                let time = other.variables.into_iter().filter(|(name, _)| name == "timestamp");
                self.change.variables.extend(time);
                (earlier, self.change.continues) = (other.shards, Some(job.id));
            }
        }
        let primary = self.links.get(ShardId::PRIMARY);
        let changes_triggers = check_ddl(&self.runner.cluster, primary, &self.change.ddl).await?;
        self.change.begin(&fingerprints, &earlier);
        self.open_client(ShardId::PRIMARY).await?;
        let client = self.clients.get(ShardId::PRIMARY);
        trial::check(self.runner, &mut self.change, &mut self.links, client).await?;
        let ddl = &self.change.ddl;
        self.change.safeguards.needs_pause |=
            changes_triggers || ddl.is_truncate || !ddl.renames.is_empty();
        Ok(())
    }

    /// Tells the routers what they must know before the first shard changes.
    async fn begin(&mut self) -> Result<()> {
        let safeguards = self.change.safeguards.clone();
        if safeguards == Safeguards::default() {
            return self.staged().save().await;
        }
        let (tables, name) = (self.runner.job.tables.clone(), self.change.ddl.tables[0].clone());
        let update = |catalog: &mut Catalog| {
            pause(catalog, &tables, safeguards.needs_pause);
            if let Some(schema) = &mut enter(catalog, &name).schema {
                schema.unique_keys.extend_from_slice(&safeguards.early_keys);
                schema.has_null_keys_anywhere |= safeguards.clears_shard_key;
            }
        };
        let version = self.staged().save_with(Vec::new(), update).await?;
        if safeguards.checks.is_empty() {
            // The servers' metadata locks wait for the transactions that take longer.
            let _ = self.runner.cluster.store.wait_for_routers(version, ROUTER_TIMEOUT).await;
        }
        Ok(())
    }

    /// First ends all writes that were planned without the safeguards.
    async fn check_rows(&mut self) -> Result<()> {
        let (cluster, shards) = (self.runner.cluster.clone(), self.change.shard_ids());
        self.links.open(self.runner, &shards, Role::Writer).await?;
        let version = self.set_paused(true).await?;
        let Ok(routers) = cluster.store.wait_for_routers(version, ROUTER_TIMEOUT).await else {
            let message =
                "a long transaction is using the table, so nothing has changed; try again";
            return Err(SqlError::new(code::LOCK_WAIT_TIMEOUT, message).into());
        };
        self.links
            .each(&shards, |link| {
                cluster.fence(&mut link.connection, link.shard, version, &routers)
            })
            .await?;
        if !self.change.safeguards.needs_pause {
            self.set_paused(false).await?;
        }
        row_checks::run(&cluster, &self.change, &mut self.links).await?;
        self.change.safeguards.checks.clear();
        self.staged().save().await
    }

    async fn set_paused(&mut self, is_paused: bool) -> Result<u64> {
        let tables = self.runner.job.tables.clone();
        self.staged().save_with(Vec::new(), |catalog| pause(catalog, &tables, is_paused)).await
    }

    async fn apply(&mut self, index: usize) -> Result<()> {
        if self.has_change(index).await? {
            return Ok(());
        }
        let (shard, sql) = self.change.ddl.statements[index].clone();
        let (link, sql) = match &self.change.definition {
            Some(definition) => (self.links.get(shard), definition),
            None => (self.clients.get(shard), &sql),
        };
        if self.change.safeguards.numbers_rows {
            let (step, first) = (self.change.shards.len(), index + 1);
            link.execute(format!(
                "SET auto_increment_increment = {step}, auto_increment_offset = {first}"
            ))
            .await?;
        }
        let result = match link.connection.execute(sql).await {
            Err(error) if is_disconnect(&error) => return Err(error.into()),
            result => result,
        };
        let fingerprint = self.fingerprint(shard).await?;
        let progress = &mut self.change.shards[index];
        match result {
            Ok(ok) => self.change.affected_rows += ok.affected_rows,
            Err(error) if progress.observe(fingerprint) => {
                self.change.late_error.get_or_insert(error.into());
            }
            Err(error) => return Err(JobError::Permanent(error)),
        }
        progress.after = Some(fingerprint);
        Ok(())
    }

    /// Waits for the statement of an earlier runner, and notes whether it had an effect.
    async fn has_change(&mut self, index: usize) -> Result<bool> {
        let shard = self.change.shards[index].shard;
        self.open_client(shard).await?;
        let fingerprint = self.fingerprint(shard).await?;
        Ok(self.change.shards[index].observe(fingerprint))
    }

    async fn publish(&mut self) -> Result<()> {
        let (shards, before) = (self.change.shard_ids(), self.runner.catalog());
        self.links.open(self.runner, &shards, Role::Writer).await?;
        let (tables, renames) = (self.runner.job.tables.clone(), self.change.ddl.renames.clone());
        let (own, name) = (self.change.tables(), self.change.ddl.tables[0].clone());
        let shard_key = self.change.safeguards.shard_key.clone();
        let (mut schemas, mut writes) = (BTreeMap::new(), self.forget_earlier());
        for name in &tables {
            let schema = read_schema(self.links.get(ShardId::PRIMARY), name).await?;
            if direct::is_outdated(&self.change.ddl, schema.as_ref()) {
                // This definition has passed no check, so it needs a job of its own.
                continue;
            }
            if own.contains(name)
                && schema
                    .iter()
                    .flat_map(|schema| &schema.columns)
                    .any(ColumnSchema::is_auto_increment)
            {
                let found = self.links.each(&shards, |link| Definition::read(link, name)).await?;
                let mut next_id =
                    found.iter().flatten().map(|table| table.next_id).max().unwrap_or(1);
                // After a resharding, only the store's counter is above the IDs of deleted rows.
                if let Some((old, _)) = renames.iter().find(|(_, new)| new == name) {
                    let counter = self.runner.cluster.store.next_id(old).await;
                    next_id = next_id.max(counter.map_err(JobError::Temporary)?);
                }
                let is_new = before.tables.get(name).is_none_or(|table| table.schema.is_none());
                if is_new || self.change.ddl.is_truncate {
                    writes.push(reset_ids_op(name, next_id));
                } else {
                    let store = &self.runner.cluster.store;
                    store.raise_ids(name, next_id).await.map_err(JobError::Temporary)?;
                }
            }
            schemas.insert(name, schema);
        }
        self.runner.job.error = self.change.late_error.take();
        let state = if self.runner.job.error.is_some() { JobState::Failed } else { JobState::Done };
        let update = |catalog: &mut Catalog| {
            if let Some(key) = &shard_key
                && let Distribution::Sharded { column, .. } =
                    &mut enter(catalog, &name).distribution
            {
                column.clone_from(key);
            }
            for (old, new) in &renames {
                if let Some(table) = catalog.tables.remove(old) {
                    // Like a dropped table's, the rule applies to the next table of this name.
                    if table.is_distributed() && schemas.get(old).is_some_and(Option::is_none) {
                        catalog.tables.insert(old.clone(), table.clone());
                    }
                    catalog
                        .tables
                        .insert(new.clone(), Table { moved_at: catalog.version, ..table });
                }
            }
            for (name, schema) in &schemas {
                enter(catalog, name).set_schema(schema.clone());
            }
            release(catalog, &tables);
        };
        self.ended(state).save_with(writes, update).await.map(drop)
    }

    /// Ends a job that has failed or was aborted. Shards that have the change keep it.
    async fn stop(&mut self, ending: JobState) -> Result<()> {
        if self.change.shards.is_empty() {
            // At worst, empty tables stay behind.
            let _ = within(URGENT_STEP_TIMEOUT, self.drop_trial()).await;
            return self.ended(ending).save().await;
        }
        if let Some(index) = self.change.next()
            && let Err(error) = within(URGENT_STEP_TIMEOUT, self.has_change(index)).await
        {
            self.runner.job.add_note(&format!("the outcome on one shard is unknown ({error})"));
        }
        if self.change.is_applied() {
            return self.publish().await;
        }
        let (tables, mut renames) = (self.runner.job.tables.clone(), Vec::new());
        if self.change.is_partial() {
            self.runner.job.add_note(&format!(
                "the change was applied on {} but not on {}: remove the cause and repeat the statement",
                self.shard_names(true),
                self.shard_names(false)
            ));
            renames.clone_from(&self.change.ddl.renames);
        }
        let (name, early_keys) =
            (self.change.ddl.tables[0].clone(), self.change.safeguards.early_keys.clone());
        let update = |catalog: &mut Catalog| {
            if let Some(schema) = &mut enter(catalog, &name).schema {
                schema.unique_keys.retain(|key| !early_keys.contains(key));
            }
            // Otherwise the primary shard's rows would pass for the whole table.
            for (old, new) in &renames {
                let distribution = enter(catalog, old).distribution.clone();
                let table = enter(catalog, new);
                if table.distribution == Distribution::Unsharded {
                    table.distribution = distribution;
                }
            }
            release(catalog, &tables);
        };
        let writes = self.forget_earlier();
        self.ended(ending).save_with(writes, update).await.map(drop)
    }

    async fn drop_trial(&self) -> Result<()> {
        let mut link = Link::exclusive(self.runner, ShardId::PRIMARY, Role::Writer).await?;
        Ok(link.drop_area(Area::New).await?)
    }

    async fn open_client(&mut self, shard: ShardId) -> Result<()> {
        self.clients.open(self.runner, &[shard], Role::Client).await?;
        let variables = Arc::new(self.change.variables.clone());
        Ok(self.clients.get(shard).connection.set_variables(&variables).await?)
    }

    async fn fingerprint(&mut self, shard: ShardId) -> Result<u64> {
        self.links.open(self.runner, &[shard], Role::Writer).await?;
        let mut hash = 0;
        for name in &self.change.tables() {
            if let Some(definition) = Definition::read(self.links.get(shard), name).await? {
                hash = xxh3_64_with_seed(&definition.body, hash);
                for trigger in self.links.get(shard).trigger_names(name).await? {
                    hash = xxh3_64_with_seed(trigger.as_bytes(), hash);
                }
            }
        }
        Ok(hash)
    }

    fn shard_names(&self, has_change: bool) -> String {
        let catalog = self.runner.catalog();
        let names: Vec<&str> = (self.change.shards.iter())
            .filter(|progress| progress.after.is_some() == has_change)
            .filter_map(|progress| Some(&*catalog.shards.get(&progress.shard)?.name))
            .collect();
        names.join(", ")
    }

    /// This job has taken over the earlier one's progress.
    fn forget_earlier(&self) -> Vec<TxnOp> {
        let keys = self.change.continues.map(jobs::record_key).into_iter();
        keys.fold(Change::new(), Change::delete).into_txn().success
    }

    fn ended(&mut self, state: JobState) -> &mut Runner {
        self.change.ddl.statements.clear();
        (self.change.ddl.trial, self.change.definition) = (None, None);
        self.runner.job.state = state;
        self.staged()
    }

    /// The runner, ready to save the progress.
    fn staged(&mut self) -> &mut Runner {
        self.runner.job.work = Work::Ddl(Box::new(self.change.clone()));
        self.runner
    }
}

fn pause(catalog: &mut Catalog, tables: &[String], is_paused: bool) {
    tables.iter().for_each(|name| enter(catalog, name).is_paused = is_paused);
}
