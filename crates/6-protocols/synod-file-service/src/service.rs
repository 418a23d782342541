//! [`FileService`]: executes a [`Call`]. It keeps nothing between calls, so a transfer can change nodes.
//!
//! Permissions are checked elsewhere, and by path. So each access to a chunk first asks the index whether
//! its ID belongs to that path.

use std::sync::atomic::AtomicU64;
use std::sync::{Arc, OnceLock};

use bytes::Bytes;
use futures_util::future::{BoxFuture, try_join_all};
use synod_base::Wire;
use synod_file_store::{BlockKey, ChunkCommand, ChunkKey, ChunkQuery, IndexCommand, IndexQuery};
use synod_files::objects::ObjectCall;
use synod_files::{
    Call, Chunk, Commit, ContentId, FileError, FileInfo, Layout, Page, Transport, Version,
};
use synod_groups::Readers;
use synod_tables::Router;
use tokio::sync::Mutex;

use crate::new_paths::call_adds_control_characters;
use crate::partitions::Partitions;
use crate::quotas::Growth;

/// What the executor provides.
pub struct ServiceOptions {
    pub readers: Readers,
    /// Of new files.
    pub layout: Layout,
    /// Used when the cluster's first upload creates them.
    pub chunk_partitions: u32,
    /// An upload expires when it has not been renewed for this long.
    pub upload_timeout_seconds: u32,
    /// A multipart upload expires when it has had no part for this long.
    pub multipart_timeout_seconds: u32,
    /// The length of a day in expiry rules.
    pub expiry_day_ms: u64,
    /// Random, so that the changes of different processes get different tokens.
    pub first_token: u64,
    /// Runs a read from the disk where it delays nothing else.
    pub run_blocking: fn(Box<dyn FnOnce() + Send>),
}

/// A [`Transport`] with all permissions. Clones share their state.
#[derive(Clone)]
pub struct FileService {
    pub(crate) router: Router,
    pub(crate) options: Arc<ServiceOptions>,
    partitions: Arc<OnceLock<Partitions>>,
    /// Keeps concurrent first uploads from competing for the catalog.
    creation: Arc<Mutex<()>>,
    /// Held from the check of a quota until the change is committed.
    pub(crate) limited_change: Arc<Mutex<()>>,
    pub(crate) next_token: Arc<AtomicU64>,
}

impl FileService {
    /// It writes nothing before the first upload.
    #[must_use]
    pub fn new(router: Router, options: ServiceOptions) -> Self {
        FileService {
            router,
            next_token: Arc::new(options.first_token.into()),
            options: Arc::new(options),
            partitions: Arc::default(),
            creation: Arc::default(),
            limited_change: Arc::default(),
        }
    }

    pub(crate) async fn partitions(&self) -> Result<Option<&Partitions>, FileError> {
        if let Some(known) = self.partitions.get() {
            return Ok(Some(known));
        }
        let found = Box::pin(Partitions::find(&self.router)).await?;
        Ok(found.map(|found| self.partitions.get_or_init(|| found)))
    }

    pub(crate) async fn create_partitions(&self) -> Result<(), FileError> {
        if self.partitions().await?.is_none() {
            let _alone = self.creation.lock().await;
            if self.partitions().await?.is_none() {
                Box::pin(Partitions::create(&self.router, self.options.chunk_partitions)).await?;
            }
        }
        Ok(())
    }

    async fn execute(&self, call: Call) -> Result<Bytes, FileError> {
        call.check()?;
        if call_adds_control_characters(&call) {
            self.allow_control_characters().await?;
        }
        if matches!(call, Call::Begin(_)) {
            self.create_partitions().await?;
        }
        let Some(all) = self.partitions().await? else { return answer_without_files(call) };
        let _checked = self.check_quotas(all, Growth::of_call(&call, self.options.layout)).await?;
        let change = async |command| all.write_index::<bool>(command).await.to_bytes();
        Ok(match call {
            Call::Begin(path) => {
                let begin = IndexCommand::Begin { path, layout: self.options.layout };
                all.write_index::<(ContentId, Layout)>(begin).await.to_bytes()
            }
            Call::Write { upload, index, chunk } => {
                write(all, upload, index, chunk).await.to_bytes()
            }
            Call::Commit(commit) => self.commit(all, commit).await.to_bytes(),
            Call::Read { file, index } => self.read(all, file, index).await.to_bytes(),
            Call::Stat(path) => all.read_index::<FileInfo>(IndexQuery::Stat(path)).await.to_bytes(),
            Call::List(list) => all.read_index::<Page>(IndexQuery::List(list)).await.to_bytes(),
            Call::Renew(upload) => change(IndexCommand::Renew(upload)).await,
            Call::Abort(upload) => change(IndexCommand::Abort(upload)).await,
            Call::Remove(files) => change(IndexCommand::Remove(files)).await,
            Call::Rename(rename) => {
                Box::pin(self.check_move(all, &rename)).await?;
                change(IndexCommand::Rename(rename)).await
            }
        })
    }

    /// Chunks are deleted only after their upload has ended, so they are all there if the index accepts this.
    async fn commit(&self, all: &Partitions, commit: Commit) -> Result<FileInfo, FileError> {
        match all.read_index(IndexQuery::Upload(commit.upload.clone())).await {
            Ok(layout) => check_complete(all, &commit, layout).await?,
            // This may be the repetition of a commit that has succeeded.
            Err(FileError::UploadClosed) => {
                return match open(all, commit.upload).await {
                    Err(FileError::Changed(_)) => Err(FileError::UploadClosed),
                    found => found.map(|(file, _)| file),
                };
            }
            Err(error) => return Err(error),
        }
        all.write_index(IndexCommand::Commit { commit, now_ms: self.now_ms().await? }).await
    }

    pub(crate) async fn now_ms(&self) -> Result<u64, FileError> {
        let now = self.router.clock().wait().await;
        Ok(now.map_err(|error| FileError::Unavailable(error.to_string()))?.as_millis() as u64)
    }
}

impl Transport for FileService {
    fn send(&self, call: Call) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(self.execute(call))
    }

    fn is_local(&self, id: ContentId, layout: Layout, offset: u64) -> BoxFuture<'_, bool> {
        Box::pin(self.stores(id, layout, offset))
    }

    fn send_on_objects(&self, call: ObjectCall) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(self.execute_on_objects(call))
    }

    fn layout(&self) -> Layout {
        self.options.layout
    }
}

pub(crate) async fn open(
    all: &Partitions,
    file: Version,
) -> Result<(FileInfo, Option<Chunk>), FileError> {
    all.read_index(IndexQuery::Open(file)).await
}

async fn write(
    all: &Partitions,
    upload: Version,
    index: u64,
    chunk: Chunk,
) -> Result<bool, FileError> {
    let layout: Layout = all.read_index(IndexQuery::Upload(upload.clone())).await?;
    if chunk.bytes.len() as u64 > layout.chunk_bytes || !chunk.is_intact() {
        return Err(FileError::Invalid(format!("chunk {index} is too long or fails its checksum")));
    }
    let key = ChunkKey::new(upload.id, layout, index);
    all.write_chunks(all.group_of(key.block), &ChunkCommand::Write { key, chunk }).await
}

pub(crate) async fn check_complete(
    all: &Partitions,
    commit: &Commit,
    layout: Layout,
) -> Result<(), FileError> {
    let (id, size_bytes) = (commit.upload.id, commit.size_bytes);
    let is_complete = match (&commit.inline, layout.is_inline(size_bytes)) {
        (Some(chunk), true) => chunk.bytes.len() as u64 == size_bytes && chunk.is_intact(),
        (None, false) => {
            let chunk_count = size_bytes.div_ceil(layout.chunk_bytes);
            let blocks = (0..chunk_count.div_ceil(layout.chunks_per_block)).take(all.chunks.len());
            let query = ChunkQuery::Count { id, size_bytes, layout };
            let count =
                |number| all.read_chunks::<u64>(all.group_of(BlockKey { id, number }), query);
            try_join_all(Vec::from_iter(blocks.map(count))).await?.iter().sum::<u64>()
                == chunk_count
        }
        _ => false,
    };
    let incomplete = || format!("the upload does not have {size_bytes} bytes; nothing was stored");
    if is_complete { Ok(()) } else { Err(FileError::Invalid(incomplete())) }
}

fn answer_without_files(call: Call) -> Result<Bytes, FileError> {
    let done = Ok::<_, FileError>(true).to_bytes();
    match call {
        Call::List(_) => Ok(Ok::<_, FileError>(Page::default()).to_bytes()),
        Call::Stat(path) => Err(FileError::NotFound(path)),
        Call::Read { file, .. } => Err(FileError::Changed(file.path)),
        Call::Rename(rename) => {
            rename.paths().next().map_or(Ok(done), |[from, _]| Err(FileError::NotFound(from)))
        }
        Call::Abort(_) | Call::Remove(_) => Ok(done),
        Call::Begin(_) | Call::Write { .. } | Call::Renew(_) | Call::Commit(_) => {
            Err(FileError::UploadClosed)
        }
    }
}
