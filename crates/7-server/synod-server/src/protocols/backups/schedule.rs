//! Takes a backup whenever the last scheduled one is older than the interval. A lock in the key-value store
//! selects one of the nodes that have a schedule. If that node fails, the next one takes the backup.
//!
//! A failed backup stays due. A partial one is repeated as soon as it can be complete, and not before: more
//! partial backups would displace the older ones, and with them the history of the other partitions.

use std::convert::Infallible;
use std::io;
use std::path::PathBuf;
use std::sync::Mutex;
use std::sync::atomic::{AtomicBool, Ordering::Relaxed};
use std::time::Duration;

use synod_archive::{
    BackupError, BackupKey, BackupRequest, Claim, Claims, Collected, Download, LAST_BACKUP_KEY,
    Listed, Location, PARTIAL_BACKUP_KEY, Pruned, SCHEDULED_BACKUP_KEY, Trigger,
    end_series_if_copied,
};
use synod_base::{Backoff, lock};
use synod_client::background::LoopStatus;
use synod_client::single_node::while_locked;
use synod_client::{ClientError, Embedded, Kv, OwnershipError};
use synod_recovery::ShipError;
use synod_state::kv::Change;
use thiserror::Error;
use tokio::task::{JoinError, spawn_blocking};
use tokio::time::{sleep, timeout};

use super::bases::{Bases, Begun};
use super::key_report::KeyReport;
use super::location_report::LocationReport;
use super::status::{BackupStatus, time_in};
use crate::backup::Backups;
use crate::extra_options::BackupSchedule;

pub(super) struct Scheduler {
    pub schedule: BackupSchedule,
    /// With a recovery window.
    pub bases: Option<Bases>,
    pub is_incremental: bool,
    pub key_file: Option<PathBuf>,
    pub engine_path: PathBuf,
    pub report: LocationReport,
    pub keys: KeyReport,
    pub kv: Embedded,
    pub backups: Backups,
    pub status: BackupStatus,
    pub host: String,
    /// Whether the claim that this start has found is stored among the inherited ones.
    pub has_inherited: AtomicBool,
    /// With the time of its backup. The next backup ends it, whichever node takes that.
    pub retention: Mutex<Option<(Duration, LoopStatus)>>,
}

/// When the next backup is to be taken.
#[derive(Clone, Copy)]
enum Due {
    Now,
    /// The newest backup is partial, and the next regular one is not near.
    WhenComplete,
    /// The continuous backup needs a base, and no regular backup is due.
    Base,
    In(Duration),
}

#[derive(Debug, Error)]
enum ScheduleError {
    #[error(transparent)]
    Store(#[from] ClientError),
    #[error(transparent)]
    Lock(#[from] OwnershipError),
    #[error(transparent)]
    Backup(#[from] BackupError),
    #[error(transparent)]
    Thread(#[from] JoinError),
    #[error(transparent)]
    Base(#[from] ShipError),
}

impl Scheduler {
    pub async fn run(self) {
        tokio::select! {
            never = self.keys.watch_key(self.key_file.clone()) => match never {},
            never = Box::pin(self.take_backups()) => match never {},
        }
    }

    async fn take_backups(&self) -> Infallible {
        let attempts = LoopStatus::new("backups");
        let longest_wait = self.schedule.interval.min(MAX_WAIT);
        let mut retries = Backoff::new(FIRST_RETRY_DELAY, longest_wait);
        loop {
            let _attempt = attempts.long_attempt();
            // A copy's first backup may be taken by a member that has never taken one.
            if let Err(error) = Box::pin(self.check_for_copy()).await {
                tracing::debug!("cannot record the data directory: {error}");
            }
            let due = self.due().await;
            let is_idle = matches!(due, Ok(Due::In(_)));
            let wait = match due {
                Ok(due @ (Due::Now | Due::WhenComplete | Due::Base)) => {
                    match self.take_turn().await {
                        Ok(()) if matches!(due, Due::Now | Due::Base) => {
                            attempts.succeed();
                            retries.reset();
                            LOCK_RETRY_INTERVAL
                        }
                        Ok(()) => {
                            attempts.succeed();
                            retries.next_delay()
                        }
                        Err(error) => {
                            self.status.failures.inc();
                            let location = &self.schedule.location;
                            tracing::warn!("the scheduled backup to {location} failed: {error}");
                            attempts.fail(format!("{location}: {error}"));
                            retries.next_delay()
                        }
                    }
                }
                Ok(Due::In(wait)) => {
                    attempts.succeed();
                    retries.reset();
                    wait.min(longest_wait)
                }
                Err(error) => {
                    attempts.fail(error);
                    LOCK_RETRY_INTERVAL
                }
            };
            let pause = async {
                match self.bases.as_ref().filter(|_| is_idle) {
                    Some(bases) => drop(timeout(wait, bases.wait_until_needed()).await),
                    None => sleep(wait).await,
                }
            };
            // Credentials may only allow writes, and a backup reports an unusable location.
            if let (Err(error), ()) = tokio::join!(self.update_report(), pause) {
                tracing::debug!("cannot list the backups: {error}");
            }
        }
    }

    async fn check_for_copy(&self) -> Result<(), ScheduleError> {
        if !self.has_inherited.load(Relaxed) {
            Claims::inherit(&self.kv, self.now().await?.as_secs()).await?;
            self.has_inherited.store(true, Relaxed);
        }
        if end_series_if_copied(&self.kv, &self.engine_path, &self.host).await? {
            tracing::warn!(
                "the data directory was copied or moved, so backups start a new series, and \
                 retention keeps the earlier ones"
            );
        }
        Ok(())
    }

    /// Returns the backups that an original may still count on.
    async fn begin_attempt(&self) -> Result<Claims, ScheduleError> {
        self.check_for_copy().await?;
        let now = self.now().await?;
        let claims = Claims::load(&self.kv, now.as_secs()).await?;
        let (location, kv) = (self.schedule.location.clone(), self.kv.clone());
        let time_ms = now.as_millis() as u64;
        spawn_blocking(move || Location::open(&location)?.with_owner(kv).begin_attempt(time_ms))
            .await??;
        Ok(claims)
    }

    /// A clone that is made during a slow backup has recorded that attempt too.
    async fn renew_attempt(&self) -> Infallible {
        loop {
            sleep(self.schedule.interval).await;
            if let Err(error) = Box::pin(self.begin_attempt()).await {
                tracing::warn!("cannot mark the running backup in its location: {error}");
            }
        }
    }

    async fn now(&self) -> Result<Duration, ClientError> {
        self.kv.cluster_clock().wait().await
    }

    async fn update_report(&self) -> Result<(), ScheduleError> {
        let (location, kv) = (self.schedule.location.clone(), self.kv.clone());
        let (report, keys) = (self.report.clone(), self.keys.clone());
        let update = move || {
            let location = Location::open(&location)?.with_owner(kv);
            keys.count_backups(&location)?;
            report.update(&location)
        };
        Ok(spawn_blocking(update).await??)
    }

    async fn due(&self) -> Result<Due, ClientError> {
        let last =
            Duration::from_secs(time_in(self.kv.get(SCHEDULED_BACKUP_KEY).await?.1.as_ref()));
        lock(&self.retention).take_if(|(time, _)| *time < last);
        let now = self.now().await?;
        // A time far in the future comes from a wrong clock, and must not stop all backups.
        let wait = last.saturating_add(self.schedule.interval).saturating_sub(now);
        if wait.is_zero() || wait > self.schedule.interval.saturating_mul(2) {
            return Ok(Due::Now);
        }
        let is_partial = time_in(self.kv.get(PARTIAL_BACKUP_KEY).await?.1.as_ref()) > 0;
        Ok(match &self.bases {
            _ if is_partial && wait > MAX_WAIT => Due::WhenComplete,
            Some(bases) if bases.is_needed().await => Due::Base,
            _ => Due::In(wait),
        })
    }

    /// Takes the backup, unless another node does so first.
    async fn take_turn(&self) -> Result<(), ScheduleError> {
        let has_started = AtomicBool::new(false);
        let mut backup = Box::pin(async {
            has_started.store(true, Relaxed);
            let is_due = match self.due().await? {
                Due::Now => true,
                Due::WhenComplete => Box::pin(self.can_be_complete()).await,
                Due::Base => return Box::pin(self.take_base()).await,
                Due::In(_) => false,
            };
            if is_due { Box::pin(self.take_backup_and_base()).await } else { Ok(()) }
        });
        match while_locked(&self.kv, LOCK_NAME, LOCK_TTL_SECONDS, &mut backup).await {
            // A backup that has lost the lock is still valid, and its thread cannot be cancelled.
            Err(_) if has_started.load(Relaxed) => backup.await,
            Err(OwnershipError::SessionLost) => Ok(()),
            result => result?,
        }
    }

    async fn can_be_complete(&self) -> bool {
        let checked = self.backups.check_partitions().await;
        checked
            .inspect_err(|why| tracing::info!("cannot repeat the partial backup yet: {why}"))
            .is_ok()
    }

    /// Takes a backup that only the continuous backup needs.
    async fn take_base(&self) -> Result<(), ScheduleError> {
        let Some(bases) = &self.bases else { return Ok(()) };
        let Some(begun) = bases.begin(false).await? else { return Ok(()) };
        self.backups.check_partitions().await.map_err(BackupError::from)?;
        let (backups, is_incremental) = (self.backups.clone(), self.is_incremental);
        let (location, key, kv) =
            (self.schedule.location.clone(), begun.store.key(), self.kv.clone());
        let saved = spawn_blocking(move || {
            let location = Location::open(&location)?.with_key(key).with_owner(kv);
            save(&location, &backups, is_incremental, Trigger::Manual)
        });
        Ok(bases.finish(begun, &saved.await??, true).await?)
    }

    /// The backup does not depend on the continuous one.
    async fn take_backup_and_base(&self) -> Result<(), ScheduleError> {
        let Some(bases) = &self.bases else { return self.take_backup().await.map(drop) };
        // At the first start, this backup can be the first base if the chain begins before it.
        if self.kv.get(SCHEDULED_BACKUP_KEY).await?.1.is_none() {
            drop(timeout(FIRST_CHAIN_TIMEOUT, bases.wait_until_needed()).await);
        }
        let begun: Result<Option<Begun>, _> = bases.begin(true).await;
        let saved = self.take_backup().await?;
        match begun? {
            Some(begun) => Ok(bases.finish(begun, &saved, false).await?),
            None => Ok(()),
        }
    }

    async fn take_backup(&self) -> Result<Listed, ScheduleError> {
        let BackupSchedule { location, keep, interval } = self.schedule.clone();
        let (backups, is_incremental) = (self.backups.clone(), self.is_incremental);
        let (key_file, kv, report) = (self.key_file.clone(), self.kv.clone(), self.report.clone());
        // If this fails, the backup is taken, but none is deleted.
        let checked = Box::pin(self.begin_attempt()).await;
        let retention = LoopStatus::new("backup-retention");
        let saved = spawn_blocking(move || {
            // It is read each time, so that the key can change without a restart.
            let key = key_file.map(|path| BackupKey::read(&path)).transpose();
            let key = key.map_err(|why| io::Error::other(format!("--backup-key-file: {why}")))?;
            let location = Location::open(&location)?.with_key(key).with_owner(kv);
            let Listed { path, bytes, manifest } =
                save(&location, &backups, is_incremental, Trigger::Schedule)?;
            let manifest = manifest?;
            tracing::info!("saved the backup {path}");
            let pruned = checked.and_then(|claims| {
                location.end_attempt(&path)?;
                Ok(location.prune_own(&path, keep.get(), &claims)?)
            });
            match pruned {
                Ok(Pruned { deleted, damaged, .. }) => {
                    deleted.iter().for_each(|old| tracing::info!("deleted the backup {old}"));
                    damaged.iter().for_each(|(path, error)| tracing::warn!("{path}: {error}"));
                    let (unreadable, corrupt): (Vec<_>, Vec<_>) =
                        damaged.into_iter().partition(|own| matches!(own.1, BackupError::Io(_)));
                    report.set_damaged(corrupt.into_iter().map(|(path, _)| path).collect());
                    if let Some((path, error)) = unreadable.first() {
                        retention.fail_now(format!("cannot read {path}: {error}"));
                    } else {
                        retention.succeed();
                    }
                }
                Err(error) if location.list().is_ok() => {
                    retention.fail_now(format!("cannot delete old backups: {error}"))
                }
                // With credentials that only allow writes, the store has to expire them.
                Err(error) => tracing::warn!("cannot delete old backups: {error}"),
            }
            delete_unused_pieces(&location);
            Ok::<_, BackupError>((path, bytes, manifest, retention))
        });
        let (path, bytes, manifest, retention) = tokio::select! {
            saved = saved => saved??,
            never = self.renew_attempt() => match never {},
        };
        *lock(&self.retention) = Some((Duration::from_millis(manifest.time_ms), retention));
        let time = (manifest.time_ms / 1000).to_string();
        let claim = Claim { last_seconds: manifest.time_ms / 1000, keep: keep.get(), interval };
        let mut change = Change::new().put(SCHEDULED_BACKUP_KEY, time.clone());
        if self.has_inherited.load(Relaxed) {
            change = change.put(Claim::KEY, claim.encode());
        }
        if manifest.is_partial() {
            tracing::warn!("the backup is partial: {}", manifest.gaps().join("; "));
            change = change.put(PARTIAL_BACKUP_KEY, time);
        } else {
            change = change.put(LAST_BACKUP_KEY, time).delete(PARTIAL_BACKUP_KEY);
        }
        self.kv.txn(change.into_txn()).await?;
        Ok(Listed { path, bytes, manifest: Ok(manifest) })
    }
}

fn save(
    location: &Location,
    backups: &Backups,
    is_incremental: bool,
    trigger: Trigger,
) -> Result<Listed, BackupError> {
    if is_incremental {
        let source = |request| Download::new(backups.answer(request));
        return location.save_incremental(&source, false, trigger, &mut |_, _| {});
    }
    let download = Download::new(backups.stream(BackupRequest::Consistent));
    location.save(download, trigger, &mut |_, _| {})
}

fn delete_unused_pieces(location: &Location) {
    match location.delete_unused_pieces() {
        Ok(Collected::Deleted { count: 0, .. }) => {}
        Ok(Collected::Deleted { count, .. }) => {
            tracing::info!("deleted {count} unused backup pieces")
        }
        Ok(Collected::Postponed) => tracing::info!("unused pieces stay while another backup runs"),
        Err(error) => tracing::warn!("cannot delete unused backup pieces: {error}"),
    }
}

const LOCK_NAME: &[u8] = b"synod/backup/lock";
const LOCK_TTL_SECONDS: i64 = 15;
const LOCK_RETRY_INTERVAL: Duration = Duration::from_secs(2);

const FIRST_CHAIN_TIMEOUT: Duration = Duration::from_secs(5);

/// The delay after a failure. It doubles up to [`MAX_WAIT`] or the interval.
const FIRST_RETRY_DELAY: Duration = Duration::from_secs(5);

/// The longest time between two checks whether a backup is due.
const MAX_WAIT: Duration = Duration::from_secs(60);
