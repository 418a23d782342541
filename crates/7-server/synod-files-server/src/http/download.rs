//! `GET` and `HEAD` of a file. It is always an attachment without a type, whatever it contains.

use axum::http::StatusCode;
use axum::http::header::{
    ACCEPT_RANGES, CONTENT_DISPOSITION, CONTENT_LENGTH, CONTENT_RANGE, CONTENT_TYPE, ETAG,
    IF_RANGE, LAST_MODIFIED, RANGE,
};
use axum::response::{IntoResponse, Response};
use percent_encoding::utf8_percent_encode;
use synod_files::FileInfo;
use synod_protocol::objects::ObjectError;
use synod_s3::{dates, range};

use super::chunks::download_body;
use super::conditions::is_cached;
use super::routes::{ESCAPED, FileRequest, etag, failed};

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
    if is_cached(&request.headers, file) {
        return Ok((StatusCode::NOT_MODIFIED, [(ETAG, tag)]).into_response());
    }
    let date = dates::http(file.modified_ms);
    let is_same = |seen: &str| seen == tag || seen == date;
    let asked = request.header(RANGE).filter(|_| request.header(IF_RANGE).is_none_or(is_same));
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
        (LAST_MODIFIED, date),
        (ETAG, tag),
    ];
    let download = request.files.read(file, if is_head { 0..0 } else { range });
    let body = download_body(download, request.memory.clone()).await.map_err(failed)?;
    Ok((status, content_range, headers, body).into_response())
}

/// For a file that is replaced before its first chunk has been read.
const MAX_ATTEMPTS: u32 = 10;
