//! Resolves input names to files and freezes them for the duration of the job.
//!
//! A frozen input is a path, a length, a modification time and, where available, a file identity. Tasks
//! compare these before and after reading, so a file that is modified or replaced fails the job instead of
//! mixing two versions. `names.rs` expands names, `pattern.rs` matches globs, `codec.rs` decompresses,
//! `blocks.rs` splits bzip2 files, and `content.rs` detects formats. Names with a scheme (`s3://..`) belong
//! to a store that the caller provides; see `stores.rs`.

mod blocks;
pub mod codec;
mod compression;
pub(crate) mod content;
mod local;
mod members;
mod names;
pub mod pattern;
mod protected;
pub(crate) mod source;
mod utf16;

use crate::error::JobError;
use crate::framing::{Framing, InputFormat};
use crate::progress::Progress;
use crate::read_options::{ReadOptions, SplitSource};
pub use crate::streaming::child::sandbox::Promise;
use compression::Codec;
pub(crate) use local::LocalFiles;
use memchr::memmem;
pub use names::paths_of;
pub use pattern::expand_braces;
pub use protected::{Confinement, SandboxOptions};
use serde::{Deserialize, Serialize};
use std::ffi::OsStr;
use std::io::Read;
use std::ops::Range;
use std::os::unix::ffi::OsStrExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;

#[doc(hidden)]
pub use crate::deprecated::input::*;

/// One input file as it was when the job was planned.
#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub struct InputFile {
    /// Where it is: a path, or a name with a scheme.
    pub path: PathBuf,
    /// Its length as stored; of one that is read as a whole, an estimate of at least 1.
    pub bytes: u64,
    /// Its modification time, seconds and nanoseconds since 1970.
    pub modified: (i64, i64),
    /// How it is compressed.
    #[serde(default)]
    pub codec: Option<Codec>,
    /// The store's version identifier, if the modification time is not sufficient.
    #[serde(default)]
    pub version: Option<String>,
    /// Whether it is unsplittable and of unknown length.
    #[serde(default)]
    pub whole: bool,
}

/// Where the inputs of one scheme are. Calls block.
pub trait InputStore: Send + Sync {
    /// Lists the files that a name expands to, in reading order. There may be many, so it reports progress
    /// and can be cancelled.
    fn list(
        &self,
        name: &Path,
        format: &InputFormat,
        progress: &Progress,
    ) -> Result<Vec<InputFile>, JobError>;

    /// Opens an input at the start of `range`, if it is unchanged. The caller reads past the range only to
    /// finish a record. The reader may return store-specific errors through [`JobError::into_io`].
    fn open(&self, input: &InputFile, range: Range<u64>) -> Result<Box<dyn Read + Send>, JobError>;

    /// Fails if the input is not the frozen one any more.
    fn check_unchanged(&self, input: &InputFile) -> Result<(), JobError>;

    /// The framing of all inputs in this store, if the store dictates it.
    fn framing(&self) -> Option<Framing> {
        None
    }

    /// A store for one job that lists inputs with these options, if any of them applies.
    #[doc(hidden)]
    fn with_options(&self, _: ReadOptions) -> Option<Arc<dyn InputStore>> {
        None
    }

    /// Called before a map task opens `inputs[index]`, so that a plan has only once what its inputs share.
    #[doc(hidden)]
    fn load_shared(&self, _inputs: &[InputFile], _index: usize) {}

    /// Where the records of an opened input have come from.
    #[doc(hidden)]
    fn source_of(&self, _: &InputFile) -> SplitSource {
        SplitSource::Other
    }
}

/// The scheme of a name like `s3://bucket/key`; `None` for a path. What follows it may be any bytes.
pub fn scheme_of(name: &Path) -> Option<&str> {
    let name = name.as_os_str().as_bytes();
    let scheme = &name[..memmem::find(name, b"://")?];
    let letters = |&byte: &u8| byte.is_ascii_alphanumeric() || byte == b'+' || byte == b'-';
    let is_scheme = !scheme.is_empty() && scheme.iter().all(letters);
    is_scheme.then(|| std::str::from_utf8(scheme).ok()).flatten()
}

/// The path that a name without scheme, or with `file://`, stands for.
pub fn local_path(name: &Path) -> &Path {
    match name.as_os_str().as_bytes().strip_prefix(b"file://") {
        Some(path) => Path::new(OsStr::from_bytes(path)),
        None => name,
    }
}

/// Refuses a name that records of a cluster cannot hold: they are JSON.
pub fn check_name(name: &Path) -> Result<(), JobError> {
    match name.to_str() {
        Some(_) => Ok(()),
        None => Err(JobError::NameNotUtf8 { path: name.to_owned() }),
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn the_scheme_of_a_name_does_not_depend_on_what_follows_it() {
        for (name, scheme, path) in [
            (&b"kv://a\xff"[..], Some("kv"), &b"kv://a\xff"[..]),
            (b"file:///a\xff", Some("file"), b"/a\xff"),
            (b"/a\xff", None, b"/a\xff"),
            (b"\xff://a", None, b"\xff://a"),
            (b"://a", None, b"://a"),
        ] {
            let name = Path::new(OsStr::from_bytes(name));
            assert_eq!(scheme_of(name), scheme, "{name:?}");
            assert_eq!(local_path(name), Path::new(OsStr::from_bytes(path)));
        }
    }
}
