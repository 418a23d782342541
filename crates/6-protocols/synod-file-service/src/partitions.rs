//! [`Partitions`]: finds or creates the two tables of files, and sends typed calls to their leaders.

use bytes::Bytes;
use synod_base::{GroupId, Wire};
use synod_file_store::{BlockKey, ChunkCommand, ChunkQuery, IndexCommand, IndexQuery};
use synod_files::FileError;
use synod_request::groups::{LeaderCall, PartitionKind};
use synod_tables::{
    Ask, FILE_CHUNKS_TABLE, FILE_INDEX_TABLE, NewTopic, Reply, Router, Settings, TableError, Tables,
};

/// The tables cannot be removed or resized, so their groups never change.
pub(crate) struct Partitions {
    router: Router,
    index: GroupId,
    pub chunks: Vec<GroupId>,
}

impl Partitions {
    /// `None` until the first upload.
    pub async fn find(router: &Router) -> Result<Option<Self>, FileError> {
        let Some(index) = groups_of(router, FILE_INDEX_TABLE).await? else { return Ok(None) };
        let chunks = groups_of(router, FILE_CHUNKS_TABLE).await?;
        Ok(chunks.map(|chunks| Partitions { router: router.clone(), index: index[0], chunks }))
    }

    /// Fails if a member runs a version without files.
    pub async fn create(router: &Router, chunk_partitions: u32) -> Result<(), FileError> {
        let new = |name: &str, partitions| NewTopic {
            table: name.into(),
            partitions,
            replicas: Settings::default().replicas,
            config: Default::default(),
        };
        let tables = [
            (PartitionKind::FILE_INDEX, new(FILE_INDEX_TABLE, 1)),
            (PartitionKind::FILE_CHUNKS, new(FILE_CHUNKS_TABLE, chunk_partitions)),
        ];
        router.create_internal(&tables).await.into_iter().try_for_each(|result| match result {
            Ok(()) | Err(TableError::Exists(_)) => Ok(()),
            Err(error) => Err(to_file_error(error.into_retryable())),
        })
    }

    pub fn group_of(&self, block: BlockKey) -> GroupId {
        self.chunks[block.partition(self.chunks.len())]
    }

    pub async fn read_index<T: Wire>(&self, query: IndexQuery) -> Result<T, FileError> {
        self.call(FILE_INDEX_TABLE, self.index, LeaderCall::Read(query.to_bytes())).await
    }

    /// Returns the encoded result.
    pub async fn read_index_encoded(&self, query: IndexQuery) -> Result<Bytes, FileError> {
        self.send(FILE_INDEX_TABLE, self.index, LeaderCall::Read(query.to_bytes())).await
    }

    pub async fn write_index<T: Wire>(&self, command: IndexCommand) -> Result<T, FileError> {
        self.call(FILE_INDEX_TABLE, self.index, LeaderCall::Write(command.to_bytes())).await
    }

    pub async fn read_chunks<T: Wire>(
        &self,
        group: GroupId,
        query: ChunkQuery,
    ) -> Result<T, FileError> {
        self.call(FILE_CHUNKS_TABLE, group, LeaderCall::Read(query.to_bytes())).await
    }

    pub async fn write_chunks(
        &self,
        group: GroupId,
        command: &ChunkCommand,
    ) -> Result<bool, FileError> {
        self.call(FILE_CHUNKS_TABLE, group, LeaderCall::Write(command.to_bytes())).await
    }

    async fn call<T: Wire>(
        &self,
        table: &str,
        group: GroupId,
        call: LeaderCall,
    ) -> Result<T, FileError> {
        Result::<T, FileError>::from_bytes(self.send(table, group, call).await?)
            .map_err(|error| FileError::Unknown(error.to_string()))?
    }

    async fn send(
        &self,
        table: &str,
        group: GroupId,
        call: LeaderCall,
    ) -> Result<Bytes, FileError> {
        let is_read = matches!(call, LeaderCall::Read(_));
        match self.router.call_partition(table, group, call).await {
            Ok(answer) => Ok(answer),
            // A leader that cannot write serves no reads, until it has space or is replaced.
            Err(TableError::NoRoom) if is_read => {
                Err(FileError::Unavailable("a node is out of space".into()))
            }
            Err(error) => Err(to_file_error(if is_read { error.into_retryable() } else { error })),
        }
    }
}

async fn groups_of(router: &Router, table: &str) -> Result<Option<Vec<GroupId>>, FileError> {
    match router.ask(Ask::Describe { table: table.into() }).await {
        Ok(Reply::Table(table)) => Ok(Some(table.partitions.iter().map(|own| own.group).collect())),
        Ok(_) => Err(FileError::Unavailable("the response does not match the request".into())),
        Err(TableError::NoSuchTable(_)) => Ok(None),
        Err(error) => Err(to_file_error(error)),
    }
}

pub(crate) fn to_file_error(error: TableError) -> FileError {
    match error {
        TableError::NoRoom => FileError::NoSpace,
        TableError::QuotaExceeded(why) => FileError::QuotaExceeded(why),
        TableError::Unavailable(why) => FileError::Unavailable(why),
        TableError::Unknown(why) => FileError::Unknown(why),
        other => FileError::Invalid(other.to_string()),
    }
}
