//! The types that clients and partitions of files share. They are logged and stored in this encoding.

mod error;
mod path;

use bytes::Bytes;
use synod_base::checksum::crc32c_append;
use synod_base::wire;

pub use error::FileError;
pub use path::{MAX_PATH_BYTES, check_path, check_prefix, directory_prefix};

/// The most entries of a [`Page`], and the most files that one call removes.
pub const MAX_PAGE_ENTRIES: u32 = 1000;

/// The size limit of an encoded call. It allows a rename of 150,000 part files.
pub const MAX_CALL_BYTES: usize = 8 * 1024 * 1024;

/// Names an upload, and then its contents. It is never reused, and a rename keeps it.
#[derive(Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Debug, Default)]
pub struct ContentId(pub u64);

/// One version of a file, or the upload that will become it.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Version {
    pub path: String,
    pub id: ContentId,
}

/// A complete file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct FileInfo {
    pub path: String,
    pub id: ContentId,
    pub size_bytes: u64,
    /// Since 1970, by the clock of the node that completed the upload.
    pub modified_ms: u64,
    pub layout: Layout,
}

impl FileInfo {
    /// Calls with it fail once the file has been replaced.
    #[must_use]
    pub fn version(&self) -> Version {
        Version { path: self.path.clone(), id: self.id }
    }
}

/// How a file is cut. A *block* is a run of consecutive chunks in one partition.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Layout {
    pub chunk_bytes: u64,
    pub chunks_per_block: u64,
}

impl Layout {
    /// A block is as large as the usual split of a job.
    pub const DEFAULT: Self = Layout { chunk_bytes: 1024 * 1024, chunks_per_block: 64 };

    /// Whether a file is stored in the index, because it is too small to deserve a segment file.
    #[must_use]
    pub fn is_inline(self, size_bytes: u64) -> bool {
        size_bytes <= self.chunk_bytes / 64
    }
}

/// Bytes of a file, with the CRC32C that their writer computed.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Chunk {
    pub checksum: u32,
    pub bytes: Bytes,
}

impl Chunk {
    /// Computes the checksum.
    #[must_use]
    pub fn new(bytes: Bytes) -> Self {
        Chunk { checksum: crc32c_append(0, &bytes), bytes }
    }

    /// Whether the bytes match the checksum.
    #[must_use]
    pub fn is_intact(&self) -> bool {
        crc32c_append(0, &self.bytes) == self.checksum
    }
}

/// Turns an upload into a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Commit {
    pub upload: Version,
    pub size_bytes: u64,
    /// The contents, if [`Layout::is_inline`].
    pub inline: Option<Chunk>,
    pub condition: Condition,
}

/// What must hold at the moment when an upload becomes a file.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Condition {
    /// An existing file is replaced.
    Always,
    /// No file has this path or is below it.
    Vacant(String),
    /// A file has this path.
    Exists(String),
}

/// Moves files in one step. All sources must exist, and no target may.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Rename {
    /// Precedes the source of each pair.
    pub from_prefix: String,
    /// Precedes the target of each pair.
    pub to_prefix: String,
    pub pairs: Vec<(String, String)>,
}

impl Rename {
    /// The whole paths of each source and its target.
    pub fn paths(&self) -> impl Iterator<Item = [String; 2]> {
        let Rename { from_prefix, to_prefix, pairs } = self;
        pairs.iter().map(move |(from, to)| [from_prefix.clone() + from, to_prefix.clone() + to])
    }
}

/// Asks for one page of the paths that start with a prefix, in bytewise order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct List {
    pub prefix: String,
    /// [`Page::next`] of the previous page, or empty.
    pub after: String,
    /// Otherwise, paths with a slash after the prefix are combined into directories.
    pub is_recursive: bool,
    /// From 1 to [`MAX_PAGE_ENTRIES`].
    pub limit: u32,
}

impl List {
    /// The first page of the files and directories in a directory.
    #[must_use]
    pub fn children(directory: &str) -> Self {
        let prefix = directory_prefix(directory);
        List { prefix, after: String::new(), is_recursive: false, limit: MAX_PAGE_ENTRIES }
    }

    /// The first page of all files below a directory.
    #[must_use]
    pub fn below(directory: &str) -> Self {
        List { is_recursive: true, ..List::children(directory) }
    }
}

/// A part of a listing, as of one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Page {
    pub files: Vec<FileInfo>,
    /// Each ends with a slash. A directory exists as long as a file is below it.
    pub directories: Vec<String>,
    /// `None` on the last page.
    pub next: Option<String>,
}

wire!(struct ContentId { 0 });
wire!(struct Version { path, id });
wire!(struct FileInfo { path, id, size_bytes, modified_ms, layout });
wire!(struct Layout { chunk_bytes, chunks_per_block });
wire!(struct Chunk { checksum, bytes });
wire!(struct Commit { upload, size_bytes, inline, condition });
wire!(enum Condition { 0 => Always, 1 => Vacant(path), 2 => Exists(path) });
wire!(struct Rename { from_prefix, to_prefix, pairs });
wire!(struct List { prefix, after, is_recursive, limit });
wire!(struct Page { files, directories, next });
