//! Enforces the quotas of top-level directories, which count complete files.
//!
//! An upload fails at the first chunk that does not fit. A node commits one change to such directories at a
//! time, so only commits on different nodes at the same moment can exceed a quota.

use std::collections::BTreeMap;

use synod_file_store::{IndexQuery, top_directory};
use synod_files::{Call, FileError};
use synod_tables::QuotaTarget;
use tokio::sync::MutexGuard;

use crate::partitions::Partitions;
use crate::service::FileService;

impl FileService {
    /// The sizes in bytes of these top-level directories and of the largest ones, unless they are empty.
    pub async fn directory_sizes(
        &self,
        names: Vec<String>,
    ) -> Result<BTreeMap<String, u64>, FileError> {
        match self.partitions().await? {
            Some(all) => all.read_index(IndexQuery::Directories(names)).await,
            None => Ok(BTreeMap::new()),
        }
    }

    /// Keep the result until the call has been executed.
    pub(crate) async fn check_quotas(
        &self,
        all: &Partitions,
        call: &Call,
    ) -> Result<Option<MutexGuard<'_, ()>>, FileError> {
        let mut guard = None;
        for (directory, paths) in affected_files(call) {
            let target = QuotaTarget::Directory(directory.clone());
            let Some(limit) = self.router.quota_of(&target).await else { continue };
            if guard.is_none() && !matches!(call, Call::Write { .. }) {
                guard = Some(self.limited_change.lock().await);
            }
            let (mut used, mut affected) = (0, 0);
            for paths in paths.chunks(PATHS_PER_QUERY) {
                let query = IndexQuery::Sizes { directory: directory.clone(), paths: paths.into() };
                let (directory_bytes, file_bytes): (u64, u64) = all.read_index(query).await?;
                (used, affected) = (directory_bytes, affected + file_bytes);
            }
            let added = match call {
                Call::Write { index, chunk, .. } => {
                    let start = index.saturating_mul(self.options.layout.chunk_bytes);
                    start.saturating_add(chunk.bytes.len() as u64).saturating_sub(affected)
                }
                Call::Commit(commit) => commit.size_bytes.saturating_sub(affected),
                _ => affected,
            };
            if added > limit.saturating_sub(used) {
                return Err(FileError::QuotaExceeded(target.refusal(limit)));
            }
        }
        Ok(guard)
    }
}

/// For each directory that may grow: the file that an upload replaces, or those that a rename moves there.
fn affected_files(call: &Call) -> BTreeMap<String, Vec<String>> {
    let mut affected = BTreeMap::<String, Vec<String>>::new();
    let mut add = |target: &str, path: &str| {
        if let Some(directory) = top_directory(target) {
            affected.entry(directory.into()).or_default().push(path.into());
        }
    };
    match call {
        Call::Write { upload, .. } => add(&upload.path, &upload.path),
        Call::Commit(commit) => add(&commit.upload.path, &commit.upload.path),
        Call::Rename(rename) => {
            let moves =
                rename.paths().filter(|[from, to]| top_directory(from) != top_directory(to));
            moves.for_each(|[from, to]| add(&to, &from));
        }
        _ => {}
    }
    affected
}

/// The longest paths then take 1 MiB.
const PATHS_PER_QUERY: usize = 256;
