//! GetObject and HeadObject. The headers, the conditions and the bytes all belong to one version.

use std::ops::Range;
use std::sync::Mutex;

use axum::body::Body;
use axum::http::{HeaderMap, Method, StatusCode};
use axum::response::{IntoResponse, Response};
use synod_base::lock;
use synod_base::memory::SMALL_BYTES;
use synod_files::objects::Object;
use synod_files::{ContentId, Download, FileError};
use synod_files_server::{download_body, parse_range};
use synod_s3::encoding::quoted;
use synod_s3::multipart::{CHECKSUM_TYPE, part_number};
use synod_s3::{
    Checksum, Code, Precondition, Request, Result, S3Error, dates, evaluate_conditions, metadata,
};

use crate::call::{CHUNK_BYTES, Call};
use crate::responses::{failed, precondition_failed, set_header, unavailable};

/// The bytes of an object that a response has.
#[derive(Clone)]
struct Selection {
    of: ContentId,
    status: StatusCode,
    range: Range<u64>,
    /// Of exactly these bytes, because clients verify it.
    checksum: Option<Checksum>,
}

pub(super) async fn object(call: &Call) -> Result<Response> {
    let (request, path, part) = (&call.request, call.request.path(), find_part(call).await?);
    let select = |object: &Object| select(request, object, part.as_ref());
    let (object, download) = if request.method == Method::HEAD {
        (call.objects.head(&path).await.map_err(read_failed)?, None)
    } else {
        let (object, download) =
            open(call, &path, &|object| select(object).map_or(0..0, |own| own.range)).await?;
        (object, Some(download))
    };
    let selection = select(&object)?;
    let mut headers = headers(request, &object, &selection)?;
    call.expirations.describe(&request.bucket, &object, &mut headers).await;
    let body = match download {
        Some(download) if selection.range.end - selection.range.start <= SMALL_BYTES as u64 => {
            download.collect().await.map(Body::from)
        }
        Some(download) => download_body(download, call.memory.clone()).await,
        None => Ok(Body::empty()),
    };
    Ok((selection.status, headers, body.map_err(read_failed)?).into_response())
}

/// Opening fetches up to a chunk. If the budget has no room for it, this waits and opens the object again.
pub(super) async fn open(
    call: &Call,
    path: &str,
    range: &(dyn Fn(&Object) -> Range<u64> + Sync),
) -> Result<(Object, Download)> {
    let reserved = Mutex::new(None);
    let affordable = |object: &Object| {
        let (range, bytes) = (range(object), object.file.size_bytes.min(CHUNK_BYTES) as usize);
        let is_refused =
            bytes > SMALL_BYTES && lock(&reserved).insert(call.memory.try_reserve(bytes)).is_err();
        if is_refused { 0..0 } else { range }
    };
    let opened = call.objects.open(path, affordable).await.map_err(read_failed)?;
    if lock(&reserved).as_ref().is_none_or(|own| own.is_ok()) {
        return Ok(opened);
    }
    let _reserved = call.reserve(CHUNK_BYTES).await?;
    call.objects.open(path, range).await.map_err(read_failed)
}

/// `partNumber` counts the parts that the object has, whatever their numbers were in the upload.
async fn find_part(Call { request, objects, .. }: &Call) -> Result<Option<Selection>> {
    if request.parameter("partNumber").is_none() {
        return Ok(None);
    } else if request.header("range").is_some() {
        return Err(
            Code::InvalidRequest.because("a request can have a Range or a partNumber, not both")
        );
    }
    let index = part_number(request)? as usize - 1;
    let object = objects.head(&request.path()).await.map_err(read_failed)?;
    let parts = match object.part_count {
        0 => vec![(object.file.size_bytes, object.attributes)],
        _ => {
            let parts = objects.parts(&object.file.version()).await.map_err(read_failed)?;
            parts.into_iter().map(|part| (part.size_bytes, part.attributes)).collect()
        }
    };
    let (size_bytes, attributes) =
        parts.get(index).ok_or_else(|| Code::InvalidPart.because("the object has no such part"))?;
    let start = parts[..index].iter().map(|(size_bytes, _)| size_bytes).sum();
    Ok(Some(Selection {
        of: object.file.id,
        status: if *size_bytes == 0 { StatusCode::OK } else { StatusCode::PARTIAL_CONTENT },
        range: start..start + size_bytes,
        checksum: Checksum::stored(&attributes.properties),
    }))
}

fn select(request: &Request, object: &Object, part: Option<&Selection>) -> Result<Selection> {
    let Object { file, attributes, .. } = object;
    let selection =
        |status, range, checksum| Ok(Selection { of: file.id, status, range, checksum });
    match evaluate_conditions(request, "", &attributes.etag, file.modified_ms) {
        Precondition::Holds => {}
        Precondition::Failed => return Err(precondition_failed()),
        Precondition::NotModified => return selection(StatusCode::NOT_MODIFIED, 0..0, None),
    }
    let is_same =
        |seen: &str| seen == quoted(&attributes.etag) || seen == dates::http(file.modified_ms);
    let range = request.header("range").filter(|_| request.header("if-range").is_none_or(is_same));
    // The last bytes of an empty object are all of it, which no Content-Range can express.
    let range = range.filter(|range| file.size_bytes > 0 || !range.starts_with("bytes=-"));
    match (part, range.and_then(|range| parse_range(range, file.size_bytes))) {
        (Some(part), _) if part.of == file.id => Ok(part.clone()),
        (Some(_), _) => Err(unavailable(REPLACED)),
        (None, Some(bytes)) if bytes.is_empty() => Err(Code::InvalidRange
            .because("The requested range is not satisfiable")
            .with("ActualObjectSize", file.size_bytes)
            .with("RangeRequested", range.unwrap_or_default())),
        (None, Some(range)) => selection(StatusCode::PARTIAL_CONTENT, range, None),
        (None, None) => {
            selection(StatusCode::OK, 0..file.size_bytes, Checksum::stored(&attributes.properties))
        }
    }
}

fn headers(request: &Request, object: &Object, selection: &Selection) -> Result<HeaderMap> {
    let (Object { file, attributes, .. }, Range { start, end }) = (object, &selection.range);
    let mut headers = metadata::to_headers(&attributes.properties, request)?;
    let mut set = |name, value: &str| set_header(&mut headers, name, value);
    set("etag", &quoted(&attributes.etag));
    set("last-modified", &dates::http(file.modified_ms));
    set("accept-ranges", "bytes");
    if selection.status != StatusCode::NOT_MODIFIED {
        set("content-length", &(end - start).to_string());
    }
    if selection.status == StatusCode::PARTIAL_CONTENT {
        set("content-range", &format!("bytes {start}-{}/{}", end - 1, file.size_bytes));
    }
    if object.part_count > 0 && request.parameter("partNumber").is_some() {
        set("x-amz-mp-parts-count", &object.part_count.to_string());
    }
    if request.header("x-amz-checksum-mode") == Some("ENABLED")
        && let Some(checksum) = &selection.checksum
    {
        set(checksum.algorithm.header(), &checksum.value);
        set(
            CHECKSUM_TYPE,
            Checksum::stored(&attributes.properties).as_ref().unwrap_or(checksum).kind(),
        );
    }
    Ok(headers)
}

pub(super) fn read_failed(error: FileError) -> S3Error {
    match error {
        // Clients probe keys such as `dir//`, which no object can have.
        FileError::Invalid(_) => Code::NoSuchKey.error(),
        FileError::Changed(_) | FileError::UploadClosed => unavailable(REPLACED),
        other => failed(other),
    }
}

const REPLACED: &str = "the object was replaced while it was being opened; try again";
