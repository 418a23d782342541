//! The commands in the index's log entries, and its queries. Each returns an encoded `Result<T, FileError>`.

use std::collections::BTreeMap;

use synod_base::wire;
use synod_request::files::{Commit, ContentId, Layout, List, Rename, Version};
use synod_request::objects::{Contents, ListObjects, ObjectChange, ObjectQuery};

use crate::{ExpiryStep, Fence, IdRange};

/// A change to the index. The proposer has validated its paths. Unless noted, it returns `true`.
#[derive(Clone, Debug)]
pub enum IndexCommand {
    /// Shows that a new partition commits.
    Noop,
    /// Opens an upload, and returns its ID and layout.
    Begin {
        path: String,
        layout: Layout,
    },
    /// Shows that the upload's client is alive.
    Renew(Version),
    /// Returns the `FileInfo`. The proposer has checked that all chunks are stored.
    Commit {
        commit: Commit,
        now_ms: u64,
    },
    Abort(Version),
    /// Aborts the uploads that still have this number of renewals.
    Expire(Vec<(ContentId, u64)>),
    /// Removes those of these versions that are current.
    Remove(Vec<Version>),
    Rename(Rename),
    /// All chunk partitions have deleted this garbage.
    Forget(Vec<IdRange>),
    /// Never fails, and returns the change's own `Result<Applied, FileError>`. Since format 4.
    Objects {
        attempt: Attempt,
        change: ObjectChange,
    },
    /// Aborts some of the multipart uploads that have had no part since then. Only in format 4.
    ExpireMultiparts {
        before_ms: u64,
    },
    /// Returns whether the step was current. Since format 5.
    AdvanceExpiry(ExpiryStep),
    /// Records who has opened an upload or a multipart upload. Since format 5.
    SetUploader {
        upload: Version,
        user: String,
    },
    /// Advances the uptime if it is still `from_ms`, and returns whether it was. Since format 5.
    Tick {
        from_ms: u64,
        to_ms: u64,
    },
    /// Aborts those results of `IdleMultiparts` that have had no part since. Since format 5.
    AbortIdle(Vec<(Version, ContentId)>),
}

/// What the proposer adds to a change of objects. Only `is_repeated` differs between its attempts.
#[derive(Clone, Copy, Debug)]
pub struct Attempt {
    /// Identifies the change.
    pub token: u64,
    pub now_ms: u64,
    /// For new contents.
    pub layout: Layout,
    pub is_repeated: bool,
}

impl IndexCommand {
    /// Whether a full disk refuses it. Uploads must still end, and files must still be removable.
    #[must_use]
    pub fn needs_space(&self) -> bool {
        match self {
            IndexCommand::Commit { commit, .. } => commit.inline.is_some(),
            IndexCommand::Objects { change, .. } => matches!(
                change,
                ObjectChange::Begin(_)
                    | ObjectChange::CreateBucket(_)
                    | ObjectChange::SetProperty { value: Some(_), .. }
                    | ObjectChange::CreateMultipart { .. }
                    | ObjectChange::Put { contents: Contents::Inline(_), .. }
                    | ObjectChange::PutPart { contents: Contents::Inline(_), .. }
            ),
            other => matches!(other, IndexCommand::Begin { .. }),
        }
    }
}

/// A linearizable read.
#[derive(Clone, Debug)]
pub enum IndexQuery {
    /// Returns the `FileInfo`.
    Stat(String),
    /// Returns the `FileInfo` of a current version, and an `Option` of its inline chunk.
    Open(Version),
    /// Returns the layout of an open upload.
    Upload(Version),
    /// Returns a `Page`.
    List(List),
    /// Returns the [`Backlog`], with the garbage from this ID on.
    Backlog(ContentId),
    /// Returns the size of a top-level directory, and the total size of those of the files that exist.
    Sizes { directory: String, paths: Vec<String> },
    /// Returns a map with the sizes of these top-level directories and of the largest ones.
    Directories(Vec<String>),
    /// Since format 4, like the next two.
    Objects(ObjectQuery),
    /// Returns the `Vec<Piece>` of one chunk of a current version or a hold.
    Locate { file: Version, index: u64 },
    /// Returns an `Option` of the `ChunkKey` for one byte of an object with parts.
    ChunkAt { id: ContentId, offset: u64 },
    /// Returns an `ExpiryPage`. Since format 5, like all below.
    ExpiryPage(ListObjects),
    /// Returns a map with the `BucketReport`s of the next top-level directories after this one.
    Reports(String),
    /// Returns whether an upload or a multipart upload is this user's, or has ended and has no parts.
    MayContinue { upload: Version, user: String },
    /// Returns a lower bound for the milliseconds since each ID was issued.
    Ages(Vec<ContentId>),
    /// Returns some multipart uploads, with their arrivals, that have had no part since then and for so long.
    IdleMultiparts { before_ms: u64, idle_ms: u64 },
    /// Returns whether a bucket or any of its objects has an ACL.
    HasAcls(String),
    /// Returns a `Vec<u64>` with the size of each team's files. Since format 6.
    TeamSizes(Vec<String>),
}

/// The work for a collector, as of one moment.
#[derive(Clone, Debug)]
pub struct Backlog {
    pub last: ContentId,
    /// All open uploads, each with its number of renewals.
    pub uploads: BTreeMap<ContentId, u64>,
    /// One page, in ascending order.
    pub garbage: Vec<IdRange>,
}

impl Backlog {
    /// It covers all of the garbage.
    #[must_use]
    pub fn fence(&self) -> Fence {
        Fence { last: self.last, open: self.uploads.keys().copied().collect() }
    }
}

wire!(enum IndexCommand {
    0 => Noop, 1 => Begin { path, layout }, 2 => Renew(upload), 3 => Commit { commit, now_ms },
    4 => Abort(upload), 5 => Expire(uploads), 6 => Remove(files), 7 => Rename(rename),
    8 => Forget(ids), 9 => Objects { attempt, change }, 10 => ExpireMultiparts { before_ms },
    11 => AdvanceExpiry(step), 12 => SetUploader { upload, user }, 13 => Tick { from_ms, to_ms },
    14 => AbortIdle(uploads),
});
wire!(enum IndexQuery {
    0 => Stat(path), 1 => Open(file), 2 => Upload(upload), 3 => List(list), 4 => Backlog(from),
    60 => Sizes { directory, paths }, 61 => Directories(names), 62 => Objects(query),
    63 => Locate { file, index }, 64 => ChunkAt { id, offset },
    65 => ExpiryPage(list), 66 => Reports(after), 67 => MayContinue { upload, user },
    68 => Ages(ids), 69 => IdleMultiparts { before_ms, idle_ms }, 70 => HasAcls(bucket),
    71 => TeamSizes(teams),
});
wire!(struct Backlog { last, uploads, garbage });
wire!(struct Attempt { token, now_ms, layout, is_repeated });
