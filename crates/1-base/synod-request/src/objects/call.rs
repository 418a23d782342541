//! All requests on objects. Their chunks are written and read with the calls of plain files.

use synod_base::wire;

use super::{Attributes, Expect, ListObjects, Properties, Publication};
use crate::files::{Chunk, ContentId, Layout, Rename, Version};

/// The unit of transmission and authorization.
#[derive(Clone, Debug)]
pub enum ObjectCall {
    Change(ObjectChange),
    Query(ObjectQuery),
}

/// One atomic step. It returns [`Applied`].
#[derive(Clone, Debug)]
pub enum ObjectChange {
    CreateBucket(String),
    SetBucketProperty {
        name: String,
        key: String,
        value: Option<String>,
    },
    DeleteBucket(String),
    /// Opens an upload for the chunks of an object or a part.
    Begin(String),
    Put {
        path: String,
        contents: Contents,
        attributes: Attributes,
        expect: Expect,
    },
    Delete {
        paths: Vec<String>,
        expect: Expect,
    },
    /// Unlike a plain rename, it takes markers and can replace its targets.
    Move {
        rename: Rename,
        replaces: bool,
    },
    CreateMultipart {
        path: String,
        properties: Properties,
    },
    PutPart {
        upload: Version,
        number: u32,
        contents: Contents,
        attributes: Attributes,
    },
    Complete {
        upload: Version,
        parts: Vec<(u32, ContentId)>,
        attributes: Attributes,
        expect: Expect,
    },
    AbortMultipart(Version),
    /// Gives the current object a second ID, under which it stays readable. That expires like an upload.
    Hold(String),
    RenewHold(Version),
    Release(Version),
    /// Keeps the object's ID, ETag and time. Since format 5.
    SetProperty {
        path: String,
        key: String,
        value: Option<String>,
    },
    /// Since format 6.
    Publish(Publication),
}

impl ObjectChange {
    /// Whether it gives this property to an object, an upload or a bucket.
    #[must_use]
    pub fn sets(&self, property: &str) -> bool {
        match self {
            Self::Put { attributes: Attributes { properties, .. }, .. }
            | Self::Complete { attributes: Attributes { properties, .. }, .. }
            | Self::CreateMultipart { properties, .. } => properties.contains_key(property),
            Self::SetBucketProperty { key, value, .. } | Self::SetProperty { key, value, .. } => {
                key == property && value.is_some()
            }
            _ => false,
        }
    }
}

/// The bytes of a new object or part.
#[derive(Clone, Debug)]
pub enum Contents {
    /// If and only if [`Layout::is_inline`].
    Inline(Chunk),
    Uploaded {
        id: ContentId,
        size_bytes: u64,
    },
}

impl Contents {
    /// In either form.
    #[must_use]
    pub fn size_bytes(&self) -> u64 {
        match self {
            Contents::Inline(chunk) => chunk.bytes.len() as u64,
            Contents::Uploaded { size_bytes, .. } => *size_bytes,
        }
    }
}

/// Describes what a change has created.
#[derive(Clone, Copy, PartialEq, Eq, Debug)]
pub struct Applied {
    /// 0 if it has created nothing with an ID.
    pub id: ContentId,
    pub time_ms: u64,
    pub layout: Layout,
}

/// A linearizable read.
#[derive(Clone, Debug)]
pub enum ObjectQuery {
    /// Returns the `Bucket`.
    Bucket(String),
    /// Returns the `BucketPage` after this one.
    Buckets(String),
    /// Returns the `Object`.
    Head(String),
    /// Returns the `Object`, and an `Option` of its inline chunk.
    Open(String),
    /// Returns the `Object` of a hold.
    Held(Version),
    /// Returns an `ObjectPage`.
    List(ListObjects),
    /// Returns the `Multipart`.
    Multipart(Version),
    /// Returns a `Vec<Multipart>` without properties, ordered by path and ID.
    Multiparts { prefix: String, after: Option<Version>, limit: u32 },
    /// Returns a `Vec<Part>` of up to a page, for an open upload or a current object.
    Parts { upload: Version, after: u32 },
}

impl ObjectCall {
    /// Whether a second execution would do no harm.
    #[must_use]
    pub fn is_repeatable(&self) -> bool {
        use ObjectChange::{Begin, Hold, Release, RenewHold};
        matches!(
            self,
            Self::Query(_) | Self::Change(Begin(_) | Hold(_) | RenewHold(_) | Release(_))
        )
    }
}

wire!(enum ObjectCall { 0 => Change(change), 1 => Query(query) });
wire!(enum ObjectChange {
    0 => CreateBucket(name), 1 => SetBucketProperty { name, key, value }, 2 => DeleteBucket(name),
    3 => Begin(path), 4 => Put { path, contents, attributes, expect },
    5 => Delete { paths, expect }, 6 => Move { rename, replaces },
    7 => CreateMultipart { path, properties },
    8 => PutPart { upload, number, contents, attributes },
    9 => Complete { upload, parts, attributes, expect }, 10 => AbortMultipart(upload),
    11 => Hold(path), 12 => RenewHold(hold), 13 => Release(hold),
    14 => SetProperty { path, key, value }, 15 => Publish(publication),
});
wire!(enum Contents { 0 => Inline(chunk), 1 => Uploaded { id, size_bytes } });
wire!(struct Applied { id, time_ms, layout });
wire!(enum ObjectQuery {
    0 => Bucket(name), 1 => Buckets(after), 2 => Head(path), 3 => Open(path), 4 => Held(hold),
    5 => List(list), 6 => Multipart(upload), 7 => Multiparts { prefix, after, limit },
    8 => Parts { upload, after },
});
