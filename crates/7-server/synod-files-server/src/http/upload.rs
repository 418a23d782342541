//! `PUT` of a file. A body that ends early or stalls aborts the upload.

use std::time::Duration;

use axum::body::{Body, BodyDataStream, HttpBody};
use axum::http::StatusCode;
use axum::http::header::{CONTENT_RANGE, ETAG, IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use axum::response::{IntoResponse, Response};
use bytes::Bytes;
use futures_util::TryStreamExt;
use synod_base::memory::Reservation;
use synod_files::{Condition, FileError, Layout, WINDOW_CHUNKS};
use synod_protocol::json_response;
use synod_protocol::objects::ObjectError;
use tokio::time::timeout;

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
    let headers = [IF_NONE_MATCH, IF_MATCH, IF_UNMODIFIED_SINCE, CONTENT_RANGE];
    let condition = match headers.map(|name| request.header(name)) {
        [None, None, None, None] => Condition::Always,
        [Some("*"), None, None, None] => Condition::Vacant(request.path.clone()),
        [.., None] => return Err(invalid("the only condition for a PUT is `If-None-Match: *`")),
        [.., Some(_)] => return Err(invalid("a PUT must have the whole file, not a range")),
    };
    if condition != Condition::Always
        && request.files.find(&request.path).await.map_err(failed)?.is_some()
    {
        return Err(failed(FileError::Exists(request.path.clone())));
    }
    let mut reserved = reserve(request, declared_bytes).await?;
    reserved.set_waits_for_client(false);
    let mut upload = request.files.create(&request.path).await.map_err(failed)?;
    let mut size_bytes = 0;
    while let Some(bytes) = next(body, &mut reserved).await? {
        size_bytes += bytes.len() as u64;
        upload.write(&bytes).await.map_err(failed)?;
    }
    // hyper reports some resets of an HTTP/2 stream as the end of its body.
    let has_ended = match declared_bytes {
        Some(declared_bytes) => declared_bytes == size_bytes,
        None => !request.is_http2 || body.is_end_stream(),
    };
    if !has_ended {
        return Err(invalid(INCOMPLETE));
    }
    let file = upload.finish_if(condition).await.map_err(failed)?;
    let described = json_response(Ok(describe(&file)));
    Ok((StatusCode::CREATED, [(ETAG, etag(&file))], described).into_response())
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
