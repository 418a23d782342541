//! CopyObject and UploadPartCopy. The bytes are read and written again, because contents have one owner.

use std::ops::Range;

use axum::response::Response;
use synod_base::memory::Reservation;
use synod_files::objects::property::{ACL, TAGS};
use synod_files::objects::{Object, Properties, Writer};
use synod_files::{Download, FileError};
use synod_s3::encoding::quoted;
use synod_s3::multipart::{CHECKSUM_ALGORITHM, algorithm_of, part_number};
use synod_s3::xml::Document;
use synod_s3::{
    Algorithm, Checksum, Code, Digests, Piece, Precondition, Request, Result, Verifier, dates,
    evaluate_conditions, metadata,
};

use super::get::open;
use super::put::attributes;
use crate::call::{Call, TRANSFER_BYTES};
use crate::hashing::Hashing;
use crate::responses::{failed, precondition_failed, transfer_failed, unavailable};

pub(super) async fn object(call: Call) -> Result<Response> {
    let (request, expect) = (&call.request, call.expectation().await?);
    let algorithm = request.header(CHECKSUM_ALGORITHM).map(Algorithm::parse).transpose()?;
    let keeps_metadata = is_copied(request, "x-amz-metadata-directive")?;
    let keeps_tags = is_copied(request, "x-amz-tagging-directive")?;
    if keeps_metadata
        && keeps_tags
        && algorithm.is_none()
        && request.copy_source()? == request.path()
    {
        return Err(
            Code::InvalidRequest.because("a copy of an object to itself must replace its metadata")
        );
    }
    let mut properties = metadata::of_request(request)?;
    let source = Source::open(&call).await?;
    let original = &source.object.attributes.properties;
    let algorithm = algorithm.or(Checksum::stored(original).map(|own| own.algorithm));
    // A copy of a public object is private, unless the request has an ACL.
    let is_kept =
        |name: &str| if name == TAGS { keeps_tags } else { keeps_metadata && name != ACL };
    properties.retain(|name, _| !is_kept(name));
    properties.extend(original.clone().into_iter().filter(|(name, _)| is_kept(name)));
    call.run_long(|call| async move {
        let (writer, digests, _reserved) = source.copy(&call, algorithm).await?;
        let new = writer.finish(attributes(&digests, properties), expect).await;
        Ok(result("CopyObjectResult", &digests, new.map_err(transfer_failed)?.file.modified_ms))
    })
    .await
}

fn is_copied(request: &Request, directive: &str) -> Result<bool> {
    match request.header(directive) {
        None | Some("COPY") => Ok(true),
        Some("REPLACE") => Ok(false),
        _ => Err(Code::InvalidArgument.because(format!("{directive} must be COPY or REPLACE"))),
    }
}

pub(super) async fn part(call: Call) -> Result<Response> {
    let (upload, number) = (call.upload()?, part_number(&call.request)?);
    let algorithm =
        algorithm_of(&call.objects.multipart(&upload).await.map_err(failed)?.properties);
    let source = Source::open(&call).await?;
    call.run_long(|call| async move {
        let (writer, digests, _reserved) = source.copy(&call, algorithm).await?;
        let new =
            writer.finish_part(upload.id, number, attributes(&digests, Properties::new())).await;
        Ok(result("CopyPartResult", &digests, new.map_err(failed)?.modified_ms))
    })
    .await
}

struct Source {
    object: Object,
    download: Download,
    size_bytes: u64,
}

impl Source {
    async fn open(call: &Call) -> Result<Source> {
        let range = |object: &Object| select(&call.request, object).unwrap_or_default();
        let path = source_path(call).await?;
        let (bucket, key) = path.split_once('/').unwrap_or_default();
        let (object, download) =
            open(call, &path, &range).await.map_err(|error| error.about(bucket, key))?;
        let Range { start, end } = select(&call.request, &object)?;
        Ok(Source { object, download, size_bytes: end - start })
    }

    async fn copy(
        mut self,
        call: &Call,
        algorithm: Option<Algorithm>,
    ) -> Result<(Writer, Digests, Reservation)> {
        // The client is kept waiting with spaces, so this needs no timeout.
        let mut reserved =
            call.memory.reserve(2 * self.size_bytes.min(TRANSFER_BYTES) as usize).await;
        reserved.set_waits_for_client(false);
        let mut writer = call.objects.writer(&call.request.path());
        let mut hashing = Hashing::new(Verifier::for_copy(algorithm), &call.memory);
        while let Some(data) = self.download.next().await.map_err(unavailable)? {
            hashing.push(Piece::Data(data.clone())).await?;
            writer.write(&data).await.map_err(transfer_failed)?;
        }
        Ok((writer, hashing.finish().await?, reserved))
    }
}

/// S3 reads a `+` in the source as a space, and MinIO does not. Clients rely on each.
async fn source_path(call: &Call) -> Result<String> {
    let literal = call.request.copy_source()?;
    let Some(spaced) = call.request.copy_source_with_spaces() else { return Ok(literal) };
    match [is_readable(call, &literal).await?, is_readable(call, &spaced).await?] {
        [true, true] => Err(Code::InvalidArgument.because(format!(
            "the source may be {literal:?} or {spaced:?}: write a plus as %2B, and a space as %20"
        ))),
        [false, true] => Ok(spaced),
        [_, false] => Ok(literal),
    }
}

async fn is_readable(call: &Call, path: &str) -> Result<bool> {
    match call.objects.head(path).await {
        Ok(_) => Ok(true),
        Err(FileError::NotFound(_) | FileError::Forbidden(_)) => Ok(false),
        Err(error) => Err(failed(error)),
    }
}

fn select(request: &Request, Object { file, attributes, .. }: &Object) -> Result<Range<u64>> {
    if evaluate_conditions(request, "x-amz-copy-source-", &attributes.etag, file.modified_ms)
        != Precondition::Holds
    {
        return Err(precondition_failed());
    }
    let Some(range) = request.header("x-amz-copy-source-range") else {
        return Ok(0..file.size_bytes);
    };
    let bounds = range.strip_prefix("bytes=").and_then(|bounds| bounds.split_once('-'));
    match bounds.map(|(first, last)| [first, last].map(str::parse::<u64>)) {
        Some([Ok(_), Ok(last)]) if last >= file.size_bytes => {
            Err(Code::InvalidRange.because(format!("the source has {} bytes", file.size_bytes)))
        }
        Some([Ok(first), Ok(last)]) if first <= last => Ok(first..last + 1),
        _ => Err(Code::InvalidArgument.because("the range of a copy must be bytes=FIRST-LAST")),
    }
}

fn result(root: &'static str, digests: &Digests, modified_ms: u64) -> Document {
    let mut xml = Document::new(root);
    xml.text("ETag", quoted(&digests.etag)).text("LastModified", dates::iso(modified_ms));
    if let Some(checksum) = &digests.checksum {
        checksum.describe(&mut xml);
    }
    xml
}
