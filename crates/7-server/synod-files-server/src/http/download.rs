//! `GET` and `HEAD` of a file. It is always an attachment without a type, whatever it contains.

use axum::body::Body;
use axum::http::StatusCode;
use axum::http::header::{
    ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    IF_RANGE, LAST_MODIFIED, RANGE,
};
use axum::response::{IntoResponse, Response};
use chrono::{DateTime, Datelike, Timelike};
use futures_util::stream;
use percent_encoding::utf8_percent_encode;
use synod_files::FileInfo;
use synod_protocol::objects::ObjectError;
use tokio::sync::mpsc;

use super::range;
use super::routes::{ESCAPED, FileRequest, STALL_TIMEOUT, etag, failed};

pub(super) async fn get(request: &FileRequest, is_head: bool) -> Result<Response, ObjectError> {
    let mut attempts = 1;
    loop {
        match respond(request, &request.stat().await?, is_head).await {
            Err(error) if error.status == StatusCode::CONFLICT && attempts < MAX_ATTEMPTS => {
                attempts += 1
            }
            result => return result,
        }
    }
}

async fn respond(
    request: &FileRequest,
    file: &FileInfo,
    is_head: bool,
) -> Result<Response, ObjectError> {
    let (size_bytes, tag) = (file.size_bytes, etag(file));
    if request.excludes(file) {
        return Ok((StatusCode::NOT_MODIFIED, [(ETAG, tag)]).into_response());
    }
    let asked =
        request.header(RANGE).filter(|_| request.header(IF_RANGE).is_none_or(|own| own == tag));
    let (status, content_range, range) = match asked.and_then(|text| range::parse(text, size_bytes))
    {
        None => (StatusCode::OK, None, 0..size_bytes),
        Some(range) if range.is_empty() => {
            let size = [(CONTENT_RANGE, format!("bytes */{size_bytes}"))];
            return Ok((StatusCode::RANGE_NOT_SATISFIABLE, size).into_response());
        }
        Some(range) => {
            let text = format!("bytes {}-{}/{size_bytes}", range.start, range.end - 1);
            (StatusCode::PARTIAL_CONTENT, Some([(CONTENT_RANGE, text)]), range)
        }
    };
    let name = utf8_percent_encode(file.path.rsplit('/').next().unwrap_or_default(), ESCAPED);
    let headers = [
        (CONTENT_TYPE, "application/octet-stream".to_owned()),
        (CONTENT_DISPOSITION, format!("attachment; filename*=UTF-8''{name}")),
        (CONTENT_LENGTH, (range.end - range.start).to_string()),
        (ACCEPT_RANGES, "bytes".to_owned()),
        (LAST_MODIFIED, http_date(file.modified_ms)),
        (ETAG, tag),
    ];
    let body = if is_head { Body::empty() } else { contents(request, file, range).await? };
    Ok((status, content_range, headers, body).into_response())
}

/// The first chunk is read here, so that its error gets a status. A later one cuts the response short.
async fn contents(
    request: &FileRequest,
    file: &FileInfo,
    range: std::ops::Range<u64>,
) -> Result<Body, ObjectError> {
    let mut missing_bytes = range.end - range.start;
    let spanned_bytes = missing_bytes + file.layout.chunk_bytes;
    let permit = request.reserve(spanned_bytes.min(file.size_bytes))?;
    let mut download = request.files.read(file, range);
    let mut next = download.next().await.map_err(failed)?;
    let (sender, mut chunks) = mpsc::channel(1);
    tokio::spawn(async move {
        while let Some(bytes) = next
            && sender.send_timeout(bytes, STALL_TIMEOUT).await.is_ok()
        {
            next = download.next().await.unwrap_or_default();
        }
        drop(permit);
    });
    Ok(Body::from_stream(stream::poll_fn(move |task| {
        chunks.poll_recv(task).map(|next| match next {
            Some(bytes) => {
                missing_bytes -= bytes.len() as u64;
                Some(Ok(bytes))
            }
            None => (missing_bytes > 0).then_some(Err("the download has failed")),
        })
    })))
}

fn http_date(unix_ms: u64) -> String {
    let time = DateTime::from_timestamp_millis(unix_ms as i64).unwrap_or_default();
    let month = &"JanFebMarAprMayJunJulAugSepOctNovDec"[3 * time.month0() as usize..][..3];
    let date = format!("{}, {:02} {month} {}", time.weekday(), time.day(), time.year());
    format!("{date} {:02}:{:02}:{:02} GMT", time.hour(), time.minute(), time.second())
}

/// For a file that is replaced before its first chunk has been read.
const MAX_ATTEMPTS: u32 = 10;
