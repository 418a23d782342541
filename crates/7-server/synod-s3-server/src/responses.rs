//! Builds responses, and translates the file store's errors.

use std::convert::Infallible;
use std::time::Duration;

use axum::body::Body;
use axum::http::{HeaderMap, HeaderValue, StatusCode};
use axum::response::{IntoResponse, Response};
use futures_util::future::BoxFuture;
use futures_util::{StreamExt, stream};
use synod_files::FileError;
use synod_net::response::respond;
use synod_s3::xml::{DECLARATION, Document};
use synod_s3::{Code, Result, S3Error};
use tokio::time::timeout;

pub(crate) fn empty(status: StatusCode) -> Response {
    status.into_response()
}

pub(crate) fn document(xml: Document) -> Response {
    respond(StatusCode::OK, XML, [DECLARATION, &xml.finish()].concat())
}

pub(crate) fn error(error: &S3Error, request_id: &str) -> Response {
    (error.code.status(), document(error.document(request_id))).into_response()
}

/// Leaves out a value with control characters, which only the Rust client can have stored.
pub(crate) fn set_header(headers: &mut HeaderMap, name: &'static str, value: &str) {
    if let Ok(value) = HeaderValue::from_str(value) {
        headers.insert(name, value);
    }
}

/// As S3 does, answers slow work with status 200 and then spaces, until its result or error follows.
pub(crate) async fn keep_alive(
    request_id: String,
    mut work: BoxFuture<'static, Result<Document>>,
) -> Result<Response> {
    if let Ok(result) = timeout(MAX_SILENCE, &mut work).await {
        return result.map(document);
    }
    let rest = stream::unfold(Some((work, request_id)), |state| async {
        let (mut work, id) = state?;
        Some(match timeout(SPACE_INTERVAL, &mut work).await {
            Ok(result) => (result.unwrap_or_else(|error| error.document(&id)).finish(), None),
            Err(_) => (" ".to_owned(), Some((work, id))),
        })
    });
    let all = stream::iter([DECLARATION.to_owned()]).chain(rest);
    Ok(respond(StatusCode::OK, XML, Body::from_stream(all.map(Ok::<_, Infallible>))))
}

pub(crate) fn failed(error: FileError) -> S3Error {
    let code = match error {
        FileError::Invalid(_) => Code::InvalidArgument,
        FileError::NotFound(_) => return Code::NoSuchKey.error(),
        FileError::NoBucket(_) => return Code::NoSuchBucket.error(),
        FileError::Exists(_) | FileError::Changed(_) => return precondition_failed(),
        FileError::UploadClosed => return Code::NoSuchUpload.error(),
        FileError::Forbidden(_) => Code::AccessDenied,
        FileError::NoSpace => Code::StorageFull,
        FileError::QuotaExceeded(_) => Code::QuotaExceeded,
        FileError::Unavailable(_) => Code::ServiceUnavailable,
        _ => Code::InternalError,
    };
    code.because(error.to_string())
}

/// For a transfer, which the client can repeat if it has expired during an outage.
pub(crate) fn transfer_failed(error: FileError) -> S3Error {
    if error == FileError::UploadClosed { unavailable(error) } else { failed(error) }
}

pub(crate) fn precondition_failed() -> S3Error {
    Code::PreconditionFailed.error()
}

pub(crate) fn unavailable(why: impl ToString) -> S3Error {
    Code::ServiceUnavailable.because(why.to_string())
}

const XML: &str = "application/xml";
/// Amazon's SDK for C++, and so pyarrow, gives up after three seconds at under one byte per second.
const MAX_SILENCE: Duration = Duration::from_secs(2);
const SPACE_INTERVAL: Duration = Duration::from_millis(250);

#[cfg(test)]
mod tests {
    use super::*;

    #[tokio::test(start_paused = true)]
    async fn slow_work_is_never_silent_and_ends_with_its_result_or_error() {
        for (result, end) in
            [(Ok(Document::new("Done")), "</Done>"), (Err(precondition_failed()), "</Error>")]
        {
            let work = async {
                tokio::time::sleep(Duration::from_secs(600)).await;
                result
            };
            let (patience, mut text) = (Duration::from_secs(3), String::new());
            let response = timeout(patience, keep_alive("1".into(), Box::pin(work))).await;
            let mut body = response.unwrap().unwrap().into_body().into_data_stream();
            while let Some(bytes) = timeout(patience, body.next()).await.unwrap() {
                text += str::from_utf8(&bytes.unwrap()).unwrap();
            }
            assert!(text.starts_with(DECLARATION) && text.ends_with(end), "{text}");
        }
    }
}
