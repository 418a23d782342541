//! The loop's side of the disk: it starts writes of the log, passes their results to the node, and notices
//! when the disk hangs.

use std::time::{Duration, Instant};

use synod_base::MemoryUse;

use super::NodeLoop;
use super::log_writer::{Extras, Finished};
use crate::error::ServerError;

impl NodeLoop {
    /// Starts to write the batches that wait, unless a write is running. Returns whether one has ended.
    pub(super) async fn write_log(&mut self) -> Result<bool, ServerError> {
        let has_ended = self.collect_log()?;
        if self.log.has_work() {
            let now = Instant::now();
            let is_due =
                self.clock.node_time(now) >= self.commits_due && !self.log.has_urgent_batches();
            let commits = if is_due { self.take_commits() } else { Extras::default() };
            self.log
                .start(now, commits, &self.tasks.takeover)
                .await
                .map_err(ServerError::Runtime)?;
        }
        Ok(self.collect_log()? || has_ended)
    }

    /// Writes the commit records, and prepares the next WAL segment by a step.
    pub(super) async fn do_idle_work(&mut self) -> Result<(), ServerError> {
        let is_idle = !self.log.is_prepared() && !self.disk.is_full();
        let extras = Extras { is_idle, ..self.take_commits() };
        if is_idle || !extras.commits.is_empty() {
            self.log
                .start(Instant::now(), extras, &self.tasks.takeover)
                .await
                .map_err(ServerError::Runtime)?;
        }
        Ok(())
    }

    fn take_commits(&mut self) -> Extras {
        self.commits_due = self.clock.now() + COMMIT_RECORD_INTERVAL;
        Extras { commits: self.node.take_commit_records(), is_idle: false }
    }

    pub(super) fn collect_log(&mut self) -> Result<bool, ServerError> {
        let finished = self.log.try_next();
        finished.map_or(Ok(false), |finished| self.on_logged(finished).map(|()| true))
    }

    pub(super) fn on_logged(&mut self, finished: Finished) -> Result<(), ServerError> {
        let written = self.log.finish(finished)?;
        if written.records > 0 {
            self.metrics.log_write_seconds.observe(written.took.as_secs_f64());
            self.metrics.etcd.log_write_seconds.observe(written.took.as_secs_f64());
            self.metrics.log_records.inc_by(written.records as u64);
        }
        self.node.on_log_bytes(written.disk_bytes);
        if self.is_disk_hung {
            self.check_storage();
        }
        let now = self.clock.now();
        for batch in written.durable {
            self.node.on_log_durable(batch.number);
            if !self.is_disk_hung {
                self.send(batch.send_after.into_iter());
            }
        }
        if self.disk.on_log(self.log.is_full(), now) {
            self.report_disk_state();
        }
        if self.disk.on_logged(written.bytes as u64) {
            self.check_disk_space(now);
        }
        Ok(())
    }

    /// Waits until all batches are durable or the disk is full, and sends what waited for them.
    pub(super) async fn finish_log(&mut self) -> Result<(), ServerError> {
        loop {
            self.write_log().await?;
            if self.log.running_for().is_some() {
                let finished = self.log.next().await;
                self.on_logged(finished)?;
            } else if !self.log.has_work() {
                return Ok(());
            }
        }
    }

    pub(super) fn check_storage(&mut self) {
        let status = self.engine.status();
        let set = |of, bytes| self.memory.gauge(of).set(bytes);
        set(MemoryUse::BlockCache, status.cache_bytes + self.node.kv().cached_bytes());
        set(MemoryUse::WriteBuffers, status.memtable_bytes + self.node.unwritten_bytes());
        set(MemoryUse::RetainedLog, self.node.retained_log_bytes());
        match &status.error {
            Some(error) => {
                self.engine_status.fail_now(format!("a flush or compaction has failed: {error}"))
            }
            None => self.engine_status.succeed(),
        }
        let is_hung =
            self.log.running_for() > Some(LOG_TIMEOUT) || status.flushing_for > FLUSH_TIMEOUT;
        match (std::mem::replace(&mut self.is_disk_hung, is_hung), is_hung) {
            (false, true) => tracing::error!(
                "the disk does not respond: this node leaves consensus to the others until it does"
            ),
            (true, false) => tracing::info!("the disk responds again"),
            _ => {}
        }
        self.node.on_disk_hung(is_hung);
    }
}

/// Under steady load. An idle loop writes them at once.
const COMMIT_RECORD_INTERVAL: Duration = Duration::from_millis(100);

/// A write that starts a new segment has up to six syncs.
const LOG_TIMEOUT: Duration = Duration::from_secs(3);

/// This finds a hung data disk if the WAL is on another.
const FLUSH_TIMEOUT: Duration = Duration::from_secs(30);
