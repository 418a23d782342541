//! Performs the steps of a resharding, in the order that `step` decides.

use synod_mysql_wire::{SqlError, code};
use synod_sql::{Catalog, Distribution, JobState, ShardId};
use tokio::time::{Instant, sleep};

use super::audit::Audit;
use super::mover::Mover;
use super::step::{Outcome, Step};
use super::{Reshard, enter, preflight, release, tables};
use crate::binlog::starting_point;
use crate::definition::Definition;
use crate::error::{JobError, Result, within};
use crate::job::Work;
use crate::limits::{
    CAUGHT_UP_KEYS, MAX_SWITCH_DELAY, PAUSE_TIMEOUT, POLL_INTERVAL, RETRY_DELAY, ROUTER_TIMEOUT,
    STEP_TIMEOUT, URGENT_STEP_TIMEOUT,
};
use crate::link::{Links, Role};
use crate::programs::{hidden_programs, record_programs, refresh_programs};
use crate::runner::Runner;

/// Continues from the stored phase until the job has ended.
pub async fn attempt(runner: &mut Runner, record: Reshard) -> Result<()> {
    let is_cancelled = runner.job.cancelled.is_some();
    let mut next = Some(record.phase.resume(is_cancelled));
    let mut attempt = Attempt {
        runner,
        record,
        writers: Links::default(),
        mover: None,
        audit: None,
        version: 0,
        postponements: 0,
        switch_at: Instant::now(),
    };
    while let Some(step) = next {
        let limit = if step.is_in_pause() { URGENT_STEP_TIMEOUT } else { STEP_TIMEOUT };
        let outcome = match within(limit, Box::pin(attempt.perform(step))).await {
            Err(_) if step.is_best_effort() => {
                (attempt.writers, attempt.mover) = (Links::default(), None);
                Outcome::Done
            }
            outcome => outcome?,
        };
        attempt.store(step, outcome).await?;
        next = step.next(outcome, is_cancelled);
    }
    Ok(())
}

struct Attempt<'a> {
    runner: &'a mut Runner,
    record: Reshard,
    writers: Links,
    mover: Option<Mover>,
    /// `None` after the switch if this attempt has not made it.
    audit: Option<Audit>,
    /// Of the catalog that this attempt stored last.
    version: u64,
    postponements: u32,
    /// The earliest time for the next pause.
    switch_at: Instant,
}

impl Attempt<'_> {
    /// The part of a step that happens on the shards.
    async fn perform(&mut self, step: Step) -> Result<Outcome> {
        match step {
            Step::Prepare => self.prepare().await?,
            Step::Copy => return self.copy().await,
            Step::Verify => return self.verify().await,
            Step::CatchUp => return self.catch_up().await,
            Step::Fence => return self.fence().await,
            Step::Hide => return self.hide().await,
            Step::Drain => return self.drain().await,
            Step::TryInstall | Step::Install => {
                self.runner.require_map_copy().await?;
                let (record, shards) = (&self.record, self.record.new_holders());
                let opened = self.writers.open(self.runner, &shards, Role::Writer).await;
                self.writers.each(&shards, |link| tables::install(link, record)).await?;
                self.writers.remember_commits().await?;
                opened?;
                if step == Step::Install {
                    return self.audit().await;
                }
            }
            Step::TryRestore | Step::Restore => {
                let (record, shards) = (&self.record, self.record.old_holders());
                let opened = self.writers.open(self.runner, &shards, Role::Writer).await;
                self.writers.each(&shards, |link| tables::restore(link, record)).await?;
                self.writers.remember_commits().await?;
                opened?;
            }
            Step::CleanUp => self.clean_up().await?,
            Step::Pause | Step::Decide | Step::Publish | Step::Unpause => {}
        }
        Ok(Outcome::Done)
    }

    /// The part of a step that happens in the store, in one write.
    async fn store(&mut self, step: Step, outcome: Outcome) -> Result<()> {
        if step.is_in_pause() {
            return Ok(());
        }
        if outcome == Outcome::Done {
            self.record.phase = step.stores().unwrap_or(self.record.phase);
        }
        match step {
            Step::Pause | Step::Unpause | Step::Publish => {
                if step == Step::Pause && self.record.existing().next().is_some() {
                    self.record.paused_at_ms = Some(self.runner.cluster.now_ms());
                }
                let (moves, related) = (self.record.moves.clone(), self.record.related.clone());
                let update = self.update_catalog(|catalog| {
                    for name in &related {
                        enter(catalog, name).is_paused = step == Step::Pause;
                    }
                    for moved in &moves {
                        let (version, table) = (catalog.version, enter(catalog, &moved.name));
                        table.is_paused = step == Step::Pause;
                        if step == Step::Publish {
                            table.distribution = moved.to.clone();
                            if !moved.is_in_place {
                                // The move has gathered the rows whose shard key is NULL.
                                table.schema = None;
                            }
                            table.set_schema(moved.new_schema().cloned());
                            table.moved_at = version;
                        }
                    }
                });
                update.await?;
                if step == Step::Pause {
                    return Ok(());
                }
                // The pause includes the write that ended it.
                self.record.end_pause(self.runner.cluster.now_ms());
                self.staged().save().await
            }
            Step::CleanUp => {
                let failed = self.record.difference.as_ref().map(|_| JobState::Failed);
                self.runner.job.state =
                    self.runner.job.cancelled.or(failed).unwrap_or(JobState::Done);
                self.record.moves.clear();
                self.record.foreign_keys.clear();
                let names = self.runner.job.tables.clone();
                self.update_catalog(|catalog| release(catalog, &names)).await
            }
            _ => self.staged().save().await,
        }
    }

    async fn prepare(&mut self) -> Result<()> {
        preflight::plan(&self.runner.cluster, &mut self.record).await?;
        Box::pin(preflight::check_parents(&self.runner.cluster, &self.record)).await?;
        if self.record.tables().iter().any(|name| !self.runner.job.tables.contains(name)) {
            return Err(JobError::permanent(preflight::KEYS_CHANGED));
        }
        let (moves, related) = (self.record.moves.clone(), self.record.related.clone());
        let update = self.update_catalog(|catalog| {
            for name in &related {
                enter(catalog, name);
            }
            for table in &moves {
                enter(catalog, &table.name).set_schema(table.schema.clone());
            }
        });
        update.await?;
        let (record, shards) = (&self.record, self.record.shards());
        self.writers.open(self.runner, &shards, Role::Writer).await?;
        let mut definitions = Vec::new();
        for table in Vec::from_iter(record.existing()) {
            let found = Definition::read(self.writers.get(ShardId::PRIMARY), &table.name).await?;
            let mut found = found.ok_or_else(|| JobError::permanent("the table was dropped"))?;
            if let Some(alteration) = &table.alteration {
                found.body.clone_from(&alteration.body);
            }
            definitions.push(found);
        }
        self.writers
            .each(&shards, |link| tables::create_shadows(link, record, &definitions))
            .await?;
        for source in record.sources() {
            self.record.checkpoints.insert(source, starting_point(self.writers.get(source)).await?);
            self.record
                .server_ids
                .insert(source, self.writers.get(source).number(SERVER_ID).await?);
        }
        Ok(())
    }

    async fn copy(&mut self) -> Result<Outcome> {
        let (mover, record, writers) = self.mover().await?;
        if !mover.copy(record, writers).await? {
            return Ok(Outcome::NotYet);
        }
        (record.rows_total, record.rows_done) = (record.rows_done, 0);
        Ok(Outcome::Done)
    }

    async fn verify(&mut self) -> Result<Outcome> {
        let (mover, record, writers) = self.mover().await?;
        mover.verify(record, writers).await?;
        if !mover.is_verified() {
            return Ok(Outcome::NotYet);
        }
        record.rows_total = record.rows_done;
        // A definition may have changed since the start.
        for shard in record.shards() {
            preflight::check(writers.get(shard), record).await?;
            tables::analyze(writers.get(shard), record).await?;
        }
        Ok(Outcome::Done)
    }

    async fn catch_up(&mut self) -> Result<Outcome> {
        let is_due = Instant::now() >= self.switch_at;
        if is_due {
            // The routers must know the tables' programs before the pause.
            self.record.check_programs(
                &record_programs(&self.runner.cluster, &self.runner.job.tables).await?,
            )?;
            self.audit.get_or_insert_default().connect(self.runner, &self.record).await?;
            // A pause would be in vain while a router is dead but still registered.
            self.update_catalog(|_| {}).await?;
            let store = &self.runner.cluster.store;
            if store.wait_for_routers(self.version, ROUTER_TIMEOUT).await.is_err() {
                return Ok(self.postpone("a router does not respond"));
            }
        } else {
            sleep(POLL_INTERVAL).await;
        }
        let (mover, record, writers) = self.mover().await?;
        let mut previous = usize::MAX;
        loop {
            match mover.follow(record, writers).await? {
                ..=CAUGHT_UP_KEYS if is_due => return Ok(Outcome::Done),
                count if count > CAUGHT_UP_KEYS && count < previous => previous = count,
                _ => return Ok(Outcome::NotYet),
            }
        }
    }

    async fn fence(&mut self) -> Result<Outcome> {
        let (cluster, version) = (&self.runner.cluster, self.version);
        let Ok(routers) = cluster.store.wait_for_routers(version, PAUSE_TIMEOUT).await else {
            return Ok(self.postpone(IN_USE));
        };
        let shards = self.record.shards();
        let fencing = self.writers.each(&shards, |link| {
            cluster.fence(&mut link.connection, link.shard, version, &routers)
        });
        let result = fencing.await;
        self.postpone_if_locked(result)
    }

    async fn hide(&mut self) -> Result<Outcome> {
        self.runner.require_map_copy().await?;
        let (record, shards) = (&self.record, self.record.old_holders());
        let result = self.writers.each(&shards, |link| tables::hide(link, record)).await;
        self.postpone_if_locked(result)
    }

    fn postpone_if_locked<T>(&mut self, result: Result<T, SqlError>) -> Result<Outcome> {
        match result {
            Ok(_) => Ok(Outcome::Done),
            Err(SqlError { code: code::LOCK_WAIT_TIMEOUT | code::DEADLOCK, .. }) => {
                Ok(self.postpone(IN_USE))
            }
            Err(error) => Err(error.into()),
        }
    }

    async fn drain(&mut self) -> Result<Outcome> {
        let (mover, _, writers) = self.mover().await?;
        if !mover.drain(writers).await? {
            return Ok(self.postpone("the last changes could not be applied at once"));
        }
        for table in &self.record.moves {
            let (name, holders) = (&table.name, table.old_holders());
            if Definition::read(self.writers.get(ShardId::PRIMARY), name).await?.is_some() {
                return Err(JobError::permanent(format!("`{name}` was created during the job")));
            }
            self.writers.each(&holders, |link| tables::check_hidden(link, table)).await?;
            let mut counters =
                self.writers.each(&holders, |link| tables::next_id(link, table)).await?;
            let store = &self.runner.cluster.store;
            // After an earlier move, only the store's counter is above the IDs of deleted rows.
            if table.schema.is_some()
                && table.to == Distribution::Unsharded
                && table.from != table.to
            {
                counters.push(store.next_id(name).await.map_err(JobError::Temporary)?);
            }
            if let Some(next_id @ 2..) = counters.into_iter().max() {
                store.raise_ids(name, next_id).await.map_err(JobError::Temporary)?;
                tables::set_next_id(self.writers.get(ShardId::PRIMARY), table, next_id).await?;
            }
        }
        self.writers.remember_commits().await?;
        let audit = self.audit.as_mut().expect("it connects before the pause");
        audit.start(&self.record, &mut self.writers).await?;
        self.runner.job.report(None);
        Ok(Outcome::Done)
    }

    async fn audit(&mut self) -> Result<Outcome> {
        let Some(audit) = &mut self.audit else { return Ok(Outcome::Done) };
        self.writers.open(self.runner, &self.record.sources(), Role::Writer).await?;
        let is_done = audit.run(&mut self.record, &mut self.writers).await?;
        Ok(if is_done { Outcome::Done } else { Outcome::NotYet })
    }

    /// A shard that is down does not keep the job from ending.
    async fn clean_up(&mut self) -> Result<()> {
        self.mover = None;
        for table in self.audit.iter().flat_map(|audit| &audit.incomplete) {
            self.runner.job.add_note(&format!(
                "`{table}` was too large to compare again, and may lack a direct write with sql_log_bin=0"
            ));
        }
        let was_audited = self.audit.take().is_some();
        if let Some(difference) = &self.record.difference {
            self.runner.job.add_note(&format!(
                "the tables have moved, but {difference}. The old ones are kept in the databases \
                 _synod_{:x}_*_old: repair the rows, and drop those",
                self.runner.job.token
            ));
        } else if self.record.phase.is_decided() && !was_audited {
            self.runner.job.add_note(NOT_AUDITED);
        }
        if self.record.moves.iter().any(|table| !table.triggers.is_empty()) {
            // A scan may have met a shard that still lacked the triggers.
            let _ = refresh_programs(&self.runner.cluster).await;
        }
        let shards = self.record.shards();
        // This ends the snapshots of a frozen runner.
        let _ = Links::default().open(self.runner, &self.record.sources(), Role::Reader).await;
        if !was_audited {
            let _ = Links::default().open(self.runner, &shards, Role::Auditor).await;
        }
        let opened = self.writers.open(self.runner, &shards, Role::Writer).await;
        let record = &self.record;
        let dropped =
            match self.writers.each(&shards, |link| tables::drop_areas(link, record)).await {
                Err(error) if error.code == code::LOCK_WAIT_TIMEOUT => return Err(error.into()),
                dropped => dropped.map_err(JobError::from),
            };
        if let Err(error) = opened.and(dropped) {
            let job = &mut self.runner.job;
            job.add_note(&format!(
                "drop any database _synod_{:x}_* by hand, once every table is in place ({error})",
                job.token
            ));
        } else if record.phase.is_decided() && !shards.is_empty() {
            let primary = self.writers.get(ShardId::PRIMARY);
            if let Ok(Some(warning)) = hidden_programs(&self.runner.cluster, primary).await {
                self.runner.job.add_note(&warning);
            }
        }
        Ok(())
    }

    fn postpone(&mut self, reason: &str) -> Outcome {
        self.postponements += 1;
        self.switch_at = Instant::now() + MAX_SWITCH_DELAY.min(RETRY_DELAY * self.postponements);
        let message = format!("the switch will be tried again: {reason}");
        self.runner.job.report(Some(SqlError::new(code::UNKNOWN, message)));
        Outcome::NotYet
    }

    async fn mover(&mut self) -> Result<(&mut Mover, &mut Reshard, &mut Links)> {
        self.writers.open(self.runner, &self.record.shards(), Role::Writer).await?;
        let mover = match self.mover.take() {
            Some(mover) => mover,
            None => {
                self.check_sources().await?;
                Mover::open(self.runner, &self.record, &mut self.writers).await?
            }
        };
        Ok((self.mover.insert(mover), &mut self.record, &mut self.writers))
    }

    /// A position in one server's binlog means nothing in that of its successor.
    async fn check_sources(&mut self) -> Result<()> {
        for (source, server_id) in &self.record.server_ids {
            let link = self.writers.get(*source);
            if link.number(SERVER_ID).await? != *server_id {
                let reason = format!("{} has moved to another server: start again", link.name);
                return Err(JobError::permanent(reason));
            }
        }
        Ok(())
    }

    async fn update_catalog(&mut self, change: impl Fn(&mut Catalog) + Send + Sync) -> Result<()> {
        self.version = self.staged().save_with(Vec::new(), change).await?;
        Ok(())
    }

    /// The runner, ready to save the progress.
    fn staged(&mut self) -> &mut Runner {
        self.runner.job.work = Work::Reshard(self.record.clone());
        self.runner
    }
}

const SERVER_ID: &str = "SELECT @@GLOBAL.server_id";
const NOT_AUDITED: &str =
    "the job was interrupted, and may have missed a direct write with sql_log_bin=0";
const IN_USE: &str = "a long transaction may be using the table";
