//! The listings of a bucket. Each continues after a key or a common prefix, in the byte order of keys.

use axum::response::Response;
use base64::prelude::{BASE64_URL_SAFE_NO_PAD, Engine};
use futures_util::future::try_join_all;
use synod_files::objects::property::TAGS;
use synod_files::objects::{ListObjects, Object, ObjectPage, Objects};
use synod_files::{ContentId, FileError, Version};
use synod_s3::encoding::{encode_path, quoted};
use synod_s3::xml::Document;
use synod_s3::{Code, Operation, Request, Result, dates, metadata};

use crate::call::Call;
use crate::responses::{document, failed};

pub(super) async fn objects(call: &Call) -> Result<Response> {
    let listing = Listing::new(call, "max-keys")?;
    let marker = call.request.parameter("marker").unwrap_or_default();
    let (mut xml, page) = listing.page("ListBucketResult", marker).await?;
    xml.text("Prefix", listing.encode(listing.prefix)).text("Marker", listing.encode(marker));
    xml.optional("NextMarker", page.next.as_deref().map(|path| listing.key(path)));
    for object in &page.objects {
        xml.element("Contents", |xml| listing.describe(object, xml.element("Owner", owner)));
    }
    Ok(listing.finish(xml, &page.prefixes))
}

pub(super) async fn objects_v2(call: &Call) -> Result<Response> {
    let listing = Listing::new(call, "max-keys")?;
    let [token, start] =
        ["continuation-token", "start-after"].map(|name| call.request.parameter(name));
    let after = match token.filter(|token| !token.is_empty()) {
        Some(token) => {
            BASE64_URL_SAFE_NO_PAD.decode(token).ok().and_then(|key| String::from_utf8(key).ok())
        }
        None => Some(start.unwrap_or_default().to_owned()),
    };
    let after =
        after.ok_or_else(|| Code::InvalidArgument.because("the continuation token is invalid"))?;
    let (mut xml, page) = listing.page("ListBucketResult", &after).await?;
    let next = page.next.as_deref().map(|path| BASE64_URL_SAFE_NO_PAD.encode(key_of(path)));
    xml.text("Prefix", listing.encode(listing.prefix))
        .text("KeyCount", page.objects.len() + page.prefixes.len())
        .optional("StartAfter", start.map(|key| listing.encode(key)))
        .optional("ContinuationToken", token)
        .optional("NextContinuationToken", next);
    let has_owner = call.request.parameter("fetch-owner") == Some("true");
    for object in &page.objects {
        xml.element("Contents", |xml| {
            listing.describe(object, if has_owner { xml.element("Owner", owner) } else { xml })
        });
    }
    Ok(listing.finish(xml, &page.prefixes))
}

/// Tools empty a bucket with this listing, whether or not it has versions.
pub(super) async fn versions(call: &Call) -> Result<Response> {
    let listing = Listing::new(call, "max-keys")?;
    let marker = call.request.parameter("key-marker").unwrap_or_default();
    let (mut xml, page) = listing.page("ListVersionsResult", marker).await?;
    xml.text("Prefix", listing.encode(listing.prefix)).text("KeyMarker", listing.encode(marker));
    if let Some(next) = &page.next {
        xml.text("NextKeyMarker", listing.key(next)).text("NextVersionIdMarker", "null");
    }
    for object in &page.objects {
        xml.element("Version", |xml| {
            listing.describe(object, xml);
            xml.text("VersionId", "null").text("IsLatest", true).element("Owner", owner);
        });
    }
    Ok(listing.finish(xml, &page.prefixes))
}

pub(super) async fn uploads(call: &Call) -> Result<Response> {
    let listing = Listing::new(call, "max-uploads")?;
    let [key, id] = ["key-marker", "upload-id-marker"]
        .map(|name| call.request.parameter(name).unwrap_or_default());
    let after = Version { path: listing.path(key), id: ContentId(id.parse().unwrap_or(u64::MAX)) };
    let (prefix, limit) = (listing.path(listing.prefix), listing.limit.max(1));
    let mut previous = listing.common_prefix(&after.path);
    let found = call.objects.multiparts(&prefix, Some(after), limit + 1).await.map_err(failed)?;
    let (page, rest) = found.split_at(found.len().min(limit as usize));
    let (mut xml, mut prefixes) = (Document::new("ListMultipartUploadsResult"), Vec::new());
    xml.text("Bucket", &call.request.bucket)
        .text("Prefix", listing.encode(listing.prefix))
        .text("KeyMarker", listing.encode(key))
        .text("UploadIdMarker", id)
        .text("MaxUploads", limit)
        .text("IsTruncated", !rest.is_empty());
    if let Some(last) = page.last() {
        xml.text("NextKeyMarker", listing.key(&last.upload.path))
            .text("NextUploadIdMarker", last.upload.id.0);
    }
    for own in page {
        let common = listing.common_prefix(&own.upload.path);
        if common.is_none() {
            xml.element("Upload", |xml| {
                xml.text("Key", listing.key(&own.upload.path))
                    .text("UploadId", own.upload.id.0)
                    .text("Initiated", dates::iso(own.created_ms))
                    .text("StorageClass", "STANDARD")
                    .element("Initiator", owner)
                    .element("Owner", owner);
            });
        } else if common != previous {
            prefixes.extend(common.clone());
            previous = common;
        }
    }
    Ok(listing.finish(xml, &prefixes))
}

/// Whether the request is MinIO's listing with metadata and tags.
pub(crate) fn lists_metadata(operation: Operation, request: &Request) -> bool {
    matches!(operation, Operation::ListObjectsV2 | Operation::ListObjectVersions)
        && request.parameter("metadata") == Some("true")
}

/// Files have no owner but the cluster.
pub(super) fn owner(xml: &mut Document) {
    xml.text("ID", "synod").text("DisplayName", "synod");
}

/// The parameters that all listings have.
struct Listing<'a> {
    call: &'a Call,
    prefix: &'a str,
    delimiter: &'a str,
    limit: u32,
    is_encoded: bool,
}

impl<'a> Listing<'a> {
    fn new(call: &'a Call, limit_name: &str) -> Result<Self> {
        let [prefix, delimiter, encoding] = ["prefix", "delimiter", "encoding-type"]
            .map(|name| call.request.parameter(name).unwrap_or_default());
        if !matches!(encoding, "" | "url") {
            return Err(Code::InvalidArgument.because("the only encoding-type is url"));
        }
        let max = if call.tag_reader.is_some() { MAX_ENTRIES_WITH_METADATA } else { MAX_ENTRIES };
        let limit = call.request.number(limit_name)?.unwrap_or(max).min(max);
        Ok(Listing { call, prefix, delimiter, limit, is_encoded: encoding == "url" })
    }

    async fn page(&self, root: &'static str, after: &str) -> Result<(Document, ObjectPage)> {
        let list = ListObjects {
            prefix: self.path(self.prefix),
            delimiter: self.delimiter.into(),
            after: self.path(after),
            limit: self.limit,
        };
        let mut page = self.call.objects.list(list).await.map_err(failed)?;
        page.next.take_if(|_| self.limit == 0);
        if let Some(tag_reader) = &self.call.tag_reader {
            for group in page.objects.chunks_mut(CONCURRENT_READS) {
                let reads = Vec::from_iter(
                    group.iter_mut().map(|object| self.add_properties(object, tag_reader)),
                );
                try_join_all(reads).await?;
            }
        }
        let mut xml = Document::new(root);
        xml.text("Name", &self.call.request.bucket)
            .text("MaxKeys", self.limit)
            .text("IsTruncated", page.next.is_some());
        Ok((xml, page))
    }

    /// The index lists objects without properties, and the right to list does not include them.
    async fn add_properties(&self, listed: &mut Object, tag_reader: &Objects) -> Result<()> {
        let path = &listed.file.path;
        let Some(mut object) = readable(&self.call.objects, path).await? else { return Ok(()) };
        let properties = &mut object.attributes.properties;
        if properties.contains_key(TAGS) && readable(tag_reader, path).await?.is_none() {
            properties.remove(TAGS);
        }
        properties.entry("content-type".into()).or_insert_with(|| metadata::DEFAULT_TYPE.into());
        *listed = object;
        Ok(())
    }

    fn describe(&self, Object { file, attributes, .. }: &Object, xml: &mut Document) {
        xml.text("Key", self.key(&file.path))
            .text("LastModified", dates::iso(file.modified_ms))
            .text("ETag", quoted(&attributes.etag))
            .text("Size", file.size_bytes)
            .text("StorageClass", "STANDARD");
        if !attributes.properties.is_empty() {
            metadata::describe(&attributes.properties, xml);
        }
    }

    fn finish(&self, mut xml: Document, prefixes: &[String]) -> Response {
        for path in prefixes {
            xml.element("CommonPrefixes", |xml| {
                xml.text("Prefix", self.key(path));
            });
        }
        xml.optional(
            "Delimiter",
            (!self.delimiter.is_empty()).then(|| self.encode(self.delimiter)),
        );
        xml.optional("EncodingType", self.is_encoded.then_some("url"));
        document(xml)
    }

    fn common_prefix(&self, path: &str) -> Option<String> {
        let rest = key_of(path).strip_prefix(self.prefix).filter(|_| !self.delimiter.is_empty())?;
        Some(path.strip_suffix(rest.split_once(self.delimiter)?.1)?.to_owned())
    }

    fn path(&self, key: &str) -> String {
        format!("{}/{key}", self.call.request.bucket)
    }

    fn key(&self, path: &str) -> String {
        self.encode(key_of(path))
    }

    fn encode(&self, text: &str) -> String {
        if self.is_encoded { encode_path(text) } else { text.to_owned() }
    }
}

/// `None` if the sender may not read the object, or if it was deleted meanwhile.
async fn readable(objects: &Objects, path: &str) -> Result<Option<Object>> {
    match objects.head(path).await {
        Err(FileError::NotFound(_) | FileError::Forbidden(_)) => Ok(None),
        found => found.map(Some).map_err(failed),
    }
}

fn key_of(path: &str) -> &str {
    path.split_once('/').map_or("", |(_, key)| key)
}

pub(super) const MAX_ENTRIES: u32 = 1000;
/// An entry with metadata can have 8 KiB more.
const MAX_ENTRIES_WITH_METADATA: u32 = 250;
const CONCURRENT_READS: usize = 25;
