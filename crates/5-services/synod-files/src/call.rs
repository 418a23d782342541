//! All requests on files as one type, which is the unit of transmission and authorization.

use bytes::Bytes;
use futures_util::future::BoxFuture;
use synod_base::{Wire, wire};

use crate::objects::{ObjectCall, check_key};
use crate::{
    Chunk, Commit, Condition, ContentId, FileError, Layout, List, MAX_CALL_BYTES, MAX_PAGE_ENTRIES,
    Rename, Version, check_path, check_prefix,
};

/// The unary gRPC method that takes an encoded [`Call`] and returns its encoded result.
pub const CALL_PATH: &str = "/synod.v1.Files/Call";

/// Roles apply to keys, so a file is checked as the key with this prefix and its path.
pub const PERMISSION_PREFIX: &str = "synod/fs/";

/// Write permission on the key with this prefix and a path allows only creating that file.
pub const NEW_FILES_PREFIX: &str = "synod/new-files/";

/// Carries a call to a node.
pub trait Transport: Send + Sync {
    /// Returns an encoded `Result<T, FileError>`. It must not resend a call that changes files.
    #[doc(hidden)]
    fn send(&self, call: Call) -> BoxFuture<'_, Result<Bytes, FileError>>;

    /// Like `send`, for a call on objects.
    #[doc(hidden)]
    fn send_on_objects(&self, _call: ObjectCall) -> BoxFuture<'_, Result<Bytes, FileError>> {
        Box::pin(async { Err(FileError::Invalid("this transport has only plain files".into())) })
    }

    /// The layout that the cluster gives to new files.
    #[doc(hidden)]
    fn layout(&self) -> Layout {
        Layout::DEFAULT
    }

    /// Whether calls cross a network, which may be slow.
    fn is_remote(&self) -> bool {
        false
    }

    /// Whether this process stores the byte at this offset.
    fn is_local(&self, _id: ContentId, _layout: Layout, _offset: u64) -> BoxFuture<'_, bool> {
        Box::pin(async { false })
    }
}

/// A request to a node. Unless noted, it returns `true`. All but `Rename` may be repeated.
#[derive(Clone, Debug)]
pub enum Call {
    /// Opens an upload to this path, and returns its ID and layout.
    Begin(String),
    Write {
        upload: Version,
        index: u64,
        chunk: Chunk,
    },
    Renew(Version),
    /// Returns the [`FileInfo`](crate::FileInfo).
    Commit(Commit),
    Abort(Version),
    /// Returns the [`FileInfo`](crate::FileInfo).
    Stat(String),
    /// Returns the [`Chunk`].
    Read {
        file: Version,
        index: u64,
    },
    /// Returns a [`Page`](crate::Page).
    List(List),
    Remove(Vec<Version>),
    Rename(Rename),
}

impl Call {
    /// Whether readers can see its effect.
    #[must_use]
    pub fn changes_files(&self) -> bool {
        matches!(self, Call::Commit(_) | Call::Remove(_) | Call::Rename(_))
    }

    /// Validates its paths and sizes.
    pub fn check(&self) -> Result<(), FileError> {
        match self {
            Call::Begin(path) | Call::Stat(path) => check_path(path),
            Call::Write { upload: own, .. }
            | Call::Renew(own)
            | Call::Abort(own)
            | Call::Read { file: own, .. } => check_key(&own.path),
            Call::Commit(Commit { upload, condition, .. }) => {
                if let Condition::Vacant(path) | Condition::Exists(path) = condition {
                    check_path(path)?;
                }
                check_path(&upload.path)
            }
            Call::List(List { prefix, after, limit, .. }) => {
                check_count(*limit as usize)?;
                check_prefix(prefix).and(check_prefix(after))
            }
            Call::Remove(files) => {
                check_count(files.len())?;
                files.iter().try_for_each(|file| check_key(&file.path))
            }
            Call::Rename(rename) => {
                let prefix_bytes =
                    (rename.from_prefix.len() + rename.to_prefix.len()) * rename.pairs.len();
                if prefix_bytes > MAX_PREFIX_BYTES || self.to_bytes().len() > MAX_CALL_BYTES {
                    return Err(FileError::Invalid("too many files to rename in one step".into()));
                }
                rename.paths().flatten().try_for_each(|path| check_path(&path))
            }
        }
    }
}

fn check_count(count: usize) -> Result<(), FileError> {
    match (1..=MAX_PAGE_ENTRIES as usize).contains(&count) {
        true => Ok(()),
        false => Err(FileError::Invalid(format!("a page must have 1 to {MAX_PAGE_ENTRIES} files"))),
    }
}

/// The limit on what its prefixes add to all paths of a rename.
const MAX_PREFIX_BYTES: usize = 4 * MAX_CALL_BYTES;

wire!(enum Call {
    0 => Begin(path), 1 => Write { upload, index, chunk }, 2 => Renew(upload), 3 => Commit(commit),
    4 => Abort(upload), 5 => Stat(path), 6 => Read { file, index }, 7 => List(list),
    8 => Remove(files), 9 => Rename(rename),
});
