//! Files as S3 sees them: in buckets, with attributes, and uploaded in parts. All of it came with format 4.
//!
//! A path starts with its bucket. One that ends with a slash is a *marker*, with which clients keep an empty
//! directory. Listings of plain files leave markers out.

mod call;
mod draft;
mod limits;
pub mod property;

use std::collections::BTreeMap;

use synod_base::wire;

use crate::files::{ContentId, FileError, FileInfo, Layout, Version};
pub use call::{Applied, Contents, ObjectCall, ObjectChange, ObjectQuery};
pub use draft::{DRAFT_PREFIX, Draft, MAX_DRAFT_FILES, Publication, without_draft_prefix};
pub use limits::{MAX_PARTS, check_key, check_properties};

/// Text that is stored for the protocol, such as a content type.
pub type Properties = BTreeMap<String, String>;

/// What the writer of an object or a part says about it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Attributes {
    /// Without quotes.
    pub etag: String,
    pub properties: Properties,
}

impl Attributes {
    /// For a file that was written without any. Its ETag cannot be taken for an MD5.
    #[must_use]
    pub fn of_plain(file: &FileInfo) -> Self {
        let etag = format!("{:x}-{:x}", file.id.0, file.modified_ms);
        Attributes { etag, properties: Properties::new() }
    }
}

/// A file with its attributes.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Object {
    pub file: FileInfo,
    pub attributes: Attributes,
    /// 0 unless a multipart upload has written it.
    pub part_count: u32,
}

/// The layout of a file that consists of parts. It is read in chunks, but only its parts have blocks.
#[must_use]
pub fn multipart_layout(layout: Layout) -> Layout {
    Layout { chunks_per_block: 1 << 32, ..layout }
}

/// Whether a file with this layout consists of parts.
#[must_use]
pub fn has_parts(layout: Layout) -> bool {
    layout == multipart_layout(layout)
}

/// What a path must hold at the moment of a change.
#[derive(Clone, PartialEq, Eq, Debug)]
pub enum Expect {
    Anything,
    Absent,
    Present,
    /// Without quotes.
    Etag(String),
    /// Exactly this write of it.
    Id(ContentId),
}

impl Expect {
    /// Takes the current object, if there is one.
    pub fn check(&self, path: &str, object: Option<&Object>) -> Result<(), FileError> {
        match (self, object) {
            (Expect::Absent, Some(_)) => Err(FileError::Exists(path.into())),
            (Expect::Present | Expect::Etag(_) | Expect::Id(_), None) => {
                Err(FileError::NotFound(path.into()))
            }
            (Expect::Id(id), Some(own)) if *id != own.file.id => {
                Err(FileError::Changed(path.into()))
            }
            (Expect::Etag(etag), Some(own)) if *etag != own.attributes.etag => {
                Err(FileError::Changed(path.into()))
            }
            _ => Ok(()),
        }
    }
}

/// A top-level directory. It exists if it was created, or if a file is below it.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct Bucket {
    pub name: String,
    /// 0 if it began as a directory of plain files.
    pub created_ms: u64,
    pub properties: Properties,
}

/// Some buckets, without their properties.
#[derive(Clone, Debug, Default)]
pub struct BucketPage {
    pub buckets: Vec<Bucket>,
    /// `None` on the last page.
    pub next: Option<String>,
}

/// Asks for the objects and common prefixes that sort after `after`, in bytewise order.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct ListObjects {
    pub prefix: String,
    /// Unless it is empty, the paths that have it after the prefix are combined.
    pub delimiter: String,
    pub after: String,
    /// Up to [`MAX_PAGE_ENTRIES`](crate::files::MAX_PAGE_ENTRIES).
    pub limit: u32,
}

impl ListObjects {
    /// A full page of all objects with a prefix.
    #[must_use]
    pub fn below(prefix: &str, after: String) -> Self {
        let limit = crate::files::MAX_PAGE_ENTRIES;
        ListObjects { prefix: prefix.into(), delimiter: String::new(), after, limit }
    }
}

/// A part of a listing, as of one moment.
#[derive(Clone, PartialEq, Eq, Debug, Default)]
pub struct ObjectPage {
    /// Without their properties.
    pub objects: Vec<Object>,
    pub prefixes: Vec<String>,
    /// `None` on the last page.
    pub next: Option<String>,
}

/// An open multipart upload. Its object will have the same ID.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Multipart {
    pub upload: Version,
    pub created_ms: u64,
    pub properties: Properties,
}

/// A complete part of a multipart upload, or of its object.
#[derive(Clone, PartialEq, Eq, Debug)]
pub struct Part {
    /// From 1 to [`MAX_PARTS`].
    pub number: u32,
    pub id: ContentId,
    pub size_bytes: u64,
    pub modified_ms: u64,
    pub attributes: Attributes,
}

wire!(struct Attributes { etag, properties });
wire!(struct Object { file, attributes, part_count });
wire!(enum Expect { 0 => Anything, 1 => Absent, 2 => Present, 3 => Etag(etag), 4 => Id(id) });
wire!(struct Bucket { name, created_ms, properties });
wire!(struct BucketPage { buckets, next });
wire!(struct ListObjects { prefix, delimiter, after, limit });
wire!(struct ObjectPage { objects, prefixes, next });
wire!(struct Multipart { upload, created_ms, properties });
wire!(struct Part { number, id, size_bytes, modified_ms, attributes });
