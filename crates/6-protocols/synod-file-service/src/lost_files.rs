//! Finds the files that the index lists, but whose chunks are gone. It compares counts, and reads no data.

use std::collections::BTreeSet;

use futures_util::stream::{self, StreamExt, TryStreamExt};
use synod_file_store::{BlockKey, ChunkQuery};
use synod_files::objects::has_parts;
use synod_files::{ContentId, FileError, FileInfo, Files, Layout, List};

use crate::FileService;
use crate::partitions::Partitions;
use crate::service::open;

/// The result for one page of the index.
#[derive(Debug, Default)]
pub struct CheckedFiles {
    pub count: usize,
    /// The path of each file that cannot be read, with the indexes of the partitions that lack its chunks.
    pub lost: Vec<(String, BTreeSet<usize>)>,
    /// Where the next page starts.
    pub next: Option<String>,
}

impl FileService {
    /// Checks some of the files whose paths follow `after`.
    pub async fn check_files(&self, after: String) -> Result<CheckedFiles, FileError> {
        let Some(all) = self.partitions().await? else { return Ok(CheckedFiles::default()) };
        let files = Files::new(self.clone());
        let page = files.list_with_markers(List { after, ..List::below("") }).await?;
        let count = page.files.len();
        let checks = page.files.into_iter().map(|file| self.check_file(all, &files, file));
        let checks = stream::iter(Vec::from_iter(checks)).buffered(MAX_CONCURRENT_FILES);
        let lost: Vec<_> = checks.try_collect().await?;
        Ok(CheckedFiles { count, lost: lost.into_iter().flatten().collect(), next: page.next })
    }

    async fn check_file(
        &self,
        all: &Partitions,
        files: &Files,
        file: FileInfo,
    ) -> Result<Option<(String, BTreeSet<usize>)>, FileError> {
        let mut lacking = BTreeSet::new();
        if has_parts(file.layout) {
            let parts = match files.objects().parts(&file.version()).await {
                // It has been replaced or removed.
                Err(FileError::UploadClosed | FileError::NoBucket(_)) => Vec::new(),
                found => found?,
            };
            for part in parts {
                lacking.extend(
                    find_lacking(all, part.id, part.size_bytes, self.options.layout).await?,
                );
            }
        } else {
            lacking.extend(find_lacking(all, file.id, file.size_bytes, file.layout).await?);
        }
        if lacking.is_empty() {
            return Ok(None);
        }
        // The chunks of a file that was replaced or removed since the listing may have been collected.
        match open(all, file.version()).await {
            Err(FileError::Changed(_)) => Ok(None),
            current => current.map(|_| Some((file.path, lacking))),
        }
    }
}

/// Returns the indexes of the partitions that have fewer chunks of these contents than they should.
async fn find_lacking(
    all: &Partitions,
    id: ContentId,
    size_bytes: u64,
    layout: Layout,
) -> Result<Vec<usize>, FileError> {
    let (mut lacking, partition_count) = (Vec::new(), all.chunks.len());
    if layout.is_inline(size_bytes) {
        return Ok(lacking);
    }
    let (chunk_count, per_block) =
        (size_bytes.div_ceil(layout.chunk_bytes), layout.chunks_per_block);
    let block_count = chunk_count.div_ceil(per_block);
    for number in (0..block_count).take(partition_count) {
        let blocks = (number..block_count).step_by(partition_count);
        let expected: u64 =
            blocks.map(|block| per_block.min(chunk_count - block * per_block)).sum();
        let (block, query) =
            (BlockKey { id, number }, ChunkQuery::Count { id, size_bytes, layout });
        if all.read_chunks::<u64>(all.group_of(block), query).await? < expected {
            lacking.push(block.partition(partition_count));
        }
    }
    Ok(lacking)
}

const MAX_CONCURRENT_FILES: usize = 128;
