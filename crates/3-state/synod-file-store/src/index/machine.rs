//! [`Index`]: applies commands and answers queries. Files and parts are not kept in memory.

use std::collections::{BTreeMap, BTreeSet};
use std::sync::atomic::{AtomicBool, AtomicU64, Ordering::Relaxed};
use std::sync::{Arc, Mutex};

use bytes::Bytes;
use synod_base::{Wire, lock, wire};
use synod_request::files::{
    Chunk, Commit, Condition, ContentId, FileError, FileInfo, Layout, Rename, Version,
    directory_prefix,
};
use synod_request::rows::Summary;
use synod_storage::engine::{Engine, EngineError, WriteBatch};

use super::ages::Uptime;
use super::failure::separate;
use super::holds::Holds;
use super::multipart::{Sessions, load_sessions};
use super::receipts::Receipts;
use super::usage::DirectorySizes;
use super::{Backlog, Expiry, IndexCommand, IndexQuery, listing, unused_ids};
use crate::IdRange;
use crate::records::{Records, Section};

/// One replica of the index. Its methods correspond to those of a `Partition`.
pub struct Index {
    pub(super) records: Records,
    pub(super) header: Header,
    uploads: BTreeMap<ContentId, Upload>,
    activity: Arc<IndexActivity>,
    pub(super) directories: DirectorySizes,
    pub(super) holds: Holds,
    pub(super) sessions: Sessions,
    pub(super) receipts: Receipts,
    pub(super) uptime: Uptime,
    /// By bucket. It is shared with `activity`.
    pub(super) expiries: Arc<BTreeMap<String, Expiry>>,
}

/// Lets the node's collector leave an idle index alone, so that its group can quiesce.
#[derive(Default)]
pub struct IndexActivity {
    has_backlog: AtomicBool,
    oldest_multipart_ms: AtomicU64,
    uptime_ms: AtomicU64,
    expiries: Mutex<Arc<BTreeMap<String, Expiry>>>,
}

impl IndexActivity {
    /// The time that ticks have counted, as this replica knows it.
    pub fn uptime_ms(&self) -> u64 {
        self.uptime_ms.load(Relaxed)
    }

    /// The buckets with expiry rules, as this replica knows them.
    pub fn expiries(&self) -> Arc<BTreeMap<String, Expiry>> {
        lock(&self.expiries).clone()
    }

    /// Whether this replica knows of open uploads or garbage.
    pub fn has_backlog(&self) -> bool {
        self.has_backlog.load(Relaxed)
    }

    /// Whether this replica knows of a multipart upload that has had no part since then.
    pub fn has_multipart_before(&self, time_ms: u64) -> bool {
        self.oldest_multipart_ms.load(Relaxed) < time_ms
    }
}

#[derive(Clone, Copy, Default)]
pub(super) struct Header {
    pub last: ContentId,
    file_count: u64,
    pub size_bytes: u64,
    garbage_count: u64,
}

#[derive(Clone)]
pub(super) struct Upload {
    path: String,
    pub layout: Layout,
    renewals: u64,
}

wire!(struct Header { last, file_count, size_bytes, garbage_count });
wire!(struct Upload { path, layout, renewals });

/// The inner error goes to the client, and means that nothing has changed.
type Answer<T> = Result<Result<T, FileError>, EngineError>;

impl Index {
    /// Loads the open uploads.
    pub fn open(engine: Arc<dyn Engine>) -> Result<Self, EngineError> {
        let records = Records::new(engine);
        let header = records.get(Section::Header, [])?.unwrap_or_default();
        let uploads = records.load(Section::Uploads)?;
        let index = Index {
            holds: Holds::load(&records)?,
            sessions: load_sessions(&records)?,
            receipts: Receipts::load(&records)?,
            uptime: records.get(Section::Uptime, [])?.unwrap_or_default(),
            expiries: Arc::new(records.load(Section::Expiries)?),
            records,
            header,
            uploads,
            activity: Arc::default(),
            directories: DirectorySizes::default(),
        };
        index.publish_activity();
        Ok(index)
    }

    /// Returns the encoded result.
    pub fn apply(&mut self, command: IndexCommand) -> Result<Bytes, EngineError> {
        match command {
            IndexCommand::Noop => {}
            IndexCommand::Begin { path, layout } => return Ok(self.begin(path, layout).to_bytes()),
            IndexCommand::Renew(upload) => return Ok(self.renew(&upload).to_bytes()),
            IndexCommand::Commit { commit, now_ms } => {
                return Ok(self.commit(commit, now_ms)?.to_bytes());
            }
            IndexCommand::Rename(rename) => return Ok(self.rename(&rename)?.to_bytes()),
            IndexCommand::Abort(upload) => {
                self.abort_if(upload.id, |own| own.path == upload.path)?
            }
            IndexCommand::Expire(uploads) => {
                for (id, renewals) in uploads {
                    self.abort_if(id, |own| own.renewals == renewals)?;
                }
            }
            IndexCommand::Remove(versions) => {
                for version in versions {
                    self.current(&version)?.iter().try_for_each(|file| self.remove(file))?;
                }
            }
            IndexCommand::Objects { attempt, change } => {
                return Ok(Ok::<_, FileError>(self.apply_once(attempt, change)?).to_bytes());
            }
            IndexCommand::ExpireMultiparts { before_ms } => self.expire_multiparts(before_ms)?,
            IndexCommand::AbortIdle(uploads) => self.abort_idle(&uploads)?,
            IndexCommand::Tick { from_ms, to_ms } => {
                return Ok(Ok::<_, FileError>(self.tick(from_ms, to_ms)).to_bytes());
            }
            IndexCommand::SetUploader { upload, user } => self.set_uploader(&upload, user)?,
            IndexCommand::AdvanceExpiry(step) => {
                return Ok(Ok::<_, FileError>(self.advance_expiry(step)?).to_bytes());
            }
            IndexCommand::Forget(ids) => {
                ids.into_iter().try_for_each(|ids| self.forget(ids.last))?
            }
        }
        Ok(Ok::<_, FileError>(true).to_bytes())
    }

    pub(super) fn begin(
        &mut self,
        path: String,
        layout: Layout,
    ) -> Result<(ContentId, Layout), FileError> {
        if self.uploads.len() >= MAX_UPLOADS {
            return Err(FileError::Unavailable(format!("{MAX_UPLOADS} uploads are already open")));
        }
        let id = self.new_id();
        self.save_upload(id, Upload { path, layout, renewals: 0 });
        Ok((id, layout))
    }

    pub(super) fn new_id(&mut self) -> ContentId {
        self.header.last.0 += 1;
        self.header.last
    }

    fn renew(&mut self, version: &Version) -> Result<bool, FileError> {
        self.upload(version)?;
        self.count_renewal(version.id);
        Ok(true)
    }

    pub(super) fn count_renewal(&mut self, id: ContentId) {
        let upload = self.uploads[&id].clone();
        self.save_upload(id, Upload { renewals: upload.renewals + 1, ..upload });
    }

    fn commit(&mut self, commit: Commit, now_ms: u64) -> Answer<FileInfo> {
        let Commit { upload, size_bytes, inline, condition } = commit;
        let layout = match self.upload(&upload) {
            Ok(open) => open.layout,
            Err(closed) => return Ok(self.current(&upload)?.ok_or(closed)),
        };
        match condition {
            Condition::Vacant(path) if self.is_occupied(&path)? => {
                return Ok(Err(FileError::Exists(path)));
            }
            Condition::Exists(path) if self.file(&path)?.is_none() => {
                return Ok(Err(FileError::NotFound(path)));
            }
            _ => {}
        }
        let Version { path, id } = upload;
        if let Some(replaced) = self.file(&path)? {
            self.remove(&replaced)?;
        }
        if let Some(chunk) = inline {
            self.records.put(Section::Inline, key(id), &chunk);
        }
        self.close_upload(id);
        let file = FileInfo { path, id, size_bytes, modified_ms: now_ms, layout };
        self.link(&file);
        self.record_arrival(id);
        Ok(Ok(file))
    }

    fn rename(&mut self, rename: &Rename) -> Answer<bool> {
        let (mut sources, mut targets) = (BTreeSet::new(), BTreeSet::new());
        let mut moves = Vec::new();
        for ((source, target), [from, to]) in rename.pairs.iter().zip(rename.paths()) {
            let Some(file) = self.file(&from)?.filter(|_| sources.insert(source)) else {
                return Ok(Err(FileError::NotFound(from)));
            };
            if self.file(&to)?.is_some() || !targets.insert(target) {
                return Ok(Err(FileError::Exists(to)));
            }
            moves.push((file, to));
        }
        for (file, path) in moves {
            self.relink(file, path)?;
        }
        Ok(Ok(true))
    }

    pub(super) fn abort_if(
        &mut self,
        id: ContentId,
        is_meant: impl FnOnce(&Upload) -> bool,
    ) -> Result<(), EngineError> {
        if self.uploads.get(&id).is_some_and(is_meant) {
            self.close_upload(id);
            if !self.release(id)? {
                self.add_garbage(id);
            }
        }
        Ok(())
    }

    pub(super) fn remove(&mut self, file: &FileInfo) -> Result<(), EngineError> {
        self.unlink(file);
        self.unlist_public(file)?;
        self.discard_unless_held(file)
    }

    /// Stores a new record that counts toward the size of the partition.
    pub(super) fn put_counted(&mut self, section: Section, name: &[u8], record: &impl Wire) {
        self.header.size_bytes += record.to_bytes().len() as u64;
        self.records.put(section, name, record);
    }

    /// Undoes [`Index::put_counted`], if the record exists.
    pub(super) fn take_counted<T: Wire>(
        &mut self,
        section: Section,
        name: &[u8],
    ) -> Result<Option<T>, EngineError> {
        Ok(self.records.get::<T>(section, name)?.inspect(|record| {
            self.header.size_bytes -= record.to_bytes().len() as u64;
            self.records.delete(section, name);
        }))
    }

    pub(super) fn link(&mut self, file: &FileInfo) {
        self.records.put(Section::Files, &file.path, file);
        self.header.file_count += 1;
        self.directories.add(&file.path, file.size_bytes);
        self.header.size_bytes += stored_bytes(file);
    }

    pub(super) fn unlink(&mut self, file: &FileInfo) {
        self.records.delete(Section::Files, &file.path);
        self.header.file_count -= 1;
        self.directories.subtract(&file.path, file.size_bytes);
        self.header.size_bytes -= stored_bytes(file);
    }

    fn save_upload(&mut self, id: ContentId, upload: Upload) {
        self.records.put(Section::Uploads, key(id), &(id, upload.clone()));
        self.uploads.insert(id, upload);
    }

    pub(super) fn close_upload(&mut self, id: ContentId) {
        self.records.delete(Section::Uploads, key(id));
        self.records.delete(Section::Uploaders, key(id));
        self.uploads.remove(&id);
    }

    pub(super) fn add_garbage(&mut self, id: ContentId) {
        self.records.put(Section::Garbage, key(id), &IdRange::from(id));
        self.header.garbage_count += 1;
    }

    fn forget(&mut self, id: ContentId) -> Result<(), EngineError> {
        if self.records.get::<IdRange>(Section::Garbage, key(id))?.is_some() {
            self.records.delete(Section::Garbage, key(id));
            self.header.garbage_count -= 1;
        }
        Ok(())
    }

    /// Adds all changes to the batch, which must be written before the next command or query.
    pub fn flush(&mut self, batch: &mut WriteBatch) {
        if self.records.has_changes() {
            self.records.put(Section::Header, [], &self.header);
            self.records.flush(batch);
            self.publish_activity();
        }
    }

    fn publish_activity(&self) {
        let has_backlog = self.header.garbage_count > 0 || !self.uploads.is_empty();
        self.activity.has_backlog.store(has_backlog, Relaxed);
        let oldest_ms = self.sessions.keys().next().map_or(u64::MAX, |(active_ms, _)| *active_ms);
        self.activity.oldest_multipart_ms.store(oldest_ms, Relaxed);
        self.activity.uptime_ms.store(self.uptime.total_ms, Relaxed);
        lock(&self.activity.expiries).clone_from(&self.expiries);
    }

    /// Skips the IDs that the cluster may have issued after the backup. All unused IDs become garbage,
    /// because a stale backup may have chunks that its index does not know.
    pub fn on_restored(&self, first_id: u64, batch: &mut WriteBatch) -> Result<(), EngineError> {
        self.on_restored_in_steps(first_id, batch, &mut |_| Ok(()))
    }

    /// Like [`Index::on_restored`], but calls `after_step`, which may write the batch and empty it.
    pub fn on_restored_in_steps(
        &self,
        first_id: u64,
        batch: &mut WriteBatch,
        after_step: &mut dyn FnMut(&mut WriteBatch) -> Result<(), EngineError>,
    ) -> Result<(), EngineError> {
        let mut header = Header { last: self.header.last.max(ContentId(first_id)), ..self.header };
        let uploads = Vec::from_iter(self.uploads.keys().copied());
        unused_ids::visit(&self.records, &uploads, header.last, &mut |gap| {
            Section::Garbage.save(key(gap.last), Some(&gap), batch);
            header.garbage_count += 1;
            after_step(batch)
        })?;
        Section::Header.save([], Some(&header), batch);
        Ok(())
    }

    /// Returns the encoded result.
    pub fn query(&self, query: IndexQuery) -> Result<Bytes, EngineError> {
        Ok(match query {
            IndexQuery::Stat(path) => self.file(&path)?.ok_or(FileError::NotFound(path)).to_bytes(),
            IndexQuery::Open(version) => {
                let inline: Option<Chunk> = self.records.get(Section::Inline, key(version.id))?;
                let file = self.current(&version)?.ok_or(FileError::Changed(version.path));
                file.map(|file| (file, inline)).to_bytes()
            }
            IndexQuery::Upload(version) => self.upload(&version).map(|open| open.layout).to_bytes(),
            IndexQuery::List(list) => {
                Ok::<_, FileError>(listing::page(&self.records, &list)?).to_bytes()
            }
            IndexQuery::Sizes { directory, paths } => {
                let mut file_bytes = 0;
                for path in paths {
                    file_bytes += self.file(&path)?.map_or(0, |file| file.size_bytes);
                }
                let directory_bytes = self.directories.of(&self.records, &directory)?;
                Ok::<_, FileError>((directory_bytes, file_bytes)).to_bytes()
            }
            IndexQuery::TeamSizes(teams) => {
                Ok::<_, FileError>(self.directories.of_teams(&self.records, &teams)?).to_bytes()
            }
            IndexQuery::Directories(names) => {
                Ok::<_, FileError>(self.directories.report(&self.records, names)?).to_bytes()
            }
            IndexQuery::Objects(query) => separate(self.query_objects(query))?
                .unwrap_or_else(|error| Err::<bool, _>(error).to_bytes()),
            IndexQuery::Locate { file, index } => separate(self.locate(&file, index))?.to_bytes(),
            IndexQuery::ChunkAt { id, offset } => {
                let pieces = self.pieces(id, offset..offset.saturating_add(1))?;
                Ok::<_, FileError>(pieces.first().map(|piece| piece.key)).to_bytes()
            }
            IndexQuery::ExpiryPage(list) => Ok::<_, FileError>(self.expiry_page(&list)?).to_bytes(),
            IndexQuery::Ages(ids) => {
                let ages: Result<Vec<u64>, _> = ids.into_iter().map(|id| self.age_ms(id)).collect();
                Ok::<_, FileError>(ages?).to_bytes()
            }
            IndexQuery::IdleMultiparts { before_ms, idle_ms } => {
                Ok::<_, FileError>(self.idle_multiparts(before_ms, idle_ms)?).to_bytes()
            }
            IndexQuery::HasAcls(bucket) => separate(self.has_acls(&bucket))?.to_bytes(),
            IndexQuery::MayContinue { upload, user } => {
                Ok::<_, FileError>(self.may_continue(&upload, user)?).to_bytes()
            }
            IndexQuery::Reports(after) => Ok::<_, FileError>(self.reports(&after)?).to_bytes(),
            IndexQuery::Backlog(from) => Ok::<_, FileError>(self.backlog(from)?).to_bytes(),
        })
    }

    fn backlog(&self, from: ContentId) -> Result<Backlog, EngineError> {
        let mut garbage = Vec::new();
        if self.header.garbage_count > 0 {
            self.records.scan(Section::Garbage, &key(from), None, |ids| {
                garbage.push(ids);
                garbage.len() < GARBAGE_PER_PAGE
            })?;
        }
        let uploads = self.uploads.iter().map(|(id, upload)| (*id, upload.renewals)).collect();
        Ok(Backlog { last: self.header.last, uploads, garbage })
    }

    pub(super) fn file(&self, path: &str) -> Result<Option<FileInfo>, EngineError> {
        self.records.get(Section::Files, path)
    }

    pub(super) fn current(&self, version: &Version) -> Result<Option<FileInfo>, EngineError> {
        Ok(self.file(&version.path)?.filter(|file| file.id == version.id))
    }

    fn is_occupied(&self, path: &str) -> Result<bool, EngineError> {
        Ok(self.file(path)?.is_some()
            || self.records.has_prefix(Section::Files, &directory_prefix(path))?)
    }

    /// The path must match, because permissions were checked for it and not for the ID.
    pub(super) fn upload(&self, version: &Version) -> Result<&Upload, FileError> {
        let found = self.uploads.get(&version.id).filter(|upload| upload.path == version.path);
        found.filter(|_| self.holds.file(version).is_none()).ok_or(FileError::UploadClosed)
    }

    /// For other threads.
    #[must_use]
    pub fn activity(&self) -> Arc<IndexActivity> {
        self.activity.clone()
    }

    /// The number of files, and the size of their records.
    #[must_use]
    pub fn summary(&self) -> Summary {
        Summary { rows: self.header.file_count, bytes: self.header.size_bytes, open: Vec::new() }
    }
}

pub(super) fn key(id: ContentId) -> [u8; 8] {
    id.0.to_be_bytes()
}

fn stored_bytes(file: &FileInfo) -> u64 {
    let inline_bytes = if file.layout.is_inline(file.size_bytes) { file.size_bytes } else { 0 };
    (file.path.len() + file.to_bytes().len()) as u64 + inline_bytes
}

/// It bounds the size of a fence. All replicas must have the same limit.
const MAX_UPLOADS: usize = 50_000;
const GARBAGE_PER_PAGE: usize = 4096;
