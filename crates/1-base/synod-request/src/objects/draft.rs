//! A *draft* holds the files of a directory while they are restored. One command then gives them their paths.
//!
//! The path of a draft is that of its target after [`DRAFT_PREFIX`], so it has the target's rights and quota.
//! Listings leave drafts out, unless they ask for them. All of it came with format 6.

use synod_base::wire;

use super::{Bucket, check_properties};
use crate::files::{FileError, check_path, directory_prefix};

/// Starts the top-level directories that hold drafts.
pub const DRAFT_PREFIX: &str = ".synod-restore.";

/// The most files of a draft, and of a directory that it replaces. Replicas apply it, so it must not change.
pub const MAX_DRAFT_FILES: usize = 200_000;

/// Where the files of one restore are until it is complete.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Draft {
    /// A directory with its slash, or empty for the root.
    pub target: String,
    /// Distinguishes the drafts of one target.
    pub token: u64,
}

/// Moves all files of a draft to its target.
#[derive(Clone, Debug)]
pub struct Publication {
    pub draft: Draft,
    /// The command fails if the draft has another number of files and markers.
    pub file_count: u64,
    /// The empty directory that gets the target's files. Without it, the target must have none.
    pub keep_as: Option<String>,
    /// They are created if necessary, and get those of these properties that they lack.
    pub buckets: Vec<Bucket>,
}

impl Draft {
    /// What the paths in all drafts of this target start with.
    #[must_use]
    pub fn common_prefix(&self) -> String {
        let target = if self.target.is_empty() { "/" } else { &self.target };
        format!("{DRAFT_PREFIX}{target}~")
    }

    /// The path of an empty file that is written first, because objects need a bucket that exists.
    #[must_use]
    pub fn anchor(&self) -> String {
        format!("{}{:016x}", self.common_prefix(), self.token)
    }

    /// What takes the place of the target in the paths of its files.
    #[must_use]
    pub fn prefix(&self) -> String {
        directory_prefix(&self.anchor())
    }
}

impl Publication {
    pub(super) fn check(&self) -> Result<(), FileError> {
        let target = &self.draft.target;
        let is_directory = |prefix: &str| {
            prefix.strip_suffix('/').is_some_and(|path| check_path(path).is_ok())
                && !prefix.starts_with(DRAFT_PREFIX)
        };
        let is_apart = |other: &String| {
            is_directory(other) && !other.starts_with(target) && !target.starts_with(other)
        };
        let is_in_target = |bucket: &Bucket| {
            let prefix = directory_prefix(&bucket.name);
            is_directory(&prefix) && !bucket.name.contains('/') && prefix.starts_with(target)
        };
        if !((target.is_empty() || is_directory(target))
            && self.keep_as.iter().all(is_apart)
            && self.buckets.iter().all(is_in_target))
        {
            return Err(FileError::Invalid(format!("cannot restore these files to /{target}")));
        }
        self.buckets.iter().try_for_each(|bucket| check_properties(&bucket.properties))
    }
}

/// The path or prefix whose rights and quota apply to this one.
#[must_use]
pub fn without_draft_prefix(path: &str) -> &str {
    path.strip_prefix(DRAFT_PREFIX).unwrap_or(path)
}

wire!(struct Draft { target, token });
wire!(struct Publication { draft, file_count, keep_as, buckets });
