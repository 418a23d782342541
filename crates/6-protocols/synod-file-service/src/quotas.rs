//! Enforces the quotas of top-level directories and teams, which count complete files and parts.
//!
//! An upload fails at the first chunk that does not fit. A node commits one change to such directories at a
//! time, so only commits on different nodes at the same moment can exceed a quota.

use std::collections::BTreeMap;

use synod_base::teams;
use synod_file_store::{IndexQuery, TEAM_ENTRY_BYTES, top_directory};
use synod_files::objects::{DRAFT_PREFIX, ObjectChange, Publication, without_draft_prefix};
use synod_files::{Call, FileError, Layout, Rename};
use synod_tables::QuotaTarget;
use tokio::sync::MutexGuard;

use crate::partitions::{Partitions, to_file_error};
use crate::service::FileService;

/// What a call adds: a number of bytes for a path, or the files that it moves.
#[derive(Clone, Copy)]
pub(crate) enum Growth<'a> {
    None,
    /// The bytes of an upload up to the end of this chunk.
    Chunk(&'a str, u64),
    File(&'a str, u64),
    Part(&'a str, u64),
    /// A bucket or a multipart upload, which has no contents yet.
    Entry(&'a str),
    Move(&'a Rename),
    Publication(&'a Publication),
}

impl<'a> Growth<'a> {
    pub fn of_call(call: &'a Call, layout: Layout) -> Self {
        match call {
            Call::Write { upload, index, chunk } => {
                let start = index.saturating_mul(layout.chunk_bytes);
                Growth::Chunk(&upload.path, start.saturating_add(chunk.bytes.len() as u64))
            }
            Call::Commit(commit) => Growth::File(&commit.upload.path, commit.size_bytes),
            Call::Rename(rename) => Growth::Move(rename),
            _ => Growth::None,
        }
    }

    pub fn of_change(change: &'a ObjectChange) -> Self {
        match change {
            ObjectChange::Put { path, contents, .. } => Growth::File(path, contents.size_bytes()),
            ObjectChange::PutPart { upload, contents, .. } => {
                Growth::Part(&upload.path, contents.size_bytes())
            }
            ObjectChange::CreateBucket(path) | ObjectChange::CreateMultipart { path, .. } => {
                Growth::Entry(path)
            }
            ObjectChange::Move { rename, .. } => Growth::Move(rename),
            ObjectChange::Publish(publication) => Growth::Publication(publication),
            _ => Growth::None,
        }
    }
}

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

    /// The size in bytes of each team's files.
    pub async fn team_sizes(&self, teams: Vec<String>) -> Result<Vec<u64>, FileError> {
        match self.partitions().await? {
            Some(all) => all.read_index(IndexQuery::TeamSizes(teams)).await,
            None => Ok(vec![0; teams.len()]),
        }
    }

    /// As with rows, all of a new file must fit, even if it replaces one.
    async fn check_team_quotas(
        &self,
        all: &Partitions,
        growth: Growth<'_>,
    ) -> Result<(), FileError> {
        let checked = match growth {
            // It counts when the upload is committed.
            Growth::Chunk(path, bytes) => {
                let Some(team) = owner(path) else { return Ok(()) };
                self.router.check_team_room(team, bytes).await
            }
            Growth::File(path, bytes) | Growth::Part(path, bytes) => {
                let Some(team) = owner(path) else { return Ok(()) };
                self.router.check_team_quota(team, bytes + TEAM_ENTRY_BYTES).await
            }
            Growth::Entry(path) => {
                let Some(team) = owner(path) else { return Ok(()) };
                self.router.check_team_quota(team, TEAM_ENTRY_BYTES).await
            }
            Growth::Move(rename) => return Box::pin(self.check_moves_to_teams(all, rename)).await,
            // A draft already counts for its team's quota.
            Growth::Publication(_) | Growth::None => Ok(()),
        };
        checked.map_err(to_file_error)
    }

    async fn check_moves_to_teams(
        &self,
        all: &Partitions,
        rename: &Rename,
    ) -> Result<(), FileError> {
        let mut arrivals = BTreeMap::<String, Vec<String>>::new();
        for [from, to] in rename.paths() {
            if let Some(team) = owner(&to).filter(|team| owner(&from) != Some(team)) {
                arrivals.entry(team.into()).or_default().push(from);
            }
        }
        for (team, paths) in arrivals {
            let mut bytes = 0;
            for paths in paths.chunks(PATHS_PER_QUERY) {
                let query = IndexQuery::Sizes { directory: String::new(), paths: paths.into() };
                bytes += all.read_index::<(u64, u64)>(query).await?.1;
            }
            self.router.check_team_quota(&team, bytes).await.map_err(to_file_error)?;
        }
        Ok(())
    }

    /// Keep the result until the call has been executed.
    pub(crate) async fn check_quotas(
        &self,
        all: &Partitions,
        growth: Growth<'_>,
    ) -> Result<Option<MutexGuard<'_, ()>>, FileError> {
        self.check_team_quotas(all, growth).await?;
        let mut guard = None;
        for (directory, paths) in affected_files(growth) {
            let target = QuotaTarget::Directory(without_draft_prefix(&directory).into());
            let Some(limit) = self.router.quota_of(&target).await else { continue };
            if guard.is_none() && !matches!(growth, Growth::Chunk(..)) {
                guard = Some(self.limited_change.lock().await);
            }
            let (mut used, mut affected) = (0, 0);
            for paths in paths.chunks(PATHS_PER_QUERY) {
                let query = IndexQuery::Sizes { directory: directory.clone(), paths: paths.into() };
                let (directory_bytes, file_bytes): (u64, u64) = all.read_index(query).await?;
                (used, affected) = (directory_bytes, affected + file_bytes);
            }
            let free = limit.saturating_sub(used);
            let fits = match growth {
                Growth::Chunk(_, bytes) | Growth::File(_, bytes) => {
                    bytes.saturating_sub(affected) <= free
                }
                // The file that the parts will replace makes room once, and not for each of them.
                Growth::Part(_, bytes) => used.saturating_sub(affected) + bytes <= limit,
                Growth::Publication(Publication { draft, keep_as, .. }) => {
                    let (directory, paths) = (format!("{DRAFT_PREFIX}{directory}"), Vec::new());
                    let (draft_bytes, _): (u64, u64) =
                        all.read_index(IndexQuery::Sizes { directory, paths }).await?;
                    // The files of a replaced top-level directory leave it.
                    let is_emptied = keep_as.is_some() && draft.target.matches('/').count() == 1;
                    draft_bytes <= if is_emptied { limit } else { free }
                }
                Growth::Move(_) | Growth::Entry(_) | Growth::None => affected <= free,
            };
            if !fits {
                return Err(FileError::QuotaExceeded(target.refusal(limit)));
            }
        }
        Ok(guard)
    }
}

fn owner(path: &str) -> Option<&str> {
    teams::owner(without_draft_prefix(path).as_bytes())
}

/// For each directory that may grow: the file that an upload replaces, or those that a rename moves there.
fn affected_files(growth: Growth<'_>) -> BTreeMap<String, Vec<String>> {
    let mut affected = BTreeMap::<String, Vec<String>>::new();
    let mut add = |target: &str, path: &str| {
        if let Some(directory) = top_directory(target) {
            affected.entry(directory.into()).or_default().push(path.into());
        }
    };
    match growth {
        Growth::Chunk(path, _) | Growth::File(path, _) | Growth::Part(path, _) => add(path, path),
        Growth::Move(rename) => {
            let moves =
                rename.paths().filter(|[from, to]| top_directory(from) != top_directory(to));
            moves.for_each(|[from, to]| add(&to, &from));
        }
        Growth::Publication(Publication { draft, .. }) => add(&draft.target, &draft.anchor()),
        Growth::Entry(_) | Growth::None => {}
    }
    affected
}

/// The longest paths then take 1 MiB.
const PATHS_PER_QUERY: usize = 256;
