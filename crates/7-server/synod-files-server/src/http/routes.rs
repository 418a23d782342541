//! Identifies the sender, decodes the path, and dispatches by method.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::Router;
use axum::extract::{Request, State};
use axum::http::header::AsHeaderName;
use axum::http::{HeaderMap, Method, StatusCode, Version};
use axum::response::{IntoResponse, Response};
use axum::routing::{MethodFilter, on};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, percent_decode_str, utf8_percent_encode};
use synod_base::MemoryBudget;
use synod_base::memory::{MemoryExhausted, Reservation};
use synod_files::{FileError, FileInfo, Files};
use synod_net::port::RequestMemory;
use synod_protocol::objects::ObjectError;
use tokio::time::timeout;

use super::conditions::{check_unchanged, expectation, is_conditional_write, write_failed};
use super::{download, listing, upload};
use crate::rights::Authorized;
use crate::server::FilesServer;

const ROOT: &str = "/synod/v1/files/";

/// An authenticated request.
pub(super) struct FileRequest {
    /// With the sender's permissions.
    pub files: Files,
    pub path: String,
    pub is_http2: bool,
    pub headers: HeaderMap,
    /// The connection's account.
    pub memory: MemoryBudget,
    pub data_directory: Arc<Path>,
}

pub(crate) fn routes() -> Router<Arc<FilesServer>> {
    let methods = MethodFilter::GET.or(MethodFilter::PUT).or(MethodFilter::DELETE);
    let paths = [ROOT.trim_end_matches('/'), ROOT, &format!("{ROOT}{{*path}}")];
    paths.iter().fold(Router::new(), |routes, path| routes.route(path, on(methods, answer)))
}

/// Where a file is on a client port.
#[must_use]
pub fn url_of(path: &str) -> String {
    format!("{ROOT}{}", utf8_percent_encode(path, ESCAPED))
}

async fn answer(State(server): State<Arc<FilesServer>>, request: Request) -> Response {
    let response = dispatch(server, request).await.unwrap_or_else(ObjectError::into_response);
    (SECURITY_HEADERS, response).into_response()
}

async fn dispatch(server: Arc<FilesServer>, request: Request) -> Result<Response, ObjectError> {
    let (method, uri, headers) =
        (request.method().clone(), request.uri().clone(), request.headers().clone());
    let memory = request.extensions().get::<RequestMemory>().cloned();
    let memory = memory.map_or_else(|| server.node.memory().clone(), RequestMemory::into_account);
    let is_http2 = request.version() == Version::HTTP_2;
    let (who, body) = server.guard.identify(request).await?;
    let data_directory = server.data_directory.clone();
    let sender = Authorized { server, who };
    if !sender.is_admitted() {
        return Err(ObjectError::new(StatusCode::UNAUTHORIZED, "send a user name and password"));
    }
    let path = percent_decode_str(uri.path().strip_prefix(ROOT).unwrap_or_default()).decode_utf8();
    let path = path.map_err(|_| invalid("a path must be UTF-8"))?.into_owned();
    let is_directory = path.is_empty() || path.ends_with('/');
    let request =
        FileRequest { files: Files::new(sender), path, is_http2, headers, memory, data_directory };
    match method {
        Method::PUT => upload::put(&request, body).await,
        Method::DELETE => delete(&request).await.map(|()| StatusCode::NO_CONTENT.into_response()),
        _ if is_directory => listing::page(&request, uri.query().unwrap_or_default()).await,
        _ => download::get(&request, method == Method::HEAD).await,
    }
}

async fn delete(request: &FileRequest) -> Result<(), ObjectError> {
    let file = request.stat().await?;
    if is_conditional_write(&request.headers) {
        let expect = expectation(&request.headers, Some(&file))?;
        match request.files.objects().delete_if(&request.path, expect).await {
            // Format 3 has no objects. Its removal also spares a newer version, but does not report that.
            Err(FileError::Invalid(_)) => {}
            deleted => return deleted.map_err(write_failed),
        }
    }
    request.files.remove_versions(&[file]).await.map_err(failed)
}

impl FileRequest {
    pub fn header(&self, name: impl AsHeaderName) -> Option<&str> {
        self.headers.get(name).map(|value| value.to_str().unwrap_or_default())
    }

    /// The current version, unless a precondition asks for another.
    pub async fn stat(&self) -> Result<FileInfo, ObjectError> {
        let file = self.files.stat(&self.path).await.map_err(failed)?;
        check_unchanged(&self.headers, &file).map(|()| file)
    }
}

pub(super) async fn reserve(memory: &MemoryBudget, bytes: usize) -> Result<Reservation, FileError> {
    timeout(MEMORY_TIMEOUT, memory.reserve(bytes)).await.map_err(|_| {
        memory.note_refusal();
        FileError::Unavailable(MemoryExhausted.to_string())
    })
}

/// The time tells apart the files of two clusters that have had the same address.
pub(super) fn etag(file: &FileInfo) -> String {
    format!("\"{:x}-{:x}\"", file.id.0, file.modified_ms)
}

/// The HTTP status of an error.
#[must_use]
pub fn status_of(error: &FileError) -> StatusCode {
    match error {
        FileError::Invalid(_) => StatusCode::BAD_REQUEST,
        FileError::Forbidden(_) => StatusCode::FORBIDDEN,
        FileError::NotFound(_) => StatusCode::NOT_FOUND,
        FileError::Changed(_) | FileError::UploadClosed => StatusCode::CONFLICT,
        FileError::Exists(_) => StatusCode::PRECONDITION_FAILED,
        FileError::NoSpace | FileError::QuotaExceeded(_) => StatusCode::INSUFFICIENT_STORAGE,
        FileError::Unavailable(_) => StatusCode::SERVICE_UNAVAILABLE,
        FileError::Unknown(_) => StatusCode::GATEWAY_TIMEOUT,
        _ => StatusCode::INTERNAL_SERVER_ERROR,
    }
}

pub(super) fn failed(error: FileError) -> ObjectError {
    ObjectError::new(status_of(&error), error.to_string())
}

pub(super) fn out_of_memory(error: MemoryExhausted) -> ObjectError {
    failed(FileError::Unavailable(error.to_string()))
}

pub(super) fn invalid(why: impl Into<String>) -> ObjectError {
    ObjectError::new(StatusCode::BAD_REQUEST, why)
}

pub(super) const MEMORY_TIMEOUT: Duration = Duration::from_mins(1);

/// A client that sends nothing for this long loses its upload.
pub(super) const STALL_TIMEOUT: Duration = Duration::from_mins(5);

pub(super) const ESCAPED: &AsciiSet =
    &NON_ALPHANUMERIC.remove(b'/').remove(b'.').remove(b'-').remove(b'_');

/// Files share their origin with the console, so a browser must neither run nor embed them.
const SECURITY_HEADERS: [(&str, &str); 4] = [
    ("content-security-policy", "default-src 'none'; frame-ancestors 'none'; sandbox"),
    ("x-content-type-options", "nosniff"),
    ("cross-origin-resource-policy", "same-origin"),
    ("cache-control", "private, no-cache"),
];
