//! A worker's cache of the files submitted with a job. The first thread that needs them downloads them from
//! the store, verifies them, and unpacks them in the job folder.
//!
//! They are removed with that folder. Failures here are caused by this machine or the store, so another
//! attempt or machine may succeed.

use std::collections::BTreeMap;
use std::fmt;
use std::fs::{self, DirBuilder};
use std::io::{self, Write};
use std::os::unix::fs::DirBuilderExt;
use std::path::{Path, PathBuf};
use std::sync::Mutex;

use bytes::Bytes;
use synod_base::disk::BulkFile;
use synod_base::lock;
use synod_client::{ClientError, Kv};
use synod_jobs::cluster::file_pack::{FilePack, PackVerifier, unpack};
use synod_jobs::{JobError, JobSpec, Progress};
use tokio::runtime::Handle;

use super::folders::remove_all;
use super::retry::with_worker_retries;

/// The files of one job on this worker.
pub(super) struct FileCache {
    sent: FilePack,
    folder: PathBuf,
    read: Box<Read>,
    /// The local paths by name, once the files are unpacked.
    found: Mutex<Option<BTreeMap<String, PathBuf>>>,
}

/// Reads the piece at a key; it blocks.
type Read = dyn Fn(String) -> Result<Option<Bytes>, ReadError> + Send + Sync;

/// Why a piece was not read.
#[derive(Debug)]
enum ReadError {
    Client(ClientError),
    /// The process is about to stop.
    Stopping,
}

impl fmt::Debug for FileCache {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.debug_struct("FileCache").field("sent", &self.sent).field("folder", &self.folder).finish()
    }
}

impl FileCache {
    /// A cache under the job folder for the pack `sent`, which is read from `store`.
    pub(super) fn new<K: Kv>(
        store: K,
        runtime: Handle,
        sent: FilePack,
        folder: &Path,
    ) -> FileCache {
        let read = move |key: String| {
            let store = store.clone();
            // Spawned, so that this thread gets an error if the runtime shuts down.
            let ask = async move { with_worker_retries(|| store.get(key.clone())).await };
            let asked = runtime.spawn(ask);
            match runtime.block_on(asked) {
                Ok(Ok(found)) => Ok(found.map(|found| found.value)),
                Ok(Err(error)) => Err(ReadError::Client(error)),
                Err(_) => Err(ReadError::Stopping),
            }
        };
        let folder = folder.join("sent");
        FileCache { sent, folder, read: Box::new(read), found: Mutex::default() }
    }

    /// The spec with the places of its files on this machine. One thread fetches them, others wait.
    pub(super) fn fill_in(&self, spec: JobSpec, progress: &Progress) -> Result<JobSpec, JobError> {
        let mut found = lock(&self.found);
        progress.check_cancelled()?;
        let file_cache = match &*found {
            Some(file_cache) => file_cache.clone(),
            None => found.insert(self.fetch(progress)?).clone(),
        };
        Ok(JobSpec { at_hand: file_cache, ..spec })
    }

    fn fetch(&self, progress: &Progress) -> Result<BTreeMap<String, PathBuf>, JobError> {
        // Remove what a failed attempt left behind.
        remove_all(&self.folder);
        let above = self.folder.parent().map_or(Ok(()), fs::create_dir_all);
        let made = above.and_then(|()| DirBuilder::new().mode(0o700).create(&self.folder));
        made.map_err(|error| JobError::io("create", &self.folder, error))?;
        let pack = self.folder.join("pack.tar");
        self.download(&pack, progress)?;
        let place = self.folder.join("all");
        fs::create_dir(&place).map_err(|error| JobError::io("create", &place, error))?;
        let found = unpack(&pack, &place)?;
        fs::remove_file(&pack).map_err(|error| JobError::io("remove", &pack, error))?;
        Ok(found)
    }

    fn download(&self, pack: &Path, progress: &Progress) -> Result<(), JobError> {
        let failed = |error| JobError::io("fetch the job's files to", pack, error);
        let mut file = BulkFile::create(pack).map_err(failed)?;
        let mut check = PackVerifier::default();
        for number in 0..self.sent.pieces {
            progress.check_cancelled()?;
            let key = self.sent.key(number);
            let piece = (self.read)(key.clone()).map_err(|error| match error {
                ReadError::Client(error) => failed(io::Error::other(format!("{key}: {error}"))),
                ReadError::Stopping => JobError::Cancelled,
            })?;
            let missing =
                || failed(io::Error::other(format!("key {key} not found in the key-value store")));
            let piece = piece.ok_or_else(missing)?;
            check.add(&piece);
            file.write_all(&piece).map_err(failed)?;
        }
        if !check.is(&self.sent) {
            let what = format!(
                "the data under {} does not match the submitted files",
                self.sent.job.files_prefix()
            );
            return Err(failed(io::Error::new(io::ErrorKind::InvalidData, what)));
        }
        Ok(())
    }
}
