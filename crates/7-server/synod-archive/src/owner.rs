//! The cluster that writes to a location: where its [`History`] is stored, and which backups are its own.

use std::time::Duration;

use bytes::Bytes;
use synod_base::{Revision, Wire};
use synod_client::{ClientError, Consistency, Kv};
use synod_state::kv::{Change, KeyRange, KeyValue, RangeRequest};
use tokio::runtime::Handle;

use crate::encryption::random;
use crate::error::BackupError;
use crate::format::Manifest;
use crate::history::History;
use crate::location::{Location, Trigger};
use crate::name::{self, Series};
use crate::order::{self, BackupFile};
use crate::{LAST_BACKUP_KEY, PARTIAL_BACKUP_KEY, SCHEDULED_BACKUP_KEY};

/// A series of backups that another cluster has written to the location.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ForeignBackups {
    /// The name of a file.
    pub newest: String,
    pub count: usize,
    /// The cluster was created again, copied, or put back to an older copy.
    pub has_same_cluster_id: bool,
}

/// Blocking access to a cluster's history.
pub(crate) trait HistoryStore: Send + Sync {
    fn read(&self, consistency: Consistency) -> Result<Stored, BackupError>;

    /// Fails if it has changed since `revision`.
    fn write(&self, revision: Revision, history: &History) -> Result<(), BackupError>;
}

#[derive(Clone, Default)]
pub(crate) struct Stored {
    pub cluster: u64,
    pub history: Option<History>,
    pub revision: Revision,
    /// Of the last complete, partial and scheduled backups.
    pub times_seconds: Vec<u64>,
}

impl Stored {
    fn verified(self, files: &[BackupFile]) -> Option<History> {
        self.resumed()?.verified(files)
    }

    pub fn resumed(self) -> Option<History> {
        History::resume(self.history, self.cluster, &self.times_seconds)
    }
}

impl Location {
    /// Records the backups that it saves in the cluster that they come from. Call it inside a tokio runtime.
    #[doc(hidden)]
    #[must_use]
    pub fn with_owner(mut self, kv: impl Kv) -> Self {
        self.owner = Some(Box::new(KvStore { kv, runtime: Handle::current() }));
        self
    }

    /// The series that are not the owner's, oldest first.
    #[doc(hidden)]
    pub fn foreign(&self) -> Result<Vec<ForeignBackups>, BackupError> {
        let files = self.files()?;
        let (cluster, own) = self.own_series(&files)?;
        let mut all = order::by_series(&files, name::series);
        all.retain(|(series, _)| Some(*series) != own);
        let describe = |(series, files): (Series, Vec<&BackupFile>)| {
            let (newest, count) = (files.last()?.name.clone(), files.len());
            // Unrecorded ones may be the owner's, from before it had a timeline.
            let has_same_cluster_id =
                series.cluster == cluster && files.iter().any(|file| name::is_recorded(&file.name));
            Some(ForeignBackups { newest, count, has_same_cluster_id })
        };
        Ok(all.into_iter().filter_map(describe).collect())
    }

    /// The owner's cluster ID, and its series unless another cluster has written to that.
    pub(crate) fn own_series(
        &self,
        files: &[BackupFile],
    ) -> Result<(u64, Option<Series>), BackupError> {
        let Some(owner) = &self.owner else { return Ok((0, None)) };
        let stored = owner.read(Consistency::Linearizable)?;
        Ok((stored.cluster, stored.verified(files).map(|history| history.series)))
    }

    /// Names and records a backup, and has `write` store it. Returns its path, and the result of `write`.
    pub(crate) fn add(
        &self,
        manifest: &Manifest,
        trigger: Trigger,
        write: impl FnOnce(&str) -> Result<u64, BackupError>,
    ) -> Result<(String, u64), BackupError> {
        let name = self.record(manifest, trigger)?;
        let written = write(&name);
        // A bucket may have stored the file although it reported an error.
        if written.is_err()
            && name::is_recorded(&name)
            && self.folder.open(&name).is_err()
            && let Some(owner) = &self.owner
            && let Ok(Stored { history: Some(mut history), revision, .. }) =
                owner.read(Consistency::Linearizable)
        {
            history.remove(&name);
            // This only keeps repeated failures from filling the history.
            drop(owner.write(revision, &history));
        }
        Ok((self.path_of(&name), written?))
    }

    fn record(&self, manifest: &Manifest, trigger: Trigger) -> Result<String, BackupError> {
        // A directory may not exist yet, and a bucket's credentials may only allow writes.
        let files = self.files().unwrap_or_default();
        let sequence = order::next_sequence(&files, manifest.revision);
        let name_on =
            |timeline, is_recorded| name::of(manifest, sequence, timeline, is_recorded, trigger);
        let Some(owner) = &self.owner else { return Ok(name_on(0, true)) };
        let timeline = u64::from_le_bytes(random()?).max(1);
        let attempt = || {
            let stored = owner.read(Consistency::Linearizable)?;
            let revision = stored.revision;
            let old = stored.resumed();
            let timeline = old.as_ref().map_or(timeline, |old| old.child_timeline(timeline));
            let new = History::new(Series { cluster: manifest.cluster, timeline });
            let mut history = old.and_then(|old| old.verified(&files)).unwrap_or(new);
            let name = name_on(history.series.timeline, true);
            history.add(&name);
            owner.write(revision, &history).map(|()| name)
        };
        let attempts = if manifest.is_stale { 1 } else { MAX_ATTEMPTS };
        if let Some(name) = (0..attempts).find_map(|_| attempt().ok()) {
            return Ok(name);
        }
        // A cluster that takes no writes needs its backup most, so this is no error. The name reports it.
        let known = owner.read(Consistency::Serializable).ok().and_then(|own| own.verified(&files));
        Ok(name_on(known.map_or(timeline, |history| history.series.timeline), false))
    }
}

struct KvStore<K> {
    kv: K,
    runtime: Handle,
}

impl<K> KvStore<K> {
    fn wait<T: Send + 'static>(
        &self,
        call: impl Future<Output = Result<T, ClientError>> + Send + 'static,
    ) -> Result<T, BackupError> {
        // If the runtime shuts down, a task is cancelled, whereas a timer on this thread would panic.
        let task = self.runtime.spawn(async { tokio::time::timeout(TIMEOUT, call).await });
        self.runtime.block_on(task).map_err(unavailable)?.map_err(unavailable)?.map_err(unavailable)
    }
}

impl<K: Kv> HistoryStore for KvStore<K> {
    fn read(&self, consistency: Consistency) -> Result<Stored, BackupError> {
        let request =
            RangeRequest { range: KeyRange::prefix("synod/backup/"), ..RangeRequest::default() };
        let kv = self.kv.clone();
        let (header, found) = self.wait(async move { kv.range(request, consistency).await })?;
        let find = |key: &str| found.kvs.iter().find(|record| record.key == key);
        let time = |record: &KeyValue| str::from_utf8(&record.value).ok()?.parse().ok();
        let times = [LAST_BACKUP_KEY, PARTIAL_BACKUP_KEY, SCHEDULED_BACKUP_KEY].map(find);
        Ok(Stored {
            cluster: header.cluster.0,
            // A record that was overwritten proves nothing, and the default is of no cluster.
            history: find(HISTORY_KEY).map(|record| decode(&record.value).unwrap_or_default()),
            revision: find(HISTORY_KEY).map_or(Revision(0), |record| record.mod_revision),
            times_seconds: times.into_iter().flatten().filter_map(time).collect(),
        })
    }

    fn write(&self, revision: Revision, history: &History) -> Result<(), BackupError> {
        let value = [&[FORMAT][..], &history.to_bytes()].concat();
        let change = Change::new().if_unchanged(HISTORY_KEY, revision).put(HISTORY_KEY, value);
        let kv = self.kv.clone();
        let (_, result) = self.wait(async move { kv.txn(change.into_txn()).await })?;
        result.succeeded.then_some(()).ok_or_else(|| unavailable("another backup has changed it"))
    }
}

fn decode(value: &Bytes) -> Option<History> {
    History::from_bytes(value.slice_ref(value.strip_prefix(&[FORMAT])?)).ok()
}

fn unavailable(why: impl std::fmt::Display) -> BackupError {
    BackupError::Unavailable(format!("{HISTORY_KEY}: {why}"))
}

pub(crate) const HISTORY_KEY: &str = "synod/backup/history";
const FORMAT: u8 = 1;
const MAX_ATTEMPTS: usize = 3;

/// All attempts together must end well before the node gives up on a backup's reader, after a minute.
const TIMEOUT: Duration = Duration::from_secs(4);
