//! `PUT` of a file. A body that ends early or stalls aborts the upload.

use std::hash::{BuildHasher, RandomState};
use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_RANGE, ETAG};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::TryStreamExt;
use synod_base::memory::Reservation;
use synod_files::objects::{Attributes, Expect, Writer};
use synod_files::{Condition, FileError, FileInfo, Layout, Upload, WINDOW_CHUNKS};
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;
use tokio::time::timeout;

use super::conditions::{expectation, is_conditional_write, write_failed};
use super::listing::describe;
use super::routes::{FileRequest, STALL_TIMEOUT, etag, failed, invalid, out_of_memory};

pub(super) async fn put(request: &FileRequest, body: Body) -> Result<Response, ObjectError> {
    let (declared_bytes, mut body) = (body.size_hint().exact(), body.into_data_stream());
    let result = store(request, declared_bytes, &mut body).await;
    if result.is_err() {
        tokio::spawn(timeout(LINGER, discard(body)));
    }
    result
}

async fn store(
    request: &FileRequest,
    declared_bytes: Option<u64>,
    body: &mut BodyDataStream,
) -> Result<Response, ObjectError> {
    if request.header(CONTENT_RANGE).is_some() {
        return Err(invalid("a PUT must have the whole file, not a range"));
    }
    let mut reserved = reserve(request, declared_bytes).await?;
    reserved.set_waits_for_client(false);
    let mut upload = Target::open(request).await?;
    let mut size_bytes = 0;
    while let Some(bytes) = next(body, &mut reserved).await? {
        size_bytes += bytes.len() as u64;
        upload.write(&bytes).await.map_err(write_failed)?;
    }
    // hyper reports some resets of an HTTP/2 stream as the end of its body.
    let has_ended = match declared_bytes {
        Some(declared_bytes) => declared_bytes == size_bytes,
        None => !request.is_http2 || body.is_end_stream(),
    };
    if !has_ended {
        return Err(invalid(INCOMPLETE));
    }
    let file = upload.finish().await.map_err(write_failed)?;
    let described = json_response(Ok(describe(&file)));
    Ok((StatusCode::CREATED, [(ETAG, etag(&file))], described).into_response())
}

/// Only the commit of an object can require the version that it replaces.
enum Target {
    File(Box<Upload>, Condition),
    Replacement(Box<Writer>, Attributes, Expect),
}

impl Target {
    async fn open(request: &FileRequest) -> Result<Target, ObjectError> {
        let FileRequest { files, path, headers, .. } = request;
        let mut condition = Condition::Always;
        if is_conditional_write(headers) {
            let current = files.find(path).await.map_err(failed)?;
            let expect = expectation(headers, current.as_ref())?;
            if let Some(current) = current {
                // For S3's clients. Like that of a plain file, it is unique and cannot be taken for an MD5.
                let etag = format!("{:x}-{:x}", current.id.0, RandomState::new().hash_one(0));
                let attributes = Attributes { etag, ..Attributes::default() };
                return Ok(Target::Replacement(
                    Box::new(files.objects().writer(path)),
                    attributes,
                    expect,
                ));
            }
            condition = Condition::Vacant(path.clone());
        }
        Ok(Target::File(Box::new(files.create(path).await.map_err(failed)?), condition))
    }

    async fn write(&mut self, bytes: &[u8]) -> Result<(), FileError> {
        match self {
            Target::File(upload, _) => upload.write(bytes).await,
            Target::Replacement(writer, ..) => writer.write(bytes).await,
        }
    }

    async fn finish(self) -> Result<FileInfo, FileError> {
        match self {
            Target::File(upload, condition) => upload.finish_if(condition).await,
            Target::Replacement(writer, attributes, expect) => {
                Ok(writer.finish(attributes, expect).await?.file)
            }
        }
    }
}

/// For the chunks on their way to the partitions, and the one that is being filled.
async fn reserve(
    request: &FileRequest,
    declared_bytes: Option<u64>,
) -> Result<Reservation, ObjectError> {
    let most_bytes = (WINDOW_CHUNKS as u64 + 1) * Layout::DEFAULT.chunk_bytes;
    let bytes = declared_bytes.unwrap_or(u64::MAX).min(most_bytes) as usize;
    if !request.is_http2 {
        return request.reserve(bytes).await;
    }
    // A stream that waited unread would block the others of its connection.
    request.memory.admit(|| bytes).map_err(out_of_memory)?;
    Ok(request.memory.charge(bytes))
}

async fn next(
    body: &mut BodyDataStream,
    reserved: &mut Reservation,
) -> Result<Option<Bytes>, ObjectError> {
    reserved.set_waits_for_client(true);
    let next = timeout(STALL_TIMEOUT, body.try_next()).await;
    reserved.set_waits_for_client(false);
    let next = next.map_err(|_| ObjectError::new(StatusCode::REQUEST_TIMEOUT, INCOMPLETE))?;
    next.map_err(|_| invalid(INCOMPLETE))
}

/// Closing a connection with unread data would reset it, and the client might never see the error.
async fn discard(mut body: BodyDataStream) {
    while let Ok(Some(_)) = body.try_next().await {}
}

const INCOMPLETE: &str = "the body is incomplete, and nothing was stored";
const LINGER: Duration = Duration::from_secs(10);
