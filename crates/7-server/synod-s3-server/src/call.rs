//! What an operation works with.

use std::path::Path;
use std::sync::Arc;
use std::time::Duration;

use axum::response::Response;
use synod_base::MemoryBudget;
use synod_base::memory::Reservation;
use synod_files::objects::{Expect, Objects};
use synod_files::{ContentId, FileError, Layout, Version, WINDOW_CHUNKS};
use synod_s3::encoding::unquoted;
use synod_s3::xml::Document;
use synod_s3::{ChunkSigner, Code, Request, Result, S3Error};
use tokio::time::timeout;

use crate::acls::Acls;
use crate::expiration::Expirations;
use crate::operations::FormUpload;
use crate::responses::{failed, keep_alive, precondition_failed};

/// An admitted request.
pub(crate) struct Call {
    pub request: Request,
    /// With the sender's permissions.
    pub objects: Objects,
    /// For a listing with metadata: the sender's permissions to read tags.
    pub tag_reader: Option<Objects>,
    pub acls: Arc<Acls>,
    /// The connection's account.
    pub memory: MemoryBudget,
    /// Where a slow upload is buffered.
    pub data_directory: Arc<Path>,
    pub signer: Option<ChunkSigner>,
    pub request_id: String,
    /// `http` or `https`.
    pub scheme: &'static str,
    pub expirations: Arc<Expirations>,
    /// For PostObject.
    pub form: Option<Box<FormUpload>>,
}

impl Call {
    /// The condition of a write.
    pub async fn expectation(&self) -> Result<Expect> {
        match ["if-match", "if-none-match", "if-unmodified-since"]
            .map(|name| self.request.header(name).map(unquoted))
        {
            [None, None, None] => Ok(Expect::Anything),
            [None, Some("*"), None] => Ok(Expect::Absent),
            // The commit requires the state that was seen here, so the excluded version is never replaced.
            [None, Some(excluded), None] => match self.objects.head(&self.request.path()).await {
                Ok(seen) if excluded.contains(seen.attributes.etag.as_str()) => {
                    Err(precondition_failed())
                }
                Ok(seen) => Ok(Expect::Etag(seen.attributes.etag)),
                Err(FileError::NotFound(_)) => Ok(Expect::Absent),
                Err(error) => Err(failed(error)),
            },
            [Some(etag), None, _] => Ok(expect_etag(etag)),
            _ => {
                Err(Code::NotImplemented
                    .because("a write can have either If-Match or If-None-Match"))
            }
        }
    }

    /// The multipart upload that the request names.
    pub fn upload(&self) -> Result<Version> {
        let id = self.request.parameter("uploadId").and_then(|id| id.parse().ok());
        let id = ContentId(id.ok_or_else(|| failed(FileError::UploadClosed))?);
        Ok(Version { path: self.request.path(), id })
    }

    /// Waits for room in the memory budget, but not until the client gives up.
    pub async fn reserve(&self, bytes: u64) -> Result<Reservation> {
        let reserved = timeout(MEMORY_TIMEOUT, self.memory.reserve(bytes as usize)).await;
        let mut reserved = reserved.map_err(|_| {
            self.memory.note_refusal();
            out_of_memory()
        })?;
        reserved.set_waits_for_client(false);
        Ok(reserved)
    }

    /// Runs work that may take longer than a client waits for a byte.
    pub async fn run_long<F>(self, work: impl FnOnce(Call) -> F) -> Result<Response>
    where
        F: Future<Output = Result<Document>> + Send + 'static,
    {
        keep_alive(self.request_id.clone(), Box::pin(work(self))).await
    }
}

pub(crate) fn expect_etag(etag: &str) -> Expect {
    match unquoted(etag) {
        "*" => Expect::Present,
        etag => Expect::Etag(etag.into()),
    }
}

pub(crate) fn out_of_memory() -> S3Error {
    Code::SlowDown.because("the node's memory for transfers is in use; try again")
}

pub(crate) const CHUNK_BYTES: u64 = Layout::DEFAULT.chunk_bytes;
/// The chunks in flight, the one that is being filled, and the data that waits to be hashed.
pub(crate) const TRANSFER_BYTES: u64 = (WINDOW_CHUNKS as u64 + 3) * CHUNK_BYTES;
pub(crate) const MEMORY_TIMEOUT: Duration = Duration::from_secs(20);
