//! [`ExtractedDirectory`]: the files below one directory of a backup.
//!
//! The first pass over the backup reads the index and the lists of blocks. Each segment file that the
//! directory needs is then created empty, and the second pass fills those that exist. So no list of files is
//! in memory.

use std::collections::BTreeSet;
use std::fs::File;
use std::io::ErrorKind;
use std::os::unix::fs::FileExt;
use std::path::PathBuf;
use std::sync::Arc;

use bytes::Bytes;
use synod_archive::{BackupError, Part, Reader};
use synod_base::{GroupId, Wire};
use synod_file_store::{ChunkKey, ChunkPlace, Index, IndexQuery, Piece, top_directory};
use synod_request::files::{Chunk, FileError, FileInfo, Page, directory_prefix};
use synod_request::objects::{
    self, Attributes, Bucket, BucketPage, ListObjects, Object, ObjectPage, ObjectQuery, Properties,
};
use synod_storage::engine::{Engine, EngineError};
use synod_tables::{FILE_CHUNKS_TABLE, FILE_INDEX_TABLE};

use super::{ExtractError, Scratch};

/// It reads from the scratch directory.
pub struct ExtractedDirectory {
    directory: String,
    index: Index,
    chunk_partitions: Vec<(GroupId, Arc<dyn Engine>)>,
    scratch_path: PathBuf,
}

impl ExtractedDirectory {
    /// `open` must return the same backup each time. It fails unless all files are complete.
    pub fn load(
        open: &dyn Fn() -> Result<Reader, BackupError>,
        directory: &str,
        mut scratch: Scratch<'_>,
    ) -> Result<Self, ExtractError> {
        let not_found = || ExtractError::NotFound(format!("directory {directory}"));
        let mut backup = open()?;
        let [index, chunks] = [FILE_INDEX_TABLE, FILE_CHUNKS_TABLE].map(|name| {
            let table = backup.manifest.capture.catalog.table(name).into_iter();
            Vec::from_iter(table.flat_map(|table| &table.partitions).map(|own| own.group))
        });
        let [index] = index[..] else { return Err(not_found()) };
        let groups = BTreeSet::from_iter(chunks.iter().copied().chain([index]));
        let is_wanted = |part| matches!(part, Part::Keys(group) if groups.contains(&group));
        scratch.load(&mut backup, &is_wanted, &|_, _, _| Ok(()))?;
        let own = ExtractedDirectory {
            directory: directory_prefix(directory),
            index: Index::open(scratch.state(index))?,
            chunk_partitions: chunks.iter().map(|group| (*group, scratch.state(*group))).collect(),
            scratch_path: scratch.path.clone(),
        };
        let is_inside =
            |bucket: &Bucket| directory_prefix(&bucket.name).starts_with(&own.directory);
        if own.page(String::new())?.files.is_empty() && !own.buckets()?.iter().any(is_inside) {
            return Err(not_found());
        }
        own.for_each_stored_chunk(&|file, key| {
            Ok(File::create(own.locate(file, key)?.0).map(drop)?)
        })?;
        let is_wanted =
            |part| matches!(part, Part::File(group, n) if own.path_of(group, n).exists());
        scratch.load(&mut open()?, &is_wanted, &|group, at, bytes| {
            let file = File::options().write(true).open(own.path_of(group, at.number))?;
            Ok(file.write_all_at(bytes, at.before.length)?)
        })?;
        own.for_each_stored_chunk(&|file, key| own.stored_chunk(file, key).map(drop))?;
        Ok(own)
    }

    /// The next files and markers. `after` is [`Page::next`] of the previous page, or empty.
    pub fn page(&self, after: String) -> Result<Page, ExtractError> {
        let list = ObjectQuery::List(ListObjects::below(&self.directory, after));
        // The only refusal is that of a missing bucket.
        let page: ObjectPage = self.answer(IndexQuery::Objects(list))?.unwrap_or_default();
        let files = page.objects.into_iter().map(|object| object.file).collect();
        Ok(Page { files, directories: Vec::new(), next: page.next })
    }

    /// `None` for a plain file.
    pub fn attributes(&self, file: &FileInfo) -> Result<Option<Attributes>, ExtractError> {
        let object: Object =
            self.query(IndexQuery::Objects(ObjectQuery::Head(file.path.clone())))?;
        Ok(Some(object.attributes).filter(|own| *own != Attributes::of_plain(file)))
    }

    /// Empty unless a multipart upload has written the file.
    pub fn parts(&self, file: &FileInfo) -> Result<Vec<objects::Part>, ExtractError> {
        let mut all = Vec::<objects::Part>::new();
        loop {
            let (upload, after) = (file.version(), all.last().map_or(0, |last| last.number));
            let page: Vec<objects::Part> =
                self.query(IndexQuery::Objects(ObjectQuery::Parts { upload, after }))?;
            if page.is_empty() {
                return Ok(all);
            }
            all.extend(page);
        }
    }

    /// The buckets that the directory is, contains or lies in, with their properties.
    pub fn buckets(&self) -> Result<Vec<Bucket>, ExtractError> {
        let (mut next, mut all) = (Some(String::new()), Vec::<Bucket>::new());
        while let Some(after) = next {
            let page: BucketPage = self.query(IndexQuery::Objects(ObjectQuery::Buckets(after)))?;
            for Bucket { name, .. } in page.buckets {
                let prefix = directory_prefix(&name);
                if prefix.starts_with(&self.directory) || self.directory.starts_with(&prefix) {
                    all.push(self.query::<Bucket>(IndexQuery::Objects(ObjectQuery::Bucket(name)))?);
                }
            }
            next = page.next;
        }
        Ok(all)
    }

    /// The properties of the file's bucket. Empty for a file in the root.
    pub fn bucket_properties(&self, file: &FileInfo) -> Result<Properties, ExtractError> {
        let Some(name) = top_directory(&file.path) else { return Ok(Properties::new()) };
        Ok(self.query::<Bucket>(IndexQuery::Objects(ObjectQuery::Bucket(name.into())))?.properties)
    }

    /// The verified contents of a file, in order.
    pub fn chunks(&self, file: &FileInfo) -> impl Iterator<Item = Result<Bytes, ExtractError>> {
        (0..chunk_count(file)).map(|index| self.chunk(file, index))
    }

    fn chunk(&self, file: &FileInfo, index: u64) -> Result<Bytes, ExtractError> {
        let mut pieces = Vec::new();
        for mut piece in self.pieces(file, index)? {
            let chunk =
                piece.inline.take().map_or_else(|| self.stored_chunk(file, piece.key), Ok)?;
            pieces.push((piece, chunk));
        }
        Ok(Piece::join(&pieces).filter(Chunk::is_intact).ok_or_else(|| damaged(file))?.bytes)
    }

    fn pieces(&self, file: &FileInfo, index: u64) -> Result<Vec<Piece>, ExtractError> {
        self.query(IndexQuery::Locate { file: file.version(), index })
    }

    fn stored_chunk(&self, file: &FileInfo, key: ChunkKey) -> Result<Chunk, ExtractError> {
        let (path, ChunkPlace { position, length, checksum, .. }) = self.locate(file, key)?;
        let mut bytes = vec![0; length as usize];
        let chunk = match File::open(path)?.read_exact_at(&mut bytes, position) {
            Ok(()) => Some(Chunk { checksum, bytes: bytes.into() }),
            Err(error) if error.kind() == ErrorKind::UnexpectedEof => None,
            Err(error) => return Err(error.into()),
        };
        chunk.filter(Chunk::is_intact).ok_or_else(|| damaged(file))
    }

    /// Leaves out the files and parts that are in the index itself.
    fn for_each_stored_chunk(
        &self,
        visit: &dyn Fn(&FileInfo, ChunkKey) -> Result<(), ExtractError>,
    ) -> Result<(), ExtractError> {
        let mut next = Some(String::new());
        while let Some(after) = next {
            let page = self.page(after)?;
            for file in page.files.iter().filter(|file| !file.layout.is_inline(file.size_bytes)) {
                for index in 0..chunk_count(file) {
                    let pieces = self.pieces(file, index)?.into_iter();
                    pieces
                        .filter(|own| own.inline.is_none())
                        .try_for_each(|own| visit(file, own.key))?;
                }
            }
            next = page.next;
        }
        Ok(())
    }

    fn locate(
        &self,
        file: &FileInfo,
        key: ChunkKey,
    ) -> Result<(PathBuf, ChunkPlace), ExtractError> {
        let partition = key.block.partition(self.chunk_partitions.len().max(1));
        let (group, state) = self.chunk_partitions.get(partition).ok_or_else(|| damaged(file))?;
        let place = ChunkPlace::find(state.clone(), key)?.ok_or_else(|| damaged(file))?;
        Ok((self.path_of(*group, place.file), place))
    }

    fn path_of(&self, group: GroupId, number: u64) -> PathBuf {
        self.scratch_path.join(format!("{}-{number}", group.0))
    }

    fn query<T: Wire>(&self, query: IndexQuery) -> Result<T, ExtractError> {
        Ok(self.answer(query)?.map_err(|error| EngineError::Damaged(error.to_string()))?)
    }

    fn answer<T: Wire>(&self, query: IndexQuery) -> Result<Result<T, FileError>, ExtractError> {
        Ok(Wire::from_bytes(self.index.query(query)?).expect("the index has just encoded it"))
    }
}

fn chunk_count(file: &FileInfo) -> u64 {
    file.size_bytes.div_ceil(file.layout.chunk_bytes)
}

fn damaged(file: &FileInfo) -> ExtractError {
    ExtractError::Damaged(format!("file {}", file.path))
}
