//! Runs a schema change on one shard after another. `ending` then stores the new schema.

mod ending;

use std::sync::Arc;
use std::time::Duration;

use synod_client::Consistency;
use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Safeguards, ShardId};
use xxhash_rust::xxh3::xxh3_64_with_seed;

use super::difference::Difference;
use super::{SchemaChange, online, row_checks, swap, trial};
use crate::definition::Definition;
use crate::error::{JobError, Result, is_disconnect};
use crate::job::Work;
use crate::jobs;
use crate::limits::{LOCK_WAIT_TIMEOUT, ROUTER_TIMEOUT};
use crate::link::{Links, Role};
use crate::programs::check_ddl;
use crate::reshard::{Reshard, enter};
use crate::runner::Runner;

/// Continues from the stored progress until the job has ended.
pub async fn attempt(runner: &mut Runner, change: SchemaChange) -> Result<()> {
    let mut attempt =
        Attempt { runner, change, links: Links::default(), clients: Links::default() };
    if let Some(ending) = attempt.runner.job.cancelled {
        return attempt.stop(ending).await;
    }
    // Only this shard can have got the statement from an earlier attempt.
    let in_doubt = attempt.change.next().filter(|_| !attempt.change.has_row_checks());
    if attempt.change.shards.is_empty() {
        // Nothing has changed yet, so the client is better served by an error than by a wait.
        let difference = Box::pin(attempt.check()).await.map_err(|error| match error {
            JobError::Temporary(error) if error.code == code::LOCK_WAIT_TIMEOUT => error.into(),
            error => JobError::Permanent(error.into()),
        })?;
        if let Some(record) = Box::pin(attempt.plan(difference)).await? {
            drop((attempt.links, attempt.clients));
            attempt.runner.job.tables = record.tables();
            attempt.runner.job.work = Work::Reshard(record.clone());
            attempt.runner.save_extended().await?;
            return Box::pin(crate::reshard::attempt(attempt.runner, record)).await;
        }
        attempt.begin().await?;
    }
    if attempt.change.has_row_checks() {
        attempt.check_rows().await.map_err(|error| JobError::Permanent(error.into()))?;
    }
    while let Some(index) = attempt.change.next() {
        if in_doubt != Some(index) || !attempt.has_change(index).await? {
            attempt.apply(index).await?;
        }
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
    async fn check(&mut self) -> Result<Option<Difference>> {
        let catalog = self.runner.catalog();
        let has_moved = |name: &String| {
            catalog.tables.get(name).is_some_and(|table| table.moved_at > self.change.planned_at)
        };
        if self.runner.job.tables.iter().any(has_moved) {
            return Err(SqlError::refused("the table has just been resharded; try again").into());
        }
        if self.change.ddl.is_swap && !jobs::has_format_5(&self.runner.cluster) {
            let reason =
                "it renames a table twice; use two statements, or run `synod upgrade finish` first";
            return Err(SqlError::refused(reason).into());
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
        let difference =
            trial::check(self.runner, &mut self.change, &mut self.links, client).await?;
        let ddl = &self.change.ddl;
        self.change.safeguards.needs_pause |=
            changes_triggers || ddl.is_truncate || !ddl.renames.is_empty();
        Ok(difference)
    }

    async fn plan(&mut self, difference: Option<Difference>) -> Result<Option<Reshard>> {
        let Some(difference) = difference else { return Ok(None) };
        let client = self.clients.get(ShardId::PRIMARY);
        online::plan(self.runner, &mut self.change, difference, &mut self.links, client).await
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
        if !self.change.has_row_checks() {
            // The servers' metadata locks wait for the transactions that take longer.
            let _ = self.runner.cluster.store.wait_for_routers(version, ROUTER_TIMEOUT).await;
        }
        Ok(())
    }

    async fn check_rows(&mut self) -> Result<()> {
        self.links.open(self.runner, &self.change.shard_ids(), Role::Writer).await?;
        if self.change.safeguards != Safeguards::default() {
            self.end_earlier_writes().await?;
        }
        if self.change.needs_row_trial {
            for shard in self.change.later_shards() {
                self.open_client(shard).await?;
                let (link, client) = (self.links.get(shard), self.clients.get(shard));
                Box::pin(trial::try_rows(&self.change.ddl, link, client)).await?;
            }
        }
        row_checks::run(&self.runner.cluster, &self.change, &mut self.links).await?;
        (self.change.safeguards.checks, self.change.needs_row_trial) = (Vec::new(), false);
        self.staged().save().await
    }

    /// Waits for all writes that were planned without the safeguards.
    async fn end_earlier_writes(&mut self) -> Result<()> {
        let (cluster, shards) = (self.runner.cluster.clone(), self.change.shard_ids());
        let version = self.set_paused(true).await?;
        let mut limit = ROUTER_TIMEOUT;
        if self.change.safeguards.checks.is_empty() {
            // As long as a server would wait for its metadata lock.
            let seconds = self.change.variables.get("lock_wait_timeout");
            let seconds = seconds.and_then(|value| value.parse::<u32>().ok()).map(u64::from);
            limit = limit.max(seconds.map_or(LOCK_WAIT_TIMEOUT, Duration::from_secs));
        }
        let Ok(routers) = cluster.store.wait_for_routers(version, limit).await else {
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
        Ok(())
    }

    async fn set_paused(&mut self, is_paused: bool) -> Result<u64> {
        let tables = self.runner.job.tables.clone();
        self.staged().save_with(Vec::new(), |catalog| pause(catalog, &tables, is_paused)).await
    }

    async fn apply(&mut self, index: usize) -> Result<()> {
        let (shard, mut sql) = self.change.ddl.statements[index].clone();
        self.open_client(shard).await?;
        let found = self.fingerprint(shard).await?;
        if found != self.change.shards[index].before {
            // DDL has run directly on the shard, and may have been this very change.
            if self.change.ddl.trial.is_some()
                && self.change.shards.iter().any(|other| other.after == Some(found))
            {
                self.change.shards[index].after = Some(found);
                return Ok(());
            }
            self.change.shards[index].before = found;
            self.staged().save().await?;
        }
        if self.change.ddl.is_swap {
            sql = swap::prepare(self.links.get(shard), &sql).await?;
        }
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
        let (ddl, is_partial) = (&self.change.ddl, self.change.is_partial());
        let is_atomic = ddl.trial.is_some() && !ddl.is_create || !ddl.renames.is_empty();
        let progress = &mut self.change.shards[index];
        match result {
            Ok(ok) => self.change.affected_rows += ok.affected_rows,
            Err(error) if !is_atomic && progress.observe(fingerprint) => {
                self.change.late_error.get_or_insert(error.into());
            }
            Err(error) => {
                progress.before = fingerprint;
                self.staged().save().await?;
                // Once a shard has the change, a lock on another one only delays it.
                return Err(if is_partial { error.into() } else { JobError::Permanent(error) });
            }
        }
        progress.after = Some(fingerprint);
        Ok(())
    }

    /// Waits for the statement of an earlier runner, and notes whether it had an effect.
    async fn has_change(&mut self, index: usize) -> Result<bool> {
        let shard = self.change.shards[index].shard;
        self.open_client(shard).await?;
        let fingerprint = self.fingerprint(shard).await?;
        if self.change.ddl.is_swap {
            let has_run = swap::has_run(self.links.get(shard)).await?;
            self.change.shards[index].after = has_run.then_some(fingerprint);
            return Ok(has_run);
        }
        Ok(self.change.shards[index].observe(fingerprint))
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

    /// The runner, ready to save the progress.
    fn staged(&mut self) -> &mut Runner {
        self.runner.job.work = Work::Ddl(Box::new(self.change.clone()));
        self.runner
    }
}

fn pause(catalog: &mut Catalog, tables: &[String], is_paused: bool) {
    tables.iter().for_each(|name| enter(catalog, name).is_paused = is_paused);
}
